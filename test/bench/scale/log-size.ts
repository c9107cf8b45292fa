// Cost by log size: appends, tail reads, random reads and restarts. Data stays in the page cache if memory allows.
import { batchOf } from '../kafka-batches.ts';
import { byteSize, type Curve, type Fixture } from './curve.ts';
import {
  createTopic,
  endOffset,
  fetchOnce,
  fetchUntil,
  produce,
  produceFrame,
  withKafka,
} from './kafka-work.ts';
import { MeasuredHub } from './measured-hub.ts';

const TOPIC = 'log';
const FILL = { records: 64, valueBytes: 1000, inFlight: 16 } as const;
/** Samples use small batches so that a small log stays small. */
const SMALL = { records: 10, valueBytes: 100 } as const;
const APPENDS = 1000;
const APPENDS_IN_FLIGHT = 20;
const WARM_UP_APPENDS = 4000;
const TAIL_RECORDS = 5000;
const TAIL_READS = 20;
const TAIL_BYTES_MAX = 1 << 20;
const RANDOM_READS = 400;

interface LogFixture extends Fixture {
  readonly hub: MeasuredHub;
  /** End offset of the initial 64 kB batches. */
  readonly filledEnd: number;
}

const smallFrame = (topic: string): Buffer =>
  produceFrame(topic, 0, batchOf(SMALL.records, 0, SMALL.valueBytes));

async function openLog(point: number, directory: string): Promise<LogFixture> {
  const hub = await MeasuredHub.start(directory);
  const port = hub.kafkaPort;
  await createTopic(port, TOPIC, 1);
  await createTopic(port, 'warm-up', 1);
  const batches = Math.max(1, Math.round(point / (FILL.records * FILL.valueBytes)));
  const frame = produceFrame(TOPIC, 0, batchOf(FILL.records, 0, FILL.valueBytes));
  const filledEnd = await withKafka(port, async (connection) => {
    await produce([connection], frame, { requests: batches, inFlight: FILL.inFlight });
    const appends = { requests: WARM_UP_APPENDS, inFlight: APPENDS_IN_FLIGHT };
    await produce([connection], smallFrame('warm-up'), appends);
    await fetchUntil(
      connection,
      { topic: 'warm-up', partition: 0, offset: 0 },
      { untilOffset: WARM_UP_APPENDS * SMALL.records, bytesMax: TAIL_BYTES_MAX },
    );
    return endOffset(connection, TOPIC);
  });
  return { hub, filledEnd, close: () => hub.close() };
}

async function append(port: number, appends: number): Promise<number> {
  await withKafka(port, (connection) =>
    produce([connection], smallFrame(TOPIC), { requests: appends, inFlight: APPENDS_IN_FLIGHT }),
  );
  return appends * SMALL.records;
}

async function readTail(port: number): Promise<number> {
  return withKafka(port, async (connection) => {
    const end = await endOffset(connection, TOPIC);
    for (let read = 0; read < TAIL_READS; read++) {
      const position = { topic: TOPIC, partition: 0, offset: end - TAIL_RECORDS };
      await fetchUntil(connection, position, { untilOffset: end, bytesMax: TAIL_BYTES_MAX });
    }
    return TAIL_READS * TAIL_RECORDS;
  });
}

async function readRandom(port: number, filledEnd: number): Promise<number> {
  return withKafka(port, async (connection) => {
    for (let read = 0; read < RANDOM_READS; read++) {
      const offset = Math.floor(Math.random() * filledEnd);
      await fetchOnce(connection, { topic: TOPIC, partition: 0, offset }, { bytesMax: 1 });
    }
    return RANDOM_READS;
  });
}

export const logSize: Curve<LogFixture> = {
  name: 'log-size',
  title: 'Log size',
  axis: { label: 'bytes in the partition', format: byteSize },
  points: [1e6, 1e7, 1e8, 1e9, 1e10],
  figures: [
    {
      name: 'append, batches of 10 × 100 B',
      unit: 'record',
      expectation: 'flat',
      measure: ({ hub }) => hub.sample(() => append(hub.kafkaPort, APPENDS)),
    },
    {
      name: 'read at the tail',
      unit: 'record',
      expectation: 'flat',
      measure: ({ hub }) => hub.sample(() => readTail(hub.kafkaPort)),
    },
    {
      name: 'random 64 kB read',
      unit: 'read',
      expectation: 'beyond the tail cache, reads need the index, the file and a checksum',
      measure: ({ hub, filledEnd }) => hub.sample(() => readRandom(hub.kafkaPort, filledEnd)),
    },
    {
      name: 'clean restart',
      unit: 'start',
      expectation: 'flat',
      isCold: true,
      measure: ({ hub }) => hub.restart('stopped'),
    },
    {
      name: 'restart after SIGKILL, 1 MB new',
      unit: 'start',
      expectation: 'flat',
      isCold: true,
      measure: async ({ hub }) => {
        await append(hub.kafkaPort, APPENDS);
        return hub.restart('killed');
      },
    },
  ],
  open: openLog,
};
