// The benchmark's Kafka producer and consumer.
import { setTimeout as delay } from 'node:timers/promises';
import { encodeValueBatch, KafkaConnection, type KafkaTarget } from './kafka-connection.ts';
import type { LoadGenerator, Sender } from './load.ts';

const BATCH_RECORDS_MAX = 1_000;
const BATCH_BYTES_MAX = 256 * 1_024;
/** Kafka's default max.in.flight.requests.per.connection. */
const IN_FLIGHT_REQUESTS_MAX = 5;
const FETCH_WAIT_MS = 500;
const METADATA_ATTEMPTS_MAX = 50;
const METADATA_RETRY_MS = 100;

/** Produces batches to the topic's partitions round-robin. */
export async function kafkaSender(
  target: KafkaTarget,
  topic: string,
  payloadBytes: number,
): Promise<Sender & { close(): void }> {
  const connection = await KafkaConnection.open(target);
  const partitions = await waitForPartitions(connection, topic);
  const batchRecordsMax = Math.max(
    1,
    Math.min(BATCH_RECORDS_MAX, Math.floor(BATCH_BYTES_MAX / payloadBytes)),
  );
  let batches = 0;
  return {
    batchRecordsMax,
    inFlightRecordsMax: batchRecordsMax * IN_FLIGHT_REQUESTS_MAX,
    send: (payloads) =>
      connection.produce(
        topic,
        partitions[batches++ % partitions.length]!,
        encodeValueBatch(payloads, Date.now()),
      ),
    close: () => connection.close(),
  };
}

/** Consumes all partitions from their current end offsets until closed. */
export async function kafkaReceiver(
  target: KafkaTarget,
  topic: string,
  load: LoadGenerator,
): Promise<{ close(): void }> {
  const connection = await KafkaConnection.open(target);
  const positions = new Map<number, number>();
  for (const partition of await waitForPartitions(connection, topic))
    positions.set(partition, await connection.endOffset(topic, partition));
  let isClosed = false;
  const fetchLoop = async (): Promise<void> => {
    while (!isClosed) await connection.fetch(topic, positions, FETCH_WAIT_MS, (value) => load.receive(value));
  };
  fetchLoop().catch((error: Error) => {
    if (!isClosed) load.fail(error);
  });
  return {
    close: () => {
      isClosed = true;
      connection.close();
    },
  };
}

/** Retries while the topic is being auto-created. */
async function waitForPartitions(connection: KafkaConnection, topic: string): Promise<readonly number[]> {
  for (let attempt = 0; attempt < METADATA_ATTEMPTS_MAX; attempt++) {
    const partitions = await connection.partitions(topic).catch((error: unknown) => {
      connection.close();
      throw error;
    });
    if (partitions !== undefined && partitions.length > 0) return partitions;
    await delay(METADATA_RETRY_MS);
  }
  connection.close();
  throw new Error(`Topic "${topic}" does not exist. Create it with polylog topics create ${topic}.`);
}
