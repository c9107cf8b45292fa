// Cost by partition count: using one partition, appending to all, long-polling all, and restarting.
import { ListOffsetsRequest, ListOffsetsResponse } from '../../../protocols/kafka/messages/list-offsets.ts';
import { batchOf } from '../kafka-batches.ts';
import { type Curve, count, type Fixture } from './curve.ts';
import {
  checkProduced,
  createTopic,
  fetchInSession,
  fetchUntil,
  KafkaConnection,
  produce,
  produceFrame,
  runClosedLoop,
  withKafka,
} from './kafka-work.ts';
import { MeasuredHub } from './measured-hub.ts';

const LIST_OFFSETS = {
  key: 2,
  version: 5,
  request: ListOffsetsRequest,
  response: ListOffsetsResponse,
} as const;
const LATEST = -1;
/** A separate single-partition topic. */
const ALONE = 'alone';
const MANY = 'many';
const BATCH = { records: 10, valueBytes: 100 } as const;
const APPENDS = 3000;
const IN_FLIGHT = 20;
const READ_RECORDS = 100_000;
const READ_BYTES_MAX = 1 << 20;
const SPREAD_IN_FLIGHT = 100;
const SPREAD_APPENDS = 3000;
const WAITS = 200;
const WAIT_MS = 30_000;

interface PartitionsFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly partitions: number;
  /** One Produce frame per partition. */
  readonly frames: readonly Buffer[];
}

async function openPartitions(partitions: number, directory: string): Promise<PartitionsFixture> {
  const hub = await MeasuredHub.start(directory);
  const port = hub.kafkaPort;
  await createTopic(port, ALONE, 1);
  await createTopic(port, MANY, partitions);
  const batch = batchOf(BATCH.records, 0, BATCH.valueBytes);
  const frames = Array.from({ length: partitions }, (_, index) => produceFrame(MANY, index, batch));
  const fixture = { hub, partitions, frames, close: () => hub.close() };
  await appendRoundRobin(fixture, Math.max(partitions, SPREAD_APPENDS));
  await appendAlone(hub, Math.ceil(READ_RECORDS / BATCH.records));
  return fixture;
}

async function appendAlone(hub: MeasuredHub, appends: number): Promise<number> {
  const frame = produceFrame(ALONE, 0, batchOf(BATCH.records, 0, BATCH.valueBytes));
  await withKafka(hub.kafkaPort, (connection) =>
    produce([connection], frame, { requests: appends, inFlight: IN_FLIGHT }),
  );
  return appends * BATCH.records;
}

async function readAlone(hub: MeasuredHub): Promise<number> {
  await withKafka(hub.kafkaPort, (connection) =>
    fetchUntil(
      connection,
      { topic: ALONE, partition: 0, offset: 0 },
      { untilOffset: READ_RECORDS, bytesMax: READ_BYTES_MAX },
    ),
  );
  return READ_RECORDS;
}

/** Appends batches to all partitions round-robin. */
async function appendRoundRobin({ hub, frames }: PartitionsFixture, appends: number): Promise<number> {
  const request = (index: number): Buffer => frames[index % frames.length]!;
  await withKafka(hub.kafkaPort, (connection) =>
    runClosedLoop([connection], {
      requests: appends,
      inFlight: SPREAD_IN_FLIGHT,
      request,
      check: checkProduced,
    }),
  );
  return appends * BATCH.records;
}

/** A consumer long-polls all partitions while a producer appends to one at a time. */
async function waitForAll({ hub, partitions, frames }: PartitionsFixture): Promise<() => Promise<number>> {
  const consumer = await KafkaConnection.open(hub.kafkaPort);
  const producer = await KafkaConnection.open(hub.kafkaPort);
  // Start at the end offsets; otherwise the fetch would return immediately.
  const positions = (await endsOf(consumer, partitions)).map((offset, partition) => ({
    topic: MANY,
    partition,
    offset,
  }));
  const { sessionId } = await fetchInSession(consumer, positions, {
    ...{ bytesMax: READ_BYTES_MAX, waitMs: 0, sessionId: 0, sessionEpoch: 0 },
  });
  return async () => {
    let changed: (typeof positions)[number][] = [];
    for (let round = 0; round < WAITS; round++) {
      const position = positions[partitionForRound(round, partitions)]!;
      const waiting = fetchInSession(consumer, changed, {
        ...{ bytesMax: READ_BYTES_MAX, waitMs: WAIT_MS, sessionId, sessionEpoch: round + 1 },
      });
      await produce([producer], frames[position.partition]!, { requests: 1, inFlight: 1 });
      position.offset += BATCH.records;
      changed = [position];
      const { highWatermark } = await waiting;
      if (highWatermark !== position.offset)
        throw new Error(`expected high watermark ${position.offset}, got ${highWatermark}`);
    }
    consumer.close();
    producer.close();
    return WAITS;
  };
}

async function endsOf(connection: KafkaConnection, partitions: number): Promise<number[]> {
  const requested = Array.from({ length: partitions }, (_, partitionIndex) => ({
    partitionIndex,
    timestamp: LATEST,
  }));
  const { topics } = await connection.call(LIST_OFFSETS, {
    ...{ replicaId: -1, isolationLevel: 0 },
    topics: [{ name: MANY, partitions: requested }],
  });
  const ends = new Array<number>(partitions).fill(0);
  for (const { partitionIndex, offset } of topics[0]?.partitions ?? []) ends[partitionIndex] = offset;
  return ends;
}

/** Distributes the rounds evenly over the partitions. */
function partitionForRound(round: number, partitions: number): number {
  return Math.floor((round * partitions) / WAITS) % partitions;
}

export const partitionCount: Curve<PartitionsFixture> = {
  name: 'partitions',
  title: 'Partitions',
  axis: { label: 'partitions of a topic', format: count },
  points: [1, 10, 100, 1000, 10_000],
  figures: [
    {
      name: 'append to one, the others idle',
      unit: 'record',
      expectation: 'flat',
      measure: ({ hub }) => hub.sample(() => appendAlone(hub, APPENDS)),
    },
    {
      name: 'read one, the others idle',
      unit: 'record',
      expectation: 'flat',
      measure: ({ hub }) => hub.sample(() => readAlone(hub)),
    },
    {
      name: 'append to all, round-robin',
      unit: 'record',
      expectation: 'write-backs get smaller, and files are reopened above the open-file limit',
      measure: (fixture) => fixture.hub.sample(() => appendRoundRobin(fixture, SPREAD_APPENDS)),
    },
    {
      name: 'long-poll all, append to one',
      unit: 'batch',
      expectation: 'a fetch session tracks each of its partitions',
      measure: async (fixture) => {
        const wait = await waitForAll(fixture);
        return fixture.hub.sample(wait);
      },
    },
    {
      name: 'clean restart',
      unit: 'start',
      expectation: 'start-up reads the directory and manifest of every partition',
      isCold: true,
      measure: ({ hub }) => hub.restart('stopped'),
    },
  ],
  open: openPartitions,
};
