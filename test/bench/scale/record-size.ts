// Cost by record size, per record and per megabyte.
import { batchOf } from '../kafka-batches.ts';
import { byteSize, type Curve, type Fixture } from './curve.ts';
import { createTopic, fetchUntil, produce, produceFrame, withKafka } from './kafka-work.ts';
import { MeasuredHub } from './measured-hub.ts';
import { MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';

const TOPIC = 'work';
/** The default batch.size of Kafka producers. */
const BATCH_BYTES = 16_384;
/** Bytes per sample, unless SAMPLE_RECORDS_MAX is reached first. */
const SAMPLE_BYTES = 40_000_000;
const SAMPLE_RECORDS_MAX = 300_000;
const MESSAGES_MAX = 20_000;
const IN_FLIGHT_BYTES = 4_000_000;
const FETCH_BYTES_MAX = 4 << 20;
const MEGABYTE = 1e6;

interface SizeFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly valueBytes: number;
  readonly publisher: MqttConnection;
  readonly subscriber: MqttConnection;
}

async function openSize(valueBytes: number, directory: string): Promise<SizeFixture> {
  const hub = await MeasuredHub.start(directory);
  await createTopic(hub.kafkaPort, TOPIC, 1);
  const publisher = await MqttConnection.open(hub.mqttPort, { clientId: 'publisher' });
  const subscriber = await MqttConnection.open(hub.mqttPort, { clientId: 'subscriber' });
  await subscriber.subscribe(['messages']);
  const close = async (): Promise<void> => {
    publisher.close();
    subscriber.close();
    await hub.close();
  };
  return { hub, valueBytes, publisher, subscriber, close };
}

const recordsOf = (valueBytes: number): number =>
  Math.max(1, Math.min(SAMPLE_RECORDS_MAX, Math.round(SAMPLE_BYTES / valueBytes)));
const windowOf = (valueBytes: number): number =>
  Math.max(1, Math.min(500, Math.floor(IN_FLIGHT_BYTES / valueBytes)));

async function append({ hub, valueBytes }: SizeFixture): Promise<number> {
  const batchRecords = Math.max(1, Math.floor(BATCH_BYTES / valueBytes));
  const frame = produceFrame(TOPIC, 0, batchOf(batchRecords, 0, valueBytes));
  const requests = Math.max(1, Math.round(recordsOf(valueBytes) / batchRecords));
  const inFlight = Math.max(1, Math.min(20, windowOf(valueBytes)));
  await withKafka(hub.kafkaPort, (connection) => produce([connection], frame, { requests, inFlight }));
  return requests * batchRecords;
}

/** Reads the records that the preceding append samples wrote. */
async function read({ hub, valueBytes }: SizeFixture): Promise<number> {
  const untilOffset = Math.floor(recordsOf(valueBytes) * 0.9);
  const position = { topic: TOPIC, partition: 0, offset: 0 };
  await withKafka(hub.kafkaPort, (connection) =>
    fetchUntil(connection, position, { untilOffset, bytesMax: FETCH_BYTES_MAX }),
  );
  return untilOffset;
}

function publish({ publisher, subscriber, valueBytes }: SizeFixture): () => Promise<number> {
  const messages = Math.min(MESSAGES_MAX, recordsOf(valueBytes));
  const publishes = publishesOf(messages, () => 'messages', valueBytes);
  return async () => {
    await publishAll({ publishers: [publisher], subscribers: [subscriber] }, publishes, windowOf(valueBytes));
    return messages;
  };
}

const PER_BYTE_COST = 'copying and checksums dominate above 1 kB';

export const recordSize: Curve<SizeFixture> = {
  name: 'record-size',
  title: 'Record size',
  axis: { label: 'value size', format: byteSize },
  points: [10, 100, 1000, 10_000, 100_000, 1_000_000],
  figures: [
    {
      name: 'append, batches of 16 kB or more',
      unit: 'record',
      expectation: PER_BYTE_COST,
      measure: (fixture) => fixture.hub.sample(() => append(fixture)),
    },
    {
      name: 'read',
      unit: 'record',
      expectation: PER_BYTE_COST,
      measure: (fixture) => fixture.hub.sample(() => read(fixture)),
    },
    {
      name: 'publish and deliver, QoS 1',
      unit: 'message',
      expectation: PER_BYTE_COST,
      measure: (fixture) => fixture.hub.sample(publish(fixture)),
    },
  ],
  alsoPer: { unit: 'MB', perUnit: (valueBytes) => valueBytes / MEGABYTE },
  open: openSize,
};
