// A preview gives the number that the action affects, and a request does no more than its sender has confirmed.

import { connectAsync } from 'mqtt';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { Site } from '../../browser/site.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import { sinkToml } from '../features/sinks/sink-hub.ts';

vi.setConfig({ testTimeout: 60_000 });

const endpoint = await SinkEndpoint.start();
// The endpoint speaks HTTP, so the bridge never connects.
const bridge = `[[bridge]]\nname = "cloud"\nurl = "${endpoint.url.replace('http', 'mqtt').replace(/(:\d+).*/, '$1')}"\nout = ["plant/a/#"]\n`;
const site = new Site(
  true,
  `${bridge}${sinkToml('hook', endpoint.url, '["plant"]', 'mqtt = ["plant/b/#"]')}[storage]\ncheck_interval = "100ms"\n`,
);
const SESSION = { clean: false, properties: { sessionExpiryInterval: 3600 } };

beforeAll(() => site.start(), 60_000);
afterAll(() => Promise.all([site.close(), endpoint.close()]));

async function append(topic: string, count: number, fields = {}) {
  for (let index = 0; index < count; index++)
    await site.api(`topics/${topic}/records`, { value: 'x'.repeat(600), ...fields });
}

const recordsOf = async (topic: string) => (await site.api(`topics/${topic}`)).records;
const reset = async (path: string, to: string, dryRun = true) =>
  (await site.api(`${path}:reset`, { to, dryRun, count: true })).partitions.find(
    ({ before, after }) => before !== after,
  );

it('previews the records that a retention deletes, although the first is dated ahead', async () => {
  await append('ahead', 1, { timestampMs: Date.now() + 50 * 60_000 });
  await append('ahead', 9);
  const excess = async (ms: number) =>
    (await site.api(`topics/ahead/retention-preview?ms=${ms}`)).excessRecords;
  expect(await excess(60_000)).toBe(0);
  await expect.poll(() => excess(200), { timeout: 10_000 }).toBe(10);
  await site.api('topics/ahead', { config: { 'retention.ms': 200 } }, 'PATCH');
  await expect.poll(() => recordsOf('ahead'), { timeout: 10_000 }).toBe(0);
});

it('previews only whole segments, as retention deletes them', async () => {
  await site.api('topics', {
    topic: 'sized',
    config: { 'segment.bytes': 2048, 'compression.type': 'uncompressed' },
  });
  for (let count = 0; count < 10; count++) await append('sized', 1);
  const { excessRecords } = await site.api('topics/sized/retention-preview?bytes=2500');
  expect(excessRecords).toBe(6);
  await site.api('topics/sized', { config: { 'retention.bytes': 2500 } }, 'PATCH');
  await expect.poll(() => recordsOf('sized'), { timeout: 10_000 }).toBe(10 - excessRecords);
});

it('does not count deleted records as skipped by a reset', async () => {
  await append('orders', 10);
  await site.api('groups/billing/offsets:reset', { to: 'earliest', topics: ['orders'] });
  await site.api('topics/orders/records:delete-before', { partitions: [{ partition: 0, offset: 7 }] });
  expect(await reset('groups/billing/offsets', 'latest')).toMatchObject({
    before: 0,
    after: 10,
    records: 3,
    isEstimate: false,
  });
});

it("counts the messages that a bridge's or sink's filters select", async () => {
  await site.api('sinks/hook:pause', {});
  const device = await site.mqtt('device');
  const publish = (_: unknown, index: number) =>
    device.publishAsync(index % 11 < 4 ? 'plant/a/1' : 'plant/b/1', '1', { qos: 1 });
  await Promise.all(Array.from({ length: 110 }, publish));
  expect((await site.api('mqtt/bridges')).items).toMatchObject([{ queued: 40 }]);
  expect(await reset('mqtt/bridges/cloud', 'latest', false)).toMatchObject({
    records: 40,
    isEstimate: false,
  });
  expect(await reset('mqtt/bridges/cloud', 'offset:99')).toMatchObject({ records: 4, isEstimate: false });
  expect(await reset('sinks/hook', 'latest')).toMatchObject({ records: 70, isEstimate: false });
});

async function queueTwo(clientId: string) {
  const client = await site.mqtt(clientId, SESSION);
  await client.subscribeAsync(`${clientId}/#`, { qos: 1 });
  await client.endAsync();
  for (const payload of ['a', 'b'])
    await site.api('mqtt/publish', { topic: `${clientId}/1`, payload, qos: 1 });
}

