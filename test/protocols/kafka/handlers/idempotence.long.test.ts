// Idempotent producers (KIP-98, KIP-360): duplicates, sequence gaps and stale epochs, across restarts and crashes.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, inject, onTestFinished, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import { SYSTEM_CLOCK } from '../../../../src/hub/clock.ts';
import { startHubProcess, temporaryDirectory } from '../../../helpers/hub-process.ts';
import { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { testRandom } from '../../../helpers/test-random.ts';
import { openKafka, type TestKafka } from '../kafka-fixture.ts';
import { api, fetchOf, produceOf } from '../kafka-requests.ts';
import { type RawBatch, rawBatch, simpleRecord } from '../records/raw-batch.ts';

const SEQUENCE_MAX = 2 ** 31 - 1;
const { OUT_OF_ORDER_SEQUENCE_NUMBER, DUPLICATE_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_REQUEST } =
  ERROR_CODES;

let kafka: TestKafka;
let topicNumber = 0;
beforeAll(async () => {
  kafka = await openKafka();
});
afterAll(() => kafka.close());

/** A batch of `count` records whose values encode their producer and sequence. */
function batchOf(producerId: number, sequence: number, count = 1, epoch = 0, fields: RawBatch = {}): Buffer {
  const records = Array.from({ length: count }, (_, index) =>
    simpleRecord(index, null, Buffer.from(`${producerId}/${sequence}+${index}`)),
  );
  return rawBatch(records, {
    producerId: BigInt(producerId),
    producerEpoch: epoch,
    baseSequence: sequence,
    ...fields,
  });
}

/** A producer on a connection and a topic of its own. */
class Producer {
  readonly client: KafkaSocket;
  readonly topic: string;
  readonly producerId: number;

  constructor(client: KafkaSocket, topic: string, producerId: number) {
    this.client = client;
    this.topic = topic;
    this.producerId = producerId;
  }

  /** Error code, or base offset. */
  async send(sequence: number, count = 1, epoch = 0, acks = -1): Promise<string> {
    const { errorCode, baseOffset } = await this.joinResult(sequence, count, epoch, acks);
    return errorCode === 0 ? `at ${baseOffset}` : `error ${errorCode}`;
  }

  async joinResult(sequence: number, count = 1, epoch = 0, acks = -1) {
    const batch = batchOf(this.producerId, sequence, count, epoch);
    const { responses } = await this.client.request(api.produce, 9, produceOf(this.topic, batch, { acks }));
    return responses[0]!.partitionResponses[0]!;
  }
}

async function producerOn(
  from: TestKafka = kafka,
  config: Readonly<Record<string, string>> = {},
): Promise<Producer> {
  const topic = `idempotent-${topicNumber++}`;
  await from.createTopic(topic, config);
  const client = await from.connect();
  const { producerId } = await client.request(api.initProducerId, 5, {
    transactionalId: null,
    transactionTimeoutMs: 1,
  });
  return new Producer(client, topic, producerId);
}

const endOf = (from: TestKafka, { topic }: Producer): number | undefined =>
  from.hub.topics.partition(topic, 0)?.logEndOffset;

describe('after a retriable refusal', () => {
  const RETRY = `error ${ERROR_CODES.NOT_ENOUGH_REPLICAS}`;
  const BUSY = { refused: 'timeout', message: 'too much unflushed data' } as const;

  async function setUp() {
    const time = { nowMs: 0 };
    const node = await openKafka({ clock: { ...SYSTEM_CLOCK, monotonic: () => time.nowMs } });
    onTestFinished(() => node.close());
    const appendOf = ({ topic }: Producer) => vi.spyOn(node.hub.topics.partition(topic, 0)!, 'append');
    const producer = await producerOn(node);
    appendOf(producer).mockReturnValueOnce(BUSY);
    expect(await producer.send(0)).toBe(`error ${ERROR_CODES.REQUEST_TIMED_OUT}`);
    return { time, node, appendOf, producer };
  }

  test('the second batch does not overtake the first', async () => {
    const { producer } = await setUp();
    expect([await producer.send(1), await producer.send(0), await producer.send(1)]).toEqual([
      RETRY,
      'at 0',
      'at 1',
    ]);
  });

  test('a gap is retriable even if another partition delays the response', async () => {
    const { time, node, appendOf, producer } = await setUp();
    const slow = await producerOn(node);
    appendOf(slow).mockImplementationOnce(() => {
      time.nowMs += 30_000;
      return BUSY;
    });
    const [gapped, delayed] = [producer, slow].map(({ topic }) =>
      produceOf(topic, batchOf(producer.producerId, 1)),
    );
    const topicData = [...gapped!.topicData, ...delayed!.topicData];
    const { responses } = await producer.client.request(api.produce, 9, { ...gapped!, topicData });
    expect(responses[0]?.partitionResponses[0]?.errorCode).toBe(ERROR_CODES.NOT_ENOUGH_REPLICAS);
  });

  test('a producer that is unknown a day later may continue at any sequence', async () => {
    const { time, producer } = await setUp();
    time.nowMs += 24 * 3_600_000;
    expect(await producer.send(1)).toBe('at 0');
  });

  test('a producer whose state is dropped after its first batch was stored may continue', async () => {
    const { node, producer } = await setUp();
    expect(await producer.send(0)).toBe('at 0');
    node.store.context.producers.expire(Number.POSITIVE_INFINITY);
    expect(await producer.send(1)).toBe('at 1');
  });
});

describe('an idempotent producer', () => {
  test('a duplicate returns the original offset and is stored once', async () => {
    const producer = await producerOn();
    const sends = [
      [0, 3],
      [0, 3],
      [3, 2],
      [0, 3],
      [3, 2],
    ] as const;
    const responses = [];
    for (const [sequence, count] of sends) responses.push(await producer.send(sequence, count));
    expect(responses).toEqual(['at 0', 'at 0', 'at 3', 'at 0', 'at 3']);
    expect(endOf(kafka, producer)).toBe(5);
    const again = await producer.joinResult(3, 2);
    expect(again).toMatchObject({
      logAppendTimeMs: -1,
      logStartOffset: 0,
      recordErrors: [],
      errorMessage: null,
    });
  });

  test('a duplicate older than five batches gets DUPLICATE_SEQUENCE_NUMBER', async () => {
    const producer = await producerOn();
    for (let sequence = 0; sequence < 7; sequence++) await producer.send(sequence);
    const responses = [];
    for (let sequence = 0; sequence < 7; sequence++) responses.push(await producer.send(sequence));
    const old = `error ${DUPLICATE_SEQUENCE_NUMBER}`;
    expect(responses).toEqual([old, old, 'at 2', 'at 3', 'at 4', 'at 5', 'at 6']);
  });

  test('a gap or a mismatched retry gets OUT_OF_ORDER_SEQUENCE_NUMBER', async () => {
    const producer = await producerOn();
    const gap = `error ${OUT_OF_ORDER_SEQUENCE_NUMBER}`;
    const sends = [
      [0, 3],
      [5, 1],
      [0, 2],
      [0, 4],
      [1, 2],
      [3, 1],
    ] as const;
    const responses = [];
    for (const [sequence, count] of sends) responses.push(await producer.send(sequence, count));
    expect(responses).toEqual(['at 0', gap, gap, gap, gap, 'at 3']);
  });

  test('a stale epoch is fenced, and a new epoch starts at sequence 0', async () => {
    const producer = await producerOn();
    const responses = [];
    for (const [sequence, epoch] of [
      [0, 1],
      [1, 0],
      [1, 2],
      [0, 2],
      [1, 1],
      [0, 2],
      [0, 30_000],
    ] as const)
      responses.push(await producer.send(sequence, 1, epoch));
    const [gap, fenced] = [OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH].map(
      (code) => `error ${code}`,
    );
    expect(responses).toEqual(['at 0', fenced, gap, 'at 1', fenced, 'at 1', 'at 2']);
  });

  test('may start at any sequence, and wraps at 2^31 − 1', async () => {
    const producer = await producerOn();
    const responses = [];
    for (const [sequence, count] of [
      [SEQUENCE_MAX - 2, 2],
      [SEQUENCE_MAX, 3],
      [2, 1],
      [SEQUENCE_MAX, 3],
      [4, 1],
      [3, 1],
    ] as const)
      responses.push(await producer.send(sequence, count));
    const gap = `error ${OUT_OF_ORDER_SEQUENCE_NUMBER}`;
    expect(responses).toEqual(['at 0', 'at 2', 'at 5', 'at 2', gap, 'at 6']);
  });

  test('concurrent duplicates on different connections are stored once', async () => {
    const producer = await producerOn();
    const other = new Producer(await kafka.connect(), producer.topic, producer.producerId);
    const responses = await Promise.all(
      [producer, other, producer, other].map((item, index) => item.send(0, 3, 0, index < 2 ? -1 : 1)),
    );
    expect(responses).toEqual(['at 0', 'at 0', 'at 0', 'at 0']);
    expect(endOf(kafka, producer)).toBe(3);
  });

  test('sequences are tracked with acks=0', async () => {
    const producer = await producerOn();
    const { client, topic, producerId } = producer;
    client.sendOneWay(api.produce, 9, produceOf(topic, batchOf(producerId, 0), { acks: 0 }));
    expect([await producer.send(0), await producer.send(1)]).toEqual(['at 0', 'at 1']);
  });

  test('with LogAppendTime a duplicate has the time of the first', async () => {
    const producer = await producerOn(kafka, { 'message.timestamp.type': 'LogAppendTime' });
    const first = await producer.joinResult(0, 2);
    const firstAtMs = Date.now();
    while (Date.now() === firstAtMs); // wait for the clock to advance
    expect(await producer.joinResult(0, 2)).toEqual(first);
    expect(first.logAppendTimeMs).toBeGreaterThan(0);
  });

  test('sequences are per partition', async () => {
    const [one, two] = [await producerOn(), await producerOn()];
    const same = new Producer(two.client, two.topic, one.producerId);
    expect([await one.send(0), await one.send(1), await same.send(0), await one.send(2)]).toEqual([
      'at 0',
      'at 1',
      'at 0',
      'at 2',
    ]);
  });

  test('an invalid batch does not change producer state', async () => {
    const producer = await producerOn();
    const { client, topic, producerId } = producer;
    const wrong = batchOf(producerId, 0, 2, 0, { recordCount: 3, lastOffsetDelta: 2 });
    const { responses } = await client.request(api.produce, 9, produceOf(topic, wrong));
    expect(responses[0]?.partitionResponses[0]?.errorCode).toBe(ERROR_CODES.INVALID_RECORD);
    expect(await producer.send(9)).toBe('at 0');
  });

  test('a recreated topic has no producer state', async () => {
    const producer = await producerOn();
    await producer.send(0);
    expect(await kafka.hub.topics.delete(producer.topic)).toBeUndefined();
    await kafka.createTopic(producer.topic);
    expect(await producer.send(0)).toBe('at 0');
    expect(endOf(kafka, producer)).toBe(1);
  });
});

test('InitProducerId rejects a partial identity and replaces a complete one', async () => {
  const client = await kafka.connect();
  const send = (producerId: number, producerEpoch: number) =>
    client.request(api.initProducerId, 5, {
      transactionalId: null,
      transactionTimeoutMs: 1,
      producerId,
      producerEpoch,
    });
  expect(await send(5, -1)).toMatchObject({ errorCode: INVALID_REQUEST, producerId: -1 });
  expect(await send(-1, 5)).toMatchObject({ errorCode: INVALID_REQUEST, producerId: -1 });
  const first = await send(-1, -1);
  const second = await send(first.producerId, first.producerEpoch);
  expect(second).toMatchObject({ errorCode: 0, producerEpoch: 0 });
  expect(second.producerId).toBeGreaterThan(first.producerId);
});

test('a restart changes nothing', async () => {
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-idempotence-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const before = await openKafka({ directory });
  const producer = await producerOn(before);
  for (let sequence = 0; sequence < 7; sequence++) await producer.send(sequence);
  await before.close();
  const after = await openKafka({ directory });
  onTestFinished(() => after.close());
  const again = new Producer(await after.connect(), producer.topic, producer.producerId);
  const { producerId } = await producerOn(after);
  expect(producerId).toBeGreaterThan(producer.producerId);
  expect([await again.send(1), await again.send(2), await again.send(8), await again.send(7)]).toEqual([
    `error ${DUPLICATE_SEQUENCE_NUMBER}`,
    'at 2',
    `error ${OUT_OF_ORDER_SEQUENCE_NUMBER}`,
    'at 7',
  ]);
});

/** A producer with five batches in flight that retries after a disconnect. */
class RetryingProducer {
  readonly #producerId: number;
  readonly #topic: string;
  /** First sequence that was not acknowledged. */
  acknowledged = 0;
  /** Unexpected responses. */
  readonly wrong: string[] = [];
  #offset = -1;

  constructor(topic: string, producerId: number) {
    this.#topic = topic;
    this.#producerId = producerId;
  }

  /** Until the connection breaks. */
  async run(port: number, onAcknowledged: (count: number) => void): Promise<void> {
    const client = await KafkaSocket.connect(port);
    let next = this.acknowledged;
    const waiting: Promise<void>[] = [];
    let broken = false;
    while (!broken) {
      while (waiting.length < 5) waiting.push(this.#send(client, next++, onAcknowledged));
      await waiting.shift()!.catch(() => {
        broken = true;
      });
    }
    await Promise.allSettled(waiting);
    client.socket.destroy();
  }

  async #send(client: KafkaSocket, sequence: number, onAcknowledged: (count: number) => void): Promise<void> {
    const batch = batchOf(this.#producerId, sequence);
    const { responses } = await client.request(api.produce, 9, produceOf(this.#topic, batch));
    const { errorCode, baseOffset } = responses[0]!.partitionResponses[0]!;
    if (errorCode !== 0 || baseOffset <= this.#offset) {
      this.wrong.push(`${sequence}: error ${errorCode}, offset ${baseOffset} behind ${this.#offset}`);
    }
    this.#offset = baseOffset;
    this.acknowledged = sequence + 1;
    onAcknowledged(this.acknowledged);
  }
}

test('each record is stored once and in order across kills under load', { timeout: 60_000 }, async () => {
  const random = testRandom();
  expect(inject('buildError')).toBe('');
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  const topic = 'killed';
  const options = [
    '[storage]\ncheckpoint_size = "64KiB"\n',
    `[[topic]]\nname = "${topic}"\nconfig = { "segment.bytes" = "64KiB" }\n`,
  ].join('\n');
  const producers = [
    new RetryingProducer(topic, 5001),
    new RetryingProducer(topic, 5002),
    new RetryingProducer(topic, 5003),
  ];
  for (let round = 0; round < 3; round++) {
    const hub = await startHubProcess(directory.path, options, ['kafka']);
    let left = 30 + random.below(300);
    let killing: Promise<void> | undefined;
    const count = (): void => {
      left--;
      if (left <= 0) killing ??= hub.kill();
    };
    await Promise.all(producers.map((item) => item.run(hub.kafkaPort, count)));
    await killing;
  }
  const hub = await startHubProcess(directory.path, options, ['kafka']);
  onTestFinished(() => hub.kill());
  const client = await KafkaSocket.connect(hub.kafkaPort);
  const values = await valuesOf(client, topic);
  for (const [index, producer] of producers.entries()) {
    expect(producer.wrong).toEqual([]);
    const own = values.filter((value) => value.startsWith(`${5001 + index}/`));
    expect(own.length).toBeGreaterThanOrEqual(producer.acknowledged);
    expect(own).toEqual(own.map((_value, sequence) => `${5001 + index}/${sequence}+0`));
  }
});

/** Extracts all record values from partition 0. */
async function valuesOf(client: KafkaSocket, topic: string): Promise<string[]> {
  const values: string[] = [];
  for (let offset = 0; ;) {
    const { responses } = await client.request(api.fetch, 11, fetchOf(topic, offset));
    const { records, highWatermark } = responses[0]!.partitions[0]!;
    const found = [...(records ?? Buffer.alloc(0)).toString('latin1').matchAll(/\d{4}\/\d+\+0/g)];
    values.push(...found.map(([value]) => value));
    offset += found.length;
    if (offset >= highWatermark) return values;
  }
}
