// `queue_age_max` after a fast clock has left the arrival stamps hours ahead of the time.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { SkippingClock } from '../../helpers/clocks.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { startHub, type TestHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connect, subscribe } from '../../helpers/mqtt-operations.ts';
import { produceTo } from '../../protocols/mapping/hub-fixture.ts';
import { leave, message, PERSISTENT } from '../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';

const AHEAD_MS = 2 * 3_600_000;
const AGE_MAX_MS = 30_000;
const TOML = `[mqtt]\nqueue_age_max = "${AGE_MAX_MS}ms"\n[[topic]]\nname = "commands"\npartitions = 3\n`;
const CLUSTER = {
  toml: `[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n${TOML}`,
  settings: ['cluster.suspect_after=60s', 'cluster.lease_ttl=30s'],
};

const resume = ({ mqttPort }: TestHub) => connect(mqttPort, { clientId: 'door', ...PERSISTENT });
const command = ({ kafkaPort }: TestHub, value: string) =>
  expect(produceTo(kafkaPort, { topic: 'commands', key: 'commands/door' }, value)).resolves.toBe(0);

async function openSession(hub: TestHub): Promise<void> {
  const door = await resume(hub);
  await subscribe(door, { topic: 'commands/door', qos: 1 });
  await leave(door);
}

async function queueCommands(hub: TestHub, clock: SkippingClock): Promise<void> {
  expect(hub.broker.hub.arrivals.latest / 2048 - clock.now()).toBeGreaterThan(AHEAD_MS / 2);
  await command(hub, 'outdated');
  // In steps, so that the nodes renew their leases.
  for (let skippedMs = 0; skippedMs <= AGE_MAX_MS + 1000; skippedMs += 500) {
    clock.skip(500);
    await sleep(10);
  }
  await command(hub, 'fresh');
}

async function expectOnlyFresh(hub: TestHub): Promise<void> {
  const door = await resume(hub);
  expect(String((await message(door)).payload)).toBe('fresh');
  await leave(door);
}

it.each([false, true])('drops old commands once the clock is corrected (restart: %s)', async (restarts) => {
  const { path, remove } = temporaryDirectory();
  const clock = Object.assign(new SkippingClock(), { skewMs: AHEAD_MS });
  let hub = await startHub(path, TOML, { clock });
  onTestFinished(() => hub.stop().finally(remove));
  await openSession(hub);
  await command(hub, 'sent under the wrong clock');
  clock.skewMs = 0;
  hub.broker.hub.clock.guard!.accept();
  await queueCommands(hub, clock);
  if (restarts) hub = await hub.stop().then(() => startHub(path, TOML, { clock }));
  await expectOnlyFresh(hub);
});

it('drops old commands once the clocks of three nodes are corrected', async () => {
  const clock = Object.assign(new SkippingClock(), { skewMs: AHEAD_MS });
  const cluster = await startCluster({ ...CLUSTER, clock });
  onTestFinished(() => cluster.stop());
  await openSession(cluster.node(1));
  clock.skewMs = 0;
  const guards = cluster.nodes.map(({ broker }) => broker.hub.clock.guard!);
  await expect.poll(() => guards.map((guard) => guard.status().state)).toEqual(Array(3).fill('behind'));
  for (const guard of guards) guard.accept();
  // A node takes the stamps before its first measurement of their lead for recent ones.
  const { arrivals } = cluster.leaderOf('commands').broker.hub;
  for (const { broker } of cluster.nodes) arrivals.observe(broker.hub.arrivals.next());
  await queueCommands(cluster.leaderOf('commands'), clock);
  await expectOnlyFresh(cluster.node(2));
});

it('drops old commands after another node has started two hours ahead', async () => {
  const clock = new SkippingClock();
  const cluster = await startCluster({ ...CLUSTER, clock });
  onTestFinished(() => cluster.stop());
  await openSession(cluster.node(1));
  await cluster.node(3).stop();
  await cluster.start(3, cluster.configOf(3), Object.assign(new SkippingClock(), { skewMs: AHEAD_MS }));
  await cluster.settled();
  await cluster.node(3).stop();
  await cluster.settled();
  await queueCommands(cluster.leaderOf('commands'), clock);
  await expectOnlyFresh(cluster.node(2));
});
