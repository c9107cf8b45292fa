// Kills a real hub during transactions, mostly around EndTxn. After each restart, every transaction must be atomic
// across partitions and offset commits, and acknowledged outcomes must hold. A persistent MQTT session must receive all
// committed records and no others.

import { connect, type MqttClient } from 'mqtt';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { errorName } from '../../protocols/kafka/error-codes.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { testRandom } from '../helpers/test-random.ts';
import { api, fetchOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { TransactionalClient } from '../protocols/kafka/transactions/transaction-client.ts';
import { committedRecords, decodeBatches } from './record-batches.ts';

const ROUNDS = 7;
const WORKERS = 4;
const TOPIC = 'killed';
const PARTITIONS = [0, 1, 2, 3];
const options = `[[topic]]\nname = "${TOPIC}"\npartitions = ${PARTITIONS.length}\nconfig = { "segment.bytes" = "16KiB" }\n`;

const directory = temporaryDirectory();
afterAll(() => directory.remove());
beforeAll(() => expect(inject('buildError')).toBe(''));

/** A producer that numbers its transactions and aborts every fourth. */
class Worker {
  readonly id: string;
  readonly index: number;
  number = 0;
  readonly acknowledged = new Set<number>();

  constructor(index: number) {
    this.index = index;
    this.id = `worker-${index}`;
  }

  /** Runs transactions until the connection closes. */
  async run(client: TransactionalClient, onEnd: () => void): Promise<void> {
    for (;;) {
      const number = ++this.number;
      await this.#produce(client, number);
      expect(await client.commitOffset(number, { topic: TOPIC, partition: this.index })).toBe('NONE');
      expect(await client.end(isCommitted(number) ? 'commit' : 'abort')).toMatch(/^epoch /);
      this.acknowledged.add(number);
      onEnd();
    }
  }

  async #produce(client: TransactionalClient, number: number): Promise<void> {
    const { producerId, producerEpoch } = client;
    const records = rawBatch([simpleRecord(0, null, Buffer.from(`${this.id}/${number}`))], {
      attributes: 0x10,
      producerId: BigInt(producerId),
      producerEpoch,
      baseSequence: 0,
    });
    const response = await client.socket.request(api.produce, 12, {
      transactionalId: this.id,
      acks: -1,
      timeoutMs: 10_000,
      topicData: [{ name: TOPIC, partitionData: PARTITIONS.map((index) => ({ index, records })) }],
    });
    const codes = response.responses[0]?.partitionResponses.map(({ errorCode }) => errorName(errorCode));
    expect(codes).toEqual(PARTITIONS.map(() => 'NONE'));
  }
}

/** Counts deliveries. Each transaction arrives once per partition, plus any redeliveries after a kill. */
class PersistentSession {
  readonly received = new Map<string, number>();
  #client: MqttClient | undefined;
  #onMessage: () => void = () => undefined;

  async connect(port: number): Promise<void> {
    const client = connect(`mqtt://127.0.0.1:${port}`, {
      clientId: 'stays',
      clean: false,
      protocolVersion: 5,
      reconnectPeriod: 0,
      properties: { sessionExpiryInterval: 3600 },
    });
    this.#client = client;
    client.on('error', () => undefined); // expected when the hub is killed
    client.on('message', (_topic, payload) => {
      const text = `${payload}`;
      this.received.set(text, (this.received.get(text) ?? 0) + 1);
      this.#onMessage();
    });
    await new Promise<void>((resolve) => client.once('connect', () => resolve()));
    await client.subscribeAsync(TOPIC, { qos: 1 });
  }

  async close(): Promise<void> {
    await this.#client?.endAsync(true);
  }

  /** Resolves when each payload has arrived at least once per partition. */
  async waitFor(texts: readonly string[]): Promise<void> {
    const hasArrived = (text: string): boolean => (this.received.get(text) ?? 0) >= PARTITIONS.length;
    while (!texts.every(hasArrived))
      await new Promise<void>((resolve) => {
        this.#onMessage = resolve;
      });
  }
}

