import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import type { Hub, Partition, RecordWriter } from '../../../protocols/port/index.ts';
import { QUEUED_BYTES_MAX } from '../../../src/cluster/forwarding/limits.ts';
import { METHOD } from '../../../src/cluster/forwarding/messages.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { delay } from '../../../storage/base/timeout.ts';
import { DetachedBatch, type EncodedBatch } from '../../../storage/write/detached-batch.ts';
import { FlushLinger } from '../../../storage/write/flush-linger.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { recordBatch } from '../../helpers/raw-kafka.ts';
import { api, produceOf } from '../../protocols/kafka/kafka-requests.ts';
import { metricOf } from './records.ts';

let cluster: TestCluster;
let topicCount = 0;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 4 });
});
afterEach(() => vi.restoreAllMocks());
afterAll(() => cluster.stop());

const hubOf = (nodeId: number): Hub => cluster.node(nodeId).broker.hub;
const handleOn = (nodeId: number, topic: string): Partition => hubOf(nodeId).topics.partition(topic, 0)!;

/** Node 4 never has a replica. */
async function createTopic(replicas = [1, 2, 3], config: Record<string, string> = {}): Promise<string> {
  const name = `topic-${topicCount++}`;
  const request = {
    name,
    partitions: 1,
    replicationFactor: replicas.length,
    assignments: [replicas],
    config,
  };
  expect(await hubOf(4).topics.create(request)).not.toHaveProperty('error');
  await cluster.settled();
  return name;
}

const record = (text: string) => (writer: RecordWriter) => {
  const value = Buffer.from(text);
  writer.startRecord(1000, value, -1, -1, 0);
  writer.endRecord(value, 0, value.length, null);
};

/** Writes one batch through a node. */
const write = (topic: string, text: string, nodeId = 4) =>
  hubOf(nodeId).cluster.multiNode!.dataPlane.append(
    handleOn(nodeId, topic),
    { logAppendTime: false, byteLengthHint: 0 },
    record(text),
  );

async function http(nodeId: number, path: string, body?: object) {
  const post = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const response = await fetch(`${cluster.node(nodeId).adminUrl}/api/v1/topics/${path}`, body && post);
  return { status: response.status, body: await response.json() };
}

function follow(nodeId: number, topic: string, fromOffset = 0): string[] {
  const values: string[] = [];
  const cursor = hubOf(nodeId).cursor();
  hubOf(nodeId).follow(handleOn(nodeId, topic), {
    fromOffset,
    onRange(range) {
      for (cursor.reset(range); cursor.nextBatch();)
        while (cursor.nextRecord())
          values.push(cursor.bytes.toString('utf8', cursor.valueStart, cursor.valueEnd));
    },
  });
  return values;
}

async function expectLog(topic: string, expected: readonly string[]): Promise<void> {
  expect(await hubOf(4).cluster.multiNode!.dataPlane.commitTail(handleOn(4, topic))).toBe(expected.length);
  const values = follow(4, topic);
  await expect.poll(() => values).toEqual(expected);
}

const LOST = { failed: 'unreachable', message: 'lost' } as const;
type Send = () => Promise<unknown>;

/** Passes node 4's next forwards, one each, through the given faults. */
function interceptForwards(...faults: ((send: Send) => Promise<unknown>)[]): void {
  const peers = hubOf(4).cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  vi.spyOn(peers, 'request').mockImplementation((...parameters) => {
    const fault = parameters[1] === METHOD.APPEND ? faults.shift() : undefined;
    const send = () => request(...parameters);
    return (fault?.(send) ?? send()) as ReturnType<typeof send>;
  });
}

/** Has the effect of the forwarding timeout. */
function giveUp(topic: string): void {
  const { proxy } = handleOn(4, topic) as unknown as { proxy: { forwarder: { fail(reason: object): void } } };
  proxy.forwarder.fail({ refused: 'timeout', message: 'gave up' });
}

