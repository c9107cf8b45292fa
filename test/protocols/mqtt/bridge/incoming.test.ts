// Bridges that other brokers open to the hub, as Mosquitto does by default.
import { expect, it } from 'vitest';
import { publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { serve } from '../front-end-fixture.ts';
import { message, ping } from '../sessions/persistence/sessions-fixture.ts';

const STATE = '$SYS/broker/connection/edge.up/state';
const BRIDGE = {
  bridgeMode: true,
  clean: false,
  will: { topic: STATE, payload: Buffer.from('0'), qos: 1, retain: true },
} as const;

it.each([3, 4] as const)('protocol level 0x8%i implies No Local and Retain As Published', async (version) => {
  const { client } = await serve();
  const bridge = await client(version, BRIDGE);
  await subscribe(bridge, 'edge/#');
  await subscribe(bridge, '$share/group/jobs');
  bridge.send(publishPacket('edge/a', { payload: 'own', messageId: 7 }));
  await bridge.expect('puback');
  (await client(4)).send(publishPacket('edge/a', { payload: 'other', retain: true }));
  expect(await message(bridge)).toMatchObject({ payload: Buffer.from('other'), retain: true });
});

it("retains a bridge's state and publishes its will", async () => {
  const { client } = await serve();
  const [bridge, monitor] = [await client(4, BRIDGE), await client(4)];
  bridge.send(publishPacket(STATE, { payload: '1', retain: true }));
  await bridge.expect('puback');
  await subscribe(monitor, { topic: '$SYS/broker/connection/#', qos: 0 });
  expect(await message(monitor)).toMatchObject({ topic: STATE, payload: Buffer.from('1'), retain: true });
  bridge.socket.destroy();
  expect(await message(monitor)).toMatchObject({ topic: STATE, payload: Buffer.from('0') });
});

it('keeps a bridge connected that may not publish its state', async () => {
  const { client, frontEnd } = await serve({}, 10, {}, { authorizePublish: () => 0x87 });
  const bridge = await client(4, BRIDGE);
  bridge.send(publishPacket(STATE, { payload: '1', retain: true }));
  await bridge.expect('puback');
  await ping(bridge);
  expect([frontEnd.retained.count, frontEnd.counters.publishesRefused]).toEqual([0, 1]);
});

it('treats a client ID that starts with $bridge/ like any other if no such bridge is configured', async () => {
  const { client } = await serve({ sessionsMax: 1 });
  const connect = async (clientId: string) =>
    (await client(5, { clientId, properties: { sessionExpiryInterval: 60 } })).connack.reasonCode;
  expect([await connect('$bridge/a'), await connect('$bridge/b')]).toEqual([0, 0x97]);
});
