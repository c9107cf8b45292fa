// The routes behind the dashboard, on a secured hub.
import { connectAsync } from 'mqtt';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { HttpCounters } from '../../../src/admin/http/counters.ts';
import { History, SAMPLE_INTERVAL_MS } from '../../../src/admin/monitoring/history.ts';
import { TestClock } from '../../helpers/clocks.ts';
import type { AdminFixture } from './admin-fixture.ts';
import { addressOf, basic, listenerToml, openSecuredAdmin, PASSWORD } from './secured-fixture.ts';

let admin: AdminFixture;

const call = (path: string, user = 'admin', init = {}) =>
  admin.call({ path: `/api/v1/${path}`, headers: basic(user), ...init });
const get = async (path: string, user?: string) => (await call(path, user)).body;
const post = (path: string, body: object) => call(path, 'admin', { method: 'POST', body });
const lines = async (path: string) =>
  (await call(path)).text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
const connect = (clientId: string, options = {}) =>
  connectAsync(`mqtt://${addressOf(admin, 'mqtt')}`, {
    clientId,
    username: 'admin',
    password: PASSWORD,
    reconnectPeriod: 0,
    ...options,
  });

beforeAll(async () => {
  admin = await openSecuredAdmin(listenerToml('mqtt', 'mqtt', 'auth = ["plain"]'));
  const away = await connect('away', { clean: false });
  await away.subscribeAsync('site/#', { qos: 1 });
  await away.endAsync();
  for (const topic of ['site/open', 'site/private/a', 'vault/a', '/rooted'])
    await post('mqtt/publish', { topic, payload: 'aäb', qos: 1, retain: true });
  await post('topics/site/records', {
    key: 'site/open',
    value: 'newer',
    headers: [{ name: 'h', value: 'a=b' }],
  });
  await post('topics/other/records', {
    value: '',
    headers: [{ name: 'mqtt.topic', value: 'site/routed' }],
  });
  await admin.commit('billing', 'site', 0, 1);
  await admin.commit('covert', 'vault', 0, 0);
  const deny = (kind: string, name: string) => ({
    user: '*',
    effect: 'deny',
    operations: ['all'],
    kind,
    name,
  });
  await post('access/rules', {
    rules: [deny('mqtt', 'site/private/#'), deny('topic', 'vault'), deny('group', 'covert')],
  });
});

afterAll(() => admin.close());

it('serves the page without a login, compressed, revalidated and under a CSP', async () => {
  const { headers, text } = await admin.call('/');
  expect(text).toContain('src="assets/app.js"');
  expect(headers.get('content-encoding')).toBe('gzip');
  expect(headers.get('content-security-policy')).toMatch(/^default-src 'none'; script-src 'self';/);
  expect((await admin.call({ path: '/', headers: { 'if-none-match': headers.get('etag')! } })).status).toBe(
    304,
  );
});

it('lists a level of the tree with latest and retained values', async () => {
  expect(await get('mqtt/topics?parent=site')).toMatchObject({
    partial: false,
    items: [
      {
        topic: 'site/open',
        hasChildren: false,
        latest: { value: 'newer', offset: 2 },
        retained: { value: 'aäb' },
      },
      { topic: 'site/private', hasChildren: true, latest: null },
      { topic: 'site/routed', latest: { topic: 'other', value: '' }, retained: null },
    ],
  });
  expect(await get('mqtt/topics?parent=')).toMatchObject({ items: [{ topic: '/rooted' }] });
});

it('counts the topics and messages that the caller may read, and finds topics at any depth', async () => {
  const site = async (user: string) =>
    (await get('mqtt/topics', user)).items.find(({ topic }) => topic === 'site');
  expect(await site('admin')).toMatchObject({ topics: 3, recentMessages: 4, kafkaTopic: null });
  expect(await site('viewer')).toMatchObject({ topics: 2, recentMessages: 3 });
  expect((await get('mqtt/topics?find=E/A')).items).toMatchObject([
    { topic: 'site/private/a', kafkaTopic: 'site' },
  ]);
});

it.each([
  'mqtt/topics',
  'mqtt/topics?find=a',
  'mqtt/topics?parent=site',
  'consumers',
  'overview',
  'topics?sort=bytes',
])('hides denied names in %s', async (path) => {
  const denied = /private|vault|covert/;
  expect((await call(path)).text).toMatch(denied);
  expect(await call(path, 'viewer')).toMatchObject({
    status: 200,
    text: expect.not.stringMatching(denied),
  });
});

it('counts in a dry run only what the caller may clear', async () => {
  const dryRun = async (user: string) =>
    (await call('mqtt/retained?filter=site/%23&dryRun=true', user, { method: 'DELETE' })).body;
  expect([await dryRun('operator'), await dryRun('admin')]).toEqual([{ cleared: 1 }, { cleared: 2 }]);
});

it("pages through a topic's readers across both protocols", async () => {
  const first = await get('consumers?topic=site&limit=1');
  expect(first.items).toMatchObject([{ protocol: 'kafka', id: 'billing', lag: 2 }]);
  expect(await get(`consumers?topic=site&cursor=${first.next}`)).toMatchObject({
    items: [{ protocol: 'mqtt', id: 'away', state: 'offline', lag: 3 }],
    next: null,
  });
});

