import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import { Selector } from '../../../src/admin/prometheus/selector.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

let hub: SeriesHub;
/** Irregular, with a gap of 20 minutes, and with many readings exactly on the edge of a window. */
const readings = Array.from({ length: 400 }, (_, at) => ({
  timeMs: T0 + at * 5000 + (at % 3) * 1700 + (at >= 200 ? 20 * MINUTE : 0),
  number: (at * 37) % 101,
}));

beforeAll(async () => {
  hub = await openSeriesHub(hubToml('[mqtt]\nlast_values = false\n'));
  const [partition] = await hub.createTopic('plant');
  await appendReadings(partition, [
    ...readings.map(({ timeMs, number }) => ({
      topic: 'plant/7/temp',
      timeMs,
      value: `{"celsius":${number}}`,
    })),
    { topic: 'plant/8/temp', timeMs: T0, value: '{"celsius":1,"air":{"rh":2},"name":"x"}' },
    { topic: 'plant/8/"pump"', timeMs: T0, value: 'ON' },
  ]);
});
afterAll(() => hub.stop());

const post = (path, parameters = {}) =>
  hub.call(`/prometheus/api/v1/${path}`, { method: 'POST', body: new URLSearchParams(parameters) });
const get = (path, parameters = {}) =>
  hub.call(`/prometheus/api/v1/${path}?${new URLSearchParams(parameters)}`);
const instant = async (query) => (await post('query', { query, time: T0 / 1000 + 1 })).body.data.result;

it("answers Grafana's health check", async () => {
  expect((await get('query', { query: '1+1', time: '4' })).body).toEqual({
    status: 'success',
    data: { resultType: 'scalar', result: [4, '2'] },
  });
  expect(await get('status/buildinfo')).toMatchObject({ status: 404, body: { status: 'error' } });
});

it('answers a POST with an empty body of any type, and refuses a body that is not a form', async () => {
  const headers = { 'content-type': 'application/json' };
  const ask = (body) =>
    hub.call('/prometheus/api/v1/query?query=2&time=4', { method: 'POST', headers, body });
  expect(await ask('')).toMatchObject({ status: 200, body: { data: { result: [4, '2'] } } });
  expect(await ask('{"query":"3"}')).toMatchObject({
    status: 415,
    body: { error: 'the body must be application/x-www-form-urlencoded' },
  });
});

it('has no rule groups', async () => {
  expect((await get('rules')).body).toEqual({ status: 'success', data: { groups: [] } });
});

it('selects a field with a dot by the label that it lists, and by its quoted path', async () => {
  const [partition] = await hub.createTopic('air');
  const timeMs = T0 - HOUR;
  await appendReadings(partition, [
    { topic: 'air/a', timeMs, value: '{"PM2.5":1,"SDS":{"PM2.5":2}}' },
    { topic: 'air/b', timeMs, value: '{"PM2.5":3,"PM2":{"5":4}}' },
  ]);
  const time = timeMs / 1000;
  const find = async (query) =>
    (await post('query', { query, time })).body.data.result.map(
      ({ metric, value }) => `${metric.field}=${value[1]}`,
    );
  const listed = await get('label/field/values', { end: time, 'match[]': '{topic="air/a"}' });
  expect(listed.body.data).toEqual(['PM2.5', 'SDS.PM2.5']);
  expect(await find(String.raw`{topic="air/a",field=~"(PM2\\.5|SDS\\.PM2\\.5)"}`)).toEqual([
    'PM2.5=1',
    'SDS.PM2.5=2',
  ]);
  expect(await find(`{field='"PM2.5"'}`)).toEqual(['PM2.5=1', 'PM2.5=3']);
  expect(await find('{field!="PM2.5"}')).toEqual(['SDS.PM2.5=2']);
  expect(await find('{field="PM2.5"}')).toEqual(['PM2.5=1', '"PM2.5"=3', 'PM2.5=4']);
});

