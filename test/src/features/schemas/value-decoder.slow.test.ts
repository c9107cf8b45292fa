// The port's decoder, as a sink uses it. test/src/admin/decoding/ covers the formats through the admin API.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import type { EncodedRecord, ValueDecoder } from '../../../../protocols/port/index.ts';
import { writeSchemaId } from '../../../../src/features/schemas/formats/wire.ts';
import { SchemaWorker, WorkerError } from '../../../../src/features/schemas/worker/schema-worker.ts';
import { registryAt } from '../../../helpers/schema-registry.ts';
import { compressed, INT32, sparkplug } from '../../../helpers/sparkplug.ts';
import { type AdminFixture, openAdmin } from '../../admin/admin-fixture.ts';

const BIRTH = 'spBv1.0/g/NBIRTH/n';
const DATA = 'spBv1.0/g/NDATA/n';

let admin: AdminFixture;
let decoder: ValueDecoder;
let ids: Record<'text' | 'nulls', number>;

const open = (topic: string, isExact = true) =>
  admin.hub.schemas.openDecoder({ topic, owner: 'sink', isExact });
const record = (value: Buffer | null, more: Partial<EncodedRecord> = {}): EncodedRecord => ({
  offset: 0,
  timestampMs: 0,
  key: null,
  value,
  headers: [],
  attributes: [],
  mqttTopic: undefined,
  ...more,
});
const framed = (id: number, payload: string) =>
  record(Buffer.concat([writeSchemaId({ id }), Buffer.from(payload, 'latin1')]));
const toJson = (encoded: EncodedRecord) => decoder.toJson(encoded, 0, 'value');
/** A string of 16,384 bytes. */
const LARGE = `\x80\x80\x02${'a'.repeat(16_384)}`;

