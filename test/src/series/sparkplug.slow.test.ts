// The series of Sparkplug metrics, and the values that PromQL holds between their changes.
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { TopicDecoder } from '../../../src/features/schemas/decoding/value-decoder.ts';
import { compressed, INT32, INT64, sparkplug } from '../../helpers/sparkplug.ts';
import { appendReadings, HOUR, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

const PARTITIONS = 4;
let hub: SeriesHub;
let siteCount = 0;

beforeAll(async () => {
  hub = await openSeriesHub();
});
afterAll(() => hub.stop());

const at = (minute) => T0 + minute * MINUTE;
const bdSeq = (value) => ({ name: 'bdSeq', type: INT64, value: BigInt(value) });
const defined = (value, more = {}) => ({ name: 'T', alias: 1, type: INT32, value, ...more });
const sample = (value, more = {}) => ({ alias: 1, value, ...more });

/** A Kafka topic of its own, with Sparkplug below a prefix. Later messages go to lower partitions. */
async function openSite(config = {}) {
  const name = `site${++siteCount}`;
  const partitions = await hub.createTopic(name, PARTITIONS, config);
  const group = `${name}/7/spBv1.0/g`;
  const partitionOf = new Map();
  const ask = async (path, parameters) => {
    const { body } = await hub.call(`/prometheus/api/v1/${path}?${new URLSearchParams(parameters)}`);
    return body.error ?? body.data.result;
  };
  const instant = async (query, minute) => {
    const result = await ask('query', { query, time: at(minute) / 1000 });
    return typeof result === 'string' ? result : result.map(({ value }) => value[1]).join() || '-';
  };
  const store = (topic, minute, value) => {
    const index = partitionOf.getOrInsert(topic, PARTITIONS - 1 - (partitionOf.size % PARTITIONS));
    return appendReadings(partitions[index], [{ topic: `${group}/${topic}`, timeMs: at(minute), value }]);
  };
  return {
    name,
    group,
    instant,
    store,
    send: (topic, minute, ...metrics) => store(topic, minute, sparkplug(...metrics)),
    /** The values of `T` at each minute from 0. Instant and range queries agree, by name and by pattern. */
    async timeline(topic, count) {
      const lines = new Set();
      for (const query of [
        `mqtt_value{topic="${group}/${topic}",field="values.T"}`,
        `mqtt_value{topic=~"${name}/.+/${topic}",field=~".*T"}`,
      ]) {
        const minutes = Array.from({ length: count }, (_, minute) => minute);
        const instants = [];
        for (const minute of minutes) instants.push(await instant(query, minute));
        lines.add(instants.join(' '));
        const range = await ask('query_range', {
          query,
          start: at(0) / 1000,
          end: at(count - 1) / 1000,
          step: 60,
        });
        const values = new Map(range[0]?.values);
        lines.add(minutes.map((minute) => values.get(at(minute) / 1000) ?? '-').join(' '));
      }
      return [...lines].join(' | ');
    },
  };
}

it('has one series for each metric, under its data topic', async () => {
  const { name, group, send, instant } = await openSite();
  await send('DBIRTH/n/d', 0, defined(95), { name: 'Set', type: INT32, value: 65 });
  await send('DDATA/n/d', 0, sample(24));
  const of = (field) => `mqtt_value{topic=~"${name}/.+",field="values.${field}"}`;
  expect(await instant(`${of('T')} > 80`, 1)).toBe('-');
  expect(await instant(`${of('T')} - ignoring (field) ${of('Set')}`, 1)).toBe('-41');
  expect(await instant(`max_over_time(${of('T')}[5m])`, 1)).toBe('95');
  const series = async (filter) =>
    (await hub.series({ filter, field: 'values.T', from: T0, step: '1h' })).body.series;
  for (const filter of [`${name}/#`, `${group}/DDATA/n/d`, `${group}/DDATA/#`, `${group}/+/n/+`])
    expect(await series(filter)).toMatchObject([
      { topic: `${group}/DDATA/n/d`, points: [{ count: 2, first: 95, last: 24 }] },
    ]);
  expect(await series(`${group}/DBIRTH/#`)).toEqual([]);
});

it('holds a value for a day, but gives range functions only samples', async () => {
  const { name, send, instant } = await openSite();
  // The value last changed long before the birth.
  await send('NBIRTH/n', 0, defined(20, { timeMs: at(-3000) }));
  const selector = `mqtt_value{topic=~"${name}/.+"}`;
  expect(await instant(selector, 6)).toBe('20');
  expect(await instant(selector, 1439)).toBe('20');
  expect(await instant(selector, 1440)).toBe('-');
  expect(await instant(`last_over_time(${selector}[5m])`, 6)).toBe('-');
});

it('ends a value at a bad or null sample, and counts a bad one', async () => {
  const { group, send, timeline } = await openSite();
  await send('NBIRTH/n', 0, defined(22));
  for (const [index, metric] of [
    sample(0, { quality: 0 }),
    sample(23, { quality: 192 }),
    sample(null),
    sample(25),
    sample(1, { quality: 500 }),
  ].entries())
    await send('NDATA/n', index + 1, metric);
  expect(await timeline('NDATA/n', 7)).toBe('22 - 23 - 25 - -');
  const { series } = (await hub.series({ filter: `${group}/NDATA/n`, field: '*', from: T0, step: '1h' }))
    .body;
  expect(series).toMatchObject([{ notNumbers: 2, points: [{ count: 3, min: 22 }] }]);
});

it('ends the values of a node and its devices at births and matching deaths', async () => {
  const { send, store, timeline } = await openSite();
  await send('NBIRTH/n', 0, bdSeq(1), defined(1));
  await send('DBIRTH/n/d', 0, defined(10));
  await send('NDEATH/n', 1, bdSeq(0));
  await send('NDEATH/other', 1, bdSeq(1));
  await store('DDEATH/n/d', 2, '');
  await send('DBIRTH/n/d', 3, defined(11));
  await send('NDEATH/n', 4, bdSeq(1));
  await send('NBIRTH/n', 5, bdSeq(2), defined(2));
  await send('DBIRTH/n/d', 5, defined(12));
  await send('DBIRTH/n/d', 6, { name: 'Other', type: INT32, value: 0 });
  await send('DBIRTH/n/d', 7, defined(13));
  await send('NBIRTH/n', 8, bdSeq(2));
  expect(await timeline('NDATA/n', 9)).toBe('1 1 1 1 - 2 2 2 -');
  expect(await timeline('DDATA/n/d', 9)).toBe('10 10 - 11 - 12 - 13 -');
});

it('orders the messages of one millisecond by their arrival', async () => {
  const { send, timeline } = await openSite();
  await send('NBIRTH/n', 0, bdSeq(1), defined(1));
  await send('NDATA/n', 1, sample(2));
  await send('NDEATH/n', 1, bdSeq(1));
  await send('NBIRTH/n', 2, bdSeq(2), defined(3));
  await send('NDEATH/n', 3, bdSeq(2));
  await send('NBIRTH/n', 3, bdSeq(3), defined(4));
  await send('NDATA/n', 3, sample(5));
  expect(await timeline('NDATA/n', 4)).toBe('1 - 3 5');
});

it('names the data before and after a rebirth of the same millisecond', async () => {
  const { group, send } = await openSite();
  await send('NBIRTH/n', 0, defined(1));
  await send('NDATA/n', 1, sample(2));
  await send('NBIRTH/n', 1, defined(3, { name: 'U' }));
  await send('NDATA/n', 1, sample(4));
  const { body } = await hub.series({ filter: `${group}/NDATA/n`, field: '*', from: T0, step: '1h' });
  expect(body.series).toMatchObject([
    { field: 'values.T', points: [{ count: 2, last: 2 }] },
    { field: 'values.U', points: [{ count: 2, last: 4 }] },
  ]);
});

it('finds the last sample of each metric without decoding those before it', async () => {
  const { name, group, send, instant, timeline } = await openSite();
  await send('NBIRTH/n', 0, defined(0), defined(0, { name: 'U', alias: 2 }));
  const records = Array.from({ length: 600 }, (_, index) => ({
    topic: `${group}/NDATA/n`,
    timeMs: at(1) + index * 500,
    value: sparkplug(
      sample(index, { timeMs: at(1) + index * 500 - 1000 }),
      ...(index % 250 === 7 ? [sample(index, { alias: 2 })] : []),
    ),
  }));
  await appendReadings(hub.hub.topics.partition(name, 0), records);
  const decode = vi.spyOn(TopicDecoder.prototype, 'toJson');
  expect(await instant(`mqtt_value{topic=~"${name}/.+"}`, 10)).toBe('599,507');
  expect(decode.mock.calls.length).toBeLessThan(10);
  decode.mockRestore();
  expect(await timeline('NDATA/n', 7)).toBe('0 2 122 242 362 482 599');
});

it('finds the last sample before a past time when a rebirth reuses its alias', async () => {
  const { name, send, instant } = await openSite();
  await send('NBIRTH/n', 0, defined(1));
  await send('NDATA/n', 1, sample(2));
  await send('NDATA/n', 2, sample(3));
  await send('NBIRTH/n', 3, defined(4, { name: 'U' }));
  await send('NDATA/n', 4, sample(5));
  await send('NDATA/n', 5, sample(6));
  for (const fields of ['', ',field=~"values[.][TU]"']) {
    const values = [];
    for (let minute = 0; minute < 6; minute++)
      values.push(await instant(`mqtt_value{topic=~"${name}/.+"${fields}}`, minute));
    expect(values.join(' ')).toBe('1 2 3 4 5 6');
  }
});

it('reads no day of Sparkplug for a field that only other payloads have', async () => {
  const { name, send, store, instant } = await openSite();
  await send('NBIRTH/n', 0, defined(1));
  await store('NDATA/n', 1, Buffer.alloc(1024 * 1024 + 1, 0x08));
  await store('air', 60, '{"celsius":21}');
  const decode = vi.spyOn(TopicDecoder.prototype, 'toJson');
  expect(await instant(`mqtt_value{topic=~"${name}/.+",field="celsius"}`, 61)).toBe('21');
  expect(decode).not.toHaveBeenCalled();
  decode.mockRestore();
});

it('gives the same values from the disk cache', async () => {
  const { name, group, send, timeline } = await openSite({ 'segment.bytes': '1048576' });
  await send('NBIRTH/n', 0, bdSeq(1), defined(1));
  await send('NDATA/n', 1, sample(2));
  await send('NDEATH/n', 1, bdSeq(1));
  await send('NBIRTH/n', 2, bdSeq(2), defined(3));
  await send('NDATA/n', 2, sample(4));
  const filler = { topic: `${name}/filler`, timeMs: T0, value: Buffer.alloc(600_000, 'x') };
  for (const log of hub.hub.topics.get(name).partitions)
    for (let count = 0; count < 3; count++) await appendReadings(log, [filler]);
  await hub.series({ filter: `${group}/#`, from: T0 });
  expect((await hub.cacheFiles()).length).toBeGreaterThanOrEqual(PARTITIONS);
  expect(await timeline('NDATA/n', 3)).toBe('1 - 4');
});

it.each([
  ['ahead', 3, '1 1 1 2 2 - -'],
  ['behind', -1, '1 1 2 2 2 - -'],
])('follows the arrival if the clock is %s', async (_name, shift, expected) => {
  const { send, timeline } = await openSite();
  await send('NBIRTH/n', 0, bdSeq(1), defined(1, { timeMs: at(shift) }));
  await send('NDATA/n', 3, sample(2, { timeMs: at(3 + shift) }));
  // A will has the time of the connection.
  await send('NDEATH/n', 5, { ...bdSeq(1), timeMs: at(shift) });
  expect(await timeline('NDATA/n', 7)).toBe(expected);
});

it('fills an outage with historical samples, and keeps the current value', async () => {
  const { send, timeline } = await openSite();
  await send('NBIRTH/n', 0, bdSeq(1), defined(20));
  await send('NDEATH/n', 1, bdSeq(1));
  await send('NBIRTH/n', 4, bdSeq(2), defined(24));
  await send('NDATA/n', 5, sample(5, { timeMs: at(2), isHistorical: true }));
  expect(await timeline('NDATA/n', 7)).toBe('20 - 5 5 24 24 24');
});

it('matches a death with a birth of days ago', async () => {
  const { send, timeline } = await openSite();
  await send('NBIRTH/n', (-50 * HOUR) / MINUTE, bdSeq(4), defined(1));
  await send('NDATA/n', 0, sample(2));
  await send('NDEATH/n', 1, bdSeq(3));
  await send('NDEATH/n', 2, bdSeq(4));
  expect(await timeline('NDATA/n', 3)).toBe('2 2 -');
});

it('reports unreadable metrics until the next birth', async () => {
  const { name, send, instant } = await openSite();
  await send('NDATA/n', 0, sample(2));
  await send('NBIRTH/n', 20, defined(3));
  const selector = `mqtt_value{topic=~"${name}/.+"}`;
  expect(await instant(selector, 10)).toContain('request a rebirth');
  expect(await instant(selector, 21)).toBe('3');
});

it('leaves JSON and text below a prefix alone, and reads a compressed payload there', async () => {
  const { group, store, instant } = await openSite();
  await store('NBIRTH/json', 0, '{"c":7}');
  await store('NDATA/text', 0, '8');
  await store('NDATA/packed', 0, compressed(sparkplug(defined(9))));
  for (const [topic, expected] of [
    ['NBIRTH/json', ['7', '-']],
    ['NDATA/text', ['8', '-']],
    ['NDATA/packed', ['9', '9']],
  ]) {
    const selector = `mqtt_value{topic="${group}/${topic}"}`;
    expect([await instant(selector, 1), await instant(selector, 6)]).toEqual(expected);
  }
});