it.each([
  ['-2 ^ 2 + 2 ^ 3 ^ 2 - 8 / 4 / 2', ['507']],
  ['sum(mqtt_value) by (field) * 1e+1', ['10', '10', '20']],
  ['avg(mqtt_value{field="celsius"})', ['0.5']],
  ['1 < mqtt_value', ['2']],
  ['mqtt_value{field="celsius"} > bool .5', ['0', '1']],
  ['mqtt_value unless mqtt_value * 1 == 1', ['0', '2']],
  ['rate(mqtt_value[5m])', []],
])('evaluates %s', async (query, expected) => {
  const time = T0 / 1000;
  const { body } = await post('query_range', { query, start: time, end: time, step: 1 });
  expect(body.data.result.map(({ values }) => values[0][1])).toEqual(expected);
});

describe('an operator between two sets of series', () => {
  const timeMs = T0 - 5 * HOUR;
  const field = (name, topic = 'boiler/.+') => `mqtt_value{topic=~"${topic}",field=~"${name}"}`;
  const [flow, back] = [field('flow'), field('back')];
  const ask = (query) => post('query', { query, time: timeMs / 1000 });

  beforeAll(async () => {
    const [partition] = await hub.createTopic('boiler');
    await appendReadings(partition, [
      { topic: 'boiler/a', timeMs, value: '{"flow":70,"back":50}' },
      { topic: 'boiler/b', timeMs, value: '{"flow":40,"back":45}' },
      { topic: 'boiler/c', timeMs, value: '{"flow":1}' },
      { topic: 'boiler/a', timeMs: timeMs + 10 * MINUTE, value: '{"flow":70,"return":60}' },
    ]);
  });

  it.each([
    [`${flow} - ignoring (field) ${back}`, ['boiler/a 20', 'boiler/b -5']],
    [`${flow} - on (topic) ${back} * 2`, ['boiler/a -30', 'boiler/b -50']],
    [`sum by (topic) (${flow}) - sum by (topic) (${back})`, ['boiler/a 20', 'boiler/b -5']],
    [`${field('.+', 'boiler/a')} % on (field) ${field('.+', 'boiler/b')}`, ['back 5', 'flow 30']],
    [`${back} + ${back}`, ['back boiler/a 100', 'back boiler/b 90']],
    [`${flow} > ignoring (field) ${back}`, ['mqtt_value boiler/a 70']],
    [`${flow} > on (topic) ${back}`, ['boiler/a 70']],
    [`${flow} > bool ignoring (field) ${back}`, ['boiler/a 1', 'boiler/b 0']],
  ])('evaluates %s', async (query, expected) => {
    const { body } = await ask(query);
    const rows = body.data.result.map(({ metric, value }) => [...Object.values(metric), value[1]].join(' '));
    expect(rows.sort()).toEqual(expected);
    expect(body.warnings).toBeUndefined();
  });

  it('explains an empty result of two fields without a modifier', async () => {
    expect((await ask(`${flow} - ${back}`)).body).toMatchObject({
      data: { result: [] },
      warnings: [expect.stringContaining('"- ignoring (field)"')],
    });
  });

  it.each([
    ['left', `${field('.+')} - on (topic) ${back}`],
    ['right', `${flow} - on () ${back}`],
  ])('refuses several matches on the %s side', async (side, query) => {
    expect(await ask(query)).toMatchObject({
      status: 422,
      body: { errorType: 'execution', error: expect.stringContaining(`several series on the ${side} side`) },
    });
  });

  it('matches per step, so that a renamed field continues the result', async () => {
    const query = `${field('flow', 'boiler/a')} - on (topic) ${field('back|return')}`;
    const start = timeMs / 1000;
    const { body } = await post('query_range', { query, start, end: start + 1200, step: 600 });
    expect(body.data.result).toEqual([
      {
        metric: { topic: 'boiler/a' },
        values: [
          [start, '20'],
          [start + 600, '10'],
        ],
      },
    ]);
  });
});