describe('sporadic messages', () => {
  const publish = (nodeId: number, topic: string, text: string, clientPauseMs = 10_000) =>
    hubOf(nodeId).publish(handleOn(nodeId, topic), (writer) => {
      writer.clientPauseMs = clientPauseMs;
      record(text)(writer);
    });

  /** Delivers node 4's next forward, and holds its reply until the returned function is called. */
  function holdReply(): () => void {
    let release!: () => void;
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    interceptForwards((send) => send().finally(() => released));
    return release;
  }

  /** Makes the leader hold a message of each node, whatever their rate, in a linger that has no timer. */
  async function linger(topic: string, nodeIds: readonly number[]) {
    const results: Promise<unknown>[] = [];
    for (const nodeId of nodeIds) {
      vi.spyOn(FlushLinger.prototype, 'admits').mockReturnValueOnce(true);
      await new Promise<void>((resolve) => {
        vi.spyOn(FlushLinger.prototype, 'wait').mockImplementationOnce(resolve);
        results.push(publish(nodeId, topic, `from ${nodeId}`));
      });
    }
    expect(handleOn(1, topic).logEndOffset).toBe(0);
    return results;
  }

  it('share a batch while an earlier one is in flight', async () => {
    const topic = await createTopic();
    const release = holdReply();
    const results: Promise<unknown>[] = [];
    for (const value of 'abc') {
      results.push(publish(4, topic, value));
      await nextTurn();
    }
    await expectLog(topic, ['a']);
    release();
    expect(await Promise.all(results)).toEqual([0, 1, 1].map((baseOffset) => ({ baseOffset })));
    await expectLog(topic, [...'abc']);
  });

  it("are sent at once when a busy client's message joins them", async () => {
    const topic = await createTopic();
    onTestFinished(holdReply());
    for (const value of 'abc') {
      void publish(4, topic, value, value === 'c' ? 1 : undefined);
      await nextTurn();
    }
    await expectLog(topic, [...'abc']);
  });

  it('exclude those of a client that only waited for a slow commit', async () => {
    const topic = await createTopic();
    const commitMs = 100;
    interceptForwards((send) => send().finally(() => delay(hubOf(4).clock, commitMs)));
    await publish(4, topic, 'a');
    vi.restoreAllMocks();
    onTestFinished(holdReply());
    for (const value of 'bc') {
      void publish(4, topic, value, commitMs);
      await nextTurn();
    }
    await expectLog(topic, [...'abc']);
  });

  it('wait on the leader, and precede a later write that cannot wait', async () => {
    const topic = await createTopic();
    const results = await linger(topic, [2, 1, 4]);
    expect(await write(topic, 'urgent')).toEqual({ baseOffset: 3 });
    expect(await Promise.all(results)).toEqual([0, 1, 2].map((baseOffset) => ({ baseOffset })));
  });

  it('are appended before a barrier is answered', async () => {
    const topic = await createTopic();
    await linger(topic, [4]);
    await expectLog(topic, ['from 4']);
  });
});

