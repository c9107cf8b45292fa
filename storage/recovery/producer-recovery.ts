// Rebuilds producer state on open. It starts from the snapshot, or from a checkpoint that records no producers, then
// replays batch headers up to the tail scan, which supplies the remaining batches.
//
// A snapshot is discarded if it ends outside the log or the log has diverged from it. Each leader epoch begins only
// once, so a segment with a newer epoch below the snapshot's end offset implies a truncation.
//
// Segments older than the producer expiry contribute only open transactions, which never expire, and are skipped if
// below the checkpoint's stable offset. Age is relative to the newest segment, so downtime does not count.

import { basename, dirname, join } from 'node:path';
import { correctedMs, fileStampMs } from '../base/wall-time.ts';
import { PRODUCER_SNAPSHOT_FILE } from '../files/file-names.ts';
import type { RecoveryCheckpoint } from '../files/manifest.ts';
import {
  BATCH_FRAME_BYTES,
  batchBaseOffsetAt,
  batchByteLengthAt,
  looksLikeBatch,
  viewOf,
} from '../format/frame.ts';
import { HEADER_SCAN_BYTES } from '../limits.ts';
import { isControlAt, producerBatchAt } from '../producers/batch-header.ts';
import { ProducerStates } from '../producers/producer-states.ts';
import { type ProducerSnapshot, readProducerSnapshot } from '../producers/snapshot.ts';
import { readFileExtents } from '../segments/extents.ts';
import { epochStarts } from '../segments/leader-epochs.ts';
import type { StoreContext } from '../store-context.ts';
import type { CompressedHeader } from '../zstd-files/compressed-format.ts';
import { openSegment } from '../zstd-files/either-form.ts';

export interface SegmentFile {
  readonly name: string;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  readonly byteSize: number;
  readonly mtimeMs: number;
  readonly compressed?: CompressedHeader | undefined;
  /** Set for a merged segment; see `Segment.laterEpochs`. */
  readonly laterEpochs?: readonly number[] | undefined;
  readonly lastEpoch?: number | undefined;
}

interface ProducerRecoveryOptions {
  readonly directory: string;
  /** In offset order. */
  readonly files: readonly SegmentFile[];
  readonly checkpoint: RecoveryCheckpoint | undefined;
  /** All names in the directory. */
  readonly names: readonly string[];
  /** Verifies every replayed batch, because a replica can repair damage. */
  readonly isReplica?: boolean;
}

export class ProducerRecovery {
  /** Base offsets of the segments in which a corrupt batch was skipped. The state is incomplete if there are any. */
  readonly damagedBases = new Set<number>();
  readonly #store: StoreContext;
  readonly #options: ProducerRecoveryOptions;
  readonly #newestUsedAtMs: number;
  #states: ProducerStates;
  /** Batches below this offset have been applied. */
  #nextOffset = 0;
  #isRebuilt = false;
  /** No open transaction starts below this offset. */
  #stableOffset: number;

  constructor(store: StoreContext, options: ProducerRecoveryOptions) {
    this.#store = store;
    this.#options = options;
    this.#newestUsedAtMs = this.#usedAtMs(options.files.at(-1));
    this.#states = this.#emptyStates();
    const { checkpoint } = options;
    this.#stableOffset =
      checkpoint !== undefined && this.#matchesFiles(checkpoint) ? (checkpoint.stableOffset ?? 0) : 0;
  }

  /** Whether segments had to be replayed, which makes an early checkpoint worthwhile. */
  get isRebuilt(): boolean {
    return this.#isRebuilt;
  }

  /** Rebuilds the state up to `scanOffset`, where the tail scan begins. @throws file system errors */
  async begin(scanOffset: number): Promise<void> {
    const { checkpoint, files, names } = this.#options;
    if (checkpoint?.producers === false && this.#matchesFiles(checkpoint)) {
      this.#nextOffset = checkpoint.logEndOffset;
    }
    if (names.includes(PRODUCER_SNAPSHOT_FILE)) {
      const snapshot = await readProducerSnapshot(this.#store.fileSystem, this.#options.directory);
      // DeleteRecords and retention write a snapshot without a checkpoint, so the snapshot may be the newer one.
      if (
        snapshot !== undefined &&
        snapshot.logEndOffset > this.#nextOffset &&
        this.#matchesHistory(snapshot)
      ) {
        this.#states.restore(snapshot.producers, this.#store.clock.now());
        this.#nextOffset = snapshot.logEndOffset;
      }
    }
    const start = files[0]?.baseOffset ?? scanOffset;
    if (this.#nextOffset < start) this.#reset(start);
    await this.#replayFiles(scanOffset);
  }

  /** Applies a valid batch from the tail scan. */
  replayBatch(view: DataView, at: number): void {
    this.#replay(view, at, this.#newestUsedAtMs);
  }

  skipDamage({ baseOffset }: SegmentFile): void {
    this.damagedBases.add(baseOffset);
  }

  /** Forces a full replay, because the checkpoint was wrong. */
  invalidate(): void {
    this.#nextOffset = Number.POSITIVE_INFINITY;
  }

  /** Returns the state at the log end, or undefined without producers. @throws file system errors */
  async finish(logEndOffset: number): Promise<ProducerStates | undefined> {
    if (this.#nextOffset > logEndOffset) {
      this.#stableOffset = 0;
      this.#reset(0);
      await this.#replayFiles(logEndOffset);
    }
    return this.#states.size === 0 ? undefined : this.#states;
  }

  /** Called if recovery fails. */
  release(): void {
    this.#states.release();
  }

  #reset(nextOffset: number): void {
    this.#states.release();
    this.#states = this.#emptyStates();
    this.#nextOffset = nextOffset;
  }

  #emptyStates(): ProducerStates {
    const { directory } = this.#options;
    const name = `${basename(dirname(directory))}-${basename(directory)}`;
    return new ProducerStates(name, this.#store.producers);
  }

  /** Whether the checkpoint's position exists and no later segment starts below its offset. */
  #matchesFiles({ segmentBase, bytePosition, logEndOffset }: RecoveryCheckpoint): boolean {
    const { files } = this.#options;
    const index = files.findIndex(({ baseOffset }) => baseOffset === segmentBase);
    const next = files[index + 1];
    return (
      index >= 0 &&
      bytePosition <= files[index]!.byteSize && // found above
      (next === undefined || next.baseOffset >= logEndOffset)
    );
  }

