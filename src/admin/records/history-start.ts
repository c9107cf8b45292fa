// Finds the time at which a partition's history starts, even if a wrong clock dated its first record.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { readRanges } from '../../../protocols/records/read-ranges.ts';
import { receivedTimeOf } from '../../../storage/base/received-attribute.ts';

/** A smaller timestamp, before March 1973, is in seconds or comes from a clock that was never set. */
const PLAUSIBLE_MIN_MS = 1e11;

/** A record that a device dated counts from its arrival, as it does for retention. Rejects if the log cannot be read. */
export async function historyStartMs(hub: Hub, partition: Partition): Promise<number | undefined> {
  for (const fromMs of [0, PLAUSIBLE_MIN_MS]) {
    const first = await partition.offsetForTime(fromMs, 'lastStable');
    if (first === undefined) break;
    const timeMs = (await receivedTimeAt(hub, partition, first.offset)) ?? first.timestampMs;
    if (timeMs >= PLAUSIBLE_MIN_MS) return timeMs;
  }
  return undefined;
}

async function receivedTimeAt(hub: Hub, partition: Partition, offset: number): Promise<number | undefined> {
  const cursor = hub.cursor();
  for await (const range of readRanges(partition, offset, offset + 1, { maxBytes: 1 }))
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord()) if (cursor.offset === offset) return receivedTimeOf(cursor);
  return undefined;
}
