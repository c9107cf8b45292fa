// Decoding in the records API and `consume`, on a hub with logins and a schema registry.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { writeSchemaId } from '../../../../src/features/schemas/formats/wire.ts';
import { INT32, INT64, sparkplug } from '../../../helpers/sparkplug.ts';
import { captureCommand } from '../../cli/run-command.ts';
import type { AdminFixture, FixtureRecord } from '../admin-fixture.ts';
import { basic, listenerToml, openSecuredAdmin, PASSWORD } from '../secured-fixture.ts';

const BIG = '9007199254740993';
/** BIG as a zigzag varint, and as a plain one. */
const AVRO_BIG = Buffer.from('8280808080808020', 'hex');
const PROTOBUF_BIG = Buffer.from('088180808080808010', 'hex');

let admin: AdminFixture;
let ids: Record<'avro' | 'key' | 'json' | 'protobuf' | 'secret', number>;

async function post(path: string, body: unknown) {
  const response = await admin.call({ method: 'POST', path, body, headers: basic('admin') });
  expect(response.status, response.text).toBeLessThan(300);
  return JSON.parse(response.text) as { id: number };
}

async function register(subject: string, schemaType: string, schema: unknown): Promise<number> {
  const text = schemaType === 'PROTOBUF' ? schema : JSON.stringify(schema);
  return (await post(`/subjects/${subject}/versions`, { schemaType, schema: text })).id;
}

async function read(topic: string, query: Record<string, string> = {}, user = 'admin') {
  const path = `/api/v1/topics/${topic}/records?${new URLSearchParams({ decode: 'text', ...query })}`;
  const { text } = await admin.call({ path, headers: basic(user) });
  const lines = text.trim().split('\n');
  expect(JSON.parse(lines.pop()!).end).toMatchObject({ next: null });
  return lines.map((line) => JSON.parse(line));
}

const framed = (id: number, payload: Buffer | string, indexes?: number[]) =>
  Buffer.concat([writeSchemaId({ id }, indexes), Buffer.from(payload)]);

beforeAll(async () => {
  admin = await openSecuredAdmin(
    `${listenerToml('mqtt', 'mqtt', 'auth = ["plain"]')}[[topic]]\nname = "orders"\npartitions = 1\n` +
      '[[topic]]\nname = "spBv1.0"\npartitions = 7\n',
  );
  const record = (field: string) => ({
    type: 'record',
    name: 'Order',
    fields: [{ name: field, type: 'long' }],
  });
  ids = {
    avro: await register('orders-value', 'AVRO', record('id')),
    key: await register('orders-key', 'AVRO', 'string'),
    json: await register('json-value', 'JSON', { type: 'object' }),
    protobuf: await register(
      'proto-value',
      'PROTOBUF',
      'syntax = "proto3"; message A {} message B { int64 id = 1; }',
    ),
    secret: await register('vault-value', 'AVRO', record('hidden')),
  };
  const { guid } = admin.hub.schemas.byId(ids.json)!;
  await admin.append('orders', 0, [
    { key: framed(ids.key, '\x02k'), value: framed(ids.avro, AVRO_BIG) },
    { value: framed(ids.avro, Buffer.from([0x80])) },
    { value: framed(999, 'x') },
    { value: framed(ids.protobuf, PROTOBUF_BIG, [1]) },
    { key: Buffer.alloc(8), value: '{"id":2}' },
    { value: framed(ids.secret, '\x02') },
  ]);
  const header = {
    name: '__value_schema_id',
    value: writeSchemaId({ guid }).toString('base64'),
    valueEncoding: 'base64',
  };
  await post('/api/v1/topics/orders/records', { value: `{"id":${BIG}}`, headers: [header] });
  await post('/api/v1/access/rules', {
    rules: [{ user: 'user', effect: 'allow', operations: ['read'], kind: 'topic', name: 'orders' }],
  });
});

afterAll(() => admin.close());