describe('forwarding', () => {
  it('shares a batch between concurrent publishes, without the record of a failed callback', async () => {
    const topic = await createTopic();
    const publish = (fill: (writer: RecordWriter) => void) => hubOf(4).publish(handleOn(4, topic), fill);
    const large = 'x'.repeat(5000);
    const first = publish(record('a'));
    expect(() =>
      publish((writer) => {
        record('discarded')(writer);
        throw new Error('failed');
      }),
    ).toThrow('failed');
    expect(publish(record(large))).toBe(first);
    expect(await first).toEqual({ baseOffset: 0 });
    await expectLog(topic, ['a', large]);
  });

  it.each([
    ['reply', (send: Send) => send().then(() => LOST)],
    ['request', async () => LOST],
  ])('appends once and in order after losing the first %s', async (_, fault) => {
    const topic = await createTopic();
    const values = [...'abcdefgh'];
    interceptForwards(fault);
    const results = await Promise.all(values.map((value) => write(topic, value)));
    expect(results).toEqual(values.map((_, baseOffset) => ({ baseOffset })));
    await expectLog(topic, values);
  });

  it.each([
    { outcome: 'frees', faults: [], isFreed: true },
    { outcome: 'keeps, for an unanswered attempt,', faults: [async () => LOST], isFreed: false },
  ])('$outcome the buffer of a large batch once it is committed', async ({ faults, isFreed }) => {
    const topic = await createTopic();
    const value = 'x'.repeat(64_000);
    const finish = vi.spyOn(DetachedBatch.prototype, 'finish');
    interceptForwards(...faults);
    expect(await write(topic, value)).toEqual({ baseOffset: 0 });
    const { bytes } = finish.mock.results[0]!.value as EncodedBatch;
    expect(bytes.length === 0).toBe(isFreed);
    await expectLog(topic, [value]);
  });

  it('does not take a batch for a duplicate of one whose outcome was unknown', async () => {
    const topic = await createTopic();
    interceptForwards((send) => send().finally(() => giveUp(topic)));
    expect(await write(topic, 'a')).toMatchObject({ refused: 'timeout', isUncertain: true });
    expect(await write(topic, 'b')).toEqual({ baseOffset: 1 });
    await expectLog(topic, ['a', 'b']);
  });

  it("refuses a Kafka client's batch or marker with the node's producer ID", async () => {
    const topic = await createTopic();
    await write(topic, 'a');
    const { producerId } = handleOn(1, topic).producers()[0]!;
    const client = await KafkaSocket.connect(cluster.node(1).kafkaPort);
    onTestFinished(() => void client.socket.destroy());
    const batch = recordBatch([{ key: null, value: Buffer.from('other'), headers: [] }], {
      producer: { id: producerId, epoch: 0, sequence: 1 },
    });
    const { responses } = await client.request(api.produce, 8, produceOf(topic, batch));
    await write(topic, 'b');
    expect((await http(4, `${topic}/records/0/1`)).body).toMatchObject({ value: btoa('b') });
    expect(responses[0]?.partitionResponses[0]?.errorCode).toBe(ERROR_CODES.INVALID_RECORD);
    const topics = [{ name: topic, partitionIndexes: [0] }];
    const { markers } = await client.request(api.writeTxnMarkers, 1, {
      markers: [{ producerId, producerEpoch: 5, transactionResult: false, coordinatorEpoch: 0, topics }],
    });
    expect(markers[0]?.topics[0]?.partitions[0]?.errorCode).toBe(ERROR_CODES.INVALID_REQUEST);
    await expectLog(topic, ['a', 'b']);
  });

  it("refuses writes to any partition while the node's queue is full", async () => {
    const [topic, other] = [await createTopic(), await createTopic()];
    const metric = (name: string) => metricOf(cluster.node(4), `cluster_forward_${name}`);
    const failures = metric('failures_total');
    vi.spyOn(DetachedBatch.prototype, 'byteLength', 'get').mockReturnValue(QUEUED_BYTES_MAX);
    const queued = write(topic, 'large');
    expect(metric('queued_bytes')).toBeGreaterThan(QUEUED_BYTES_MAX);
    expect(write(other, 'refused')).toEqual({
      refused: 'timeout',
      message: expect.stringContaining('retry later'),
    });
    expect(await queued).toEqual({ baseOffset: 0 });
    expect([metric('queued_bytes'), metric('failures_total')]).toEqual([0, failures + 1]);
    expect(await write(other, 'accepted')).toEqual({ baseOffset: 0 });
  });

  it('refuses an abandoned batch that arrives after commitTail', async () => {
    const topic = await createTopic();
    let sendLate!: Send;
    interceptForwards(async (send) => {
      sendLate = send;
      giveUp(topic);
      return LOST;
    });
    await write(topic, 'late');
    await expectLog(topic, []);
    expect(await sendLate()).toEqual({ reply: undefined });
    await expectLog(topic, []);
  });

  it('drops the writes of an evicted node, and its leader refuses them', async () => {
    const topic = await createTopic();
    const dataPlane = hubOf(4).cluster.multiNode!.dataPlane;
    const endedEpoch = dataPlane.brokerEpoch!;
    let sendLate!: Send;
    interceptForwards((send) => {
      sendLate = send;
      cluster.evict(4);
      return new Promise(() => {});
    });
    expect(await write(topic, 'late')).toMatchObject({ refused: 'not-leader', isUncertain: true });
    await expect.poll(() => dataPlane.brokerEpoch ?? 0).toBeGreaterThan(endedEpoch);
    await cluster.settled();
    expect(await sendLate()).toEqual({ reply: undefined });
    await write(topic, 'next');
    await expectLog(topic, ['next']);
  });
});

