// Writes a record that a target rejected to the sink's dead-letter topic.
import { CONFINED_COPY } from '../confined-copy.ts';
import type { Hub, Partition, RecordWriter, TopicView } from '../port/index.ts';
import { storedSizeOf } from './pending-records.ts';
import type { SinkHeader, SinkRecord } from './writer.ts';

interface Rejected {
  readonly sink: string;
  readonly source: Partition;
  readonly record: SinkRecord;
  readonly reason: string;
}

const EMPTY = Buffer.alloc(0);

/** Resolves when the dead letter is committed. Throws if the topic cannot take it now. */
export async function writeDeadLetter(hub: Hub, topicName: string, rejected: Rejected): Promise<void> {
  const { sink, source, record, reason } = rejected;
  const { partitions, config } = await ensureTopic(hub, topicName);
  if (config.validation !== undefined) throw unavailable(topicName, 'it has polylog.schema.validation=true');
  // The added headers may exceed the limit. Otherwise no record near the default limit could be kept.
  const fits = storedSizeOf(record) <= config.maxMessageBytes;
  const origin = {
    sink,
    topic: source.topic,
    partition: source.partition,
    offset: record.offset,
    timestamp: record.timestampMs,
    error: reason,
    ...(!fits && { omitted: true }),
  };
  const headers = [
    ...(fits ? [...record.headers, ...record.attributes] : []),
    ...Object.entries(origin).map(([name, value]) => ({
      name: `polylog.dead-letter.${name}`,
      value: Buffer.from(String(value)),
    })),
  ];
  const outcome = await hub.publish(partitions[source.partition % partitions.length]!, (writer) =>
    writeRecord(writer, hub.clock.now(), fits ? record : { key: null, value: null }, headers),
  );
  if (outcome.refused !== undefined) throw unavailable(topicName, outcome.message);
}

async function ensureTopic(hub: Hub, name: string): Promise<TopicView> {
  if (name === hub.settings.clientEventsTopic) throw unavailable(name, 'it is the mqtt.client_events_topic');
  const topic =
    hub.topics.get(name) ??
    (await hub.topics.create({ name, partitions: -1, replicationFactor: -1, config: {} }));
  if (!('error' in topic)) return topic;
  const createdMeanwhile = hub.topics.get(name);
  if (createdMeanwhile === undefined) throw unavailable(name, topic.message);
  return createdMeanwhile;
}

function unavailable(topicName: string, reason: string): Error {
  return new Error(`Dead-letter topic "${topicName}" is unavailable: ${reason}`);
}

function writeRecord(
  writer: RecordWriter,
  timestampMs: number,
  { key, value }: Pick<SinkRecord, 'key' | 'value'>,
  headers: readonly SinkHeader[],
): void {
  writer.startRecord(timestampMs, key ?? EMPTY, ...byteRange(key), headers.length);
  for (const header of headers) {
    const name = Buffer.from(header.name);
    const bytes = Buffer.concat([name, header.value ?? EMPTY]);
    writer.header(bytes, 0, name.length, ...byteRange(header.value, name.length));
  }
  // Otherwise the `mqtt.topic` header would deliver the message to its original subscribers again.
  writer.endRecord(value ?? EMPTY, ...byteRange(value), CONFINED_COPY);
}

function byteRange(bytes: Buffer | null, start = 0): [start: number, end: number] {
  return bytes === null ? [-1, -1] : [start, start + bytes.length];
}
