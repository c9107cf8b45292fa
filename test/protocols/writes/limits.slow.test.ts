// The size of a record, its number of headers, and the right to delay a message.
import { gzipSync } from 'node:zlib';
import { afterAll, describe, expect, test } from 'vitest';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { BATCH_HEADER_BYTES } from '../../../protocols/kafka/records/record-batch.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { eventually } from '../../helpers/wait.ts';
import { acl, startMockService } from '../../src/security/http-logins/mock-service.ts';
import { api, fetchOf } from '../kafka/kafka-requests.ts';
import { lengthPrefixed, rawBatch, rawRecord, zigzag } from '../kafka/records/raw-batch.ts';
import { credentials } from '../mqtt/server/security/fixture.ts';
import { encodeRecord, MESSAGE, recordsOf, startWritesHub, store } from './fixture.ts';

const service = await startMockService();
const running = await startWritesHub(service.toml);
afterAll(() => running.stop().then(service.close));
const { hub, http, create, createSource, deny, writers } = running;

const NOT_AUTHORIZED = 0x87;

test.each([
  [1000, { key: null, headers: 0 }, 930],
  [1000, { key: 'k'.repeat(64), headers: 64 }, 736],
  [125, { key: null, headers: 0 }, 57],
  [20_000, { key: 'k', headers: 1 }, 19_925],
])(
  'with max.message.bytes=%i and %o, HTTP and Kafka both take %i bytes and no more',
  async (max, shape, length) => {
    const topic = await createSource({ 'max.message.bytes': String(max) });
    for (const writer of ['Kafka Produce', 'HTTP records', 'embedded produce'] as const)
      for (const bytes of [length, length + 1])
        await writers[writer](topic, { ...shape, value: 'v'.repeat(bytes) });
    expect((await recordsOf(hub, topic)).map(({ value }) => value!.length)).toEqual([length, length, length]);
  },
);

describe('headers', () => {
  const FLOOD = { ...MESSAGE, headers: 8_000_000 };

  test('a compressed record with millions is refused, and one at the limit is stored', async () => {
    const topic = await createSource();
    const batch = rawBatch([gzipSync(encodeRecord(FLOOD))], { attributes: 1 });
    expect(await running.produceBatch(topic, batch)).toMatchObject({
      errorCode: ERROR_CODES.INVALID_RECORD,
      errorMessage: expect.stringContaining('8000000 headers; the limit is 65535'),
    });
    expect(await running.produce(topic, { ...MESSAGE, headers: 65_535 })).toMatchObject({ errorCode: 0 });
  });

  test('a compressed batch that spreads them over its records is refused', async () => {
    const records = Array.from({ length: 16 }, (_, index) =>
      encodeRecord({ ...MESSAGE, headers: 65_535 }, index),
    );
    const fields = { attributes: 1, recordCount: 16, lastOffsetDelta: 15 };
    const batch = rawBatch([gzipSync(Buffer.concat(records))], fields);
    expect(await running.produceBatch(await createSource(), batch)).toMatchObject({
      errorCode: ERROR_CODES.MESSAGE_TOO_LARGE,
      errorMessage: expect.stringContaining('more than 1000000 headers'),
    });
  });

  test('a stored record with millions gets a dead letter without them', async () => {
    const target = await create('dlq.flood');
    await writers['queue dead letter'](target, FLOOD);
    expect(await recordsOf(hub, target)).toMatchObject([{ value: null, headerCount: expect.any(Number) }]);
    expect((await recordsOf(hub, target))[0]!.headerCount).toBeLessThan(10);
  });

  test('a Kafka consumer gets up to 1,000,000 of a stored record, and else 100,000 and the number left out', async () => {
    const topic = await createSource();
    for (const headers of [1_000_000, 1_000_001]) await store(hub, topic, { ...MESSAGE, headers });
    const socket = await KafkaSocket.connect(running.port('kafka'));
    const fetchFrom = async (offset: number) =>
      (await socket.request(api.fetch, 12, fetchOf(topic, offset))).responses[0]!.partitions[0]!.records!;
    const text = (field: string) => lengthPrefixed(Buffer.from(field));
    const encoded = [
      encodeRecord({ ...MESSAGE, headers: 1_000_000 }),
      rawRecord([
        ...[zigzag(0), zigzag(0), text('k'), text('v'), zigzag(100_001), Buffer.alloc(200_000)],
        ...[text('polylog.omitted-headers'), text('900001')],
      ]),
    ];
    for (const [offset, record] of encoded.entries()) {
      const first = (await fetchFrom(offset)).subarray(
        BATCH_HEADER_BYTES,
        BATCH_HEADER_BYTES + record.length,
      );
      expect(first.equals(record)).toBe(true);
    }
  });

  test('readers that decode headers take the first 100,000 of a stored record', async () => {
    const topic = await createSource();
    const subscriber = await connect(running.port('mqtt'));
    await subscribe(subscriber, `${topic}/#`);
    await store(hub, topic, { ...MESSAGE, headers: 150_000 });
    // An empty user property takes five bytes.
    expect(Math.floor((await subscriber.expect('publish')).length! / 500)).toBe(1000);
    const lengths = [];
    for await (const { headers } of running.embedded.consume(topic, { from: 'earliest', follow: false }))
      lengths.push(headers.length);
    expect(lengths).toEqual([100_000]);
    const endpoint = await running.startSink(topic, 200);
    await eventually(() => expect(endpoint.records).toMatchObject([{ value: 'v', headerCount: 150_000 }]));
  });
});

