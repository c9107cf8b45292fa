// Keeps a partition's batch between resends, so that it is read once however many in-flight messages it holds.
import type { Partition, RecordRange } from '../../../port/index.ts';
import { type LogPosition, topicPartitionKey } from '../../sessions/state-records/log-positions.ts';
import { detach } from '../backlog/open-ranges.ts';

/** For all sessions of the process. A batch that does not fit is read again. */
const KEPT_BYTES_MAX = 8 * 1024 * 1024;
let keptBytes = 0;

export class ResendBatches {
  /** The next in-flight message of the same partition. */
  readonly #successors = new Map<LogPosition, LogPosition>();
  readonly #kept = new Map<Partition, { readonly offset: number; readonly range: RecordRange }>();

  constructor(inFlight: readonly LogPosition[]) {
    const latest = new Map<string, LogPosition>();
    for (const entry of inFlight) {
      const key = topicPartitionKey(entry);
      const previous = latest.get(key);
      if (previous !== undefined) this.#successors.set(previous, entry);
      latest.set(key, entry);
    }
  }

  get(partition: Partition, offset: number): RecordRange | undefined {
    const kept = this.#kept.get(partition);
    if (kept === undefined) return undefined;
    if (offset >= Math.max(kept.offset, partition.logStartOffset) && offset < kept.range.nextOffset)
      return kept.range;
    this.#drop(partition);
    return undefined;
  }

  /** Releases the range that held `entry`. Keeps a copy if it also holds the partition's next message. */
  release(partition: Partition, entry: LogPosition, range: RecordRange): void {
    if (this.#kept.has(partition)) return;
    const { offset } = entry;
    const next = this.#successors.get(entry)?.offset ?? -1;
    const bytes = range.end - range.start;
    if (next >= offset && next < range.nextOffset && keptBytes + bytes <= KEPT_BYTES_MAX) {
      this.#kept.set(partition, { offset, range: detach(range) });
      keptBytes += bytes;
    } else range.release?.();
  }

  clear(): void {
    for (const partition of this.#kept.keys()) this.#drop(partition);
  }

  #drop(partition: Partition): void {
    keptBytes -= this.#kept.get(partition)!.range.bytes.length;
    this.#kept.delete(partition);
  }
}
