// Writes a log's manifest, checkpoint, producer snapshot and leader epochs. Unchanged files are skipped, so an idle log
// closes without I/O. Each file has a fixed temporary name and so allows one writer at a time: releasing a log waits
// for writes in flight and cancels queued ones.

import { StorageError } from '../errors.ts';
import {
  type Manifest,
  type RecoveryCheckpoint,
  readCheckpoint,
  writeCheckpoint,
  writeManifest,
} from '../files/manifest.ts';
import type { Durability } from '../files/metadata-file.ts';
import { MANIFEST_REFRESH_MS, UNFLUSHED_RECORDS_BOUND_MIN } from '../limits.ts';
import { type EncodedSnapshot, writeProducerSnapshot } from '../producers/snapshot.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import { epochStarts, hasMergedEpochs, writeLeaderEpochs } from '../segments/leader-epochs.ts';
import type { SegmentList } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { BackgroundWork } from './background-work.ts';

/** Supplies the log's current state. */
interface MetadataSource {
  manifest(): Manifest;
  readonly segments: SegmentList;
  /** Undefined when there are no producers. */
  producers(): EncodedSnapshot | undefined;
  flush(): Promise<StorageError | undefined>;
  readonly replica: { waitForCommit(offset: number): Promise<void> } | undefined;
}

/** A checkpoint with a producer snapshot taken at the same time or later. */
interface DueCheckpoint {
  readonly checkpoint: RecoveryCheckpoint;
  readonly producers: EncodedSnapshot | undefined;
}

export class LogMetadataFiles {
  readonly #store: StoreContext;
  readonly #directory: string;
  readonly #background: BackgroundWork;
  readonly #source: MetadataSource;
  /** The last manifest read or written. */
  #manifest: Manifest | undefined;
  #isManifestDurable = false;
  #manifestWrite: Promise<unknown> | undefined;
  #isCheckpointAtEnd: boolean;
  /** Flushed since the last checkpoint. */
  #bytesSinceCheckpoint = 0;
  #flushedOffset: number;
  /** Producer state below this offset is persisted. The manifest's log start offset must not exceed it. */
  #startOffsetLimit: number;
  #hasSegment = false;
  /** Forces a checkpoint at the next flush, for example after a roll or a producer state rebuild. */
  #isCheckpointDue: boolean;
  #pendingCheckpoint: DueCheckpoint | undefined;
  #isCheckpointing = false;
  #checkpointWrite: Promise<unknown> | undefined;
  /** End offset of the last snapshot written. */
  #snapshotEndOffset = 0;
  #snapshotWrite: Promise<unknown> = Promise.resolve();
  /** See {@link Manifest.unflushedMax}. */
  #unflushedMax: number | undefined;
  /** Monotonic time of the opening or the last {@link rewriteManifest}. */
  #rewrittenAtMs: number;
  /** Whether recovery depends on leader-epochs.json. */
  #hasMergedEpochs: boolean;
  readonly #areEpochsRebuilt: boolean;
  #epochsWrite: Promise<unknown> | undefined;
  #isClosing = false;

  constructor(
    store: StoreContext,
    directory: string,
    background: BackgroundWork,
    recovered: RecoveredLog,
    source: MetadataSource,
  ) {
    this.#store = store;
    this.#directory = directory;
    this.#background = background;
    this.#source = source;
    this.#manifest = recovered.manifest;
    this.#hasMergedEpochs = hasMergedEpochs(recovered.segments);
    this.#areEpochsRebuilt = recovered.epochsRebuilt === true;
    this.#isCheckpointAtEnd = recovered.checkpointAtEnd && !recovered.producersRebuilt;
    this.#isCheckpointDue = recovered.producersRebuilt;
    this.#flushedOffset = recovered.logEndOffset;
    this.#startOffsetLimit = recovered.logStartOffset;
    this.#rewrittenAtMs = store.clock.monotonic();
  }

  onOpened(): void {
    // Track the write only once it starts, so that close and delete do not wait for the queue.
    void this.#store.metadataWrites.run(async () => {
      if (this.#isClosing) return;
      if (this.#areEpochsRebuilt) this.#background.add('writing leader epochs', this.#writeEpochs());
      const writing = this.#writeManifest('durable');
      this.#background.add('writing the manifest', writing);
      await writing.catch(() => undefined); // logged by BackgroundWork
    });
  }

