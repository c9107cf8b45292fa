// Kafka connections over real sockets: ordering, pipelining, limits, invalid input and shutdown.

import { connect } from 'node:net';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { KafkaSocket, readResponse } from '../../../helpers/kafka-socket.ts';
import { recordBatch } from '../../../helpers/raw-kafka.ts';
import { openKafka, openTestKafka, type TestKafka, whenCalled } from '../kafka-fixture.ts';
import { api, fetchOf, metadataOf, offsetsOf, produceOf } from '../kafka-requests.ts';

const batch = (...values: string[]): Buffer =>
  recordBatch(values.map((value) => ({ key: null, value: Buffer.from(value), headers: [] })));

async function openWithTopic(options: Parameters<typeof openTestKafka>[0] = {}): Promise<TestKafka> {
  const kafka = await openTestKafka(options);
  await kafka.createTopic('t');
  return kafka;
}

describe('ApiVersions', () => {
  let shared: TestKafka;
  beforeAll(async () => {
    shared = await openKafka();
  });
  afterAll(() => shared.close());

  test('an unsupported version gets a v0 UNSUPPORTED_VERSION response, and the connection stays open', async () => {
    const client = await shared.connect();
    for (const version of [5, 60, 32767]) {
      const header = Buffer.from('001200000000000700046b63617400', 'hex');
      header.writeInt16BE(version, 2);
      const response = client.nextRawResponse();
      client.socket.write(Buffer.concat([Buffer.of(0, 0, 0, header.length), header]));
      const body = await response;
      expect(body.readInt32BE(0)).toBe(7);
      const { errorCode, apiKeys } = readResponse(api.apiVersions.response, 0, body.subarray(4));
      expect(errorCode).toBe(ERROR_CODES.UNSUPPORTED_VERSION);
      expect(apiKeys).toContainEqual({ apiKey: 18, minVersion: 0, maxVersion: 4 });
    }
    const { apiKeys } = await client.request(api.apiVersions, 3, named);
    expect(apiKeys.find(({ apiKey }) => apiKey === 0)).toMatchObject({ minVersion: 0, maxVersion: 13 });
  });

  test.each([0, 1, 2, 3, 4])('version %i uses response header v0', async (version) => {
    const client = await shared.connect();
    const response = await client.request(api.apiVersions, version, version < 3 ? {} : named);
    expect(response).toMatchObject({ errorCode: 0, throttleTimeMs: 0 });
  });

  test('rejects an invalid client software name', async () => {
    const client = await shared.connect();
    const response = await client.request(api.apiVersions, 3, { ...named, clientSoftwareName: '-dash' });
    expect(response).toMatchObject({ errorCode: ERROR_CODES.INVALID_REQUEST, apiKeys: [] });
  });

  const named = { clientSoftwareName: 'test', clientSoftwareVersion: '1.0' };
});

