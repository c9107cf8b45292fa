// Schedules the compression of closed segments, one at a time. Logs take turns, so that a long backlog in one does not
// hold up the others. A failed log is retried with exponential backoff.
import { toStorageError } from '../errors.ts';
import { COMPACTION_RETRY_MAX_MS, COMPACTION_RETRY_MIN_MS, COMPRESSION_ROUND_MS } from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { SegmentCompressor } from './segment-compressor.ts';

export interface CompressionOptions {
  readonly blockBytes: number;
  readonly segmentBytesMin: number;
  /** Limit on the uncompressed bytes read. Each is read twice: to compress it and to verify the result. */
  readonly bytesPerSecond: number;
}

export class Compression {
  readonly #store: StoreContext;
  readonly #options: CompressionOptions;
  readonly #throttle: Throttle;
  readonly #unsuitable = new WeakSet<Segment>();
  readonly #backoffs = new WeakMap<PartitionLog, { readonly failures: number; readonly retryAtMs: number }>();
  /** The logs with work left, in the order of their next turns. */
  readonly #queue = new Set<PartitionLog>();

  constructor(store: StoreContext, options: CompressionOptions) {
    this.#store = store;
    this.#options = options;
    this.#throttle = new Throttle(store.clock, options.bytesPerSecond);
  }

  /** Compresses for about COMPRESSION_ROUND_MS, and returns whether work is left. Never rejects. */
  async run(logs: readonly PartitionLog[], stopped: () => boolean): Promise<boolean> {
    const { clock } = this.#store;
    const endMs = clock.monotonic() + COMPRESSION_ROUND_MS;
    for (const log of logs) if (log.isCompressing) this.#queue.add(log);
    for (const log of this.#queue) {
      if (stopped()) return false;
      if (clock.monotonic() >= endMs) return true;
      this.#queue.delete(log);
      const segment = this.#nextSegment(log, log.segments);
      if (segment !== undefined) {
        // Closing the log cancels this work and waits for it.
        const compressing = this.#compress(log, segment, stopped);
        log.compacted.background.add(
          'compressing',
          compressing.then(() => {}),
        );
        if (await compressing) this.#queue.add(log);
      }
      if (this.#throttle.shouldPause()) await this.#throttle.pause();
    }
    return false;
  }

  /** Compresses a segment out of turn, if it is eligible. Closing the log must wait for the caller. Never rejects. */
  async compressNow(log: PartitionLog, segment: Segment, stopped: () => boolean): Promise<void> {
    if (this.#nextSegment(log, [segment]) !== undefined) await this.#compress(log, segment, stopped);
  }

  /** Only committed records are compressed, so that a replica rarely has to truncate a compressed segment. */
  #nextSegment(log: PartitionLog, candidates: readonly Segment[]): Segment | undefined {
    if (
      !log.isCompressing ||
      this.#store.clock.monotonic() < (this.#backoffs.get(log)?.retryAtMs ?? -Infinity)
    )
      return undefined;
    const segment = candidates.find(
      (candidate) =>
        candidate.compressed === undefined &&
        candidate.damage === undefined &&
        candidate.byteSize >= this.#options.segmentBytesMin &&
        candidate.flushedBytes === candidate.byteSize &&
        candidate.endOffset > log.logStartOffset &&
        candidate.endOffset <= log.highWatermark &&
        !this.#unsuitable.has(candidate) &&
        log.isClosed(candidate),
    );
    if (segment === undefined || !log.compacted.state.isWritable) return undefined;
    // A repair waits for the log's background work, so it goes first.
    return log.replica !== undefined && log.damagedSegments.length > 0 ? undefined : segment;
  }

  /** Returns whether to continue with the log's next segment. */
  async #compress(log: PartitionLog, segment: Segment, stopped: () => boolean): Promise<boolean> {
    const { counters } = this.#store;
    const job = {
      log: log.compacted,
      segment,
      blockBytes: this.#options.blockBytes,
      throttle: this.#throttle,
      stopped,
    };
    try {
      const outcome = await new SegmentCompressor(this.#store, job).run();
      this.#backoffs.delete(log);
      if (outcome === 'unsuitable') this.#unsuitable.add(segment);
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
    const retryInMs = Math.min(COMPACTION_RETRY_MIN_MS * 2 ** failures, COMPACTION_RETRY_MAX_MS);
    this.#backoffs.set(log, { failures: failures + 1, retryAtMs: this.#store.clock.monotonic() + retryInMs });
    this.#store.counters.compressions.failed++;
    this.#store.log.warn('compression.failed', { log: log.name, retryInMs, error: failure });
  }
}
