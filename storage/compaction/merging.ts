// Schedules the merging of small closed segments, one log at a time. A failed log is retried with exponential backoff.
import { backOffMs } from '../base/retry-timer.ts';
import { correctedMs } from '../base/wall-time.ts';
import { deleteObsoleteFiles } from '../compaction/segment-swap.ts';
import { toStorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import {
  COMPACTION_BACK_OFF,
  MERGE_EAGER_BYTES_MAX,
  MERGE_ROUND_MS,
  MERGE_SEGMENTS_MIN,
  MERGED_BYTES_MAX,
  RETENTION_STEPS,
} from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { readArrivalMs } from '../partition/segment-age.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { ageClass, planMerges } from './merge-plan.ts';
import { SegmentMerger } from './segment-merger.ts';

export interface MergeFailure {
  readonly topic: string;
  readonly partition: number;
  readonly reason: string;
}

interface Backoff {
  readonly failures: number;
  readonly retryAtMs: number;
  readonly reason: string;
  readonly shortage: NoSpaceForCopy | undefined;
}

/** Compresses a merged segment if it is eligible. Never rejects. */
type Compress = (log: PartitionLog, segment: Segment, stopped: () => boolean) => Promise<void>;

export class Merging {
  readonly #store: StoreContext;
  readonly #throttle: Throttle;
  readonly #compress: Compress;
  readonly #backoffs = new WeakMap<PartitionLog, Backoff>();
  /** The logs that the current pass has yet to visit. */
  readonly #queue = new Set<PartitionLog>();

  /** @param bytesPerSecond limits the combined reads and writes */
  constructor(store: StoreContext, bytesPerSecond: number, compress: Compress) {
    this.#store = store;
    this.#throttle = new Throttle(store.clock, bytesPerSecond);
    this.#compress = compress;
  }

  /** The logs whose last merge failed. */
  failures(logs: readonly PartitionLog[]): MergeFailure[] {
    return logs.flatMap((log) => {
      const { reason, shortage } = this.#backoffs.get(log) ?? {};
      if (log.compacted.disk.hasOvercome(shortage)) return [];
      return reason === undefined ? [] : { topic: log.topic, partition: log.partition, reason };
    });
  }

  /** Merges for about MERGE_ROUND_MS, and returns whether logs are left to visit. Never rejects. */
  async run(logs: readonly PartitionLog[], stopped: () => boolean): Promise<boolean> {
    const { clock, rewrites } = this.#store;
    const endMs = clock.monotonic() + MERGE_ROUND_MS;
    if (this.#queue.size === 0) {
      for (const log of logs)
        if (log.segmentCount >= MERGE_SEGMENTS_MIN || this.#backoffs.has(log)) this.#queue.add(log);
    }
    for (const log of this.#queue) {
      if (stopped()) return false;
      if (clock.monotonic() >= endMs) return true;
      this.#queue.delete(log);
      if (clock.monotonic() < (this.#backoffs.get(log)?.retryAtMs ?? Number.NEGATIVE_INFINITY)) continue;
      await rewrites.run(log.directory, async () => {
        if (!log.compacted.isWritable()) return;
        // Closing the log cancels this work and waits for it.
        const merging = this.#mergeLog(log, stopped).catch((error: unknown) => this.#onFailure(log, error));
        log.compacted.background.add('merging', merging);
        await merging;
      });
      if (this.#throttle.shouldPause()) await this.#throttle.pause();
    }
    return false;
  }

  async #mergeLog(log: PartitionLog, stopped: () => boolean): Promise<void> {
    const { compacted } = log;
    await deleteObsoleteFiles(this.#store, log.directory, compacted.obsoleteFiles);
    for (const sources of await this.#plan(log)) {
      await this.#requireSpace(log, sources);
      const job = { log: compacted, sources, throttle: this.#throttle, stopped };
      let merged: Segment;
      try {
        merged = await new SegmentMerger(this.#store, job).run();
      } catch (error) {
        // Damage has been reported, and the next plan leaves that segment out. Retention may have deleted a source.
        const isDamaged = sources.some(({ damage }) => damage !== undefined);
        if (isDamaged || sources[0]!.endOffset <= log.logStartOffset) continue;
        throw error;
      }
      this.#store.counters.merges.merged++;
      this.#store.counters.mergedSegments += sources.length;
      this.#store.log.debug('merge.done', {
        path: merged.path,
        segments: sources.length,
        bytes: merged.byteSize,
      });
      // Otherwise merging would expand the log, which could fill the disk.
      if (sources.some(({ compressed }) => compressed !== undefined))
        await this.#compress(log, merged, stopped);
    }
    this.#backoffs.delete(log);
  }

  async #plan(log: PartitionLog): Promise<Segment[][]> {
    const { indexBuilder } = log.compacted;
    const bytesMax = this.#bytesMax(log);
    // Recovery scans the newest file that has records, so that one stays as it is.
    const older = log.segments.slice(
      0,
      Math.max(
        0,
        log.segments.findLastIndex(({ flushedBytes }) => flushedBytes > 0),
      ),
    );
    const mergeable = new Set(
      older.filter((segment) => segment.byteSize < bytesMax && isMergeable(log, segment)),
    );
    if (mergeable.size < 2) return [];
    await indexBuilder.loadTimes([...mergeable]);
    for (const segment of mergeable) {
      if (segment.times !== undefined || !log.isOpen) continue;
      await indexBuilder.loadOrScanTimes(segment).catch((error: unknown) => {
        if (segment.damage === undefined) throw error;
      });
    }
    const classes = new Map<Segment, string | undefined>();
    for (const segment of mergeable) classes.set(segment, await this.#classOf(log, segment));
    const candidates = older.map((segment) => ({
      segment,
      byteSize: segment.byteSize,
      mergeClass: classes.get(segment),
    }));
    return planMerges(candidates, bytesMax).map((group) => group.map(({ segment }) => segment));
  }

  /** Size limits delete whole segments, so a merged one must be a small part of what they keep. */
  #bytesMax(log: PartitionLog): number {
    const { deletes, retentionBytes, segmentBytes } = log.config;
    const bytesMax = Math.min(MERGED_BYTES_MAX, segmentBytes);
    if (!deletes) return bytesMax;
    const { retentionBytes: totalBytesMax = Number.POSITIVE_INFINITY } = this.#store.logDirs.containing(
      log.directory,
    ).config;
    const shareBytes = Number.isFinite(totalBytesMax)
      ? Math.min(
          totalBytesMax / RETENTION_STEPS,
          Math.max(log.diskBytes / RETENTION_STEPS, MERGE_EAGER_BYTES_MAX / 4),
        )
      : Number.POSITIVE_INFINITY;
    return Math.min(bytesMax, retentionBytes / RETENTION_STEPS, shareBytes);
  }

  async #classOf(log: PartitionLog, segment: Segment): Promise<string | undefined> {
    const { clock } = this.#store;
    const { deletes, retentionMs, compacts, minCompactionLagMs } = log.config;
    const times = segment.times ?? segment.index?.times;
    if (times === undefined || segment.damage !== undefined) return undefined;
    const isDirty = compacts && segment.endOffset > (log.compacted.checkpoint?.cleanedOffset ?? 0);
    const aged = {
      byteSize: segment.byteSize,
      maxTimestampMs: times.maxTimestampMs,
      appendedAtMs: correctedMs(clock, times.appendedAtMs),
    };
    const intervalMs = Math.max(1, retentionMs / RETENTION_STEPS);
    // Records that keep the age of their timestamps would gain a new period from a later one that ages from its arrival.
    const isBackdated =
      deletes && aged.maxTimestampMs >= 0 && aged.appendedAtMs - aged.maxTimestampMs > intervalMs;
    const arrivalMs = isBackdated ? await readArrivalMs(this.#store, { partition: log }, segment) : undefined;
    const retention = deletes
      ? ageClass({ ...aged, maxTimestampMs: arrivalMs ?? aged.maxTimestampMs }, intervalMs)
      : '';
    const lag = isDirty && minCompactionLagMs > 0 ? ageClass(aged, minCompactionLagMs / RETENTION_STEPS) : '';
    return `${isDirty},${retention},${lag}`;
  }

  async #requireSpace({ compacted: { disk } }: PartitionLog, sources: readonly Segment[]): Promise<void> {
    const bytes = sources.reduce((sum, { byteSize }) => sum + byteSize, 0);
    if (await disk.hasSpaceToRewrite(bytes)) return;
    throw new NoSpaceForCopy('merging', bytes, disk.rewriteFloorBytes);
  }

  #onFailure(log: PartitionLog, error: unknown): void {
    const failure = toStorageError(error, `merging segments of ${log.name}`);
    // Errors are expected while a log closes or deletes its files.
    if (failure.code === 'closed' || !log.compacted.state.isWritable) return;
    const failures = this.#backoffs.get(log)?.failures ?? 0;
    const retryInMs = backOffMs(COMPACTION_BACK_OFF, failures);
    const retryAtMs = this.#store.clock.monotonic() + retryInMs;
    const shortage = error instanceof NoSpaceForCopy ? error : undefined;
    this.#backoffs.set(log, { failures: failures + 1, retryAtMs, reason: failure.message, shortage });
    this.#store.counters.merges.failed++;
    this.#store.log.warn('merge.failed', { log: log.name, retryInMs, error: failure });
  }
}

/** Only committed records are merged, so that a replica rarely has to truncate a merged segment. */
function isMergeable(log: PartitionLog, segment: Segment): boolean {
  return (
    segment.damage === undefined &&
    segment.byteSize > 0 &&
    segment.flushedBytes === segment.byteSize &&
    segment.baseOffset >= log.logStartOffset &&
    segment.endOffset <= Math.min(log.highWatermark, log.flushedOffset) &&
    (segment.compressed === undefined || log.isCompressing) &&
    log.isClosed(segment)
  );
}