it('equals a direct evaluation for any start, step and window', async () => {
  const functions = {
    avg: (numbers) => functions.sum(numbers) / numbers.length,
    min: (numbers) => Math.min(...numbers),
    max: (numbers) => Math.max(...numbers),
    sum: (numbers) => numbers.reduce((sum, number) => sum + number),
    count: (numbers) => numbers.length,
    last: (numbers) => numbers.at(-1),
  };
  const duration = fc.oneof(
    fc.constantFrom(5000, 15_000, MINUTE, HOUR),
    fc.integer({ min: 1000, max: 10 * MINUTE }),
  );
  const query = fc.record({
    name: fc.constantFrom('selector', ...Object.keys(functions)),
    startMs: fc.oneof(fc.constant(T0), fc.integer({ min: T0 - MINUTE, max: T0 + HOUR })),
    steps: fc.nat(60),
    stepMs: duration,
    windowMs: duration,
  });
  const selector = 'mqtt_value{topic="plant/7/temp",field="celsius"}';
  await fc.assert(
    fc.asyncProperty(query, async ({ name, startMs, steps, stepMs, windowMs }) => {
      const rangeMs = name === 'selector' ? 5 * MINUTE : windowMs;
      const expected = Array.from({ length: steps + 1 }, (_, at) => startMs + at * stepMs).flatMap(
        (endMs) => {
          const numbers = readings
            .filter(({ timeMs }) => timeMs > endMs - rangeMs && timeMs <= endMs)
            .map(({ number }) => number);
          return numbers.length === 0
            ? []
            : [[endMs / 1000, expect.closeTo((functions[name] ?? functions.last)(numbers), 9)]];
        },
      );
      const { body } = await post('query_range', {
        query: name === 'selector' ? selector : `${name}_over_time(${selector}[${rangeMs}ms])`,
        start: startMs / 1000,
        end: (startMs + steps * stepMs + 999) / 1000,
        step: stepMs / 1000,
      });
      expect(
        body.data.result.map(({ values }) => values.map(([time, value]) => [time, Number(value)])),
      ).toEqual(expected.length === 0 ? [] : [expected]);
    }),
    { numRuns: 60 },
  );
});

it.each([
  ['mqtt_value{topic="plant/8/temp"}', ['plant/8/temp air.rh', 'plant/8/temp celsius']],
  ['mqtt_value{field=""}', ['plant/8/"pump" undefined']],
  [String.raw`{__name__="mqtt_value", topic='plant/8/\"pump\"',} # a comment`, ['plant/8/"pump" undefined']],
  [String.raw`mqtt_value{topic=~"(plant\\/7\\/temp|plant/9)"}`, ['plant/7/temp celsius']],
  ['mqtt_value{topic=~`plant/\\d/temp`, field!~"air.*", topic!="plant/7/temp"}', ['plant/8/temp celsius']],
  ['mqtt_value{topic=~"7"}', []],
  ['mqtt_value{job="x"}', []],
  ['up', []],
])('selects %s', async (query, expected) => {
  expect((await instant(query)).map(({ metric }) => `${metric.topic} ${metric.field}`)).toEqual(expected);
});

it('never scans fewer topics than a pattern matches', async () => {
  const part = fc.constantFrom(
    'a',
    'b',
    '/',
    '|',
    '(',
    ')',
    '?',
    '*',
    '+',
    '.',
    '[/|]',
    '\\/',
    '(a|b)',
    '(|b/)',
    `(a|b/|${'x'.repeat(1024)})`,
    '(?i)',
    '(?:',
    '{0,2}',
    '^',
    '$',
  );
  const topics = ['a', 'b', 'A', 'ab', 'a/', '/a', 'a/b', 'a/a', 'b/a', 'aa/b', 'a//b', 'a/b/a', '|'];
  let matches = 0;
  for (const parts of await fc.sample(fc.array(part, { minLength: 1, maxLength: 6 }), { numRuns: 3000 })) {
    const value = parts.join('');
    let expected: string[];
    try {
      const pattern = RE2JS.compile(value.replace(/x+/g, 'x'));
      expected = topics.filter((topic) => pattern.matches(topic));
    } catch {
      continue;
    }
    let selector: Selector;
    try {
      selector = new Selector([{ label: 'topic', operator: '=~', value }]);
    } catch (error) {
      // A long list is refused if it is repeated, nested or next to an assertion.
      if (value.length > 1024 && error.message.includes('too long')) continue;
      throw error;
    }
    const found = topics.filter(
      (topic) =>
        selector.accepts(topic, '') && selector.filters.some((filter) => matchesFilter(filter, topic)),
    );
    expect(found, value).toEqual(expected);
    matches += found.length;
  }
  expect(matches).toBeGreaterThan(300);
});

