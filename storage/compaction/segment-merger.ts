// Replaces adjacent closed segments with their concatenation. No batch changes. A crash between any two steps leaves a
// readable log.
//
// 1. The batches are verified and written to `<first>.log.cleaned`, which recovery deletes.
// 2. If they span leader epochs, `node.json` durably lists the feature, and leader-epochs.json the boundaries.
// 3. A marker names the result, so that recovery can finish the deletions.
// 4. The file replaces the segments as in a compaction (../compaction/segment-swap.ts), and the marker is removed.
import { basename, join } from 'node:path';
import { ClosedSegmentScan } from '../compaction/closed-segment-scan.ts';
import { lastAppendedAtMs, replaceSegments } from '../compaction/segment-swap.ts';
import { StorageError } from '../errors.ts';
import { cleanedFileName, mergeMarkerName } from '../files/file-names.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { COMPACTION_FLUSH_BYTES } from '../limits.ts';
import type { CompactedLog } from '../partition/compacted-log.ts';
import { epochStarts, laterEpochsOf } from '../segments/leader-epochs.ts';
import { Segment } from '../segments/segment.ts';
import { SegmentIndex } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';

interface Job {
  readonly log: CompactedLog;
  /** At least two, oldest first, and small enough to be held in memory together. */
  readonly sources: readonly Segment[];
  readonly throttle: Throttle;
  stopped(): boolean;
}

export class SegmentMerger {
  readonly #store: StoreContext;
  readonly #job: Job;
  readonly #first: Segment;
  readonly #last: Segment;
  readonly #temporaryPath: string;

  constructor(store: StoreContext, job: Job) {
    this.#store = store;
    this.#job = job;
    this.#first = job.sources[0]!;
    this.#last = job.sources.at(-1)!;
    this.#temporaryPath = cleanedFileName(this.#first.path);
  }

  /** Returns the merged segment. @throws StorageError corrupt, io, or closed if cancelled; file system errors */
  async run(): Promise<Segment> {
    const { fileSystem, files, features } = this.#store;
    const { log, sources } = this.#job;
    const index = new SegmentIndex(
      this.#store.indexIntervalBytes,
      await lastAppendedAtMs(this.#store, log, sources),
    );
    const bytes = await this.#concatenate(index);
    const merged = this.#describe(bytes.length, index);
    const markerPath = join(
      log.directory,
      mergeMarkerName({ ...merged, segmentName: basename(this.#first.path) }),
    );
    log.disk.borrow(bytes.length);
    try {
      await this.#write(bytes);
      if (merged.laterEpochs !== undefined) {
        await features.require('merged-epochs');
        await log.persistMergedEpochs();
      }
      await removeIfExists(fileSystem, markerPath);
      await (await fileSystem.open(markerPath, 'create')).close();
      await fileSystem.syncDirectory(log.directory);
      this.#ensureCurrent();
      if (!(await replaceSegments(this.#store, log, sources, merged, true))) throw this.#cancelled();
      return merged;
    } catch (error) {
      files.drop(this.#temporaryPath);
      // The next attempt or recovery removes the file if this fails.
      await removeIfExists(fileSystem, this.#temporaryPath).catch(() => {});
      throw error;
    } finally {
      log.disk.repay(bytes.length);
      // Recovery also removes the marker, after the sources that could not be deleted.
      if (log.obsoleteFiles.length === 0) await removeIfExists(fileSystem, markerPath).catch(() => {});
    }
  }

  async #concatenate(index: SegmentIndex): Promise<Buffer> {
    const { log, sources } = this.#job;
    const bytes = Buffer.allocUnsafeSlow(sources.reduce((sum, { byteSize }) => sum + byteSize, 0));
    let position = 0;
    for (const source of sources) {
      const scan = new ClosedSegmentScan(source, log.partition);
      for (let step = scan.step(); step !== 'end'; step = scan.step()) {
        if (step === 'more') {
          await this.#spend(scan.takeBytes());
          await this.#store.segmentFiles.read(source, (file) => scan.load(file));
          continue;
        }
        const { batchStart, batchByteLength } = scan.cursor;
        index.addStoredBatch(scan.view, batchStart, position);
        position += scan.cursor.bytes.copy(bytes, position, batchStart, batchStart + batchByteLength);
      }
      await this.#spend(scan.takeBytes());
    }
    return bytes.subarray(0, position);
  }

  #describe(byteSize: number, index: SegmentIndex): Segment {
    const { leaderEpoch, baseOffset, firstAppendMonotonicMs } = this.#first;
    const { endOffset, appendedAtMonotonicMs } = this.#last;
    const { log, sources } = this.#job;
    const laterEpochs = laterEpochsOf(epochStarts(sources), this.#first, endOffset);
    const merged = new Segment(log.directory, leaderEpoch, baseOffset, { byteSize, endOffset, laterEpochs });
    merged.path = this.#temporaryPath;
    merged.index = index;
    merged.firstAppendMonotonicMs = firstAppendMonotonicMs;
    merged.appendedAtMonotonicMs = appendedAtMonotonicMs;
    return merged;
  }

  async #write(bytes: Buffer): Promise<void> {
    const { fileSystem, files, counters } = this.#store;
    const path = this.#temporaryPath;
    let modifiedAtMs = 0;
    for (const source of this.#job.sources) {
      const { mtimeMs } = source.compressed ?? (await fileSystem.stat(source.path));
      modifiedAtMs = Math.max(modifiedAtMs, mtimeMs);
    }
    await removeIfExists(fileSystem, path);
    await files.create(path);
    for (let position = 0; position < bytes.length; position += COMPACTION_FLUSH_BYTES) {
      const length = Math.min(COMPACTION_FLUSH_BYTES, bytes.length - position);
      await files.with(path, async (file) => {
        await file.write(bytes, position, length, position);
        await file.datasync();
      });
      counters.mergedBytes += length;
      await this.#spend(length);
    }
    // Retention and producer expiry fall back on this time. If it cannot be set, they only act later.
    await fileSystem.setModifiedAt?.(path, modifiedAtMs).catch(() => {});
  }

  async #spend(bytes: number): Promise<void> {
    const { throttle } = this.#job;
    throttle.spend(bytes);
    if (throttle.shouldPause()) await throttle.pause();
    this.#ensureCurrent();
  }

  #ensureCurrent(): void {
    const { log, sources, stopped } = this.#job;
    const hasChanged = sources.some(({ isRemoved, damage }) => isRemoved || damage !== undefined);
    if (hasChanged || stopped() || !log.isWritable()) throw this.#cancelled();
  }

  #cancelled(): StorageError {
    return new StorageError('closed', `the merge of ${this.#first.path} was cancelled`);
  }
}
