// The offsets that a restore skips, as readers and the hub's counts see them.
import { expect, it, onTestFinished } from 'vitest';
import { startBroker } from '../../../src/broker.ts';
import { migrateToCluster } from '../../../src/cluster/offline/migration.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { TestCluster } from '../../helpers/cluster.ts';
import { recordingLogger } from '../../helpers/hub.ts';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { polylog } from '../../helpers/volume-pool.ts';
import { leave, message, PERSISTENT } from '../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import * as clusters from '../cluster/backup-fixture.ts';
import { offline } from '../cluster/operations/fixture.ts';
import {
  BackedUpHub,
  DAY_MS,
  HOUR_MS,
  MemoryTarget,
  newDirectory,
  noise,
  restoreHub,
  spyOn,
  succeed,
  URL,
} from './points/fixture.ts';

function letTimePass(durationMs: number): void {
  const nowMs = Date.now();
  const startMs = performance.now();
  spyOn(Date, 'now').mockImplementation(() => Math.round(nowMs + durationMs + performance.now() - startMs));
}

async function valuesFrom({ hub }: BackedUpHub, from: number): Promise<string[]> {
  const lines = (await callApi(hub, `GET /topics/a/records?from=${from}`)).trim().split('\n');
  return lines.slice(0, -1).map((line) => JSON.parse(line).value);
}

async function kafkaAdmin({ hub }: BackedUpHub) {
  const admin = kafkajsOn(hub.kafkaPort).admin();
  await admin.connect();
  onTestFinished(() => admin.disconnect());
  return admin;
}

it.for(['point', 'archive'])(
  'gives a reader with its own offset every new record after a restored %s',
  async (kind) => {
    new MemoryTarget();
    const original = await new BackedUpHub().start();
    await original.append('a', noise(20, 10));
    const directory = newDirectory();
    const source = kind === 'point' ? `${URL} --from ${await original.point()}` : `${directory}/hub.tar`;
    if (kind === 'archive') await polylog(original.hub, `backup ${source}`);
    await original.append('a', noise(50, 10));
    await original.stop();
    const skipped = Number(
      /skips (\d+) offsets/.exec(await succeed(`restore ${source} data`, directory))![1],
    );
    expect(skipped).toBeGreaterThanOrEqual(1_000_000);
    expect(skipped).toBeLessThan(1_010_000);

    const restored = await new BackedUpHub('', directory).start();
    // Spark fails if the log end is below its stored offset.
    expect(await (await kafkaAdmin(restored)).fetchTopicOffsets('a')).toMatchObject([
      { high: `${20 + skipped}` },
    ]);
    const added = noise(80, 10);
    expect((await restored.append('a', added))[0]).toBe(20 + skipped);
    expect(await valuesFrom(restored, 70)).toEqual(added);
  },
);

it('derives the skip from the arrivals and the age, passes an earlier attempt, and can be turned off', async () => {
  new MemoryTarget();
  const original = await new BackedUpHub().start();
  await original.append(
    'busy',
    noise(600, 10).map((value) => ({ value, timestampMs: Date.now() - DAY_MS })),
  );
  await original.api('POST /topics', { topic: 'idle' });
  await original.stop();
  letTimePass(10 * HOUR_MS);
  const skips = async () =>
    JSON.parse(await succeed(`restore ${URL} data --output json`, newDirectory())).skippedOffsets;
  const first = await skips();
  // The busy partition has ten records a second.
  expect([first.min / 1e4, first.max / 1e4].map(Math.round)).toEqual([104, 460]);
  letTimePass(HOUR_MS);
  const second = await skips();
  expect(second.min - first.min).toBeGreaterThanOrEqual(3600);
  expect(second.max - first.max).toBeGreaterThanOrEqual(360_000);
  expect(await succeed(`restore ${URL} data --skip-offsets 0`, newDirectory())).not.toContain('skips');
  expect(await (await restoreHub('--skip-offsets 0')).append('busy', ['next'])).toEqual([600]);
});

it('leaves the gap out of lags, queues and the newest records', async () => {
  new MemoryTarget();
  const original = await new BackedUpHub().start();
  const send = async ({ hub }: BackedUpHub, ...payloads: string[]) => {
    const sender = await connect(hub.mqttPort);
    for (const payload of payloads) await publish(sender, 'a/1', { payload });
    await leave(sender);
  };
  await send(original, 'read');
  const session = { clientId: 'door', ...PERSISTENT };
  for (const [options, topic] of [
    [session, 'a/#'],
    [{}, '$queue/workers/a/#'],
  ]) {
    const client = await connect(original.hub.mqttPort, options);
    await subscribe(client, { topic, qos: 1 });
    await leave(client);
  }
  await send(original, 'one', 'two');
  for (const [group, offset] of [
    ['behind', 1],
    ['done', 3],
  ])
    await original.hub.broker.groups.commitOffsets(group, [{ topic: 'a', partition: 0, offset }]);
  await original.stop();

  const restored = await restoreHub();
  const counts = async () => [
    (await restored.api('GET /groups/behind/offsets')).partitions[0].lag,
    (await restored.api('GET /mqtt/sessions/door')).queued,
    (await restored.api('GET /queues/workers')).backlog,
  ];
  expect(await counts()).toEqual([2, 2, 2]);
  expect(await valuesFrom(restored, -2)).toEqual(['one', 'two']);
  const { deliveries } = await restored.api('GET /mqtt/devices/door/messages');
  expect(deliveries.slice(0, 2)).toMatchObject([
    { offset: 2, state: 'queued' },
    { offset: 1, state: 'queued' },
  ]);
  // An autoscaler subtracts the committed offset from the log end.
  const admin = await kafkaAdmin(restored);
  const committed = async (groupId: string) =>
    (await admin.fetchOffsets({ groupId }))[0].partitions[0].offset;
  const [{ high }] = await admin.fetchTopicOffsets('a');
  expect([await committed('behind'), await committed('done')]).toEqual(['1', high]);

  await send(restored, 'three');
  await restored.restart();
  expect(await counts()).toEqual([3, 3, 3]);
  expect(await valuesFrom(restored, -2)).toEqual(['two', 'three']);
  const lagAfter = async (shift: number) => {
    await polylog(restored.hub, `groups reset behind --to shift:${shift}`);
    return (await counts())[0];
  };
  expect([await lagAfter(3), await lagAfter(-3), await lagAfter(1)]).toEqual([0, 3, 2]);
  const door = await connect(restored.hub.mqttPort, session);
  for (const payload of ['one', 'two', 'three']) expect(String((await message(door)).payload)).toBe(payload);
  await leave(door);
  expect((await restored.api('GET /problems')).items.filter(({ kind }) => /lost|record/.test(kind))).toEqual(
    [],
  );
});