it.each([
  ['header=h', [2]],
  ['header=h=a=b', [2]],
  ['header=h=a', []],
  ['header=mqtt.retain=1', [0, 1]],
  ['mqttFilter=site/%2B', [0, 2]],
])('filters records by %s', async (query, offsets) => {
  expect((await lines(`topics/site/records?${query}`)).slice(0, -1).map(({ offset }) => offset)).toEqual(
    offsets,
  );
});

it('truncates values between characters and reports progress', async () => {
  expect(await lines('topics/site/records?limit=1&valueBytesMax=2&scanBytes=1')).toMatchObject([
    { value: 'a', valueEncoding: 'utf8', valueBytes: 4 },
    { end: { scannedOffsets: 1, remainingOffsets: 2 } },
  ]);
});

it('shows the MQTT form that a subscriber receives', async () => {
  const client = await connect('forms', { protocolVersion: 5 });
  onTestFinished(() => client.endAsync());
  await client.subscribeAsync('forms/#', { qos: 2 });
  const received = new Promise((resolve) =>
    client.once('message', (_topic, _payload, packet) => resolve(packet)),
  );
  const headers = Object.entries({
    a: '1',
    'mqtt.content-type': 'x/y',
    'mqtt.response-topic': 'invalid/#',
    'mqtt.expiry': '600',
    'mqtt.correlation-data': 'c',
    'mqtt.payload-format': '1',
  });
  await post('topics/forms/records', {
    key: 'forms/1',
    value: 'v',
    headers: headers.map(([name, value]) => ({ name, value })),
  });
  const { topic, qos, properties } = await received;
  expect((await get('topics/forms/records/0/0/forms')).mqtt).toEqual({
    ...{ topic, qos, contentType: properties.contentType, responseTopic: properties.responseTopic },
    ...{ by: 'key', rule: null, delivers: true, expired: false, retain: false },
    correlationData: properties.correlationData.toString('base64'),
    userProperties: [{ name: 'a', value: '1' }],
    expirySeconds: 600,
    payloadFormat: 'utf8',
  });
});

it('keeps an hour of samples, each with the change since the previous one', async () => {
  const { broker, hub, groups } = admin;
  const clock = new TestClock();
  const target = {
    hub: { clock, topics: hub.topics },
    groups,
    storeCounters: broker.storeCounters,
    listeners: () => [],
    collect: (sink) => broker.collect(sink),
  };
  const counters = new HttpCounters(hub);
  const history = new History(target, counters);
  history.start();
  for (let sample = 0; sample < 800; sample++) await clock.jump(SAMPLE_INTERVAL_MS);
  await admin.append('other', 0, [{ value: '1' }, { value: '2' }]);
  counters.recordsAppended += 2;
  await clock.jump(SAMPLE_INTERVAL_MS);
  expect(history.last(120)).toHaveLength(720);
  expect(history.last(1).slice(-2)).toMatchObject([
    { appended: { http: 0 }, busiest: [] },
    {
      seconds: 5,
      appended: { http: 2 },
      busiest: [{ topic: 'other', records: 2 }],
      lagging: [
        { id: 'billing', lag: 2 },
        { id: 'covert', lag: 1 },
      ],
    },
  ]);
});

it('extrapolates the writes of the last hour to a day, without those of startup', () => {
  const clock = new TestClock();
  const storeCounters = { flushedBytes: 1_000_000 };
  const { hub, groups } = admin;
  const target = {
    hub: { clock, topics: hub.topics },
    groups,
    storeCounters,
    listeners: () => [],
    collect() {},
  };
  const history = new History(target, new HttpCounters(hub));
  const run = (samples: number, bytesPerSecond: number) => {
    for (let sample = 0; sample < samples; sample++) {
      storeCounters.flushedBytes += (bytesPerSecond * SAMPLE_INTERVAL_MS) / 1000;
      clock.jump(SAMPLE_INTERVAL_MS);
    }
    return history.flushedBytesPerDay();
  };
  history.start();
  expect(run(1, 0)).toBeNull();
  expect(run(119, 1000)).toBeNull();
  expect(run(1, 1000)).toBeCloseTo(86_400_000, -3);
  expect(run(720, 1000)).toBe(86_400_000);
  clock.skewMs = 86_400_000;
  expect(run(360, 0)).toBe(43_200_000);
  expect(run(360, 0)).toBe(0);
});

it('counts the flushed bytes of each append', async () => {
  const before = admin.broker.storeCounters.flushedBytes;
  await admin.append('other', 0, [{ value: '1' }]);
  expect(admin.broker.storeCounters.flushedBytes - before).toBeGreaterThanOrEqual(8192);
});

it("leaves denied topics out of a group's lag and its history", async () => {
  await admin.commit('audit', 'vault', 0, 0);
  const audit = { protocol: 'kafka', id: 'audit', lag: 1 };
  expect((await get('overview')).laggingConsumers).toContainEqual(audit);
  expect((await get('overview', 'viewer')).laggingConsumers).not.toContainEqual(audit);
  expect(await get('consumers/kafka/audit', 'viewer')).toMatchObject({ lag: 0, history: [{ lag: 0 }] });
});

it('resets a partition to its explicit offset instead of the common target', async () => {
  const partitions = [
    { topic: 'site', partition: 0, offset: 1 },
    { topic: 'vault', partition: 0 },
  ];
  await post('groups/explicit/offsets:reset', { to: 'earliest', partitions });
  expect((await get('groups/explicit/offsets')).partitions).toMatchObject([
    { committed: 1 },
    { committed: 0 },
  ]);
});
