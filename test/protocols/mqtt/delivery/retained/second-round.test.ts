// Retained messages for a session whose older messages wait in a failed partition.
import { describe, expect, it, vi } from 'vitest';
import { type Connected, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping } from '../../sessions/persistence/sessions-fixture.ts';

const MOVED = {
  match: 'settings',
  topic: 'moved',
  key: '{mqttTopic}',
  qos: 1,
  retain: 'store',
  direction: 'both',
  isolation: 'read_committed',
  replay: true,
} as const;

/** Acknowledges these messages, and checks that no other follows. */
async function expectMessages(client: Connected, ...expected: string[]): Promise<void> {
  const received: string[] = [];
  for (const _ of expected) {
    const { payload, retain, messageId, qos } = await message(client);
    received.push(`${payload}${retain ? ' retained' : ''}`);
    if (qos > 0) client.send({ cmd: 'puback', messageId: messageId! });
  }
  expect(received).toEqual(expected);
  await ping(client);
}

describe.each(['in flight', 'queued'])('with an old setting %s', (state) => {
  /** The new setting has QoS 0, so only its retained message brings it to the device. */
  async function resume({ isMoved = false } = {}) {
    const broker = await serve();
    const connect = () => broker.client(5, { clientId: 'pump', ...PERSISTENT });
    const publisher = await broker.client(5);
    const first = await connect();
    await subscribe(first, 'settings');
    if (state === 'queued') await leave(first);
    await publish(publisher, 'settings', { payload: 'old', retain: true });
    if (state === 'in flight') await message(first).then(() => leave(first));
    if (isMoved) broker.reconfigure({ mappings: [MOVED] });
    await publish(publisher, 'settings', { payload: 'new', retain: true, qos: 0 });
    await publish(publisher, 'weather', { payload: 'rain', retain: true });
    const read = vi
      .spyOn(broker.hub.topics.getOrCreate('settings').partitions[0], 'read')
      .mockResolvedValue({ refused: 'storage', message: 'offline' });
    const device = await connect();
    await subscribe(device, 'settings', 'weather');
    const repair = () => {
      read.mockRestore();
      broker.hub.clock.advance(1000);
    };
    return { broker, connect, device, publisher, repair };
  }

  it('sends other topics at once, and the new setting after the old one', async () => {
    const { device, publisher, repair } = await resume();
    await expectMessages(device, 'rain retained');
    await publish(publisher, 'weather', { payload: 'sun' });
    await expectMessages(device, 'sun');
    repair();
    await expectMessages(device, 'old', 'new retained');
  });

  it('repeats a new setting that came from another partition', async () => {
    const { device, repair } = await resume({ isMoved: true });
    await expectMessages(device, 'new retained', 'rain retained');
    repair();
    await expectMessages(device, 'old', 'new retained');
  });

  it.each(['reconnect', 'restart'])('still sends the new setting after a %s', async (event) => {
    const { broker, connect, device, repair } = await resume();
    await expectMessages(device, 'rain retained');
    await leave(device);
    await broker.expectAlive();
    repair();
    const next = await (event === 'restart' ? (await crash(broker))('pump') : connect());
    await expectMessages(next, 'old', 'new retained', 'rain retained');
  });
});