describe('order', () => {
  test('handles pipelined requests and sends their responses in order', async () => {
    const client = await (await openWithTopic()).connect();
    const [before, produced, fetched, after] = await Promise.all([
      client.request(api.listOffsets, 5, offsetsOf('t', -1)),
      client.request(api.produce, 7, produceOf('t', batch('a', 'b'))),
      client.request(api.fetch, 11, fetchOf('t', 0)),
      client.request(api.listOffsets, 5, offsetsOf('t', -1)),
    ]);
    expect(before.topics[0]?.partitions[0]?.offset).toBe(0);
    expect(produced.responses[0]?.partitionResponses[0]).toMatchObject({ errorCode: 0, baseOffset: 0 });
    expect(fetched.responses[0]?.partitions[0]).toMatchObject({ errorCode: 0, highWatermark: 2 });
    expect(after.topics[0]?.partitions[0]?.offset).toBe(2);
    expect(client.responseIds).toEqual([1, 2, 3, 4]);
  });

  test('pipelined Produce requests keep their order and share flushes', async () => {
    const { connect, store } = await openWithTopic();
    const client = await connect();
    const flushesBefore = store.counters.flushes;
    const requests = Array.from(
      { length: 40 },
      (_, index) => [api.produce, 7, produceOf('t', batch(`${index}`))] as const,
    );
    const results = await client.pipeline(requests);
    const offsets = results.map(({ responses }) => responses[0]?.partitionResponses[0]?.baseOffset);
    expect(offsets).toEqual(Array.from({ length: 40 }, (_, index) => index));
    expect(store.counters.flushes - flushesBefore).toBeLessThan(40);
  });

  test('a long poll delays later responses but not their processing', async () => {
    const client = await (await openWithTopic()).connect();
    const [polled, produced] = await Promise.all([
      client.request(api.fetch, 11, fetchOf('t', 0, { maxWaitMs: 30_000, minBytes: 1 })),
      client.request(api.produce, 7, produceOf('t', batch('woken'))),
    ]);
    expect(polled.responses[0]?.partitions[0]?.highWatermark).toBe(1);
    expect(produced.responses[0]?.partitionResponses[0]?.baseOffset).toBe(0);
    expect(client.responseIds).toEqual([1, 2]);
  });

  test('records acknowledged with acks=1 are visible to the next request', async () => {
    const client = await (await openWithTopic()).connect();
    const produced = Array.from({ length: 10 }, () =>
      client.request(api.produce, 7, produceOf('t', batch('a'), { acks: 1 })),
    );
    const { topics } = await client.request(api.listOffsets, 5, offsetsOf('t', -1));
    expect(topics[0]?.partitions[0]?.offset).toBe(10);
    await Promise.all(produced);
  });

  test('acks=0 gets no response, and the next request sees the records', async () => {
    const client = await (await openWithTopic()).connect();
    client.sendOneWay(api.produce, 7, produceOf('t', batch('a', 'b'), { acks: 0 }));
    const { topics } = await client.request(api.listOffsets, 5, offsetsOf('t', -1));
    expect(topics[0]?.partitions[0]?.offset).toBe(2);
    expect(client.responseIds).toEqual([2]);
  });

  test('a failed acks=0 request closes the connection after earlier responses are sent', async () => {
    const client = await (await openWithTopic()).connect();
    const before = client.request(api.listOffsets, 5, offsetsOf('t', -1));
    client.sendOneWay(api.produce, 7, produceOf('nowhere', batch('a'), { acks: 0 }));
    expect((await before).topics).toHaveLength(1);
    await client.closed;
  });
});

