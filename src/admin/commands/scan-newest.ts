// Searches the log backwards for the newest records of some MQTT topics, within a budget of bytes and time.
import type { Hub, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import { partitionsOf } from '../records/mqtt-topic.ts';
import { type LogScanner, SHORT_RANGE } from './log-scan.ts';

const BYTES_MAX = 32 * 1024 * 1024;
const DURATION_MS_MAX = 3000;

interface NewestSearch {
  readonly filters: readonly string[];
  /** Bytes that every wanted record contains. */
  readonly needle: Buffer;
  /** The search of a partition ends once it has had this many matches. */
  readonly wanted: number;
  /** Returns whether the record is a match. Records arrive in no particular order. */
  visit(cursor: RecordCursor, partition: Partition): boolean;
}

/** Returns false if the budget ran out, or a partition could not be read. */
export async function scanNewest(hub: Hub, scanner: LogScanner, search: NewestSearch): Promise<boolean> {
  const { filters, needle, wanted } = search;
  if (filters.length === 0) return true;
  const query = hub.topicIndex.query(filters, { owner: scanner.owner });
  let remaining = partitionsOf(hub, filters).map((log) => ({ log, end: log.highWatermark, matches: 0 }));
  let isComplete = true;
  scanner.allow(BYTES_MAX);
  const deadline = hub.clock.setTimer(DURATION_MS_MAX, () => scanner.cancel());
  try {
    for (let width = SHORT_RANGE; remaining.length > 0 && !scanner.isExhausted; width *= 2) {
      for (const range of remaining) {
        const { log, end } = range;
        range.end = Math.max(log.logStartOffset, end - width);
        const visit = (cursor: RecordCursor): boolean => {
          if (search.visit(cursor, log)) range.matches++;
          return false;
        };
        await scanner.scan(log, range.end, end, { needle, query, visit }).catch((error: unknown) => {
          if (!(error instanceof AdminError)) throw error;
          [range.end, isComplete] = [0, false];
        });
      }
      remaining = remaining.filter(({ log, end, matches }) => end > log.logStartOffset && matches < wanted);
    }
    return isComplete && !scanner.isExhausted;
  } finally {
    deadline.cancel();
  }
}