/** Each case prepares two things that the request affects. */
const LIMITED: [method: string, path: string, prepare: () => Promise<unknown>][] = [
  ['DELETE', 'topics/doomed?', () => append('doomed', 2)],
  ['DELETE', 'mqtt/sessions/ended?', () => queueTwo('ended')],
  ['POST', 'mqtt/devices/waiting/messages:cancel?', () => queueTwo('waiting')],
  [
    'DELETE',
    'groups/two?',
    () => site.api('groups/two/offsets:reset', { to: 'latest', topics: ['orders', 'sized'] }),
  ],
  [
    'DELETE',
    'mqtt/retained?filter=lamp/%23&',
    () =>
      Promise.all(
        ['lamp/1', 'lamp/2'].map((topic) => site.api('mqtt/publish', { topic, payload: '1', retain: true })),
      ),
  ],
  [
    'DELETE',
    'users/ann?',
    async () => {
      await site.api('users', { name: 'ann' });
      await site.api('users/ann/tokens', {});
      await site.api('access/rules', {
        rules: [{ user: 'ann', effect: 'allow', operations: ['read'], kind: 'topic', name: 'orders' }],
      });
    },
  ],
  [
    'DELETE',
    'queues/chores?',
    async () => {
      await site.api('topics', { topic: 'chores' });
      const worker = await site.mqtt('worker');
      await worker.subscribeAsync('$queue/chores/chores/#', { qos: 1 });
      await worker.endAsync();
      await expect.poll(() => site.api('queues/chores'), { timeout: 10_000 }).toMatchObject({ members: [] });
      await append('chores', 2);
    },
  ],
];

it.each(LIMITED)('%s %s changes nothing beyond the confirmed count', async (method, path, prepare) => {
  await prepare();
  const call = (confirmed: number) => site.api(`${path}confirmed=${confirmed}`, undefined, method);
  await expect(call(1)).rejects.toThrow(/precondition_failed.*from 1 to 2/);
  await expect(call(0)).rejects.toThrow('from 0 to 2');
  await call(2);
});

it('does not delete a topic that was created again', async () => {
  const { topicId } = await site.api('topics', { topic: 'again' });
  await site.api('topics/again', undefined, 'DELETE');
  await site.api('topics', { topic: 'again' });
  await expect(site.api(`topics/again?topicId=${topicId}`, undefined, 'DELETE')).rejects.toThrow(
    'precondition_failed',
  );
});

it('does not abort the next transaction of a producer', async () => {
  const transaction = await (await site.producer('payments')).transaction();
  await transaction.send({ topic: 'orders', messages: [{ value: 'x' }] });
  const { startedAtMs } = await site.api('transactions/payments');
  const abort = (startMs: number) =>
    site.api(`transactions/payments:abort?startedAtMs=${startMs}`, undefined, 'POST');
  await expect(abort(startedAtMs - 1)).rejects.toThrow('already ended');
  await abort(startedAtMs);
});

it('remembers across a crash that one dead letter was sent back', async () => {
  await site.api('topics', { topic: 'dlq.jobs', config: { 'errors.deadletterqueue.group.enable': 'true' } });
  await site.api('topics', { topic: 'jobs' });
  const settings = {
    'share.delivery.count.limit': '2',
    'polylog.retry.delay.ms': '0',
    'errors.deadletterqueue.topic.name': 'dlq.jobs',
  };
  await site.api('queues/jobs/settings', { settings }, 'PATCH');
  const worker = await site.mqtt('failing', {
    customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
  });
  await worker.subscribeAsync('$queue/jobs/jobs/#', { qos: 1 });
  await append('jobs', 3);
  const queue = () => site.api('queues/jobs');
  await expect.poll(queue, { timeout: 10_000 }).toMatchObject({ deadLetters: 3, backlog: 0 });
  await worker.endAsync();
  const sendOne = () =>
    site.api('queues/jobs/given-up:redrive', { records: [{ topic: 'jobs', partition: 0, offset: 1 }] });
  expect(await sendOne()).toEqual({ count: 1, missing: 0, isComplete: true });
  await site.hub.kill();
  await site.start();
  await expect.poll(queue, { timeout: 10_000 }).toMatchObject({ deadLetters: 2, backlog: 1 });
  expect(await sendOne()).toMatchObject({ count: 0 });
  expect(await site.api('queues/jobs/dead-letters:redrive', undefined, 'POST')).toMatchObject({ count: 2 });
});

it('previews and limits through every node of a cluster', async () => {
  const cluster = await startCluster({
    toml: '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n',
  });
  onTestFinished(() => cluster.stop());
  const { topics } = cluster.node(1).broker.hub;
  await topics.create({ name: 't', partitions: 1, replicationFactor: 1, config: {}, assignments: [[2]] });
  await cluster.settled();
  const connect = (clientId: string) =>
    connectAsync(`mqtt://127.0.0.1:${cluster.node(1).mqttPort}`, {
      clientId,
      protocolVersion: 5,
      ...SESSION,
    });
  const [sleeper, sender] = await Promise.all(['sleeper', 'sender'].map(connect));
  await sleeper.subscribeAsync('t/#', { qos: 1 });
  await sleeper.endAsync();
  for (const payload of ['a', 'b']) await sender.publishAsync('t/1', payload, { qos: 1 });
  await sender.endAsync();
  for (const { adminUrl } of cluster.nodes) {
    const call = async (method: string, path: string) =>
      (await fetch(`${adminUrl}/api/v1/${path}`, { method })).text();
    await expect.poll(() => call('GET', 'topics/t/retention-preview?ms=0')).toContain('"excessRecords":2');
    expect(await call('DELETE', 'topics/t?confirmed=1')).toContain('from 1 to 2');
    expect(await call('DELETE', 'mqtt/sessions/sleeper?confirmed=1')).toContain('from 1 to 2');
  }
});