describe('the hub and the access test agree on a delayed publish', async () => {
  await create('plant');

  test.each([
    [undefined, true],
    ['#', false],
    ['plant/valve', false],
    ['$delayed/#', false],
    ['$delayed/+/plant/#', false],
    ['$delayed/+/office/#', true],
    ['$delayed/60/#', true],
    ['+/+/plant/#', true],
  ])('with a deny rule for %s: %s', async (filter, allowed) => {
    const removeRule = filter && (await deny('write', 'mqtt', filter));
    const name = '$delayed/3600/plant/valve';
    const question = { user: 'ANONYMOUS', operation: 'write', kind: 'mqtt', name };
    const outcomes = {
      test: (await http('POST', '/api/v1/access/test', question, 'root')).allowed,
      mqtt: (await publish(await connect(running.port('mqtt')), name)) !== NOT_AUTHORIZED,
      http: (await http('POST', '/api/v1/mqtt/publish', { topic: name, payload: '' })).status !== 403,
      will:
        (await connect(running.port('mqtt'), { will: { topic: name, payload: '' } })).connack.reasonCode !==
        NOT_AUTHORIZED,
    };
    if (removeRule) await removeRule();
    expect(outcomes).toEqual({ test: allowed, mqtt: allowed, http: allowed, will: allowed });
  });
});

describe('login rules for a delayed publish', () => {
  const name = '$delayed/3600/plant/valve';

  test('allow it if they allow the target before a final deny of #', async () => {
    service.replies.set('pump', acl('allow publish plant/#', 'deny all #'));
    const client = await connect(running.port('mqtt'), credentials('pump'));
    expect(await publish(client, name)).toBeLessThan(0x80);
  });

  test('apply a deny of the prefix that depends on the retain flag', async () => {
    const denial = { permission: 'deny', action: 'publish', topic: '$delayed/#', retain: true };
    service.replies.set('valve', { acl: [denial, ...acl('allow publish plant/#').acl] });
    const client = await connect(running.port('mqtt'), credentials('valve'));
    expect(await publish(client, name)).toBeLessThan(0x80);
    expect(await publish(client, name, { retain: true })).toBe(NOT_AUTHORIZED);
    const will = { topic: name, payload: 'gone', retain: true };
    const { connack } = await connect(running.port('mqtt'), { ...credentials('valve'), will });
    expect(connack.reasonCode).toBe(NOT_AUTHORIZED);
  });
});
