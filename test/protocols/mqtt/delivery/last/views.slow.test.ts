// The topic tree, access rules, quotas and devices.
import { expect, onTestFinished, test, vi } from 'vitest';
import { DeviceHistory } from '../../../../../protocols/mqtt/fleet/devices/device-history.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../../../../helpers/raw-kafka.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { OFF, start } from './fixture.ts';

const SECURED = `
listener = [
  { name = "mqtt", protocol = "mqtt", bind = "127.0.0.1:0", auth = ["plain"] },
  { name = "http", protocol = "http", bind = "127.0.0.1:0", auth = ["plain"] },
]
user = [
  { name = "writer", password = "secret-enough", role = "admin" },
  { name = "reader", password = "secret-enough" },
]
access = [
  { user = "reader", allow = ["read"], mqtt = "a/#" },
  { user = "reader", deny = ["read"], mqtt = "a/secret" },
]
security = { password_iterations = 4096, consumer_quota_scope = "all" }
`;

test('the topic tree shows a quiet topic beside a busy and a large branch', async () => {
  const hub = await start();
  await hub.publish({ 'garden/soil': '41', 'garden/beds-2': '1', 'garden/gone': '1' });
  const kafka = await RawKafka.connect(hub.current().kafkaPort);
  const keys = Array.from({ length: 25_000 }, (_, index) =>
    index < 3000 ? `garden/beds/${index}` : 'garden/meter',
  );
  const records = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from('7'), headers: [] }));
  await kafka.produce(
    'garden',
    0,
    recordBatch([...records, { key: Buffer.from('garden/gone'), value: null, headers: [] }]),
  );
  kafka.close();
  const { items, partial } = await hub.get('mqtt/topics?parent=garden');
  expect(partial).toBe(false);
  expect(items).toMatchObject([
    { topic: 'garden/beds', hasChildren: true, topics: 2000, hasMoreTopics: true, latest: null },
    { topic: 'garden/beds-2', topics: 1 },
    { topic: 'garden/meter', latest: { value: '7' } },
    { topic: 'garden/soil', recentMessages: 0, kafkaTopic: 'garden', latest: { value: '41', offset: 0 } },
  ]);
  const paged = [];
  for (let cursor = ''; cursor !== null;) {
    const page = await hub.get(`mqtt/topics?parent=garden&limit=1${cursor && `&cursor=${cursor}`}`);
    paged.push(...page.items.map(({ topic, topics }) => `${topic} ${topics}`));
    cursor = page.next;
  }
  expect(paged).toEqual(['garden/beds 3000', 'garden/beds-2 1', 'garden/meter 1', 'garden/soil 1']);
  expect((await hub.get('mqtt/topics?find=SOIL')).items).toMatchObject([{ topic: 'garden/soil' }]);
});

test('access rules apply to each topic, and reads count against the quota', async () => {
  const hub = await startSecureHub(SECURED);
  onTestFinished(() => hub.stop());
  const login = (username: string) =>
    connect(hub.port('mqtt'), { username, password: Buffer.from('secret-enough') });
  const writer = await login('writer');
  for (const topic of ['a/open', 'a/secret', 'a/z'])
    await publish(writer, topic, { payload: 'x'.repeat(9000) });
  const reader = await login('reader');
  expect(await subscribe(reader, '$last/a/#', '$last/b/#')).toEqual([1, 0x87]);
  expect([await reader.expect('publish'), await reader.expect('publish')]).toMatchObject([
    { topic: 'a/open' },
    { topic: 'a/z' },
  ]);

  const headers = { authorization: `Basic ${btoa('reader:secret-enough')}` };
  const get = () => fetch(`http://127.0.0.1:${hub.port('http')}/api/v1/mqtt/last-values`, { headers });
  const quota = '[[quota]]\nuser = "reader"\nconsumer_byte_rate = "100B"\n';
  expect(await hub.reload(SECURED + quota)).toMatchObject({ applied: ['quota'] });
  expect((await (await get()).json()).items).toMatchObject([{ topic: 'a/open' }, { topic: 'a/z' }]);
  expect((await get()).status).toBe(429);
});

