// Nodes of a cluster have wrong system clocks.
import { rm } from 'node:fs/promises';
import { expect, it, onTestFinished } from 'vitest';
import { callApi } from '../../cluster/backups/workload.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { leave, message } from '../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { captureCommand } from '../cli/run-command.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;
const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';

it.each([
  ['starts empty and ten years ahead', 'empty', 10 * YEAR],
  ['restarts in 1970', 'restart', -Date.now()],
  ['jumps to 2099', 'jump', 73 * YEAR],
] as const)('uses the time of the others on a node that %s', async (_, when, errorMs) => {
  const cluster = await startCluster({ toml: MQTT_LISTENER, settings: ['storage.check_interval=1s'] });
  onTestFinished(() => cluster.stop());
  const api = async (path: string, body?: object) => {
    const init = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`${cluster.node(1).adminUrl}/api/v1/${path}`, init);
    expect(response.ok, await response.clone().text()).toBe(true);
    return response;
  };
  const resumeSessions = () =>
    Promise.all(
      Array.from({ length: 12 }, async (_, index) => {
        const options = {
          clientId: `device-${index}`,
          clean: false,
          properties: { sessionExpiryInterval: 3600 },
        };
        const client = await connect(cluster.node(1).mqttPort, options);
        client.send({ cmd: 'disconnect' });
        await client.end();
        return client.connack.sessionPresent;
      }),
    );
  const writeAll = async (topic: string) => {
    for (const partition of [0, 1, 2]) await api(`topics/${topic}/records`, { partition, value: 'x' });
  };
  await api('topics', { topic: 'events', partitions: 3 });
  await cluster.settled();
  await writeAll('events');
  await resumeSessions();

  const clock = new SkippingClock();
  const config = cluster.configOf(3);
  await cluster.node(3).stop();
  if (when === 'empty') await rm(config.dataDirectory, { recursive: true });
  if (when !== 'jump') clock.skewMs = errorMs;
  const { broker } = await cluster.start(3, config, clock);
  await cluster.settled();
  await cluster.electPreferred();
  clock.skewMs = errorMs;
  await writeAll('events');

  await api('topics', { topic: 'canary', partitions: 3, config: { 'retention.ms': '1' } });
  await cluster.settled();
  await writeAll('canary');
  const startsOf = (topic: string) =>
    broker.hub.topics.get(topic)!.partitions.map(({ logStartOffset }) => logStartOffset);
  await expect.poll(() => startsOf('canary')).toEqual([1, 1, 1]);
  expect([0, 1, 2].map((partition) => cluster.leaderOf('events', partition).nodeId)).toContain(3);
  expect(startsOf('events')).toEqual([0, 0, 0]);
  expect(await resumeSessions()).not.toContain(false);

  const { items } = await (await api('clock')).json();
  expect(items.map(({ state }) => state)).toEqual(['trusted', 'trusted', 'skewed']);
  expect(Math.abs(items[2].timeMs - items[0].timeMs)).toBeLessThan(60_000);
  expect((await (await api('problems')).json()).items).toContainEqual(
    expect.objectContaining({ kind: 'clock-not-trusted', nodeId: 3 }),
  );
  const accept = (node: number) =>
    captureCommand(`clock accept --node ${node} --admin ${cluster.node(1).adminUrl}`, '', {});
  expect(await accept(3)).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining("the other nodes' time"),
  });
  clock.skewMs = 0;
  expect((await accept(3)).exitCode).toBe(0);
  expect(await accept(9)).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('node 9 did not answer'),
  });
});

it('deletes nothing when all clocks stay 30 days ahead, until an operator accepts them', async () => {
  const clock = new SkippingClock();
  const cluster = await startCluster({ clock, settings: ['storage.check_interval=1s'] });
  onTestFinished(() => cluster.stop());
  const write = async (topic: string, config = {}) => {
    await callApi(cluster.node(1), 'POST /topics', { topic, partitions: 3, config });
    await cluster.settled();
    for (const partition of [0, 1, 2])
      await callApi(cluster.node(1), `POST /topics/${topic}/records`, { partition, value: 'x' });
  };
  const startsOf = (topic: string) =>
    cluster
      .node(1)
      .broker.hub.topics.get(topic)!
      .partitions.map(({ logStartOffset }) => logStartOffset);
  await write('events');
  // A jump never ages the records of the running process.
  for (const nodeId of [1, 2, 3]) {
    await cluster.node(nodeId).stop();
    await cluster.start(nodeId);
    await cluster.settled();
  }
  const guards = [1, 2, 3].map((nodeId) => cluster.node(nodeId).broker.hub.clock.guard!);
  const states = () => guards.map((guard) => guard.status().state);
  clock.skewMs = 30 * DAY;
  await expect.poll(states).toEqual(Array(3).fill('ahead'));
  clock.skip(2 * HOUR);
  await expect.poll(states).toEqual(Array(3).fill('trusted'));
  await cluster.settled();
  await write('canary', { 'retention.ms': '1' });
  await expect.poll(() => startsOf('canary')).not.toContain(0);
  expect(startsOf('events')).toEqual([0, 0, 0]);
  expect(guards.map(({ skippedMs }) => Math.round(skippedMs / DAY))).toEqual([30, 30, 30]);
  await callApi(cluster.node(1), 'POST /clock:accept', {});
  await expect.poll(() => startsOf('events')).not.toContain(0);
});

it('keeps a fresh command when the nodes boot with their saved time, and are set one by one', async () => {
  const cluster = await startCluster({ toml: MQTT_LISTENER });
  onTestFinished(() => cluster.stop());
  const clocks = [1, 2, 3].map(() => new SkippingClock());
  for (const [index, clock] of clocks.entries()) {
    await cluster.node(index + 1).stop();
    clock.bootedAtMs = clock.monotonic();
    await cluster.start(index + 1, cluster.configOf(index + 1), clock);
    await cluster.settled();
  }
  const session = { clientId: 'valve', clean: false, properties: { sessionExpiryInterval: 3600 } };
  const device = await connect(cluster.node(1).mqttPort, session);
  await subscribe(device, { topic: 'valve', qos: 1 });
  await leave(device);
  const sender = await connect(cluster.node(2).mqttPort);
  await publish(sender, 'valve', { payload: 'open', properties: { messageExpiryInterval: 600 } });
  await leave(sender);
  for (const [index, clock] of clocks.entries()) {
    clock.skewMs = 14 * HOUR;
    await expect
      .poll(() => cluster.node(index + 1).broker.hub.clock.guard!.status().state)
      .not.toBe('trusted');
  }
  for (const { broker } of cluster.nodes)
    await expect.poll(() => broker.hub.clock.guard!.status().state).toBe('ahead');
  const resumed = await connect(cluster.node(3).mqttPort, session);
  expect(String((await message(resumed)).payload)).toBe('open');
  await leave(resumed);
});
