// Schedules the compression of closed segments, one at a time. Logs take turns, so that a long backlog in one does not
// hold up the others. A failed log is retried with exponential backoff. When space is needed now, compression
// runs out of turn and without the rate limit.
import { backOffMs } from '../base/retry-timer.ts';
import { Semaphore } from '../base/semaphore.ts';
import { toStorageError } from '../errors.ts';
import type { DiskSpace } from '../files/disk-space.ts';
import { COMPACTION_BACK_OFF, COMPRESSION_ROUND_MS, URGENT_COMPRESSIONS_MAX } from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { SegmentCompressor } from './segment-compressor.ts';

export class Compression {
  readonly #store: StoreContext;
  readonly #throttle: Throttle;
  readonly #urgentJobs = new Semaphore(URGENT_COMPRESSIONS_MAX);
  readonly #backoffs = new WeakMap<PartitionLog, { readonly failures: number; readonly retryAtMs: number }>();
  /** The logs with work left, in the order of their next turns. */
  readonly #queue = new Set<PartitionLog>();
  /** The uncompressed bytes that waited on each disk at the start of the last round. */
  #backlogs = new Map<DiskSpace, number>();
  #isFreeingSpace = false;

  /** @param bytesPerSecond limits the uncompressed bytes read. Each is read twice: to compress it and to verify the result. */
  constructor(store: StoreContext, bytesPerSecond: number) {
    this.#store = store;
    this.#throttle = new Throttle(store.clock, bytesPerSecond);
  }

