// Each node remembers only its own latest outcomes, and `devices messages` merges them.
import { expect, it, onTestFinished } from 'vitest';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import { leave, message, ping } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

it('does not turn an acknowledged message back into a sent one', async () => {
  const nodes = await RoamingCluster.start();
  onTestFinished(() => nodes.cluster.stop());
  const { id, topic, first, second } = nodes.newClient();
  const oldestState = async () => {
    const response = await fetch(`${nodes.cluster.node(1).adminUrl}/api/v1/mqtt/devices/${id}/messages`);
    return (await response.json()).deliveries.at(-1).state;
  };
  let device = await nodes.connect(first, id);
  const acknowledge = async () => {
    device.send({ cmd: 'puback', messageId: (await message(device)).messageId! });
    await ping(device);
  };
  await subscribe(device, { topic, qos: 1 });
  await nodes.publish(second, topic, 'first');
  await message(device);
  await leave(device);
  expect(await oldestState()).toBe('sent');

  device = await nodes.connect(second, id);
  await acknowledge();
  expect(await oldestState()).toBe('acknowledged');
  // The message first leaves the second node's memory, and then the newest matches.
  for (const count of [17, 10]) {
    for (let index = 0; index < count; index++) await nodes.publish(second, topic, 'later').then(acknowledge);
    expect(await oldestState()).toBe('unknown');
  }
});