it("lists a large fleet's topics from the index, whatever their age", async () => {
  const fleet = await openSeriesHub();
  onTestFinished(() => fleet.stop());
  const [partition] = await fleet.createTopic('plant');
  const topics = Array.from({ length: 25_000 }, (_none, device) => `plant/${device % 7}/${device}`);
  for (let from = 0; from < topics.length; from += 5000)
    await appendReadings(
      partition,
      topics.slice(from, from + 5000).map((topic) => ({ topic, timeMs: T0, value: '1' })),
    );
  const list = async (query = '') => (await fleet.call(`/prometheus/api/v1/label/topic/values${query}`)).body;
  expect(await list()).toEqual({ status: 'success', data: topics.toSorted() });
  expect((await list('?match[]={topic=~"plant/.*/2499."}')).data).toHaveLength(10);
});

it('lists labels, their values and series', async () => {
  const range = { start: new Date(T0).toISOString(), end: T0 / 1000 + 60 };
  const data = async (path, parameters = {}) => (await get(path, { ...range, ...parameters })).body.data;
  expect(await data('labels')).toEqual(['__name__', 'field', 'topic']);
  expect(await data('label/__name__/values')).toEqual(['mqtt_age_seconds', 'mqtt_value']);
  expect(await data('label/topic/values')).toEqual(['plant/7/temp', 'plant/8/"pump"', 'plant/8/temp']);
  expect(await data('label/topic/values', { limit: 1 })).toEqual(['plant/7/temp']);
  expect(await data('label/field/values', { 'match[]': '{topic="plant/8/temp"}' })).toEqual([
    'air.rh',
    'celsius',
  ]);
  expect(await data('series', { 'match[]': 'mqtt_value{field="air.rh"}' })).toEqual([
    { __name__: 'mqtt_value', field: 'air.rh', topic: 'plant/8/temp' },
  ]);
});

it.each([
  ['irate(mqtt_value[5m])', 'function "irate" is not supported'],
  ['stddev by (topic) (mqtt_value)', 'function "stddev" is not supported'],
  ['sum without (topic) (mqtt_value)', 'modifier "without" is not supported'],
  ['mqtt_value unless on (topic) mqtt_value', '"unless" does not support "on"'],
  ['mqtt_value or mqtt_value', 'operator "or" is not supported'],
  ['mqtt_value unless 1', 'takes series'],
  ['sum by (topic', 'the end of the query'],
  ['1 > 2', '"> bool"'],
  ['('.repeat(100), 'at most 64 terms'],
  [Array(9).fill('up').join(' unless '), 'at most 8 selectors'],
  ['max_over_time(abs(mqtt_value)[5m])', 'function "abs" is not supported'],
  ['mqtt_value * on (topic) group_left mqtt_value', 'modifier "group_left" is not supported'],
  ['mqtt_value * on (topic) 2', 'need series on both sides'],
  ['mqtt_value offset 5m', 'modifier "offset" is not supported'],
  ['max_over_time(mqtt_value[5m:1m])', 'a subquery is not supported'],
  ['mqtt_value[5m]', 'a range selector'],
  ['mqtt_value{topic="plant/+/temp"}', 'MQTT wildcards are not supported'],
  ['mqtt_value{topic=~"(a"}', 'is invalid'],
  [`mqtt_value{topic=~"${'.{1000}'.repeat(100)}"}`, 'too long or too complex'],
  ['mqtt_value{topic="a', 'must be in quotes'],
  ['mqtt_value{', 'expected a label name'],
  ['', 'is required'],
])('refuses %s by name', async (query, message) => {
  expect(await post('query', { query })).toMatchObject({
    status: 400,
    body: { status: 'error', errorType: 'bad_data', error: expect.stringContaining(message) },
  });
});

it('refuses more steps than Prometheus does', async () => {
  const { body } = await post('query_range', { query: 'mqtt_value', start: 0, end: 11_001, step: 1 });
  expect(body.error).toContain('more than 11000 steps');
});