describe('registered schemas', () => {
  it('decodes every format exactly, and reports failures beside the stored bytes', async () => {
    const records = await read('orders');
    const text = `{"id":${BIG}}`;
    expect(records.map(({ decodedValue }) => decodedValue)).toEqual([
      { format: 'avro', schemaId: ids.avro, text },
      { format: 'avro', schemaId: ids.avro, error: 'field "id" is truncated' },
      { error: 'schema 999 is not registered, or you may not read it' },
      { format: 'protobuf', schemaId: ids.protobuf, text },
      undefined,
      { format: 'avro', schemaId: ids.secret, text: '{"hidden":1}' },
      { format: 'json-schema', schemaId: ids.json, text },
    ]);
    expect(records.flatMap(({ decodedKey }) => decodedKey?.text ?? [])).toEqual(['"k"']);
    const { text: stored } = await admin.call({
      path: '/api/v1/topics/orders/records',
      headers: basic('admin'),
    });
    expect(stored.trim().split('\n').slice(0, -1)).toEqual(
      records.map(({ decodedKey, decodedValue, ...record }) => JSON.stringify(record)),
    );
  });

  it.each([
    [`id = ${BIG}`, [0, 3, 6]],
    ['id = 9007199254740992', []],
    ['id > 9007199254740992', [0, 3, 6]],
    ['id < 2.5', [4]],
    ['$key = k and id', [0]],
  ])('filters by %s', async (where, offsets) => {
    expect((await read('orders', { where })).map(({ offset }) => offset)).toEqual(offsets);
  });

  it('treats a schema that the caller may not read as unknown, also in a filter', async () => {
    const records = await read('orders', {}, 'user');
    expect(records[0].decodedValue.text).toContain(BIG);
    expect(records[5].decodedValue).toEqual({
      error: `schema ${ids.secret} is not registered, or you may not read it`,
    });
    expect(records[6].decodedValue).toEqual({ error: expect.stringContaining('is not registered') });
    expect(await read('orders', { where: 'hidden' }, 'user')).toEqual([]);
  });

  it('decodes plain JSON that a validated topic has accepted', async () => {
    await post('/api/v1/topics', { topic: 'json', config: { 'polylog.schema.validation': 'true' } });
    await post('/api/v1/mqtt/publish', { topic: 'json/a', payload: '{"a":1}', qos: 1 });
    expect(await read('json')).toMatchObject([{ decodedValue: { schemaId: ids.json, text: '{"a":1}' } }]);
  });

  it('decodes a single record and a tail, and truncates to valueBytesMax', async () => {
    const get = (path: string, events?: number) =>
      admin.call({
        path: `/api/v1/topics/orders/${path}`,
        headers: basic('admin'),
        ...(events && { events }),
      });
    expect((await get('records/0/0?decode=json&valueBytesMax=5')).body).toMatchObject({
      decodedValue: { text: '{"id"', textBytes: 23 },
    });
    const { text } = await get(`tail?from=start&decode=json&where=id=${BIG}`, 4);
    expect(
      [...text.matchAll(/"offset":(\d+).*"data":\{"id":9007199254740993\}/g)].map(([, offset]) => offset),
    ).toEqual(['0', '3', '6']);
  });

  it('keeps integers exact in consume, whose output can be produced again', async () => {
    const environment = { POLYLOG_ADMIN: admin.url, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD };
    const consume = (options: string) => captureCommand(`consume orders ${options}`, '', { environment });
    const line = (await consume('-n 1 --decode')).out;
    for (const out of [line, (await consume('-n 1 --decode --value hex')).out])
      expect(out).toContain(`"schemaId":${ids.avro},"data":{"id":${BIG}}}}\n`);
    expect((await consume('--where $key=k --format %k=%v')).out).toBe(`"k"={"id":${BIG}}\n`);
    expect(await consume('2:3 --decode --format %o')).toMatchObject({
      exitCode: 0,
      out: '2\n',
      err: expect.stringContaining('offset 2 of orders:0: schema 999'),
    });
    await admin.call({
      method: 'POST',
      path: '/api/v1/topics/copy/records',
      body: line,
      headers: { ...basic('admin'), 'content-type': 'application/x-ndjson' },
    });
    expect((await read('copy'))[0].decodedValue.text).toContain(BIG);
  });
});