beforeAll(async () => {
  admin = await openAdmin();
  const register = async (name: string, schema: unknown): Promise<number> =>
    (await registryAt(admin.url)(`POST /subjects/${name}/versions`, { schema: JSON.stringify(schema) })).body
      .id;
  ids = {
    text: await register('text', { type: 'record', name: 'R', fields: [{ name: 'text', type: 'string' }] }),
    nulls: await register('nulls', { type: 'array', items: 'null' }),
  };
  decoder = await open('readings');
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => admin.close());

it('returns nothing for a tombstone or bytes of no known format', () => {
  expect([null, Buffer.alloc(0), Buffer.from('{"a":1}')].map((value) => toJson(record(value)))).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

it('decodes a small value of a loaded schema at once, without the worker', async () => {
  const expected = { format: 'avro', schemaId: ids.text, output: '{"text":"a"}' };
  expect(await toJson(framed(ids.text, '\x02a'))).toEqual(expected);
  const jobs = vi.spyOn(SchemaWorker.prototype, 'run');
  // A new turn of the event loop starts a new time slice.
  await new Promise(setImmediate);
  expect(toJson(framed(ids.text, '\x02a'))).toEqual(expected);
  const attributes = [{ name: '__value_schema_id', value: writeSchemaId({ id: ids.text }) }];
  expect(await toJson(record(Buffer.from('\x02a'), { attributes }))).toEqual(expected);
  expect(jobs).not.toHaveBeenCalled();
});

it('decodes a large value, and a small one that expands, on the worker from a copy', async () => {
  await admin.hub.schemas.loadReader(ids.nulls);
  const jobs = vi.spyOn(SchemaWorker.prototype, 'run');
  const large = framed(ids.text, LARGE);
  const pending = toJson(large);
  large.value!.fill(0);
  expect(await pending).toMatchObject({ output: `{"text":"${'a'.repeat(16_384)}"}` });
  // A block of 10,100 nulls.
  const paths = [['10099'], ['10100'], []];
  expect(await decoder.select(framed(ids.nulls, '\xe8\x9d\x01\x00'), 0, 'value', paths)).toMatchObject({
    output: [null, undefined, {}],
  });
  expect(jobs.mock.calls.map(([, name]) => name)).toEqual(['decode', 'decode']);
});

it('tells an undecodable value from an outage', async () => {
  expect(await toJson(framed(ids.text, '\x08a'))).toMatchObject({
    refused: 'invalid',
    reason: 'field "text" is truncated',
  });
  expect(await toJson(framed(ids.text, `${LARGE}!`))).toMatchObject({
    refused: 'invalid',
    reason: expect.stringContaining('trailing'),
  });
  const catchUp = vi.spyOn(admin.hub.schemas, 'catchUp').mockResolvedValue(false);
  expect(await toJson(framed(999, ''))).toMatchObject({ refused: 'unavailable' });
  expect(await toJson(framed(ids.text, '\x00'))).toMatchObject({ output: '{"text":""}' });
  catchUp.mockRestore();
  expect(await toJson(framed(999, ''))).toMatchObject({
    refused: 'invalid',
    reason: expect.stringContaining('not registered'),
  });
  for (const [code, refused] of [
    ['timeout', 'unavailable'],
    ['failed', 'unavailable'],
    ['memory', 'invalid'],
  ] as const) {
    vi.spyOn(SchemaWorker.prototype, 'run').mockRejectedValueOnce(new WorkerError(code, code));
    expect(await toJson(framed(ids.text, LARGE))).toMatchObject({ refused, reason: code });
  }
});

it('loads a schema again after the worker has failed', async () => {
  const { id } = (await registryAt(admin.url)('POST /subjects/late/versions', { schema: '"int"' })).body;
  vi.spyOn(SchemaWorker.prototype, 'run').mockRejectedValueOnce(new WorkerError('failed', ''));
  expect(await toJson(framed(id, '\x02'))).toMatchObject({ refused: 'unavailable' });
  expect(await toJson(framed(id, '\x02'))).toMatchObject({ output: '1' });
});

it('decodes compressed Sparkplug payloads, with the names of a compressed birth', async () => {
  await admin.hub.topics.create({ name: 'packed', partitions: 1, replicationFactor: 1, config: {} });
  const birth = compressed(sparkplug({ name: 'temp', alias: 1, type: INT32, value: 20 }), 'GZIP');
  await admin.append('packed', 0, [{ key: BIRTH, value: birth }, { key: DATA }]);
  const packed = await open('packed');
  for (const algorithm of ['GZIP', 'DEFLATE', 'deflate', undefined]) {
    const data = record(compressed(sparkplug({ alias: 1, value: -4 }), algorithm), {
      offset: 1,
      mqttTopic: DATA,
    });
    expect(JSON.parse((await packed.toJson(data, 0, 'value')).output)).toEqual({
      values: { temp: -4 },
      metrics: [{ name: 'temp', alias: 1, type: 'Int32', value: -4 }],
    });
  }
});

it('decompresses a large Sparkplug payload on the worker, up to 8 MiB', async () => {
  const decode = (value: Buffer) =>
    decoder.select(record(value, { mqttTopic: DATA }), 0, 'value', [['values', 'a']]);
  const reading = { name: 'a', type: INT32, value: 1 };
  const ofSize = (bytes: number) => {
    const withName = (length: number) => sparkplug(reading, { ...reading, name: 'x'.repeat(length) });
    return withName(2 * bytes - withName(bytes).length);
  };
  const jobs = vi.spyOn(SchemaWorker.prototype, 'run');
  expect(await decode(compressed(ofSize(100_000), 'GZIP'))).toMatchObject({ output: [1n] });
  expect(jobs).toHaveBeenCalledOnce();
  expect(await decode(compressed(ofSize(2 ** 23), 'GZIP'))).toMatchObject({ output: [1n] });
  for (const [value, reason] of [
    [compressed(ofSize(2 ** 23 + 1), 'GZIP'), 'exceeds 8388608 bytes'],
    [compressed(sparkplug(reading), 'LZ4'), 'compressed with "LZ4"'],
    [compressed(sparkplug(reading), 'GZIP').fill(0xff, 55), 'corrupt'],
  ] as const)
    expect(await decode(value)).toMatchObject({
      refused: 'invalid',
      reason: expect.stringContaining(reason),
    });
});

it('leaves the body and a metric named algorithm alone under another uuid', async () => {
  const value = compressed(sparkplug({ name: 'a', type: INT32, value: 1 }), 'GZIP');
  value.write('OWN_SCHEMA', value.indexOf('COMPRESSED'));
  expect(JSON.parse((await toJson(record(value, { mqttTopic: DATA }))).output)).toMatchObject({
    values: { algorithm: 'GZIP' },
    uuid: 'SPBV1.0_OWN_SCHEMA',
    body: expect.stringMatching(/^H4sI/),
  });
});

it('names metrics from a large birth, and waits for a partition that cannot be read', async () => {
  await admin.hub.topics.create({ name: 'edge', partitions: 1, replicationFactor: 1, config: {} });
  const metrics = Array.from({ length: 2000 }, (_, alias) => ({
    name: `m${alias}`,
    alias,
    type: INT32,
    value: 0,
  }));
  await admin.append('edge', 0, [{ key: BIRTH, value: sparkplug(...metrics) }, { key: DATA }]);
  const [exact, lenient] = [await open('edge'), await open('edge', false)];
  const lastOf = (one: ValueDecoder, count: number) => {
    const value = sparkplug(...metrics.slice(-count).map(({ alias }) => ({ alias, value: -1 })));
    return one.select(record(value, { offset: 1, mqttTopic: DATA }), 0, 'value', [['values', 'm1999']]);
  };
  const partition = admin.hub.topics.partition('edge', 0)!;
  const read = vi.spyOn(partition, 'read').mockResolvedValue({ refused: 'not-leader', message: 'no leader' });
  expect(await lastOf(exact, 1)).toMatchObject({
    refused: 'unavailable',
    reason: expect.stringContaining('no leader'),
  });
  expect(await lastOf(lenient, 1)).toMatchObject({ output: [undefined], warning: expect.any(String) });
  read.mockRestore();
  for (const count of [1, 2000])
    expect(await lastOf(exact, count)).toEqual({ format: 'sparkplug-b', output: [-1n] });
});

it('keeps the birth of a quiet device while another one is reborn without end', async () => {
  await admin.hub.topics.create({ name: 'rebirths', partitions: 1, replicationFactor: 1, config: {} });
  const birth = (key: string, name: string) => ({
    key,
    value: sparkplug({ name, alias: 1, type: INT32, value: 0 }),
  });
  const flapping = `${BIRTH}${'x'.repeat(20_000)}`;
  const sink = await open('rebirths');
  const valuesAt = async (offset: number, mqttTopic: string) => {
    const result = await sink.toJson(
      record(sparkplug({ alias: 1, value: 7 }), { offset, mqttTopic }),
      0,
      'value',
    );
    return result?.refused ?? JSON.parse(result!.output).values;
  };
  await admin.append('rebirths', 0, [birth(BIRTH, 'quiet')]);
  for (let round = 1; round <= 12; round++) {
    await admin.append('rebirths', 0, Array(40).fill(birth(flapping, `round ${round}`)));
    expect(await valuesAt(1 + 40 * round, DATA)).toEqual({ quiet: 7 });
  }
  expect(await valuesAt(481, flapping.replace('BIRTH', 'DATA'))).toEqual({ 'round 12': 7 });
  expect(await valuesAt(41, flapping.replace('BIRTH', 'DATA'))).toEqual({ 'round 1': 7 });
});