it(`transactions stay atomic across ${ROUNDS} kills`, { timeout: 180_000 }, async () => {
  const random = testRandom();
  const workers = Array.from({ length: WORKERS }, (_, index) => new Worker(index));
  const session = new PersistentSession();
  const committed: string[] = [];
  for (let round = 0; round <= ROUNDS; round++) {
    const hub = await startHubProcess(directory.path, withShippedSettings(options), ['kafka', 'mqtt']);
    await session.connect(hub.mqttPort);
    const clients = await Promise.all(
      workers.map(async ({ id }) => new TransactionalClient(await KafkaSocket.connect(hub.kafkaPort), id)),
    );
    // InitProducerId completes prepared transactions and aborts open ones.
    for (const client of clients) expect(await client.begin()).toMatch(/^epoch /);
    for (const worker of workers) {
      const numbers = await compare(clients[0]!.socket, worker);
      if (round === ROUNDS) committed.push(...numbers.map((number) => `${worker.id}/${number}`));
    }
    if (round === ROUNDS) {
      await session.waitFor(committed);
      expect([...session.received.keys()].sort()).toEqual(committed.sort());
      await session.close();
      await hub.stop();
      break;
    }
    let remaining = 1 + random.below(25);
    await new Promise<void>((resolve, reject) => {
      const work = workers.map((worker, index) =>
        worker.run(clients[index]!, () => {
          if (--remaining === 0) resolve();
        }),
      );
      for (const task of work) task.catch(reject);
    });
    await hub.kill();
    await Promise.all(clients.map(({ socket }) => socket.closed));
    await session.close();
  }
  expect(workers.every(({ acknowledged }) => acknowledged.size > 0)).toBe(true);
});

function isCommitted(number: number): boolean {
  return number % 4 !== 0;
}

/** Checks a worker's transactions and returns the numbers of the committed ones. */
async function compare(
  socket: KafkaSocket,
  { id, index, number, acknowledged }: Worker,
): Promise<readonly number[]> {
  const found = await Promise.all(PARTITIONS.map((partition) => committedOf(socket, partition, id)));
  const [first = []] = found;
  for (const numbers of found) expect(numbers).toEqual(first);
  expect(first.filter((transaction) => !isCommitted(transaction))).toEqual([]);
  const expected = [...acknowledged].filter(isCommitted);
  expect(expected.filter((transaction) => !first.includes(transaction))).toEqual([]);
  expect(first.every((transaction) => transaction <= number)).toBe(true);
  const response = await socket.request(api.offsetFetch, 8, {
    groups: [{ groupId: 'g', topics: [{ name: TOPIC, partitionIndexes: [index] }] }],
    requireStable: true,
  });
  expect(response.groups[0]?.topics[0]?.partitions[0]).toMatchObject({
    errorCode: 0,
    committedOffset: first.at(-1) ?? -1,
  });
  return first;
}

/** Returns the worker's transaction numbers visible under read_committed. The partition must be stable. */
async function committedOf(socket: KafkaSocket, partition: number, id: string): Promise<number[]> {
  const numbers: number[] = [];
  for (let offset = 0; ;) {
    const request = fetchOf(TOPIC, offset, { partition, isolationLevel: 1 });
    const { responses } = await socket.request(api.fetch, 11, request);
    const { errorCode, lastStableOffset, highWatermark, records, abortedTransactions } =
      responses[0]!.partitions[0]!;
    expect([errorCode, lastStableOffset]).toEqual([0, highWatermark]);
    const batches = decodeBatches(records ?? Buffer.alloc(0));
    for (const { value } of committedRecords(batches, abortedTransactions ?? [], offset)) {
      const [worker, number] = value.split('/');
      if (worker === id) numbers.push(Number(number));
    }
    const last = batches.at(-1);
    if (last === undefined) return numbers;
    offset = last.nextOffset;
  }
}