  /** Compresses for about COMPRESSION_ROUND_MS, or one check interval if that is shorter. Returns whether work is left. Never rejects. */
  async run(logs: readonly PartitionLog[], stopped: () => boolean, checkIntervalMs = 0): Promise<boolean> {
    const { clock } = this.#store;
    for (const log of logs) if (log.isCompressing) this.#queue.add(log);
    const fillingDisks = this.#findFillingDisks();
    const endMs = clock.monotonic() + Math.min(COMPRESSION_ROUND_MS, checkIntervalMs || COMPRESSION_ROUND_MS);
    for (const log of this.#queue) {
      if (stopped()) return false;
      if (clock.monotonic() >= endMs) return true;
      this.#queue.delete(log);
      const throttle = fillingDisks.has(log.compacted.disk) ? this.#unlimited() : this.#throttle;
      const isContinued = await this.#store.rewrites.run(log.directory, async () => {
        const [oldest] = this.#eligible(log, log.segments);
        return oldest !== undefined && this.#compressInBackground(log, oldest, throttle, stopped);
      });
      if (isContinued) this.#queue.add(log);
      if (throttle.shouldPause()) await throttle.pause();
    }
    return false;
  }

  /** Compresses a segment out of turn, if it is eligible. Closing the log must wait for the caller. Never rejects. */
  async compressNow(log: PartitionLog, segment: Segment, stopped: () => boolean): Promise<void> {
    if (this.#eligible(log, [segment]).length > 0)
      await this.#compress(log, segment, this.#throttle, stopped);
  }

  /** Compresses the logs on disks with scarce space, until there is enough or nothing more shrinks. Never rejects. */
  async freeSpace(logs: () => readonly PartitionLog[]): Promise<void> {
    if (this.#isFreeingSpace) return;
    this.#isFreeingSpace = true;
    for (let hasProgress = true; hasProgress;) {
      hasProgress = false;
      for (const log of logs()) {
        // A long compaction must not hold up the other logs. The next measurement tries again.
        if (!log.isCompressing || this.#store.rewrites.isLocked(log.directory)) continue;
        const { disk } = log.compacted;
        if (disk.isScarce && (await this.shrink(log, disk.isLow))) hasProgress = true;
      }
    }
    this.#isFreeingSpace = false;
  }

  /**
   * Compresses the smallest waiting segment at full speed, because its copy needs the least space. Returns whether
   * another call may help. Never rejects.
   * @param includesActive whether to close the active segment if no other can be compressed
   */
  async shrink(log: PartitionLog, includesActive: boolean): Promise<boolean> {
    if (await this.#compressSmallest(log)) return true;
    const { compressedSizes } = this.#store;
    const { newest } = log.compacted.segments;
    if (!includesActive || newest === undefined || log.isClosed(newest) || !this.#isReady(log)) return false;
    if (!compressedSizes.mayShrink(newest)) return false;
    await log.flushSegments();
    if (!log.isOpen || (await compressedSizes.estimate(newest).catch(() => undefined)) === undefined)
      return false;
    await log.sealActiveSegment();
    return this.#compressSmallest(log);
  }

  async #compressSmallest(log: PartitionLog): Promise<boolean> {
    if (this.#eligible(log, log.segments).length === 0) return false;
    return this.#store.rewrites.run(log.directory, () =>
      this.#urgentJobs.run(async () => {
        const [smallest] = this.#eligible(log, log.segments).sort((a, b) => a.byteSize - b.byteSize);
        const throttle = this.#unlimited();
        return smallest !== undefined && this.#compressInBackground(log, smallest, throttle, () => false);
      }),
    );
  }

  /** Size limits wait for compression, so the rate limit must not let a backlog grow until writes are refused. */
  #findFillingDisks(): Set<DiskSpace> {
    const backlogs = new Map<DiskSpace, number>();
    for (const log of this.#queue) {
      const { disk } = log.compacted;
      const bytes = this.#eligible(log, log.segments).reduce((sum, { byteSize }) => sum + byteSize, 0);
      backlogs.set(disk, (backlogs.get(disk) ?? 0) + bytes);
    }
    const filling = new Set<DiskSpace>();
    for (const [disk, bytes] of backlogs)
      if (bytes > Math.max(this.#backlogs.get(disk) ?? bytes, disk.rewriteSpaceBytes)) filling.add(disk);
    this.#backlogs = backlogs;
    return filling;
  }

  #unlimited(): Throttle {
    return new Throttle(this.#store.clock, Number.POSITIVE_INFINITY);
  }

  #isReady(log: PartitionLog): boolean {
    const nowMs = this.#store.clock.monotonic();
    if (!log.isCompressing || nowMs < (this.#backoffs.get(log)?.retryAtMs ?? -Infinity)) return false;
    // A repair waits for the log's background work, so it goes first.
    return log.compacted.state.isWritable && (log.replica === undefined || log.damagedSegments.length === 0);
  }

  /** Only committed records are compressed, so that a replica rarely has to truncate a compressed segment. */
  #eligible(log: PartitionLog, candidates: readonly Segment[]): Segment[] {
    const segments = candidates.filter(
      (candidate) =>
        this.#store.compressedSizes.mayShrink(candidate) &&
        candidate.damage === undefined &&
        candidate.flushedBytes === candidate.byteSize &&
        candidate.endOffset > log.logStartOffset &&
        candidate.endOffset <= log.highWatermark &&
        log.isClosed(candidate),
    );
    return segments.length > 0 && this.#isReady(log) ? segments : [];
  }

  /** Closing the log cancels this work and waits for it. */
  #compressInBackground(
    log: PartitionLog,
    segment: Segment,
    throttle: Throttle,
    stopped: () => boolean,
  ): Promise<boolean> {
    const compressing = this.#compress(log, segment, throttle, stopped);
    log.compacted.background.add(
      'compressing',
      compressing.then(() => {}),
    );
    return compressing;
  }

  /** Returns whether to continue with the log's next segment. */
  async #compress(
    log: PartitionLog,
    segment: Segment,
    throttle: Throttle,
    stopped: () => boolean,
  ): Promise<boolean> {
    const { counters, compressedSizes } = this.#store;
    const job = { log: log.compacted, segment, throttle, stopped };
    try {
      const outcome = await new SegmentCompressor(this.#store, job).run();
      this.#backoffs.delete(log);
      if (outcome === 'unsuitable') compressedSizes.markUnsuitable(segment);
      counters.compressions[outcome]++;
      const { path, byteSize: bytes, diskBytes } = segment;
      this.#store.log.debug('compression.done', { path, outcome, bytes, diskBytes });
      return outcome !== 'no-space';
    } catch (error) {
      // Errors are expected while a log closes or deletes its files, and damage has been reported already.
      if (segment.isRemoved || segment.damage !== undefined) return true;
      if (log.compacted.state.isWritable) this.#onFailure(log, error);
      return false;
    }
  }

  #onFailure(log: PartitionLog, error: unknown): void {
    const failure = toStorageError(error, `compressing ${log.name}`);
    if (failure.code === 'closed') return;
    const failures = this.#backoffs.get(log)?.failures ?? 0;
    const retryInMs = backOffMs(COMPACTION_BACK_OFF, failures);
    this.#backoffs.set(log, { failures: failures + 1, retryAtMs: this.#store.clock.monotonic() + retryInMs });
    this.#store.counters.compressions.failed++;
    this.#store.log.warn('compression.failed', { log: log.name, retryInMs, error: failure });
  }
}