describe('remote reads', () => {
  it.each([[[1]], [[1, 2, 3]]])(
    'shows an HTTP write to replicas %j on every node at once',
    async (replicas) => {
      const topic = await createTopic(replicas);
      for (const [offset, nodeId] of [1, 2, 3, 4].entries()) {
        const value = `value-${offset}`;
        const produced = await http(5 - nodeId, `${topic}/records`, { value, timestampMs: 1000 * nodeId });
        expect(produced.status).toBeLessThan(300);
        expect((await http(nodeId, `${topic}/records/0/${offset}`)).body).toMatchObject({
          value: btoa(value),
        });
        expect((await http(nodeId, `${topic}/offsets`)).body).toMatchObject({
          partitions: [{ highWatermark: offset + 1 }],
        });
        expect(await handleOn(nodeId, topic).offsetForTime(1000 * nodeId, 'lastStable')).toMatchObject({
          offset,
        });
      }
    },
  );

  it('reads part of a recent range without asking the leader, until it is deleted', async () => {
    const topic = await createTopic();
    await Promise.all([...'abc'].map((value) => write(topic, value)));
    await expectLog(topic, [...'abc']);
    const options = { offset: 1, maxBytes: 1, upTo: 'lastStable' } as const;
    const readOn = async (nodeId: number) => {
      const range = await handleOn(nodeId, topic).read(options);
      return range.refused ?? [range.nextOffset, range.bytes.toString('hex', range.start, range.end)];
    };
    const requests = vi.spyOn(hubOf(4).cluster.multiNode!.peers, 'request');
    expect(await readOn(4)).toEqual(await readOn(1));
    expect(requests.mock.calls.map(([, method]) => method)).not.toContain(METHOD.READ);
    expect(await handleOn(4, topic).deleteRecords(2)).toEqual({ logStartOffset: 2 });
    expect(await readOn(4)).toBe('offset-out-of-range');
  });

  it('waits at a cursor beyond the end, and withholds open and aborted transactions', async () => {
    const topic = await createTopic();
    const readers = [2, 4].map((nodeId) => follow(nodeId, topic, 1));
    const producer = { producerId: 999_999, producerEpoch: 0 };
    await write(topic, 'before');
    handleOn(1, topic).append(
      { ...producer, acks: 'flushed', transactional: true, baseSequence: 0, recordCount: 1 },
      record('aborted'),
    );
    await write(topic, 'after');
    await hubOf(4).cluster.multiNode!.dataPlane.refreshOffsets(topic);
    expect(handleOn(4, topic)).toMatchObject({ lastStableOffset: 1, highWatermark: 3 });
    await handleOn(1, topic).endTransaction({ ...producer, outcome: 'abort', coordinatorEpoch: 0 });
    await expect.poll(() => readers).toEqual([['after'], ['after']]);
  });

  it('continues through the loss of the leader, and answers 503 where it cannot', async () => {
    const [topic, offline, strict] = [
      await createTopic(),
      await createTopic([1]),
      await createTopic([2, 1], { 'min.insync.replicas': '2' }),
    ];
    const received = follow(4, topic);
    const values = [...'abcdefghijkl'];
    interceptForwards(async (send) => {
      await send();
      cluster.kill(1);
      return LOST;
    });
    const results = await Promise.all(values.map((value) => write(topic, value)));
    expect(results).toEqual(values.map((_, baseOffset) => ({ baseOffset })));
    await expect.poll(() => received).toEqual(values);
    await cluster.settled();
    expect(await write(strict, 'a')).toEqual({ refused: 'not-enough-replicas', message: expect.any(String) });
    expect((await http(4, `${strict}/records`, { value: 'a' })).status).toBe(503);
    expect((await http(4, `${offline}/records`, { value: 'a' })).status).toBe(503);
    expect((await http(4, `${offline}/offsets`)).status).toBe(503);
  });
});
