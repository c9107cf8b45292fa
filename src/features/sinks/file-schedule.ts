// Decides when a partition's records become a file: after the sink's `linger`, when there are enough, or on a flush.
// It also paces the writing while clients are active.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { thread } from '../../../storage/base/scheduler.ts';
import { ageMs } from '../../../storage/base/wall-time.ts';

/** Typical readings make a file of several MiB at either limit. */
const ENOUGH = { records: 500_000, bytes: 64 * 1024 * 1024 };
const FIRST_READ_BYTES = 4096;
/** About twice the time that a batch takes. */
const PAUSE_MS = 4;

export class FileSchedule {
  readonly #hub: Hub;
  readonly #partition: Partition;
  readonly #lingerMs: number;
  /** The records below this offset are due, until they are written. */
  #dueEnd = 0;
  /** When the records from this offset are due, on the monotonic clock. */
  #deadline: { readonly offset: number; readonly atMs: number } | undefined;
  /** The offsets that were waiting when the current catch-up began. */
  #backlog = { start: 0, end: 0 };

  constructor(hub: Hub, partition: Partition, lingerMs: number) {
    this.#hub = hub;
    this.#partition = partition;
    this.#lingerMs = lingerMs;
  }

  /** Makes the records that the log has now due. */
  hasten(): void {
    this.#dueEnd = this.#partition.lastStableOffset;
  }

  /** How long the records from the offset may still wait. 0 if {@link isDue} must decide, and undefined without records. */
  waitMs(offset: number): number | undefined {
    if (offset >= this.#partition.lastStableOffset) return undefined;
    if (offset < this.#dueEnd || this.#deadline?.offset !== offset || this.#hasEnough(offset)) return 0;
    return Math.max(0, this.#deadline.atMs - this.#hub.clock.monotonic());
  }

  /** The wait counts from the first record's arrival, so that restarts and failovers do not prolong it. */
  async isDue(offset: number): Promise<boolean> {
    const { clock } = this.#hub;
    if (offset >= this.#partition.lastStableOffset) return false;
    if (offset < this.#dueEnd || this.#hasEnough(offset)) return true;
    if (this.#deadline?.offset !== offset) {
      const waitedMs = await this.#waitedMs(offset);
      this.#deadline = { offset, atMs: clock.monotonic() + this.#lingerMs - waitedMs };
    }
    if (clock.monotonic() < this.#deadline.atMs) return false;
    this.hasten();
    return true;
  }

  /**
   * How long to pause before the batch at the offset, so that clients find the cores free. There is no pause unless the
   * sink has written twice as many records as have arrived meanwhile, so pauses cannot keep it from catching up.
   */
  pauseMs(offset: number): number {
    const end = this.#partition.lastStableOffset;
    if (offset >= this.#backlog.end || offset < this.#backlog.start) this.#backlog = { start: offset, end };
    const isGaining = offset - this.#backlog.start > 2 * (end - this.#backlog.end);
    return isGaining && thread.scheduler.hasRecentRequest ? PAUSE_MS : 0;
  }

  #hasEnough(offset: number): boolean {
    const { logStartOffset, lastStableOffset, byteSize } = this.#partition;
    const count = lagFrom(this.#partition, offset, lastStableOffset);
    const storedCount = lagFrom(this.#partition, logStartOffset);
    return count >= ENOUGH.records || (count * byteSize) / storedCount >= ENOUGH.bytes;
  }

  async #waitedMs(offset: number): Promise<number> {
    const hub = this.#hub;
    const range = await this.#partition.read({ offset, maxBytes: FIRST_READ_BYTES, upTo: 'lastStable' });
    // The attempt to write the records reports why they cannot be read.
    if (range.refused !== undefined) return this.#lingerMs;
    try {
      const cursor = hub.cursor();
      cursor.reset(range);
      while (cursor.nextBatch())
        if (!cursor.batchIsControl && cursor.nextRecord() && cursor.arrivalStamp > 0)
          return Math.max(0, ageMs(hub.clock, hub.arrivals.timeOf(cursor.arrivalStamp)));
      return 0;
    } finally {
      range.release?.();
    }
  }
}