describe('limits', () => {
  test('stops dispatching at the pending request limit', async () => {
    const client = await (await openWithTopic({ unansweredRequestsMax: 1 })).connect();
    const [polled, produced] = await Promise.all([
      client.request(api.fetch, 11, fetchOf('t', 0, { maxWaitMs: 50, minBytes: 1 })),
      client.request(api.produce, 7, produceOf('t', batch('late'))),
    ]);
    expect(polled.responses[0]?.partitions[0]?.highWatermark).toBe(0);
    expect(produced.responses[0]?.partitionResponses[0]?.errorCode).toBe(0);
  });

  test('loses no input beyond the read-ahead limit', async () => {
    const client = await (await openWithTopic({ unansweredRequestsMax: 2 })).connect();
    const value = 'v'.repeat(100_000);
    const results = await client.pipeline(
      Array.from({ length: 30 }, () => [api.produce, 7, produceOf('t', batch(value))] as const),
    );
    expect(results.map(({ responses }) => responses[0]?.partitionResponses[0]?.baseOffset).at(-1)).toBe(29);
  });

  test('pauses for a client that does not read, and resumes when it does', async () => {
    const { connect, hub } = await openWithTopic({ writeBacklogBytesMax: 1 << 20 });
    await (await connect()).request(api.produce, 7, produceOf('t', batch('v'.repeat(1_000_000))));
    const slow = await connect();
    const other = await connect();
    const reads = vi.spyOn(hub.topics.partition('t', 0)!, 'read');
    slow.socket.pause();
    const results = slow.pipeline(
      Array.from({ length: 60 }, () => [api.fetch, 11, fetchOf('t', 0)] as const),
    );
    // Wait until the kernel buffers are full and the reads stop.
    for (let settled = -1; settled !== reads.mock.calls.length;) {
      settled = reads.mock.calls.length;
      for (let index = 0; index < 20; index++) await other.request(api.metadata, 1, metadataOf());
    }
    expect(reads.mock.calls.length).toBeLessThan(60);
    slow.socket.resume();
    const lengths = (await results).map(({ responses }) => responses[0]?.partitions[0]?.records?.length);
    expect(new Set(lengths)).toEqual(new Set([lengths[0]]));
    expect(lengths[0]).toBeGreaterThan(1_000_000);
  });

  test('completes concurrent large requests that together exceed the memory budget', async () => {
    const { connect, hub } = await openWithTopic({ requestBytesMax: 1 << 20 });
    const { buffers } = hub.memory;
    const stuck = buffers.open('127.0.0.1', () => stuck.close());
    stuck.set(buffers.bytesMax / 2);
    const clients = await Promise.all(Array.from({ length: 8 }, () => connect()));
    const request = produceOf('t', batch('v'.repeat(900_000)));
    const results = await Promise.all(clients.map((client) => client.request(api.produce, 7, request)));
    expect(results.map(({ responses }) => responses[0]?.partitionResponses[0]?.errorCode)).toEqual(
      Array(8).fill(0),
    );
    expect(buffers.pauses).toBeGreaterThan(0);
    expect(buffers.evictions).toBe(0);
    stuck.close();
    await expect.poll(() => buffers.byteLength).toBe(0);
  });

  test('closes a connection over the listener limit and keeps the others', async () => {
    const kafka = await openTestKafka();
    const { port } = await kafka.frontEnd.listen({
      name: 'small',
      host: '127.0.0.1',
      port: 0,
      connectionsMax: 1,
    });
    const first = await KafkaSocket.connect(port);
    await first.request(api.metadata, 1, metadataOf());
    const second = await KafkaSocket.connect(port);
    await second.closed;
    await first.request(api.metadata, 1, metadataOf());
    expect(kafka.log.events('warn')).toContain('kafka-connection-refused');
  });

  test('enforces the per-address limit and frees a slot on disconnect', async () => {
    const kafka = await openTestKafka({ connectionsPerAddressMax: 2 });
    const [first, second] = [await kafka.connect(), await kafka.connect()];
    for (const client of [first, second]) await client.request(api.metadata, 1, metadataOf());
    await (await kafka.connect()).closed;
    expect(kafka.frontEnd.counters).toMatchObject({ connectionsRefused: 1, addressLimitRefused: 1 });
    expect(kafka.log.events('warn')).toContain('kafka-connection-refused');
    first.socket.destroy();
    await expect.poll(() => kafka.frontEnd.listeners()[0]?.connections).toBe(1);
    await (await kafka.connect()).request(api.metadata, 1, metadataOf());
    await second.request(api.metadata, 1, metadataOf());
  });

  test('closes an idle connection, but not one with a pending request', async () => {
    const { connect, frontEnd, hub } = await openWithTopic();
    const idle = await connect();
    const waiting = await connect();
    const parked = whenCalled(hub.topics.partition('t', 0)!, 'onAdvance');
    const polled = waiting.request(api.fetch, 11, fetchOf('t', 0, { maxWaitMs: 200, minBytes: 1 }));
    await parked;
    frontEnd.reconfigure({ idleTimeoutMs: 40 });
    await idle.closed;
    expect((await polled).responses[0]?.partitions[0]?.errorCode).toBe(0);
    await waiting.closed;
  });
});

