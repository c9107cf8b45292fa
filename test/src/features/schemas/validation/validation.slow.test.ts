// Schema validation on one node, through every write path.
import kafkajs from 'kafkajs';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ERROR_CODES } from '../../../../../protocols/kafka/error-codes.ts';
import { DELAY_TOPIC } from '../../../../../protocols/records/delay-topic.ts';
import { createClient } from '../../../../../src/embedded/client.ts';
import { writeSchemaId } from '../../../../../src/features/schemas/formats/wire.ts';
import { SkippingClock } from '../../../../helpers/clocks.ts';
import { KafkaSocket } from '../../../../helpers/kafka-socket.ts';
import { connect, publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../../../../helpers/raw-kafka.ts';
import { type SecureHub, startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { api, produceOf } from '../../../../protocols/kafka/kafka-requests.ts';
import { passwordOf } from '../../../../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  expectIdle,
  listener,
  USERS_AND_RULES,
} from '../../../../protocols/mqtt/server/security/fixture.ts';
import { untilSummary, valuesOf } from '../../delayed/fixture.ts';

const HEADER = '__value_schema_id';
const HOUR_MS = 3_600_000;
const GOOD = '{"temp":21.5}';
const BAD = '{"temp":"hot"}';
const schemaOf = (field: string) => ({
  type: 'object',
  properties: { [field]: { type: 'number' } },
  required: [field],
  additionalProperties: false,
});
const configOf = (settings = '', rest = '') => `
${['mqtt', 'kafka', 'http'].map((name) => listener(name, settings, name)).join('')}
[topics]
state_partitions = 1
[mqtt]
delayed_publish = true
${rest}`;

type Headers = readonly (readonly [string, Buffer | null])[];
const record = (value: string | Buffer | null, headers: Headers = []) => ({
  key: null,
  value: value === null ? null : Buffer.from(value),
  headers,
});

function fixtureOf(running: SecureHub, login?: string) {
  const { hub } = running;
  const request = async (method: string, path: string, body?: unknown, user = login) => {
    const response = await fetch(`http://127.0.0.1:${running.port('http')}${path}`, {
      method,
      headers: {
        ...(body !== undefined && { 'content-type': 'application/json' }),
        ...(user && { authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` }),
      },
      body: body === undefined ? null : JSON.stringify(body),
    });
    return { status: response.status, body: JSON.parse(await response.text()) };
  };
  const register = async (topic: string, schema: object | string, schemaType = 'JSON'): Promise<number> => {
    await request('PUT', `/config/${topic}-value`, { compatibility: 'NONE' });
    const body = { schemaType, schema: typeof schema === 'string' ? schema : JSON.stringify(schema) };
    const response = await request('POST', `/subjects/${topic}-value/versions`, body);
    expect(response).toMatchObject({ status: 200 });
    return response.body.id;
  };
  /** Creates a validated topic, and its rejects topic `<name>-rejects`. */
  const create = async (name: string, rejectsTopic = `${name}-rejects`) => {
    const config = { 'polylog.schema.validation': 'true', 'polylog.schema.rejects.topic': rejectsTopic };
    await hub.topics.create({ name, partitions: 1, replicationFactor: 1, config });
    await hub.topics.create({ name: `${name}-rejects`, partitions: 1, replicationFactor: 1, config: {} });
  };
  const prepare = (name: string) => create(name).then(() => register(name, schemaOf('temp')));
  const status = async (topic: string, user?: string) =>
    (await request('GET', `/api/v1/validation?topic=${topic}`, undefined, user)).body.items[0];
  return { request, register, create, prepare, status };
}

describe('an open hub', async () => {
  const clock = new SkippingClock();
  const running = await startSecureHub(configOf(), { clock });
  afterAll(() => running.stop());
  const { hub } = running;
  const { request, register, create, prepare, status } = fixtureOf(running);
  const mqtt = (version: 4 | 5 = 5, options = {}) => connect(running.port('mqtt'), options, version);
  const fetchAll = async (topic: string) => {
    const consumer = await RawKafka.connect(running.port('kafka'));
    const records = await consumer.fetchAll(topic, 0).finally(() => consumer.close());
    return records.map(({ value, headers }) => ({
      value: value?.toString(),
      ...Object.fromEntries(headers),
    }));
  };
  const produce = async (topic: string, ...batches: Buffer[]) => {
    const socket = await KafkaSocket.connect(running.port('kafka'));
    const responses = await socket.pipeline(
      batches.map((batch) => [api.produce, 9, produceOf(topic, batch)]),
    );
    return responses.map(({ responses }) => responses[0]!.partitionResponses[0]!);
  };
  const errorOf = async (topic: string, ...records: ReturnType<typeof record>[]) =>
    (await produce(topic, recordBatch(records)))[0]!.errorMessage;

  /** Holds back the completion of the writes to rejects topics, and counts them. */
  const holdRejects = () => {
    const { reject } = hub.validation;
    const held = { count: 0, release: (): void => {} };
    const gate = new Promise<void>((resolve) => {
      held.release = resolve;
    });
    const spy = vi.spyOn(hub.validation, 'reject').mockImplementation(async (...call) => {
      const kept = await reject.apply(hub.validation, call);
      held.count++;
      await gate;
      return kept!;
    });
    onTestFinished(() => {
      held.release();
      spy.mockRestore();
    });
    return held;
  };
  const delayHeaders = (topic: string, dueMs: number) =>
    Object.entries({ topic, due: `${dueMs}` }).map(
      ([name, value]) => [`polylog.delay.${name}`, Buffer.from(value)] as const,
    );

  it('refuses values until the subject has a schema, but never a tombstone', async () => {
    await create('empty');
    expect(await errorOf('empty', record(GOOD))).toContain('"empty-value" has no schema');
    expect(await errorOf('empty', record(null))).toBeNull();
    await register('empty', schemaOf('temp'));
    expect(await errorOf('empty', record(GOOD))).toBeNull();
  });

  it('gives Kafka consumers the schema ID of MQTT messages, and leaves subscribers unaffected', async () => {
    const id = await prepare('plant');
    const [client, subscriber] = [await mqtt(), await mqtt()];
    await subscribe(subscriber, 'plant/#');
    const properties = { userProperties: { unit: 'C' } };
    await publish(client, 'plant/7', { payload: GOOD, properties });
    const received = await subscriber.expect('publish');
    expect([received.payload.toString(), received.properties]).toEqual([GOOD, properties]);

    const newer = await register('plant', schemaOf('celsius'));
    for (const qos of [1, 2] as const)
      for (const payload of ['{"celsius":1}', GOOD]) await publish(client, 'plant/7', { payload, qos });
    await hub.topics.alterConfig('plant', [
      { name: 'polylog.schema.validation', operation: 'delete', value: '' },
    ]);
    await publish(client, 'plant/7', { payload: BAD });
    expect((await fetchAll('plant')).map((each) => each[HEADER])).toEqual([
      ...[id, newer, id, newer, id].map((each) => writeSchemaId({ id: each })),
      undefined,
    ]);
  });

  it('answers MQTT 5 with 0x99 and the field, and keeps the message with the reason', async () => {
    await prepare('five');
    const client = await mqtt();
    for (const qos of [1, 2] as const) {
      client.send(publishPacket('five/7', { payload: BAD, qos, properties: { userProperties: { a: 'b' } } }));
      expect(await client.expect(qos === 1 ? 'puback' : 'pubrec')).toMatchObject({
        reasonCode: 0x99,
        properties: { reasonString: expect.stringMatching(/subject "five-value": field "temp" must be/) },
      });
    }
    const forged = { userProperties: { [HEADER]: `\x01${'a'.repeat(16)}` } };
    expect(await publish(client, 'five/7', { payload: GOOD, properties: forged })).toBe(0x99);
    expect(await publish(client, 'five/7', { payload: '{"temp":1,"\\u0000\\uffff":1}' })).toBe(0x99);
    expect(await valuesOf(hub, 'five')).toEqual([]);
    expect((await fetchAll('five-rejects'))[0]).toMatchObject({
      value: BAD,
      a: Buffer.from('b'),
      'polylog.reject.field': Buffer.from('temp'),
      'polylog.reject.mqtt-topic': Buffer.from('five/7'),
    });
    expect(await status('five')).toMatchObject({ invalid: 4, kept: 4, lastFailure: { protocol: 'mqtt' } });
    const metrics = await (await fetch(`http://127.0.0.1:${running.port('http')}/metrics`)).text();
    expect(metrics).toContain('polylog_schema_validations_total{topic="five",result="invalid"} 4');
    expect((await request('GET', '/api/v1/problems')).body.items).toContainEqual(
      expect.objectContaining({ kind: 'schema-mismatch' }),
    );
  });

  it('acknowledges an invalid MQTT 3 publish without delivering or retaining it', async () => {
    await prepare('three');
    const [client, subscriber] = [await mqtt(4), await mqtt()];
    await publish(client, 'three/a', { payload: GOOD, retain: true });
    for (const qos of [0, 1, 2] as const)
      await publish(client, 'three/a', { payload: BAD, qos, retain: true });
    await subscribe(subscriber, 'three/#');
    expect((await subscriber.expect('publish')).payload.toString()).toBe(GOOD);
    await publish(client, 'three/a', { payload: '' });
    await publish(client, 'three/a', { payload: '', retain: true });
    expect(await valuesOf(hub, 'three')).toEqual([GOOD, '']);
    expect(await valuesOf(hub, 'three-rejects')).toEqual([BAD, BAD, BAD, '']);
    await expectIdle(client);
  });

  it('acknowledges an invalid MQTT 3 publish only after its copy is stored', async () => {
    await prepare('held');
    const client = await mqtt(4);
    const held = holdRejects();
    client.send(publishPacket('held/a', { payload: BAD }));
    await eventually(() => expect(held.count).toBe(1));
    await expectIdle(client);
    held.release();
    await client.expect('puback');
  });

  it('validates wills', async () => {
    await prepare('wills');
    for (const payload of [BAD, GOOD]) {
      const will = { topic: 'wills/a', payload: Buffer.from(payload), qos: 1, retain: false };
      await disconnect(await mqtt(5, { will }), 0x04);
    }
    await eventually(async () => expect(await status('wills')).toMatchObject({ valid: 1, kept: 1 }));
    await eventually(async () => expect(await valuesOf(hub, 'wills')).toEqual([GOOD]));
  });

  it('drops an invalid message from a bridge, and continues', async () => {
    await prepare('far');
    const remote = await startSecureHub(configOf());
    onTestFinished(() => remote.stop());
    const bridge = `[[bridge]]\nname = "far"\nurl = "mqtt://127.0.0.1:${remote.port('mqtt')}"\nin = ["far/#"]\n`;
    const client = await connect(remote.port('mqtt'));
    await publish(client, 'far/a', { payload: BAD, retain: true });
    await running.reload(configOf('', bridge));
    onTestFinished(async () => void (await running.reload(configOf())));
    await eventually(async () => expect(await valuesOf(hub, 'far-rejects')).toContain(BAD));
    await publish(client, 'far/a', { payload: GOOD });
    await eventually(async () => expect(await valuesOf(hub, 'far')).toEqual([GOOD]));
  });

  it('refuses a whole Kafka batch with the indexes of its invalid records', async () => {
    const id = await prepare('orders');
    const records = [GOOD, BAD, GOOD, 'text'].map((value) =>
      record(value, [['mqtt.topic', Buffer.from('x/y')]]),
    );
    const subscriber = await mqtt();
    await subscribe(subscriber, 'x/y');
    expect(await produce('orders', recordBatch(records), recordBatch([record(GOOD)]))).toMatchObject([
      {
        errorCode: ERROR_CODES.INVALID_RECORD,
        recordErrors: [
          { batchIndex: 1, batchIndexErrorMessage: expect.stringContaining('"temp"') },
          { batchIndex: 3 },
        ],
      },
      { errorCode: 0, baseOffset: 0 },
    ]);
    expect(await fetchAll('orders')).toEqual([{ value: GOOD, [HEADER]: writeSchemaId({ id }) }]);
    expect(await valuesOf(hub, 'orders-rejects')).toEqual([BAD, 'text']);
    await expectIdle(subscriber);
  });

  it('checks a framed value against the version that it names', async () => {
    const id = await prepare('framed');
    const foreign = writeSchemaId({ id: await register('elsewhere', {}) });
    const own = writeSchemaId({ id });
    const guid = writeSchemaId({ guid: hub.schemas.byId(id)!.guid });
    const prefixed = (prefix: Buffer, text: string) => record(Buffer.concat([prefix, Buffer.from(text)]));
    expect(await errorOf('framed', prefixed(own, GOOD), record(GOOD, [[HEADER, guid]]))).toBeNull();
    expect((await fetchAll('framed')).map((each) => each[HEADER])).toEqual([undefined, guid]);
    expect(await errorOf('framed', prefixed(own, BAD))).toContain('"temp"');
    expect(await errorOf('framed', prefixed(foreign, GOOD))).toContain('not a version of subject');
    expect(await errorOf('framed', record(GOOD, [[HEADER, foreign]]))).toContain('not a version of subject');
    const both = [foreign, own].map((value) => [HEADER, value] as const);
    expect(await errorOf('framed', record(GOOD, both))).toContain('repeated');
    expect(await errorOf('framed', record('\0\0'))).toContain('not a schema ID');

    const fields = [{ name: 'n', type: 'int' }];
    const avro = writeSchemaId({
      id: await register('framed', { type: 'record', name: 'R', fields }, 'AVRO'),
    });
    await request('DELETE', '/subjects/framed-value/versions/1');
    expect(await errorOf('framed', prefixed(avro, '\x02'))).toBeNull();
    expect(await errorOf('framed', prefixed(avro, ''))).toContain('does not match version 2');
    expect(await errorOf('framed', prefixed(own, GOOD))).toContain('not a version of subject');
    expect(await errorOf('framed', record(GOOD))).toContain('no JSON Schema');
  });

  it('checks framed Protobuf against the message that its indexes select', async () => {
    await create('proto');
    const text =
      'syntax = "proto2"; message A { required int32 n = 1; } message B { required string s = 2; }';
    const id = await register('proto', text, 'PROTOBUF');
    const [a, b] = [Buffer.from([0x08, 7]), Buffer.from([0x12, 1, 0x78])];
    const frame = (...indexes: number[]) => writeSchemaId({ id }, indexes);
    const prefixed = (prefix: Buffer, payload: Buffer) => record(Buffer.concat([prefix, payload]));
    const valid = [prefixed(frame(0), a), prefixed(frame(1), b), record(b, [[HEADER, frame(1)]])];
    expect(await errorOf('proto', ...valid)).toBeNull();
    expect(await errorOf('proto', prefixed(frame(1), a))).toContain('field "s"');
    expect(await errorOf('proto', prefixed(frame(1), b.subarray(0, 2)))).toContain('does not match');
    expect(await errorOf('proto', prefixed(frame(2), a))).toContain('does not match');
    expect(await errorOf('proto', record(a, [[HEADER, writeSchemaId({ id })]]))).toContain('message indexes');
  });

  it('parses plain JSON once, and limits the work of all versions together', async () => {
    await prepare('versions');
    await register('versions', schemaOf('celsius'));
    const value = '{"temp":12345}';
    expect(await errorOf('versions', record(value))).toBeNull();
    const parse = vi.spyOn(JSON, 'parse');
    onTestFinished(() => parse.mockRestore());
    expect(await errorOf('versions', record(value))).toBeNull();
    expect(parse.mock.calls.filter(([text]) => text === value)).toHaveLength(1);

    const levels = Array.from({ length: 30 }, (_, level) => {
      const next = { $ref: `#/definitions/${level + 1}` };
      return [level, { allOf: [next, next] }];
    });
    const definitions = { ...Object.fromEntries(levels), 30: { type: 'object' } };
    await register('versions', { allOf: [{ $ref: '#/definitions/0' }], definitions });
    expect(await errorOf('versions', record(value))).toContain('too many steps');
  });

  it('accepts simple JSON in every framing without parsing it, until the schema changes', async () => {
    const id = await prepare('scanned');
    await errorOf('scanned', record(GOOD));
    const spy = vi.spyOn(hub.schemas.reader(id)!, 'validate');
    const frame = writeSchemaId({ id });
    const framed = (text: string) => record(Buffer.concat([frame, Buffer.from(text)]));
    expect(await errorOf('scanned', record(GOOD), framed(GOOD), record(GOOD, [[HEADER, frame]]))).toBeNull();
    expect(await publish(await mqtt(), 'scanned/a', { payload: GOOD })).toBeLessThan(0x80);
    expect(spy).not.toHaveBeenCalled();
    expect(await errorOf('scanned', framed(BAD))).toMatch(/must be number/);
    expect(await errorOf('scanned', record(GOOD, [[HEADER, writeSchemaId({ id: 9999 })]]))).toMatch(/9999/);
    await register('scanned', schemaOf('rpm'));
    await request('DELETE', '/subjects/scanned-value/versions/1');
    expect(await errorOf('scanned', record(GOOD))).toMatch(/version 2/);
  });

  it('accepts the retry of a stored batch after the schema has changed', async () => {
    await prepare('retried');
    const batch = recordBatch([record(GOOD)], { producer: { id: 7, epoch: 0, sequence: 0 } });
    const first = await produce('retried', batch);
    await request('DELETE', '/subjects/retried-value');
    expect(await produce('retried', batch)).toEqual(first);
    expect(await status('retried')).toMatchObject({ valid: 1, invalid: 0 });
  });

  it('validates compressed batches in a transaction', async () => {
    await prepare('bank');
    const brokers = [`127.0.0.1:${running.port('kafka')}`];
    const producer = new kafkajs.Kafka({ brokers, logLevel: 0 }).producer({ transactionalId: 'bank' });
    await producer.connect();
    onTestFinished(() => producer.disconnect());
    const transaction = await producer.transaction();
    const send = (value: string) =>
      transaction.send({ topic: 'bank', compression: kafkajs.CompressionTypes.GZIP, messages: [{ value }] });
    await send(GOOD);
    await expect(send(BAD)).rejects.toMatchObject({ type: 'INVALID_RECORD' });
    await transaction.abort();
    expect(await valuesOf(hub, 'bank-rejects')).toEqual([BAD]);
    expect(await status('bank')).toMatchObject({ valid: 1, invalid: 1 });
  });

  it('answers HTTP with 422 and the field', async () => {
    const id = await prepare('web');
    const post = (value: object) => request('POST', '/api/v1/topics/web/records', { value });
    expect(await post({ temp: 'hot' })).toMatchObject({
      status: 422,
      body: { error: { code: 'schema_mismatch', field: 'value.temp' } },
    });
    expect(await request('POST', '/api/v1/mqtt/publish', { topic: 'web/a', payload: BAD })).toMatchObject({
      status: 422,
      body: { error: { field: 'payload.temp' } },
    });
    expect((await post({ temp: 1 })).status).toBe(200);
    expect(await fetchAll('web')).toEqual([{ value: '{"temp":1}', [HEADER]: writeSchemaId({ id }) }]);
  });

  it('loads an evicted schema again, and gives up if it never stays loaded', async () => {
    await create('evicted');
    await register('evicted', { title: 'evicted' });
    const client = createClient(hub, running.broker.messaging!);
    onTestFinished(() => void vi.restoreAllMocks());
    await client.produce('evicted', { value: GOOD });
    const loads = vi.spyOn(hub.schemas, 'loadReader');
    const lookups = vi.spyOn(hub.schemas, 'reader').mockReturnValue(undefined);
    await expect(client.produce('evicted', { value: GOOD })).rejects.toMatchObject({ code: 'not_ready' });
    expect(loads.mock.calls.length).toBeGreaterThanOrEqual(2);
    lookups.mockRestore();
    await client.produce('evicted', { value: GOOD });
  });

  it('loads the schema for a retried record, however often that has failed before', async () => {
    await create('reloaded');
    await register('reloaded', { title: 'reloaded' });
    const check = async () => {
      for (;;) {
        // A delayed record has the same time in every attempt.
        const verdict = await hub.validation.check(hub.topics.get('reloaded')!, Buffer.from(GOOD), [], 1);
        if (verdict !== undefined) return verdict.refused;
      }
    };
    onTestFinished(() => void vi.restoreAllMocks());
    const loads = vi.spyOn(hub.schemas, 'loadReader').mockResolvedValue(undefined);
    for (let attempt = 0; attempt < 3; attempt++) {
      expect(await check()).toBe('unavailable');
      clock.skip(1000);
    }
    expect(loads).toHaveBeenCalledTimes(3);
    loads.mockRestore();
    expect(await check()).toBeUndefined();
  });

  it('keeps the order of embedded calls while a schema loads', async () => {
    await prepare('app');
    const client = createClient(hub, running.broker.messaging!);
    let open = (): void => {};
    const gate = new Promise<void>((resolve) => {
      open = resolve;
    });
    const { loadReader } = hub.schemas;
    const spies = [
      vi.spyOn(hub.schemas, 'reader').mockReturnValue(undefined),
      vi.spyOn(hub.schemas, 'loadReader').mockImplementation(async (id) => {
        await gate;
        for (const spy of spies) spy.mockRestore();
        return loadReader.call(hub.schemas, id);
      }),
    ];
    const calls = Promise.all([
      client.publish('app/a', '{"temp":1}'),
      client.publish('app/a', '', { retain: true }),
      client.produce('app', { value: '{"temp":2}' }),
      client.produce('app', { value: null }),
    ]);
    await eventually(() => expect(spies[1]).toHaveBeenCalled());
    open();
    const [published, cleared, [produced], [tombstone]] = await calls;
    expect(published.offset).toBeLessThan(cleared.offset);
    expect(produced!.offset).toBeLessThan(tombstone!.offset);
    await expect(client.produce('app', { value: BAD })).rejects.toMatchObject({ code: 'schema_mismatch' });
    await expect(client.publish('app/a', BAD)).rejects.toMatchObject({ code: 'schema_mismatch' });
  });

  it('validates delayed messages when they are accepted and when they are due', async () => {
    await prepare('later');
    const client = await mqtt();
    expect(await publish(client, '$delayed/3600/later/a', { payload: BAD })).toBe(0x99);
    const headers = delayHeaders('later', clock.now() + HOUR_MS);
    const newer = await register('later', schemaOf('celsius'));
    for (const payload of [GOOD, '{"celsius":1}']) {
      expect(await publish(client, '$delayed/3600/later/a', { payload })).toBe(0);
      expect(await errorOf(DELAY_TOPIC, record(payload, headers))).toBeNull();
    }
    expect(await errorOf(DELAY_TOPIC, record(BAD, headers))).toContain('does not match');
    await request('DELETE', '/subjects/later-value/versions/1');
    const held = holdRejects();
    clock.skip(HOUR_MS);
    await eventually(() => expect(held.count).toBeGreaterThan(0));
    // Had the deletion been appended, it would be applied before this later write to the delay topic is acknowledged.
    expect(await publish(client, '$delayed/3600/later/a', { payload: '{"celsius":1}' })).toBe(0);
    expect(hub.delays!.queue!.summary()).toMatchObject({ dropped: 0 });
    held.release();
    await untilSummary(hub, { pending: 1, delivered: 2, dropped: 2 });
    const delivered = { value: '{"celsius":1}', [HEADER]: writeSchemaId({ id: newer }) };
    expect(await fetchAll('later')).toMatchObject([delivered, delivered]);
    await eventually(async () =>
      expect(await valuesOf(hub, 'later-rejects')).toEqual([BAD, BAD, GOOD, GOOD]),
    );
  });

  it('serves other clients between costly values, and keeps the order of each writer', async () => {
    await create('costly');
    // `multipleOf` keeps the values off the fast path.
    const id = await register('costly', { type: 'number', multipleOf: 1 });
    const client = await mqtt();
    await publish(client, 'costly/a', { payload: '0' });
    const reader = hub.schemas.reader(id)!;
    const { validate } = reader;
    let isSameTurn = false;
    let stalls = 0;
    const spy = vi.spyOn(reader, 'validate').mockImplementation((...call) => {
      if (isSameTurn) stalls++;
      isSameTurn = true;
      return validate.apply(reader, call);
    });
    useWorkClock(() => 20 * spy.mock.calls.length);
    // One immediate runs in each iteration of the event loop.
    let ticker = setImmediate(function tick() {
      isSameTurn = false;
      ticker = setImmediate(tick);
    });
    onTestFinished(() => clearImmediate(ticker));
    const values = Array.from({ length: 8 }, (_, index) => `${index}`);
    await errorOf('costly', ...values.map((value) => record(value)));
    for (const payload of values) client.send(publishPacket('costly/a', { payload, qos: 0 }));
    await expectIdle(client);
    const embedded = createClient(hub, running.broker.messaging!);
    await Promise.all(values.map((value) => embedded.produce('costly', { value })));
    await errorOf(DELAY_TOPIC, ...values.map((value) => record(value, delayHeaders('costly', 0))));
    const expected = ['0', ...values, ...values, ...values, ...values];
    await eventually(async () => expect(await valuesOf(hub, 'costly')).toEqual(expected));
    // A delayed record is validated when it is accepted and when it is due.
    expect(spy).toHaveBeenCalledTimes(5 * values.length);
    expect(stalls).toBe(0);
  });

  it('serves other clients between large values that need no parsing', async () => {
    await create('large');
    const id = await register('large', { type: 'string' });
    const embedded = createClient(hub, running.broker.messaging!);
    const value = JSON.stringify('x'.repeat(64 * 1024 - 2));
    await embedded.produce('large', { value });
    const reader = hub.schemas.reader(id)!;
    const { accepts } = reader;
    let turn = 0;
    const turns: number[] = [];
    useWorkClock(() => 20 * turns.length);
    vi.spyOn(reader, 'accepts').mockImplementation((...call) => {
      turns.push(turn);
      return accepts!.apply(reader, call);
    });
    let ticker = setImmediate(function tick() {
      turn++;
      ticker = setImmediate(tick);
    });
    onTestFinished(() => clearImmediate(ticker));
    await Promise.all([1, 2, 3, 4].map(() => embedded.produce('large', { value })));
    expect([turns.length, new Set(turns).size]).toEqual([4, 4]);
  });

  it('does not count a kept reject as an appended record', async () => {
    await prepare('counted');
    const appended = async () => {
      const metrics = await (await fetch(`http://127.0.0.1:${running.port('http')}/metrics`)).text();
      return Number(/^polylog_records_appended_total\{source="mqtt"\} (.+)$/m.exec(metrics)![1]);
    };
    const [client, before] = [await mqtt(), await appended()];
    for (const payload of [GOOD, BAD, BAD]) await publish(client, 'counted/a', { payload });
    expect((await appended()) - before).toBe(1);
  });

  it('keeps no message twice, and none in a validated topic', async () => {
    await prepare('again');
    await errorOf('again', record(BAD, [['polylog.reject.reason', Buffer.from('earlier')]]));
    const config = { 'polylog.schema.validation': 'true', 'polylog.schema.rejects.topic': 'again' };
    await hub.topics.declare({ name: 'loop', partitions: 1, config }, false);
    await errorOf('loop', record(BAD));
    expect([await status('again'), await status('loop')]).toMatchObject([
      { kept: 0, notKept: 1, lastNotKept: { reason: 'the message comes from a rejects topic' } },
      {
        kept: 0,
        notKept: 1,
        lastNotKept: { reason: 'topic "again" must not set polylog.schema.validation=true' },
      },
    ]);
  });

  it('lists the messages that a missing rejects topic has not kept', async () => {
    await create('orphan', 'absent');
    await errorOf('orphan', record(BAD));
    expect((await request('GET', '/api/v1/problems')).body.items).toContainEqual(
      expect.objectContaining({
        message: expect.stringMatching(/"orphan".*lacks 1 of them: topic "absent" does not exist/),
      }),
    );
  });

  it('refuses a topic as its own rejects topic', async () => {
    const config = { 'polylog.schema.rejects.topic': 'own' };
    const refusal = {
      status: 400,
      body: { error: { message: expect.stringContaining('its own rejects topic') } },
    };
    expect(await request('POST', '/api/v1/topics', { topic: 'own', config })).toMatchObject(refusal);
    await request('POST', '/api/v1/topics', { topic: 'own' });
    expect(await request('PATCH', '/api/v1/topics/own', { config })).toMatchObject(refusal);
  });

  it('gives retriable errors while the registry is unavailable', async () => {
    await prepare('outage');
    const spies = [
      vi.spyOn(hub.schemas, 'isReady', 'get').mockReturnValue(false),
      vi.spyOn(hub.schemas, 'catchUp').mockResolvedValue(false),
    ];
    const batches = [0, 1].map((sequence) =>
      recordBatch([record(`{"temp":${sequence}}`)], { producer: { id: 8, epoch: 0, sequence } }),
    );
    const codesOf = async (...sent: Buffer[]) =>
      (await produce('outage', ...sent)).map((each) => each.errorCode);
    try {
      expect(await codesOf(batches[0]!)).toEqual([ERROR_CODES.NOT_ENOUGH_REPLICAS]);
      expect((await request('POST', '/api/v1/topics/outage/records', { value: 1 })).status).toBe(503);
      expect(
        (await request('POST', '/api/v1/mqtt/publish', { topic: 'outage/a', payload: '1' })).status,
      ).toBe(503);
    } finally {
      for (const spy of spies) spy.mockRestore();
    }
    expect(await codesOf(batches[1]!, ...batches)).toEqual([ERROR_CODES.NOT_ENOUGH_REPLICAS, 0, 0]);
    expect(await valuesOf(hub, 'outage')).toEqual(['{"temp":0}', '{"temp":1}']);
    expect(await status('outage')).toMatchObject({ invalid: 0, unavailable: 3 });
  });

  it('holds an MQTT publish until the registry is available', async () => {
    await prepare('held');
    const spies = [
      vi.spyOn(hub.schemas, 'isReady', 'get').mockReturnValue(false),
      vi.spyOn(hub.schemas, 'catchUp').mockResolvedValue(false),
    ];
    const answer = publish(await mqtt(), 'held/a', { payload: GOOD });
    try {
      await expect.poll(async () => (await status('held')).unavailable).toBeGreaterThan(0);
    } finally {
      for (const spy of spies) spy.mockRestore();
    }
    expect(await answer).toBe(0);
    expect(await valuesOf(hub, 'held')).toHaveLength(1);
  });
});

it('keeps the message of a writer who may not write to the rejects topic, and shows failures only to readers', async () => {
  const running = await startSecureHub(configOf('auth = ["plain"]', USERS_AND_RULES));
  onTestFinished(() => running.stop());
  const { prepare, status } = fixtureOf(running, 'root');
  await prepare('plant');
  const client = await connect(running.port('mqtt'), credentials('alice'));
  expect(await publish(client, 'plant/bob/a', { payload: BAD })).toBe(0x87);
  expect(await publish(client, 'plant/alice/a', { payload: BAD })).toBe(0x99);
  expect(await status('plant')).toMatchObject({
    invalid: 1,
    lastFailure: { user: 'alice' },
    kept: 1,
  });
  const rule = { effect: 'allow', kind: 'topic', prefixed: false } as const;
  await running.hub.rules.add(TEST_ACTOR, [
    { ...rule, user: 'bob', operations: ['describe'], name: 'plant' },
  ]);
  await publish(client, 'plant/alice/a', { payload: 'second' });
  expect(await valuesOf(running.hub, 'plant-rejects')).toEqual([BAD, 'second']);
  expect(await status('plant', 'bob')).toMatchObject({ invalid: 2, lastFailure: null });
});
