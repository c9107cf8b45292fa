// Prometheus queries over many devices give a complete answer or an error.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

const MEBIBYTE = 1024 ** 2;
const FLEET = 'mqtt_value{topic=~"fleet/.+",field="celsius"}';
const PANEL = {
  query: 'mqtt_value{topic=~"panel/.+"}',
  start: T0 / 1000,
  end: T0 / 1000 + 59 * 60,
  step: 60,
};
const names = Array.from({ length: 10_000 }, (_, at) => `sensor-${100_000_000 + at}`);

let hub: SeriesHub;
let fleet: Awaited<ReturnType<SeriesHub['createTopic']>>[number];
let skippedMs = 0;
const clock = Object.assign(Object.create(SYSTEM_CLOCK), {
  monotonic: () => SYSTEM_CLOCK.monotonic() + skippedMs,
});

async function append(partition, readings) {
  for (let at = 0; at < readings.length; at += 4000)
    await appendReadings(partition, readings.slice(at, at + 4000));
}

beforeAll(async () => {
  hub = await openSeriesHub(hubToml(), clock);
  [fleet] = await hub.createTopic('fleet');
  const reading = (name, timeMs) => ({
    topic: `fleet/${name}/air`,
    timeMs,
    value: `{"celsius":${name === names[9999] ? 95 : 20}}`,
  });
  await append(fleet, [
    ...names.map((name) => reading(name, T0 - HOUR)),
    ...names.toSpliced(9000, 1).map((name) => reading(name, T0)),
  ]);
  const [panel] = await hub.createTopic('panel');
  await append(
    panel,
    Array.from({ length: 200 * 60 }, (_, at) => ({
      topic: `panel/${at % 200}`,
      timeMs: T0 + Math.floor(at / 200) * MINUTE,
      value: '1',
    })),
  );
});
afterAll(() => hub.stop());
afterEach(() => vi.restoreAllMocks());

const post = (path, parameters) =>
  hub.call(`/prometheus/api/v1/${path}`, { method: 'POST', body: new URLSearchParams(parameters) });
const instant = (query) => post('query', { query, time: T0 / 1000 });
const limitMemory = (bytes) => vi.spyOn(hub.hub.memory.buffers, 'bytesMax', 'get').mockReturnValue(bytes);
const failure = (status, errorType, text) => ({
  status,
  body: { status: 'error', errorType, error: expect.stringContaining(text) },
});

it.each([
  ['hot', `${FLEET} > 80`, 9999],
  ['silent', `last_over_time(${FLEET}[1d]) unless ${FLEET}`, 9000],
])('finds the %s device among 10,000 with the smallest memory budget', async (_, query, device) => {
  limitMemory(48 * MEBIBYTE);
  const { body } = await instant(query);
  expect(body.data.result.map(({ metric }) => metric.topic)).toEqual([`fleet/${names[device]}/air`]);
  expect(body.warnings).toBeUndefined();
});

it.each([
  [70, 'fleet/(LIST)/air'],
  [70, '^(fleet|other)/(LIST)/.*$'],
  [10_000, '[^/]+/(LIST)/(air|soil)'],
])('accepts a variable of %i devices in %s', async (count, pattern) => {
  const topic = pattern.replace('LIST', names.slice(0, count).join('|'));
  const { body } = await instant(`count(last_over_time(mqtt_value{topic=~"${topic}"}[1d]))`);
  expect(body.data.result[0].value[1]).toBe(`${count}`);
});

it("caches one bucket for a device's readings, also in a large fleet", async () => {
  for (const clear of hub.hub.memory.pressure.caches) clear();
  await instant(`count(last_over_time(${FLEET}[1d]))`);
  const bytesPerDevice = (await hub.metric('series_cache_bytes')) / names.length;
  expect(bytesPerDevice).toBeGreaterThan(100);
  expect(bytesPerDevice).toBeLessThan(300);
});

it('fails past the limits of samples, series and points', async () => {
  expect(await post('query_range', { ...PANEL, query: FLEET, step: 1 })).toMatchObject(
    failure(422, 'execution', 'samples'),
  );
  limitMemory(4 * MEBIBYTE);
  expect(await instant(FLEET)).toMatchObject(failure(422, 'execution', 'series match'));
  expect(await post('query_range', PANEL)).toMatchObject(failure(422, 'execution', 'points'));
});

it('fails if a partition cannot be read', async () => {
  vi.spyOn(fleet, 'hasKnownEnd', 'get').mockReturnValue(false);
  expect(await instant(FLEET)).toMatchObject(failure(503, 'unavailable', 'fleet-0'));
});

it('fails when its selectors together pass the time limit', async () => {
  const lookUp = fleet.offsetForTime.bind(fleet);
  vi.spyOn(fleet, 'offsetForTime').mockImplementation((...args) =>
    lookUp(...args).finally(() => (skippedMs += 13_000)),
  );
  expect(await instant(`${FLEET} unless ${FLEET}`)).toMatchObject(failure(503, 'timeout', '25 s'));
});

it('queues ten panels of 200 devices that together exceed the memory budget', async () => {
  limitMemory(8 * MEBIBYTE);
  const responses = await Promise.all(Array.from({ length: 10 }, () => post('query_range', PANEL)));
  for (const { body } of responses)
    expect(body.data.result.map(({ values }) => values.length)).toEqual(Array(200).fill(60));
  expect(hub.hub.memory.buffers.evictions).toBe(0);
  expect(await hub.metric('series_queries_total{result="abandoned"}')).toBe(0);
});

it('counts the resets of a meter whose readings are shuffled across partitions and exceed the points', async () => {
  const partitions = await hub.createTopic('meter', 2);
  const readings = Array.from({ length: 6000 }, (_, at) => (at * 1013) % 6000).map((at) => ({
    topic: 'meter/a',
    timeMs: T0 - (5999 - at) * 1000,
    value: `${at % 100}`,
  }));
  await append(partitions[0], readings.slice(0, 3000));
  await append(partitions[1], readings.slice(3000));
  limitMemory(2 * MEBIBYTE);
  const { body } = await instant('increase(mqtt_value{topic="meter/a"}[1d])');
  expect(body.data.result[0].value[1]).toBe(`${60 * 99}`);
});
