// Writes records with known MQTT topics, and lists the offsets that the topic index reports.
import { encode } from 'msgpackr';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { CandidateSelection, Hub, Partition, RecordRange } from '../../../protocols/port/index.ts';

export interface Message {
  readonly topic: string;
  /** If absent, the record is from Kafka, and the topic is its key. */
  readonly qos?: number;
  readonly asks?: boolean;
}

export const fleet = (count: number, devices: number, first = 0): Message[] =>
  Array.from({ length: count }, (_, at) => ({ topic: `site/d${(first + at) % devices}/cmd`, qos: 1 }));

export async function write(
  partition: Partition,
  messages: readonly Message[],
  options = {},
  valueBytes = 40,
) {
  const value = Buffer.alloc(valueBytes);
  const acknowledgements = [];
  for (let start = 0; start < messages.length; start += 50) {
    const appended = partition.append({ acks: 'flushed', ...options }, (writer) => {
      for (const { topic, qos, asks } of messages.slice(start, start + 50)) {
        const key = Buffer.from(topic);
        writer.startRecord(1000, key, 0, key.length, asks ? 1 : 0);
        if (asks) writer.header(Buffer.from('polylog.receiptID'), 0, 15, 15, 17);
        const attributes =
          qos === undefined ? null : encode(['mqtt.topic', key, 'mqtt.qos', Buffer.from(`${qos}`)]);
        writer.endRecord(value, 0, value.length, attributes);
      }
    });
    if (appended.refused !== undefined) throw new Error(appended.message);
    acknowledgements.push(appended.acknowledged);
  }
  await Promise.all(acknowledgements);
}

export interface Search {
  readonly from?: number;
  readonly to?: number;
  readonly selection?: CandidateSelection;
  readonly isBackward?: boolean;
  readonly withAborted?: boolean;
  readonly onlyRequests?: boolean;
  readonly owner?: string;
}

export async function candidates(hub: Hub, partition: Partition, filters: string[], search: Search = {}) {
  let { from = 0, to = partition.highWatermark, selection, isBackward } = search;
  const query = hub.topicIndex.query(filters, search);
  const offsets: number[] = [];
  let isExact = true;
  let count = 0;
  while (from < to) {
    const found = await (isBackward ? query.findLast(partition, from, to) : query.find(partition, from, to));
    if (found.from >= found.to || (isBackward ? found.to !== to : found.from !== from))
      throw new Error(`[${found.from}, ${found.to}) does not answer [${from}, ${to})`);
    isExact &&= found.isExact;
    count += found.count(from, to, selection);
    if (isBackward) {
      for (
        let at = found.previous(to - 1, selection);
        at >= found.from;
        at = found.previous(at - 1, selection)
      )
        offsets.push(at);
      to = found.from;
    } else {
      for (let at = found.next(from, selection); at < found.to; at = found.next(at + 1, selection))
        offsets.push(at);
      from = found.to;
    }
  }
  if (count !== offsets.length) throw new Error(`counted ${count} of ${offsets.length} candidates`);
  return { offsets: isBackward ? offsets.reverse() : offsets, isExact };
}

/** The exact result for a log that consists of `messages`. */
export function matches(messages: readonly Message[], filters: string[], search: Search = {}) {
  const { from = 0, to = messages.length, selection } = search;
  const offsets: number[] = [];
  for (let offset = from; offset < to; offset++) {
    const { topic, qos, asks } = messages[offset]!;
    if (search.onlyRequests && !asks) continue;
    if ((selection !== 'queued' || qos !== 0) && filters.some((filter) => matchesFilter(filter, topic)))
      offsets.push(offset);
  }
  return { offsets, isExact: true };
}

/** The records of a range, as text. */
export function recordsOf(hub: Hub, range: RecordRange): string[] {
  const cursor = hub.cursor();
  const records = [];
  for (cursor.reset(range); cursor.nextBatch();)
    while (cursor.nextRecord())
      records.push(
        `${cursor.offset} ${cursor.arrivalStamp} ${cursor.bytes.toString('hex', cursor.keyStart, cursor.valueEnd)}`,
      );
  return records;
}

export function indexMetric(hub: Hub, name: string): number {
  let sample = Number.NaN;
  hub.topicIndex.collectMetrics({
    add(metric, value) {
      if (metric === `topic_index_${name}`) sample = value;
    },
    addHistogram() {},
  });
  return sample;
}
