import avsc from 'avsc';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { seriesResponse } from '../../../src/admin/series/schemas.ts';
import { BUCKET_BYTES_MAX } from '../../../src/series/block.ts';
import { BlockCache } from '../../../src/series/block-cache.ts';
import { mqttJsOn } from '../../helpers/mqtt-clients.ts';
import { registryAt } from '../../helpers/schema-registry.ts';
import { INT32, sparkplug } from '../../helpers/sparkplug.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

let hub: SeriesHub;
beforeAll(async () => {
  hub = await openSeriesHub();
});
afterAll(() => hub.stop());

/** Stores the values one minute apart, in a new Kafka topic. */
async function store(topic, values) {
  const [partition] = await hub.createTopic(topic.split('/')[0]);
  await appendReadings(
    partition,
    values.map((value, at) => ({ topic, timeMs: T0 + at * MINUTE, value })),
  );
  return partition;
}
const byMinute = async (query) => (await hub.series({ from: T0, to: T0 + HOUR, step: '1m', ...query })).body;
const lasts = ({ series }) =>
  Object.fromEntries(series.map(({ field, points }) => [field, points.map(({ last }) => last)]));

it('returns what a device has just published', async () => {
  const client = await mqttJsOn(hub.port('mqtt'), 5);
  for (const celsius of [21, 23, 22])
    await client.publishAsync('plant/7/temp', JSON.stringify({ celsius }), { qos: 1 });
  await client.endAsync();
  const { body } = await hub.series({ filter: 'plant/+/temp', field: 'celsius', from: '-24h', step: '520w' });
  expect(seriesResponse.parse(body)).toMatchObject({
    series: [
      {
        topic: 'plant/7/temp',
        field: 'celsius',
        points: [{ count: 3, min: 21, max: 23, avg: 22, first: 21, last: 22 }],
      },
    ],
    isPartial: false,
  });
  const stepOf = async (query) => (await hub.series({ filter: 'plant/#', ...query })).body.stepMs;
  expect(await stepOf({ from: '-24h' })).toBe(5 * MINUTE);
  expect(await stepOf({ from: '-24h', points: '24' })).toBe(HOUR);
});

describe('values', () => {
  it('reads the payload itself, and counts what is not a number', async () => {
    await store('bare/a', [
      '21.5',
      '"7"',
      ' -3e2\n',
      'true',
      'ON',
      'off',
      '5\0',
      'warm',
      '',
      null,
      '{"a":1}',
      '1e999',
    ]);
    const body = await byMinute({ filter: 'bare/a' });
    expect(lasts(body)).toEqual({ null: [21.5, 7, -300, 1, 1, 0, 5] });
    expect([body.notNumbers, body.series[0].notNumbers]).toEqual([5, 5]);
  });

  it('reads nested fields, array items and names with dots', async () => {
    const value = '{"air":{"pm2.5":"12","on":true},"list":[4,5],"name":"x"}';
    await store('nested/a', [value, `\uFEFF${value}\0`, '{"air":', '{"air":null}']);
    const all = { 'air."pm2.5"': [12, 12], 'air.on': [1, 1], 'list.0': [4, 4], 'list.1': [5, 5] };
    expect(lasts(await byMinute({ filter: 'nested/#', field: '*' }))).toEqual(all);
    for (const [field, values] of Object.entries(all))
      expect(lasts(await byMinute({ filter: 'nested/#', field }))).toEqual({ [field]: values });
    expect(await byMinute({ filter: 'nested/#', field: 'constructor.length' })).toMatchObject({
      series: [],
      notNumbers: 4,
    });
  });

  it('keeps the average finite when the sum overflows', async () => {
    await store('huge/a', ['1.5e308', '1.5e308']);
    expect((await byMinute({ filter: 'huge/a', step: '1h' })).series[0].points[0].avg).toBe(1.5e308);
  });

  it('decodes values of registered schemas', async () => {
    const schema = { type: 'record', name: 'Reading', fields: [{ name: 'watts', type: 'long' }] };
    const { id } = (
      await registryAt(hub.url)('POST /subjects/avro-value/versions', { schema: JSON.stringify(schema) })
    ).body;
    const framed = (watts, schemaId = id) =>
      Buffer.concat([Buffer.from([0, 0, 0, 0, schemaId]), avsc.Type.forSchema(schema).toBuffer({ watts })]);
    await store('avro/a', [framed(40), '{"watts":41}', framed(42), framed(43, 99)]);
    for (const field of ['watts', '*', 'watts']) {
      const body = await byMinute({ filter: 'avro/a', field });
      expect([lasts(body), body.notNumbers]).toEqual([{ watts: [40, 41, 42] }, 1]);
    }
  });

  it('forgets the values of a deleted schema, but not those of others', async () => {
    const registry = registryAt(hub.url);
    const { id } = (await registry('POST /subjects/gone-value/versions', { schema: '"int"' })).body;
    await store('gone/a', [Buffer.from([0, 0, 0, 0, id, 14])]);
    expect(lasts(await byMinute({ filter: 'gone/a' }))).toEqual({ null: [7] });
    const scannedBytes = await hub.metric('series_scanned_bytes_total');
    await registry('POST /subjects/other-value/versions', { schema: '"float"' });
    expect(lasts(await byMinute({ filter: 'gone/a' }))).toEqual({ null: [7] });
    expect(await hub.metric('series_scanned_bytes_total')).toBe(scannedBytes);
    await registry('DELETE /subjects/gone-value');
    await registry('DELETE /subjects/gone-value?permanent=true');
    expect(await byMinute({ filter: 'gone/a' })).toMatchObject({ series: [], notNumbers: 1 });
  });

  it('limits a block whose few encoded bytes hold many readings', async () => {
    const schema = '{"type":"array","items":"boolean"}';
    const { id } = (await registryAt(hub.url)('POST /subjects/flags-value/versions', { schema })).body;
    const flags = avsc.Type.forSchema(JSON.parse(schema)).toBuffer(Array(200).fill(true));
    await store('flags/a', Array(300).fill(Buffer.concat([Buffer.from([0, 0, 0, 0, id]), flags])));
    const add = vi.spyOn(BlockCache.prototype, 'add');
    const { series } = await byMinute({ filter: 'flags/a', field: '*', from: T0 + 290 * MINUTE, to: 'now' });
    const whole = await byMinute({ filter: 'flags/a', field: '*', to: 'now' });
    const sizes = add.mock.calls.map(([, { bucketBytes }]) => bucketBytes);
    add.mockRestore();
    expect(Math.max(...sizes)).toBeLessThan(1.1 * BUCKET_BYTES_MAX);
    expect(series.map(({ points }) => points.length)).toEqual(Array(200).fill(10));
    expect(whole.series.flatMap(({ points }) => points.map(({ count }) => count)).join('')).toBe(
      '1'.repeat(60_000),
    );
  });

  it('names Sparkplug metrics from their birth message', async () => {
    const [partition] = await hub.createTopic('spBv1.0');
    await appendReadings(partition, [
      {
        topic: 'spBv1.0/g/NBIRTH/n',
        timeMs: T0,
        value: sparkplug({ name: 'Tank/Level', alias: 1, type: INT32, value: 0 }),
      },
      { topic: 'spBv1.0/g/NDATA/n', timeMs: T0 + MINUTE, value: sparkplug({ alias: 1, value: -5 }) },
    ]);
    for (const field of ['values.Tank/Level', '*'])
      expect(lasts(await byMinute({ filter: 'spBv1.0/g/NDATA/+', field }))).toEqual({
        'values.Tank/Level': [0, -5],
      });
  });
});

