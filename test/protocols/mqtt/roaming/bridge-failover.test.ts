import { expect, it, onTestFinished } from 'vitest';
import { connectPacket, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { startSecureHub } from '../../../helpers/secure-hub.ts';
import { message } from '../persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

async function startBridgedCluster() {
  const remote = await startSecureHub('[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"');
  onTestFinished(() => remote.stop());
  const url = `mqtt://127.0.0.1:${remote.port('mqtt')}`;
  const site = await RoamingCluster.start({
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
  return { remote, site, running, owner, survivor };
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

it("stops the bridge's node cleanly when too few replicas remain to store its session", async () => {
  const { site, owner, survivor } = await startBridgedCluster();
  site.cluster.kill((survivor % 3) + 1);
  await site.cluster.settled();
  const node = site.cluster.node(owner);
  await node.stop();
  expect(node.logged.filter((line) => /stop-incomplete.*mqtt/.test(line))).toEqual([]);
});