describe('invalid input closes only its own connection and logs the reason', () => {
  let shared: TestKafka;
  beforeAll(async () => {
    shared = await openKafka();
  });
  afterAll(() => shared.close());

  test.each([
    ['a negative length', 'ffffffff', 'negative-length'],
    ['a length of 2 GiB', '7fffffff', 'too-large'],
    ['an empty frame', '00000000', 'request header'],
    ['a frame without a correlation id', '0000000400120000', 'request header'],
    ['an unknown API key', '0000000a03e7000000000001ffff', 'unknown API key 999'],
    ['an unsupported version', '0000000a0003006300000001ffff', 'unsupported version 99 for API key 3'],
    ['a truncated body', '0000000e0003000100000001ffff00000003', 'Metadata'],
    ['a list longer than its frame', '0000000e0003000100000001ffff7fffffff', 'Metadata'],
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\n\r\n').toString('hex'), 'too-large'],
    ['TLS', '16030100f8010000f40303', 'too-large'],
    ['a client id longer than its frame', '0000000a00120000000000077fff', 'request header'],
  ])('%s', async (_title, hex, reason) => {
    const other = await shared.connect();
    const bad = await shared.connect();
    shared.log.entries.length = 0;
    bad.socket.write(Buffer.from(hex, 'hex'));
    await bad.closed;
    expect((await other.request(api.metadata, 1, metadataOf())).brokers).toHaveLength(1);
    const reasons = shared.log.entries.filter(({ level }) => level === 'warn').map(({ fields }) => fields);
    expect(reasons).toContainEqual(expect.objectContaining({ reason: expect.stringContaining(reason) }));
  });

  test('a request larger than the limit', async () => {
    const { connect } = await openWithTopic({ requestBytesMax: 1000 });
    const client = await connect();
    client.sendOneWay(api.produce, 7, produceOf('t', batch('v'.repeat(1000))));
    await client.closed;
  });

  test('a disconnect in the middle of a request', async () => {
    const { port } = shared;
    const half = connect({ port, host: '127.0.0.1' });
    await new Promise((resolve) => half.end(Buffer.from('000000ff0003', 'hex'), () => resolve(undefined)));
    await new Promise((resolve) => half.once('close', resolve).resume());
    await (await shared.connect()).request(api.metadata, 1, metadataOf());
  });

  test('Produce before version 3 gets UNSUPPORTED_VERSION', async () => {
    const client = await (await openWithTopic()).connect();
    for (const version of [0, 1, 2]) {
      const { responses } = await client.request(api.legacyProduce, version, {
        acks: 1,
        timeoutMs: 1000,
        topicData: [{ name: 't', partitionData: [{ index: 0, records: Buffer.alloc(30) }] }],
      });
      expect(responses[0]?.partitionResponses[0]).toMatchObject({
        errorCode: ERROR_CODES.UNSUPPORTED_VERSION,
        baseOffset: -1,
      });
    }
  });
});

describe('shutdown', () => {
  test('completes a pending Fetch before closing the connection', async () => {
    const { connect, frontEnd, hub } = await openWithTopic();
    const client = await connect();
    const parked = whenCalled(hub.topics.partition('t', 0)!, 'onAdvance');
    const polled = client.request(api.fetch, 11, fetchOf('t', 0, { maxWaitMs: 60_000, minBytes: 1 }));
    await parked;
    await Promise.all([frontEnd.drain(), client.closed]);
    expect((await polled).responses[0]?.partitions[0]?.errorCode).toBe(0);
  });

  test('completes an in-flight Produce', async () => {
    const { connect, frontEnd, hub } = await openWithTopic();
    const client = await connect();
    const appended = whenCalled(hub.topics.partition('t', 0)!, 'append');
    const produced = client.request(api.produce, 7, produceOf('t', batch('a')));
    await appended;
    await Promise.all([frontEnd.drain(), client.closed]);
    expect((await produced).responses[0]?.partitionResponses[0]).toMatchObject({
      errorCode: 0,
      baseOffset: 0,
    });
  });

  test('refuses new connections', async () => {
    const { frontEnd, port } = await openTestKafka();
    await frontEnd.drain();
    await expect(KafkaSocket.connect(port)).rejects.toThrow('ECONNREFUSED');
    await frontEnd.close();
    await frontEnd.close();
  });
});

test('sends the responses of one tick in one write', async () => {
  // With a real clock, the client's time slice could end between two of the requests.
  const client = await (await openWithTopic({ clock: new TestClock() })).connect();
  await client.request(api.metadata, 1, metadataOf());
  let chunks = 0;
  client.socket.on('data', () => chunks++);
  await client.pipeline(
    Array.from(
      { length: 20 },
      () => [api.heartbeat, 3, { groupId: 'g', generationId: 1, memberId: 'm' }] as const,
    ),
  );
  expect(chunks).toBe(1);
});