it('follows a changed mapping, and searches a named Kafka topic', async () => {
  const [partition] = await hub.createTopic('meters');
  await appendReadings(partition, [
    { topic: '17', timeMs: T0, value: '1', by: 'key' },
    { topic: 'elsewhere/a', timeMs: T0, value: '2', by: 'header' },
  ]);
  const topics = async (query) =>
    (await byMinute({ filter: '#', kafkaTopic: 'meters', ...query })).series.map(({ topic }) => topic);
  expect(await topics({})).toEqual(['elsewhere/a', 'meters']);
  expect(await topics({ filter: 'elsewhere/a' })).toEqual(['elsewhere/a']);
  await hub.reload(hubToml('[[mapping]]\nmatch = "meter/{id}"\ntopic = "meters"\nkey = "{id}"\n'));
  expect(await topics({})).toEqual(['elsewhere/a', 'meter/17']);
});

it('starts at the first record with from=earliest', async () => {
  await store('early/a', ['1', '2']);
  expect(await byMinute({ filter: 'early/a', from: 'earliest' })).toMatchObject({
    fromMs: T0,
    series: [{ points: [{}, {}] }],
  });
});

it('fits from=earliest and its step to readings that are older than the first record', async () => {
  const [partition] = await hub.createTopic('imported');
  const times = [Date.now(), T0, T0 + MINUTE];
  await appendReadings(
    partition,
    times.map((timeMs) => ({ topic: 'imported/a', timeMs, value: '1' })),
  );
  expect((await hub.series({ filter: 'imported/a', from: 'earliest' })).body).toMatchObject({
    fromMs: T0,
    stepMs: 10 * MINUTE,
    series: [{ points: [{ count: 2 }, { count: 1 }] }],
  });
});

it('exports CSV in which a topic stays text', async () => {
  const [partition] = await hub.createTopic('sheet');
  await appendReadings(partition, [{ topic: '=SUM(1,2)', timeMs: Date.UTC(2026, 8, 1), value: '-1.5' }]);
  const { text, headers } = await hub.series({
    filter: '#',
    kafkaTopic: 'sheet',
    from: '2026-09-01',
    to: '2026-09-02',
    format: 'csv',
  });
  expect(headers.get('content-type')).toMatch(/^text\/csv/);
  expect(text.split('\r\n')).toEqual([
    'topic,field,timeUtc,timeMs,count,min,max,avg,first,last',
    `"'=SUM(1,2)",,2026-09-01 00:00:00,1788220800000,1,-1.5,-1.5,-1.5,-1.5,-1.5`,
    '',
  ]);
});

it('says why a result is partial', async () => {
  const [partition] = await hub.createTopic('many');
  await appendReadings(
    partition,
    Array.from({ length: 30_000 }, (_, at) => ({ topic: `many/${at}`, timeMs: T0, value: '1' })),
  );
  const { body, headers } = await hub.series({ filter: 'many/#', from: T0 });
  expect(body).toMatchObject({
    isPartial: true,
    partialReason: 'series',
    partialMessage: expect.stringContaining('1000'),
  });
  expect([body.series.length, headers.get('polylog-partial')]).toEqual([1000, 'series']);
});

it.each([
  ['', 'filter'],
  ['filter=a/%23/b', 'filter'],
  ['filter=$share/g/a', 'filter'],
  ['filter=a&field=a..b', 'field'],
  ['filter=a&field=*&field=b', 'field'],
  ['filter=a&from=yesterday', 'from'],
  ['filter=a&from=-1h&to=-2h', 'from'],
  ['filter=a&step=0', 'step'],
  ['filter=a&step=soon', 'step'],
  ['filter=a&from=-30d&step=1s', 'step'],
])('refuses ?%s', async (query, field) => {
  expect(await hub.series(query)).toMatchObject({
    status: 400,
    body: { error: { code: 'invalid_request', field } },
  });
});
