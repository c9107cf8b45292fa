// Resolves a position such as `-10`. It counts records, because erasures, compaction and transactions leave offsets
// without one. With an MQTT filter, it counts only the matching records.
import type { Hub, Partition, Visibility } from '../../../protocols/port/index.ts';
import { offsetBefore } from '../../../protocols/records/lag.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { RecordFilter, type TopicCondition } from './filter.ts';
import { type ReadPosition, resolveReadPosition } from './position.ts';
import type { RequestReader } from './reader.ts';
import { RecordSource } from './source.ts';

/** The search goes backwards in steps of up to this many candidates. */
const STEP_CANDIDATES_MAX = 4096;
const READ_BYTES = 128 * 1024;

interface LogSearch {
  readonly hub: Hub;
  readonly upTo: Visibility;
  readonly reader: Pick<RequestReader, 'readToBuffer' | 'isClosed'>;
}

/** Reads without a memory reservation, and cannot be cancelled. */
export const DIRECT_READER: LogSearch['reader'] = {
  isClosed: false,
  readToBuffer: (partition, options) => partition.read(options),
};

export interface PositionSearch extends LogSearch {
  readonly filter: RecordFilter;
}

/** Like {@link resolveReadPosition}, for every kind of position. Rejects if the log cannot be read. */
export async function resolveFilteredPosition(
  partition: Partition,
  position: ReadPosition,
  end: number,
  search: PositionSearch,
): Promise<number> {
  if (position.kind !== 'before-end') return resolveReadPosition(partition, position, end, search.upTo);
  const { mqttTopic } = search.filter;
  const start = await (mqttTopic === undefined
    ? startOfLastRecords(partition, end, position.count, search)
    : startOfLastMatches(partition, end, position.count, mqttTopic, search));
  return Math.min(start, end);
}

/** The offset of the first of the last `count` records below `end`, or the log start if there are fewer. */
export async function startOfLastRecords(
  partition: Partition,
  end: number,
  count: number,
  search: LogSearch,
): Promise<number> {
  let start = end;
  for (let missing = count, step = count; missing > 0 && !search.reader.isClosed;) {
    if (missing >= start - partition.logStartOffset) return partition.logStartOffset;
    const span = { from: offsetBefore(partition, start, step), to: start };
    let found = 0;
    await visitOffsets(partition, span, undefined, search, () => void found++);
    if (found > missing) {
      // A second pass, because a list of the offsets could be as long as a gap that the steps have crossed.
      await visitOffsets(partition, span, undefined, search, (offset) => {
        if (found-- === missing) start = offset;
      });
      break;
    }
    start = span.from;
    missing -= found;
    step = Math.max(missing, 2 * (step - found));
  }
  return start;
}

async function startOfLastMatches(
  partition: Partition,
  end: number,
  count: number,
  mqttTopic: TopicCondition,
  search: LogSearch,
): Promise<number> {
  let start = end;
  let missing = count;
  let step = Math.min(missing, STEP_CANDIDATES_MAX);
  while (missing > 0 && start > partition.logStartOffset && !search.reader.isClosed) {
    if (missing >= start - partition.logStartOffset) return partition.logStartOffset;
    const window = await mqttTopic.query.findLast(partition, partition.logStartOffset, start);
    for (let taken = 0; taken < step && start > window.from; taken++)
      start = Math.max(window.from, window.previous(start - 1));
    // Even exact candidates are read, because compaction may have removed them.
    const offsets: number[] = [];
    const span = { from: start, to: window.to };
    await visitOffsets(partition, span, mqttTopic, search, (offset) => void offsets.push(offset));
    if (offsets.length >= missing) return offsets.at(-missing)!;
    missing -= offsets.length;
    step = Math.min(window.isExact && offsets.length > 0 ? missing : 2 * step, STEP_CANDIDATES_MAX);
    await nextSlice('queries');
  }
  return start;
}

async function visitOffsets(
  partition: Partition,
  span: { readonly from: number; readonly to: number },
  mqttTopic: TopicCondition | undefined,
  { hub, upTo, reader }: LogSearch,
  visit: (offset: number) => void,
): Promise<void> {
  const source = new RecordSource(partition, span, {
    cursor: hub.cursor(),
    upTo,
    filter: new RecordFilter(undefined, undefined, [], undefined, mqttTopic),
    readBytes: READ_BYTES,
    budget: { bytesLeft: Number.POSITIVE_INFINITY, heldBytes: 0, isCancelled: false },
    reader,
  });
  while (!source.hasEnded && !reader.isClosed) {
    await source.load();
    if (source.state !== 'record') continue;
    do visit(source.offset);
    while (source.next());
  }
}
