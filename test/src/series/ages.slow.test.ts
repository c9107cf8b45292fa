// The age of each topic's last value, in PromQL, the API and the CLI.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { LastValues } from '../../../protocols/mqtt/delivery/last/last-values.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { basic, PASSWORD } from '../admin/secured-fixture.ts';
import { succeed } from '../backup/points/fixture.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

const SILENT = 'mqtt_age_seconds{topic=~"greenhouse/[^/]+/air"} >= 600';
const directory = temporaryDirectory();
const clock = new SkippingClock();
let hub: SeriesHub;

/** The timestamp is two days old, because only the arrival counts. */
const report = (...topics) =>
  appendReadings(
    hub.hub.topics.partition('greenhouse', 0),
    topics.map((topic) => ({ topic: `greenhouse/${topic}`, timeMs: T0, value: '1' })),
  );
const ask = (path, parameters, headers = {}) =>
  hub.call(`/prometheus/api/v1/${path}?${new URLSearchParams(parameters)}`, { headers });
const silent = async (headers = {}) =>
  (await ask('query', { query: SILENT }, headers)).body.data.result.map(
    ({ metric, value }) => `${metric.topic} ${Math.floor(value[1] / 3600)}h`,
  );

async function restart(toml = hubToml(), whileStopped = () => {}) {
  await hub.stop().then(whileStopped);
  hub = await openSeriesHub(toml, clock, directory.path);
}

beforeAll(async () => {
  hub = await openSeriesHub(hubToml(), clock, directory.path);
  await hub.createTopic('greenhouse');
});
afterAll(() => hub.stop().then(directory.remove));
afterEach(() => vi.restoreAllMocks());

it('names a device from its tenth silent minute until it reports, also after a weekend and a restart', async () => {
  await report('7/air', '8/air', '7/door');
  await clock.skip(9 * MINUTE);
  await report('8/air');
  expect(await silent()).toEqual([]);
  await clock.skip(MINUTE);
  expect(await silent()).toEqual(['greenhouse/7/air 0h']);
  await restart(hubToml(), () => clock.skip(64 * HOUR));
  expect(await silent()).toEqual(['greenhouse/7/air 64h', 'greenhouse/8/air 64h']);
  await report('7/air');
  expect(await silent()).toEqual(['greenhouse/8/air 64h']);
});

it('selects last values by age', async () => {
  const last = (options) => succeed(`last greenhouse/+/air ${options} --admin ${hub.url}`);
  expect((await last('--older-than 10m')).match(/greenhouse\S+/g)).toEqual(['greenhouse/8/air']);
  const page = async (query) => (await hub.call(`/api/v1/mqtt/last-values?${query}`)).body;
  expect((await page('newerThan=10m')).items).toMatchObject([{ topic: 'greenhouse/7/air', timestampMs: T0 }]);
  const first = await page('olderThan=1d&newerThan=3d&limit=1');
  const second = await page(`olderThan=1d&limit=1&cursor=${first.next}`);
  expect([first.items[0].topic, second.items[0].topic, second.next]).toEqual([
    'greenhouse/7/door',
    'greenhouse/8/air',
    null,
  ]);
  expect((await hub.call('/api/v1/mqtt/last-values?olderThan=soon')).status).toBe(400);
});

it.each([
  ['query_range', { query: SILENT, start: 1, end: 2, step: 1 }],
  ['query', { query: SILENT, time: T0 / 1000 }],
  ['query', { query: 'max_over_time(mqtt_age_seconds[1h])' }],
  ['query', { query: 'mqtt_age_seconds{field="celsius"}' }],
])('refuses what the index cannot answer: %s %o', async (path, parameters) => {
  expect((await ask(path, parameters)).body).toMatchObject({
    errorType: 'bad_data',
    error: expect.stringContaining('mqtt_age_seconds has no'),
  });
});

it.each([
  ['indexing', 503],
  ['unavailable', 503],
  ['memory-limit', 422],
])('fails while the index has the gap %s', async (gap, status) => {
  vi.spyOn(LastValues.prototype, 'refresh').mockResolvedValue(gap);
  expect((await ask('query', { query: SILENT })).status).toBe(status);
});

it('shows a user only the topics that it may read, and fails without the index', async () => {
  const secured = (extra = '') =>
    hubToml(
      `${extra}[[user]]\nname = "ann"\npassword = "${PASSWORD}"\n[[access]]\nuser = "ann"\nallow = ["read"]\nmqtt = "greenhouse/7/#"\n`,
      'auth = ["plain"]',
    );
  await restart(secured(), () => clock.skip(HOUR));
  expect(await silent(basic('ann'))).toEqual(['greenhouse/7/air 1h']);
  await hub.reload(secured('[mqtt]\nlast_values = false\n'));
  expect((await ask('query', { query: SILENT }, basic('ann'))).status).toBe(422);
});
