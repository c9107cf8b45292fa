// Resolves a position such as `-10` for an MQTT filter, for which it counts only the matching records.
import type { Hub, Partition, Visibility } from '../../../protocols/port/index.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { RecordFilter, type TopicCondition } from './filter.ts';
import { type ReadPosition, resolveReadPosition } from './position.ts';
import type { RecordReader } from './reader.ts';
import { RecordSource } from './source.ts';

/** The search goes backwards in steps of up to this many candidates. */
const STEP_CANDIDATES_MAX = 4096;
const READ_BYTES = 128 * 1024;

export interface PositionSearch {
  readonly hub: Hub;
  readonly filter: RecordFilter;
  readonly upTo: Visibility;
  readonly reader: Pick<RecordReader, 'readToBuffer' | 'isClosed'>;
}

/** Like {@link resolveReadPosition}. Rejects if the log cannot be read. */
export async function resolveFilteredPosition(
  partition: Partition,
  position: ReadPosition,
  end: number,
  search: PositionSearch,
): Promise<number> {
  const { mqttTopic } = search.filter;
  if (position.kind !== 'before-end' || mqttTopic === undefined)
    return resolveReadPosition(partition, position, end, search.upTo);
  let start = end;
  let missing = position.count;
  let step = Math.min(missing, STEP_CANDIDATES_MAX);
  while (missing > 0 && start > partition.logStartOffset && !search.reader.isClosed) {
    if (missing >= start - partition.logStartOffset) return partition.logStartOffset;
    const window = await mqttTopic.query.findLast(partition, partition.logStartOffset, start);
    for (let count = 0; count < step && start > window.from; count++)
      start = Math.max(window.from, window.previous(start - 1));
    // Even exact candidates are read, because compaction may have removed them.
    const offsets = await matchingOffsets(partition, { from: start, to: window.to }, mqttTopic, search);
    if (offsets.length >= missing) return offsets.at(-missing)!;
    missing -= offsets.length;
    step = Math.min(window.isExact && offsets.length > 0 ? missing : 2 * step, STEP_CANDIDATES_MAX);
    await nextSlice('queries');
  }
  return start;
}

async function matchingOffsets(
  partition: Partition,
  span: { readonly from: number; readonly to: number },
  mqttTopic: TopicCondition,
  { hub, upTo, reader }: PositionSearch,
): Promise<number[]> {
  const source = new RecordSource(partition, span, {
    cursor: hub.cursor(),
    upTo,
    filter: new RecordFilter(undefined, undefined, [], undefined, mqttTopic),
    readBytes: READ_BYTES,
    budget: { bytesLeft: Number.POSITIVE_INFINITY, heldBytes: 0, isCancelled: false },
    reader,
  });
  const offsets: number[] = [];
  while (!source.hasEnded && !reader.isClosed) {
    await source.load();
    if (source.state !== 'record') continue;
    do offsets.push(source.offset);
    while (source.next());
  }
  return offsets;
}
