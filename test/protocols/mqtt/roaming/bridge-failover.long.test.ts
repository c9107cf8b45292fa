import { expect, it, onTestFinished, vi } from 'vitest';
import type { Clock } from '../../../../storage/index.ts';
import { PacedClock } from '../../../helpers/clocks.ts';
import type { TestNode } from '../../../helpers/cluster.ts';
import { mqttJsOn } from '../../../helpers/mqtt-clients.ts';
import { connectPacket, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { startPoorLink } from '../../../helpers/poor-link.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { startSecureHub } from '../../../helpers/secure-hub.ts';
import { StallFreeClock } from '../../../helpers/stall-free-clock.ts';
import { message } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

// Each test also starts four hubs.
vi.setConfig({ testTimeout: 60_000 });

async function startBridgedCluster(clock: Clock = new StallFreeClock()) {
  const listener = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"';
  const remote = await startSecureHub(listener, { clock });
  onTestFinished(() => remote.stop());
  const link = await startPoorLink(remote.port('mqtt'));
  onTestFinished(link.close);
  const url = `mqtt://127.0.0.1:${link.port}`;
  const site = await RoamingCluster.start({
    clock,
    toml: `[[bridge]]\nname = "cloud"\nurl = "${url}"\nout = ["t/up"]\nin = ["t/down"]`,
  });
  onTestFinished(() => site.cluster.stop());
  const running = async () => {
    const views = await Promise.all(site.cluster.nodes.map(({ broker }) => broker.messaging!.bridges.list()));
    return views.flat().filter(({ nodeId }) => nodeId !== undefined);
  };
  const owner = site.hub(1).cluster.coordinatorOf('session', '$bridge/cloud');
  const survivor = (owner % 3) + 1;
  await expect.poll(running, { timeout: 10_000 }).toMatchObject([{ nodeId: owner, state: 'connected' }]);
  return { remote, link, site, running, owner, survivor };
}

it('runs a bridge on one node, and continues in both directions on another', async () => {
  const { remote, site, running, owner, survivor } = await startBridgedCluster();
  const response = await fetch(`${site.cluster.node(survivor).adminUrl}/api/v1/mqtt/bridges`);
  expect(await response.json()).toMatchObject({ items: [{ nodeId: owner, state: 'connected' }] });
  expect((await site.connect(survivor, '$bridge/cloud')).connack.reasonCode).toBe(0x85);

  const raw = await rawMqtt(remote.port('mqtt'), 5);
  raw.send(connectPacket(5, { clientId: 'cloud' }));
  const cloud = Object.assign(raw, { connack: await raw.expect('connack') });
  await subscribe(cloud, { topic: 't/up', qos: 0 });
  const device = await site.watch(survivor, 't/down');
  await site.publish(survivor, 't/up', 'before');
  expect(String((await message(cloud)).payload)).toBe('before');

  site.cluster.kill(owner);
  cloud.send(publishPacket('t/down', { payload: 'command', messageId: 7 }));
  await site.publish(survivor, 't/up', 'during');
  expect(await device.next()).toBe('command');
  await expect
    .poll(() => cloud.received, { timeout: 10_000 })
    .toContainEqual(expect.objectContaining({ payload: Buffer.from('during') }));
  expect(await running()).toMatchObject([{ state: 'connected' }]);
});

it('carries QoS 2 once in both directions through cuts and a failover', async () => {
  const { remote, link, site, owner, survivor } = await startBridgedCluster();
  const numbers = Array.from({ length: 300 }, (_, index) => `${index}`);
  const join = async (port: number, topic: string) => {
    const client = await mqttJsOn(port, 5);
    onTestFinished(() => client.endAsync(true));
    const received: string[] = [];
    client.on('message', (_topic, payload) => received.push(String(payload)));
    await client.subscribeAsync(topic, { qos: 2 });
    return { client, received };
  };
  const cloud = await join(remote.port('mqtt'), 't/up');
  const device = await join(site.cluster.node(survivor).mqttPort, 't/down');
  link.isDown = true;
  link.cut();
  await Promise.all(
    numbers.flatMap((number) => [
      cloud.client.publishAsync('t/down', number, { qos: 2 }),
      device.client.publishAsync('t/up', number, { qos: 2 }),
    ]),
  );
  // Both faults come when a record is stored and its exchange is still open.
  cloud.client.once('message', () => link.cut());
  device.client.on('message', () => device.received.length === 150 && site.cluster.kill(owner));
  link.isDown = false;
  for (const { received } of [cloud, device])
    await expect.poll(() => received, { timeout: 40_000 }).toContain(numbers.at(-1));
  await cloud.client.publishAsync('t/down', 'end', { qos: 2 });
  await device.client.publishAsync('t/up', 'end', { qos: 2 });
  for (const { received } of [cloud, device]) {
    await expect.poll(() => received, { timeout: 20_000 }).toContain('end');
    expect(received).toEqual([...numbers, 'end']);
  }
});

it('resets a bridge through a node that does not run it', async () => {
  const { site, running, survivor } = await startBridgedCluster();
  await site.publish(survivor, 't/up', 'twice');
  await expect.poll(running, { timeout: 10_000 }).toMatchObject([{ sent: 1 }]);
  const response = await fetch(`${site.cluster.node(survivor).adminUrl}/api/v1/mqtt/bridges/cloud:reset`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ to: 'earliest' }),
  });
  expect(await response.json()).toMatchObject({ name: 'cloud', dryRun: false });
  await expect.poll(running, { timeout: 10_000 }).toMatchObject([{ sent: 2 }]);
});

/** Drives the shutdown's limits, which use real time, from the clock that times the waits within them. */
async function stopOnClock(node: TestNode, clock: Clock): Promise<void> {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const tick = () => {
    vi.advanceTimersByTime(10);
    timer = clock.setTimer(10, tick);
  };
  let timer = clock.setTimer(10, tick);
  await node.stop().finally(() => {
    timer.cancel();
    vi.useRealTimers();
  });
}

it("stops the bridge's node cleanly when too few replicas remain to store its session", async () => {
  const clock = new PacedClock(1);
  onTestFinished(() => clock.stop());
  const { site, owner, survivor } = await startBridgedCluster(clock);
  site.cluster.kill((survivor % 3) + 1);
  await site.cluster.settled();
  const node = site.cluster.node(owner);
  await stopOnClock(node, clock);
  expect(node.logged.filter((line) => /stop-incomplete.*mqtt/.test(line))).toEqual([]);
});