  #matchesHistory({ leaderEpoch, logEndOffset }: ProducerSnapshot): boolean {
    return epochStarts(this.#options.files).every(
      ([epoch, offset]) => offset >= logEndOffset || epoch <= leaderEpoch,
    );
  }

  /** Replays the batch headers below `endOffset`. */
  async #replayFiles(endOffset: number): Promise<void> {
    const { files } = this.#options;
    const cutoffMs = this.#newestUsedAtMs - this.#store.producers.expirationMs;
    for (const [index, file] of files.entries()) {
      const fileEndOffset = files[index + 1]?.baseOffset ?? endOffset;
      const isNeeded = fileEndOffset > this.#nextOffset && file.baseOffset < endOffset;
      const isPastExpiry = this.#usedAtMs(file) < cutoffMs;
      if (!isNeeded || (isPastExpiry && fileEndOffset <= this.#stableOffset)) continue;
      this.#isRebuilt = true;
      await this.#store.scans.run(async () => {
        const start = this.#replayStartPosition(file);
        // After an interrupted merge, the file overlaps its successors.
        const upTo = Math.min(fileEndOffset, endOffset);
        const position = this.#options.isReplica ? start : await this.#replayHeaders(file, upTo, start);
        if (position !== undefined) await this.#replayVerified(file, upTo, position);
      });
      if (isPastExpiry) this.#states.evictExpired(this.#newestUsedAtMs);
    }
    this.#nextOffset = Math.max(this.#nextOffset, endOffset);
  }

  async #replayVerified(file: SegmentFile, endOffset: number, position: number): Promise<void> {
    const { leaderEpoch, lastEpoch, baseOffset: offset, byteSize: endPosition } = file;
    const part = {
      leaderEpoch,
      lastEpoch,
      offset,
      endOffset,
      position,
      endPosition,
      isPartial: file === this.#options.files.at(-1),
    };
    const usedAtMs = this.#usedAtMs(file);
    for await (const extent of readFileExtents(this.#store, join(this.#options.directory, file.name), part)) {
      const { batches } = extent;
      if (batches === undefined) {
        if (extent.endOffset > this.#nextOffset) this.skipDamage(file);
        continue;
      }
      const view = viewOf(batches);
      for (let at = 0; at < batches.length; at += batchByteLengthAt(view, at))
        this.#replay(view, at, usedAtMs);
    }
  }

  /** Returns the position of the first invalid header, if there is one. */
  async #replayHeaders(file: SegmentFile, endOffset: number, start: number): Promise<number | undefined> {
    const handle = await openSegment(this.#store.fileSystem, join(this.#options.directory, file.name));
    try {
      const bytes = Buffer.allocUnsafeSlow(Math.min(HEADER_SCAN_BYTES, file.byteSize));
      const view = viewOf(bytes);
      const usedAtMs = this.#usedAtMs(file);
      let position = start;
      while (position < file.byteSize) {
        const bytesRead = await handle.read(bytes, 0, bytes.length, position);
        let at = 0;
        for (; at + BATCH_FRAME_BYTES <= bytesRead; at += batchByteLengthAt(view, at)) {
          if (!looksLikeBatch(view, at)) return position + at;
          if (batchBaseOffsetAt(view, at) >= endOffset) return undefined;
          // A control batch's record is needed too, so reload from its start.
          if (at > 0 && isControlAt(view, at) && at + batchByteLengthAt(view, at) > bytesRead) break;
          this.#replay(view, at, usedAtMs);
        }
        if (at === 0) return undefined;
        position += at;
      }
      return undefined;
    } finally {
      await handle.close();
    }
  }

  #replayStartPosition({ baseOffset, byteSize }: SegmentFile): number {
    const { checkpoint } = this.#options;
    const canUseCheckpoint =
      checkpoint !== undefined &&
      checkpoint.segmentBase === baseOffset &&
      checkpoint.logEndOffset <= this.#nextOffset &&
      checkpoint.bytePosition <= byteSize;
    return canUseCheckpoint ? checkpoint.bytePosition : 0;
  }

  #replay(view: DataView, at: number, usedAtMs: number): void {
    const batch = producerBatchAt(view, at);
    if (batch !== undefined && batch.baseOffset >= this.#nextOffset) this.#states.replay(batch, usedAtMs);
  }

  /** Upper bound of the append times in a file. */
  #usedAtMs(file: SegmentFile | undefined): number {
    const { clock } = this.#store;
    if (file === undefined) return clock.now();
    return Math.min(correctedMs(clock, fileStampMs(clock, file.mtimeMs)), clock.now());
  }
}