test('devices keep their last state, time and reason across a restart and a crash', async () => {
  const hub = await start();
  const device = (clientId: string) => hub.get(`mqtt/devices/${clientId}`);
  const dropped = await hub.connect({ clientId: 'dropped' });
  await publish(dropped, 'a/1');
  dropped.socket.destroy();
  await vi.waitUntil(async () => !(await device('dropped')).connected, 15_000);
  const ended = await device('dropped');
  expect(ended).toMatchObject({ disconnectReason: 'connection-lost', counters: { published: 1 } });
  // The count of the last minute is kept only in memory.
  const before = { ...ended, recentMessages: 0 };
  await hub.connect({ clientId: 'stopped' });
  await hub.restart();
  expect(await device('dropped')).toEqual(before);
  expect(await device('stopped')).toMatchObject({ connected: false, disconnectReason: 'hub-shutdown' });

  const stored = () =>
    hub
      .current()
      .broker.hub.topics.get('__mqtt_sessions')!
      .partitions.reduce((sum, log) => sum + log.highWatermark, 0);
  const count = stored();
  await hub.connect({ clientId: 'crashed' });
  await vi.waitUntil(() => stored() > count, 15_000);
  await hub.crash();
  const crashed = await device('crashed');
  expect(crashed).toMatchObject({ connected: false, disconnectReason: 'hub-restarted' });
  await hub.restart();
  expect([await device('dropped'), await device('crashed')]).toEqual([before, crashed]);
});

test('a client without an ID is kept only if it drops', async () => {
  const hub = await start();
  const listed = async () => (await hub.get('mqtt/devices?search=127.0.0.1')).items;
  const tool = await hub.connect({ clientId: '' });
  const device = await hub.connect({ clientId: '' });
  expect(await listed()).toHaveLength(2);
  tool.socket.end(Buffer.of(0xe0, 0));
  device.socket.destroy();
  await vi.waitUntil(async () => (await listed()).every(({ connected }) => !connected), 15_000);
  expect(await listed()).toMatchObject([{ disconnectReason: 'connection-lost' }]);
  await hub.restart();
  expect(await listed()).toMatchObject([{ disconnectReason: 'connection-lost' }]);
});

test('without the setting, a device loses its outdated record', async () => {
  const hub = await start();
  for (const clientId of ['kept', 'changed']) await hub.connect({ clientId });
  await hub.restart(OFF);
  await hub.connect({ clientId: 'changed' });
  await hub.restart(OFF);
  expect((await hub.get('mqtt/devices?state=transient')).items).toMatchObject([{ clientId: 'kept' }]);
});

test('a stored device expires after 90 days offline', () => {
  let nowMs = 1e12;
  const history = new DeviceHistory({ now: () => nowMs, monotonic: () => nowMs }, 1e6);
  const removed: string[] = [];
  Object.assign(history, {
    keepsStates: true,
    retentionMs: 90 * 86_400_000,
    onRemoved: (clientId) => removed.push(clientId),
  });
  for (const clientId of ['online', 'offline']) history.connected(clientId, { connectedAtMs: nowMs });
  history.disconnected('offline', { reason: 'connection-lost' });
  nowMs += 90 * 86_400_000;
  history.expire();
  expect(removed).toEqual([]);
  nowMs += 3_600_000;
  history.connected('other', { connectedAtMs: nowMs });
  expect([removed, [...history.records.keys()]]).toEqual([['offline'], ['online', 'other']]);
});

test('one-off clients do not displace a dead device', () => {
  const history = new DeviceHistory({ now: () => 1e12, monotonic: () => 0 }, 10_000);
  for (let count = 0; count < 100; count++) {
    history.connected(`client-${count}`, { connectedAtMs: 1e12 });
    history.disconnected(`client-${count}`, {
      reason: count === 0 ? 'keep-alive-timeout' : 'client-disconnect',
    });
  }
  expect(['client-0', 'client-1', 'client-99'].map((id) => history.records.has(id))).toEqual([
    true,
    false,
    true,
  ]);
});

test('the topic tree has the topics that start with $, which a wildcard does not match', async () => {
  const hub = await start();
  await hub.publish({ '$aws/things/7': '1', 'a/1': '2' });
  expect((await hub.get('mqtt/topics')).items).toMatchObject([{ topic: '$aws' }, { topic: 'a' }]);
  expect(await hub.values('#')).toEqual({ 'a/1': '2' });
});