it('tells Unix seconds from the offsets of records after a skip of two billion', async () => {
  new MemoryTarget();
  const original = await new BackedUpHub().start();
  await original.append('a', ['first']);
  await original.stop();
  const restored = await restoreHub('--skip-offsets 2000000000');
  const seconds = Math.floor(Date.now() / 1000) + 60;
  await restored.append('a', [
    { key: 'a/1', value: 'before', timestampMs: (seconds - 1) * 1000 },
    { key: 'a/1', value: 'after', timestampMs: seconds * 1000 },
  ]);
  for (const [start, first] of [
    [seconds, 'after'],
    [2_000_000_001, 'before'],
  ]) {
    const reader = await connect(restored.hub.mqttPort);
    await subscribe(reader, `$replay/${start}/a/1`);
    expect(String((await reader.expect('publish')).payload)).toBe(first);
    await leave(reader);
    expect((await valuesFrom(restored, start))[0]).toBe(first);
  }
});

it('reports no loss when retention deletes the gap', async () => {
  new MemoryTarget();
  const original = await new BackedUpHub().start();
  await original.api('POST /topics', { topic: 'a', config: { 'retention.ms': `${HOUR_MS}` } });
  const worker = await connect(original.hub.mqttPort);
  await subscribe(worker, { topic: '$queue/workers/a/#', qos: 1 });
  await leave(worker);
  await original.hub.broker.groups.commitOffsets('done', [{ topic: 'a', partition: 0, offset: 0 }]);
  await original.stop();
  const restored = await restoreHub('--skip-offsets 5000');
  restored.clock.skip(2 * HOUR_MS);
  await restored.store.maintain();
  expect(restored.log('a').logStartOffset).toBe(5000);
  await restored.restart();
  expect(await restored.api('GET /queues/workers')).toMatchObject({ backlog: 0, counts: { removed: 0 } });
  const offsets = await (await kafkaAdmin(restored)).fetchOffsets({ groupId: 'done' });
  expect(offsets).toMatchObject([{ partitions: [{ offset: '5000' }] }]);
});

it("keeps the gap when a cluster's backup becomes a cluster again, and another node leads", async () => {
  const original = await clusters.open([]);
  await callApi(original.node(1), 'POST /topics', { topic: 'single', partitions: 1 });
  await original.settled();
  for (const topic of ['orders', 'single']) await clusters.append(original.node(1), 0, 1, topic);
  await clusters.polylog(original, `backup hub.tar --admin ${original.node(1).adminUrl}`);
  const cluster = new TestCluster(newDirectory(), {
    toml: `${clusters.MQTT_LISTENER}[[topic]]\nname = "single"\nreplication_factor = 1\n`,
  });
  onTestFinished(() => cluster.stop());
  const { cluster: _, ...alone } = cluster.configOf(1);
  await clusters.polylog(original, `restore hub.tar ${alone.dataDirectory} --skip-offsets 2000000000`);
  await original.stop();
  await (await startBroker(alone, recordingLogger([]))).stop();
  await offline(cluster, 1, migrateToCluster);
  const first = await cluster.start(1);
  const [second] = await Promise.all([cluster.start(2), cluster.start(3)]);
  const get = async (path: string) => JSON.parse(await callApi(second, `GET ${path}`));
  await expect.poll(() => get('/cluster')).toMatchObject({ singleReplicaTopics: 1 });
  await cluster.settled();
  expect(second.broker.hub.topics.partition('single', 0)!.log).toBeUndefined();
  expect((await get('/topics/single')).records).toBe(1);
  // Unix seconds lie in the gap. This node has no replica of one topic, and follows the other.
  const seconds = Math.floor(Date.now() / 1000) - 600;
  for (const topic of ['single', 'orders']) {
    const reader = await connect(second.mqttPort);
    await subscribe(reader, `$replay/${seconds}/${topic}/#`);
    expect(String((await reader.expect('publish')).payload)).toBe('1');
    await leave(reader);
    expect(await callApi(second, `GET /topics/${topic}/records?from=${seconds}`)).toContain('"value":"1"');
  }
  await first.stop();
  await expect.poll(() => cluster.leaderOf('orders').nodeId).not.toBe(1);
  expect(JSON.parse(await clusters.append(second, 0, 2)).records[0].offset).toBeGreaterThan(1_000_000);
  await expect.poll(async () => (await get('/topics/orders')).records).toBe(2);
});