describe('Sparkplug B', () => {
  const DATA = 'spBv1.0/g/DDATA/n/d';
  const BIRTH = 'spBv1.0/g/DBIRTH/n/d';
  const partitionOf = (key: string) => admin.hub.partitionFor(Buffer.from(key), 7);
  const append = (key: string, timestampMs: number, value: FixtureRecord['value']) =>
    admin.append('spBv1.0', partitionOf(key), [{ key, timestampMs, value }]);
  const values = async (query: Record<string, string>) =>
    (await read('spBv1.0', query)).map(({ decodedValue }) => JSON.parse(decodedValue.text).values);

  beforeAll(async () => {
    await append(DATA, 1000, sparkplug({ alias: 1, value: -1 }));
    await append(BIRTH, 2000, sparkplug({ name: 'temp', alias: 1, type: INT32, value: 0 }));
    await admin.append(
      'spBv1.0',
      partitionOf(BIRTH),
      Array(500).fill({ key: 'other', timestampMs: 2500, value: 'x' }),
    );
    await append(DATA, 3000, sparkplug({ alias: 1, value: -2 }));
    await append(BIRTH, 4000, sparkplug({ name: 'level', alias: 1, type: INT64, value: 0n }));
    await append(DATA, 5000, Buffer.from([0x12, 0x7f]));
    await append(DATA, 6000, sparkplug({ alias: 1, value: -3n }));
    await append('spBv1.0/STATE/host', 7000, '{"online":true}');
  });

  it('names each metric after the birth before it, in another partition', async () => {
    expect(partitionOf(BIRTH)).not.toBe(partitionOf(DATA));
    const decoded = (await read('spBv1.0', { key: DATA })).map(({ decodedValue }) => decodedValue);
    expect(decoded.map(({ text, error }) => error ?? JSON.parse(text).values)).toEqual([
      { '#1': 2 ** 32 - 1 },
      { temp: -2 },
      'field 2 of Payload is truncated',
      { level: -3 },
    ]);
    expect(decoded.map(({ warning }) => warning !== undefined)).toEqual([true, false, false, false]);
  });

  it('finds a birth before the range', async () => {
    const partition = String(partitionOf(DATA));
    expect(await values({ partition, from: '1', to: '2' })).toEqual([{ temp: -2 }]);
    expect(await values({ partition, from: '3', to: '4' })).toEqual([{ level: -3 }]);
  });

  it('filters by metric across partitions, and leaves STATE messages as JSON', async () => {
    expect(await values({ where: 'values.level <= 0' })).toEqual([{ level: 0 }, { level: -3 }]);
    const [state] = await read('spBv1.0', { where: 'online = true' });
    expect(state).not.toHaveProperty('decodedValue');
  });

  it('warns once about missing births in a template of consume', async () => {
    const environment = { POLYLOG_ADMIN: admin.url, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD };
    await admin.hub.topics.ensure('unborn');
    const headers: FixtureRecord['headers'] = [['mqtt.topic', DATA]];
    await admin.append(
      'unborn',
      0,
      Array(2).fill({ key: DATA, headers, value: sparkplug({ alias: 1, value: 1 }) }),
    );
    const { out, err } = await captureCommand('consume unborn --decode --format %o', '', { environment });
    expect([out, err.match(/no birth message/g)?.length]).toEqual(['0\n1\n', 1]);
  });

  it('orders by offset if the birth is in the same partition', async () => {
    await admin.hub.topics.ensure('edge');
    const message = (type: string, name?: string): FixtureRecord => ({
      key: 'n',
      headers: [['mqtt.topic', `spBv1.0/g/${type}/n`]],
      value: sparkplug({ alias: 1, value: -1, ...(name && { name, type: INT32 }) }),
    });
    await admin.append('edge', 0, [
      message('NBIRTH', 'a'),
      message('NDATA'),
      message('NBIRTH', 'b'),
      message('NDATA'),
    ]);
    expect((await read('edge', { where: 'values.b = -1' })).map(({ offset }) => offset)).toEqual([2, 3]);
  });
});
