// Silent devices in a cluster, and their events under customers' rules. The limits are short, and the time is real.
import { expect, onTestFinished, test, vi } from 'vitest';
import { Fleet, POLL, tomlOf } from '../../../../end-to-end/added-fleet.ts';
import { startCluster } from '../../../../helpers/cluster.ts';
import { publish } from '../../../../helpers/mqtt-operations.ts';
import { SinkEndpoint } from '../../../../helpers/sink-endpoint.ts';
import { rule, startFleet } from '../../../../src/customers/fixture.ts';
import { BACKEND_READS_EVENTS, EVENTS, expectEvents, problemsOf, silentOf, watchChecks } from './fixture.ts';

const NAMES = Array.from({ length: 6 }, (_, index) => `truck-${index}`);

test('reports the silent devices of all nodes once, through a failover', async () => {
  const check = watchChecks();
  const limits = 'silent_after = { "truck-*" = "1s", "meter-*" = "1h" }';
  const cluster = await startCluster({
    toml: `anonymous = true\n${tomlOf(`${EVENTS}\n${limits}`)}${BACKEND_READS_EVENTS}`,
  });
  onTestFinished(() => cluster.stop());
  const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
  const expectSilent = (names: string[]) =>
    expect.poll(() => check().then(() => silentOf(fleet)), POLL).toEqual(names);
  await fleet.add(...NAMES, 'meter-1', 'truck-unused');
  for (const name of [...NAMES, 'meter-1']) await publish(await fleet.logIn(name), `readings/${name}`);
  await expectSilent(NAMES);
  for (const _node of cluster.nodes)
    expect(await problemsOf(fleet, 'devices-silent')).toEqual([
      expect.stringContaining(': 6, such as "truck-5"'),
    ]);

  const lost = cluster.node(1).broker.hub.cluster.coordinatorOf('session', 'truck-0');
  cluster.kill(lost);
  cluster.evict(lost);
  await cluster.settled();
  await expectSilent(NAMES);
  await fleet.remove('truck-0');
  await expectSilent(NAMES.slice(1));
  await expectEvents(fleet, 'truck-0', 'started', 'removed');
  await expectEvents(fleet, 'truck-1', 'started');

  await cluster.lowerFeatureLevel();
  await check();
  expect(await problemsOf(fleet, 'silence-check-suspended')).toContainEqual(
    expect.stringContaining('polylog cluster upgrade'),
  );
}, 120_000);

test('finds devices that only ping, and is suspended while the readings lack replicas', async () => {
  const check = watchChecks();
  const cluster = await startCluster({
    toml: `anonymous = true\n${tomlOf('silent_after = { "*" = "1s" }')}`,
  });
  onTestFinished(() => cluster.stop());
  const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
  await fleet.add('clean', 'gone', 'persistent', 'unused');
  await fleet.logIn('persistent');
  await fleet.logIn('clean', { clean: true });
  await fleet.leave(await fleet.logIn('gone', { clean: true }), 'gone');
  await expect.poll(() => check().then(() => silentOf(fleet)), POLL).toEqual(['clean', 'gone', 'persistent']);

  await publish(await fleet.logIn('unused'), 'readings/unused');
  for (const { broker } of cluster.nodes)
    vi.spyOn(broker.hub.cluster.multiNode!, 'minIsrOf').mockImplementation((topic) =>
      topic === 'readings' ? 4 : 2,
    );
  await check();
  expect(await problemsOf(fleet, 'silence-check-suspended')).toContainEqual(
    expect.stringContaining('refuses'),
  );
}, 120_000);

test('sends silences to a webhook and their customers, and erases them without ending one', async () => {
  const check = watchChecks();
  const webhook = await SinkEndpoint.start();
  onTestFinished(() => webhook.close());
  const sink = `[[sink]]\nname = "pager"\ntopics = ["presence"]\nmqtt = ["presence/+/silence"]\nurl = "${webhook.url}"\n`;
  const fleet = await startFleet('one node', {
    mqtt: `${EVENTS}\nsilent_after = { "*" = "1s" }`,
    toml: rule('*', 'read', 'presence/{device}/silence') + sink,
  });
  const ann = await (await fleet.person('acme')).connect();
  await ann.subscribeAsync('presence/+/silence', { qos: 1 });
  for (const name of ['b-1', 'a-1'])
    await (await fleet.device(name)).publishAsync(`readings/${name}`, '1', { qos: 1 });
  const silent = async () => (await check().then(() => fleet.api('mqtt/devices'))).body.totals.silent;
  const eventTopics = async () =>
    (await fleet.api('mqtt/last-values?filter=presence/%2B/silence')).body.items.map(({ topic }) => topic);
  await expect.poll(silent, POLL).toBe(2);
  expect(await eventTopics()).toEqual(['presence/a-1/silence', 'presence/b-1/silence']);
  await expect
    .poll(() => ann.received, POLL)
    .toEqual([expect.stringMatching(/^presence\/a-1\/silence .*silence-started/)]);
  const started = expect.stringContaining('silence-started');
  await expect.poll(() => webhook.values, POLL).toEqual([started, started]);

  expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
  expect(await silent()).toBe(2);
  expect(await eventTopics()).toEqual(['presence/b-1/silence']);
}, 120_000);