  /** Whether the manifest lags the in-memory log start offset. */
  get isStartBehind(): boolean {
    return this.startOffset < this.#source.manifest().logStartOffset;
  }

  /** The log start offset in the manifest. */
  get startOffset(): number {
    return this.#manifest?.logStartOffset ?? 0;
  }

  /** Makes the log start offset durable. @throws StorageError io, disk-full, sticky */
  async persistStart(): Promise<void> {
    const { logStartOffset } = this.#source.manifest();
    // Snapshot first: once the manifest is written, recovery ignores everything below its start offset.
    await this.#snapshotProducers(logStartOffset);
    this.#startOffsetLimit = Math.max(this.#startOffsetLimit, logStartOffset);
    const isDurable = this.#isManifestDurable && this.startOffset >= logStartOffset;
    if (!isDurable) await this.#writeManifest('durable');
  }

  persistManifest(): Promise<void> {
    return this.#writeManifest('durable');
  }

  /**
   * Whether the manifest should record the flushed offset again. Above the recorded one, recovery takes zeros for a torn
   * write and cuts off all later batches. A replica has `replicas.json` instead, and a shared volume frequent checkpoints.
   */
  get isRefreshDue(): boolean {
    const { clock, volume } = this.#store;
    if (this.#source.replica !== undefined || volume !== undefined) return false;
    if (clock.monotonic() - this.#rewrittenAtMs < MANIFEST_REFRESH_MS) return false;
    return this.#source.manifest().highWatermark > (this.#manifest?.highWatermark ?? 0);
  }

  /** Durably writes the manifest, even if it is unchanged. Logs a failure and resolves with false. */
  rewriteManifest(): Promise<boolean> {
    if (this.#isClosing) return Promise.resolve(false);
    this.#rewrittenAtMs = this.#store.clock.monotonic();
    this.#isManifestDurable = false;
    const writing = this.#writeManifest('durable');
    this.#background.add('writing the manifest', writing);
    return writing.then(
      () => true,
      () => false,
    );
  }

  /**
   * Makes the manifest durably allow for this many unflushed records. Returns undefined if it already does.
   * Calls must not overlap.
   */
  allowUnflushed(recordCount: number): Promise<void> | undefined {
    if (recordCount <= (this.#unflushedMax ?? 0) || this.#isClosing) return undefined;
    this.#unflushedMax = Math.max(UNFLUSHED_RECORDS_BOUND_MIN, 2 * recordCount);
    const writing = this.#writeManifest('durable');
    // The caller reports a failure.
    this.#background.add(
      'writing the manifest',
      writing.catch(() => {}),
    );
    return writing;
  }

  /** A replica stores only snapshots of committed batches, which no truncation can invalidate. */
  #isCommitted(producers: EncodedSnapshot | undefined): boolean {
    if (producers === undefined || this.#source.replica === undefined) return true;
    return producers.logEndOffset <= this.#source.manifest().highWatermark;
  }

  /** May be called after the log was released, if file creation was slow. */
  onSegmentCreated(): void {
    if (this.#isClosing) return;
    const { segments } = this.#source;
    // A failover starts an epoch in many replicas at once, so that alone writes no metadata files.
    const continuesEpoch = segments.at(segments.length - 2)?.lastEpoch === segments.newest?.leaderEpoch;
    const isReplica = this.#source.replica !== undefined;
    if (this.#hasSegment && (continuesEpoch || !isReplica)) this.#isCheckpointDue = true;
    this.#hasSegment = true;
    if (!isReplica && !continuesEpoch) this.#background.add('writing leader epochs', this.#writeEpochs());
  }

  persistMergedEpochs(): Promise<void> {
    this.#hasMergedEpochs = true;
    return this.#writeEpochs();
  }

  /** Waits for any earlier write, then writes the epochs at that time. */
  async #writeEpochs(): Promise<void> {
    while (this.#epochsWrite !== undefined) await this.#epochsWrite;
    const { replica, segments } = this.#source;
    // A replica can lose an uncommitted epoch in a crash, and then receive other batches for its offsets.
    const endOffset =
      replica === undefined ? Number.POSITIVE_INFINITY : this.#source.manifest().highWatermark;
    const mergedEndOffset = segments.all.findLast(({ laterEpochs }) => laterEpochs)?.endOffset ?? 0;
    const starts = epochStarts(segments).filter(
      ([, offset]) => offset < Math.max(endOffset, mergedEndOffset),
    );
    const isMerged = this.#hasMergedEpochs;
    // Without merges, the segments' names have the same information, so a power failure may undo the write.
    const durability = isMerged ? 'durable' : 'atomic';
    const writing = writeLeaderEpochs(this.#store.fileSystem, this.#directory, starts, isMerged, durability);
    this.#epochsWrite = writing
      .catch(() => {})
      .finally(() => {
        this.#epochsWrite = undefined;
      });
    await writing;
  }

  onFlushed(bytes: number, checkpoint: RecoveryCheckpoint): void {
    this.#isCheckpointAtEnd = false;
    this.#bytesSinceCheckpoint += bytes;
    this.#flushedOffset = checkpoint.logEndOffset;
    if (this.#bytesSinceCheckpoint >= this.#store.checkpointBytes) this.#isCheckpointDue = true;
    this.#writeIfDue(checkpoint);
  }

  /** Checkpoints a segment that closed without a successor, so that an idle log needs no recovery scan. */
  onSegmentSealed(checkpoint: RecoveryCheckpoint): void {
    if (this.#isClosing) return;
    this.#isCheckpointDue = true;
    this.#writeIfDue(checkpoint);
  }

  #writeIfDue(checkpoint: RecoveryCheckpoint): void {
    if (this.#isCheckpointing) return;
    if (this.#pendingCheckpoint === undefined && this.#isCheckpointDue) {
      this.#pendingCheckpoint = { checkpoint, producers: this.#source.producers() };
      this.#isCheckpointDue = false;
      this.#bytesSinceCheckpoint = 0;
    }
    if (this.#pendingCheckpoint === undefined) return;
    // A snapshot must not reach the disk before the batches it covers, so wait for the next flush.
    if ((this.#pendingCheckpoint.producers?.logEndOffset ?? 0) > this.#flushedOffset) return;
    if (!this.#isCommitted(this.#pendingCheckpoint.producers)) return;
    const writing = this.#trackCheckpointWrite(this.#writeCheckpoint(this.#pendingCheckpoint, 'durable'));
    this.#pendingCheckpoint = undefined;
    this.#background.add('writing a checkpoint', writing);
  }

  /** Before these segments are rewritten, durably moves any checkpoint in them to the start of the newest segment. */
  async invalidatePositions(segmentBases: readonly number[], newestBase: number): Promise<void> {
    while (this.#isCheckpointing) await this.#checkpointWrite;
    if (
      this.#pendingCheckpoint !== undefined &&
      segmentBases.includes(this.#pendingCheckpoint.checkpoint.segmentBase)
    ) {
      this.#pendingCheckpoint = undefined;
      this.#isCheckpointDue = true;
    }
    await this.#trackCheckpointWrite(this.#resetCheckpoint(segmentBases, newestBase));
  }

  async #resetCheckpoint(segmentBases: readonly number[], newestBase: number): Promise<void> {
    const { fileSystem } = this.#store;
    const stored = await readCheckpoint(fileSystem, this.#directory);
    if (stored === undefined || !segmentBases.includes(stored.segmentBase)) return;
    this.#isCheckpointAtEnd = false;
    const checkpoint = { segmentBase: newestBase, bytePosition: 0, logEndOffset: newestBase };
    // Keep the stored stable offset: the current one may depend on unflushed markers.
    const { stableOffset } = stored;
    const content = {
      ...checkpoint,
      producers: this.#source.producers() !== undefined,
      ...(stableOffset === undefined ? {} : { stableOffset }),
    };
    await writeCheckpoint(fileSystem, this.#directory, content, 'durable');
  }

  /** Cancels queued writes. The directory may be deleted or reopened from now on. */
  abandon(): void {
    this.#isClosing = true;
  }

  /**
   * Writes the final checkpoint and manifest, with minimal syncing: thousands of logs close at once, and a power
   * failure at this point costs only a recovery scan.
   */
  async close(checkpoint: RecoveryCheckpoint | undefined): Promise<void> {
    this.#isClosing = true;
    await this.#background.settled();
    this.#unflushedMax = undefined;
    if (this.#source.replica !== undefined && !this.#isCommitted(this.#source.producers())) {
      // Recovery continues from the previous checkpoint and snapshot.
      return this.#writeManifest('atomic');
    }
    const { logStartOffset } = this.#source.manifest();
    if (logStartOffset > this.#startOffsetLimit) await this.#snapshotProducers(logStartOffset);
    if (!this.#isCheckpointAtEnd) {
      const producers = this.#source.producers();
      if (checkpoint !== undefined) await this.#writeCheckpoint({ checkpoint, producers }, 'unsynced');
      else if (producers !== undefined) await this.#writeSnapshot(producers, 'unsynced');
    }
    this.#startOffsetLimit = logStartOffset;
    await this.#writeManifest('atomic');
  }

  #trackCheckpointWrite(writing: Promise<void>): Promise<void> {
    this.#isCheckpointing = true;
    const written = writing.finally(() => {
      this.#isCheckpointing = false;
    });
    this.#checkpointWrite = written.catch(() => {});
    return written;
  }

  async #writeCheckpoint({ checkpoint, producers }: DueCheckpoint, durability: Durability): Promise<void> {
    if (producers !== undefined) await this.#writeSnapshot(producers, durability);
    const content = {
      ...checkpoint,
      producers: producers !== undefined,
      ...(producers === undefined ? {} : { stableOffset: producers.stableOffset }),
    };
    await writeCheckpoint(this.#store.fileSystem, this.#directory, content, durability);
  }

  /** Snapshots producer state before the segments below `offset` are deleted. @throws StorageError sticky */
  async #snapshotProducers(offset: number): Promise<void> {
    if (this.#snapshotEndOffset >= offset) return;
    const producers = this.#source.producers();
    if (producers === undefined) return;
    // The snapshot may cover unflushed appends, and recovery discards a snapshot that is ahead of the log.
    const error = producers.logEndOffset > this.#flushedOffset ? await this.#source.flush() : undefined;
    if (error !== undefined)
      throw new StorageError('sticky', 'cannot snapshot producer state: the flush failed', error);
    await this.#source.replica?.waitForCommit(producers.logEndOffset);
    if (!this.#isCommitted(producers))
      throw new StorageError('busy', 'cannot snapshot producer state until the latest records are committed');
    await this.#writeSnapshot(producers, 'durable');
  }

  async #writeSnapshot(producers: EncodedSnapshot, durability: Durability): Promise<void> {
    const writing = this.#snapshotWrite.then(async () => {
      if (this.#snapshotEndOffset > producers.logEndOffset) return;
      // Producer state below the log start cannot be rebuilt, so an unflushed file must not replace the snapshot.
      const requiredDurability =
        durability === 'unsynced' && this.#source.manifest().logStartOffset > 0 ? 'atomic' : durability;
      await writeProducerSnapshot(this.#store.fileSystem, this.#directory, producers, requiredDurability);
      this.#snapshotEndOffset = producers.logEndOffset;
    });
    this.#snapshotWrite = writing.catch(() => {});
    await writing;
  }

  /** Waits for any earlier write, then writes the state at that time. */
  async #writeManifest(durability: Durability): Promise<void> {
    while (this.#manifestWrite !== undefined) await this.#manifestWrite;
    const current = this.#source.manifest();
    const manifest = {
      ...current,
      logStartOffset: Math.min(current.logStartOffset, this.#startOffsetLimit),
      unflushedMax: this.#unflushedMax,
    };
    const isDurable = durability === 'durable';
    if (manifestsEqual(manifest, this.#manifest) && (this.#isManifestDurable || !isDurable)) return;
    const writing = writeManifest(this.#store.fileSystem, this.#directory, manifest, durability).then(() => {
      this.#manifest = manifest;
      this.#isManifestDurable = isDurable;
    });
    this.#manifestWrite = writing
      .catch(() => {})
      .finally(() => {
        this.#manifestWrite = undefined;
      });
    await writing;
  }
}

function manifestsEqual(manifest: Manifest, stored: Manifest | undefined): boolean {
  return (
    stored?.leaderEpoch === manifest.leaderEpoch &&
    stored.highWatermark === manifest.highWatermark &&
    stored.purgedOffset === manifest.purgedOffset &&
    stored.unflushedMax === manifest.unflushedMax &&
    stored.gaps === manifest.gaps &&
    stored.lossOffset === manifest.lossOffset &&
    stored.usedEndOffset === manifest.usedEndOffset &&
    stored.logStartOffset === manifest.logStartOffset
  );
}
