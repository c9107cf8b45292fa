// Requests that need a state table which cannot be written get no final code, and no quick disconnect.
import { expect, it } from 'vitest';
import { publishPacket } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

const FULL = { refused: 'disk-full', message: 'the disk is full' } as const;

it('delays the repeated refusals of a CONNECT', async () => {
  const { hub, client, frontEnd } = await serve();
  const connect = () => client(4, { clientId: 'device', clean: false });
  hub.stateLog('__mqtt_sessions').rejection = FULL;
  for (let count = 0; count < 3; count++) await expect(connect()).rejects.toThrow('the connection ended');
  const refused = expect(connect()).rejects.toThrow('the connection ended');
  await untilTrue(() => frontEnd.counters.received[1] === 4);
  await client(4);
  expect(frontEnd.counters.connectionsRefused).toBe(3);
  hub.clock.advance(4000);
  await refused;
  hub.stateLog('__mqtt_sessions').rejection = undefined;
  expect((await connect()).connack).toMatchObject({ returnCode: 0 });
});

it.each([
  [
    'a shared subscription',
    '__mqtt_sessions',
    { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$share/g/t', qos: 1 }] },
  ],
  [
    'a retained publish',
    '__mqtt_retained',
    publishPacket('t', { messageId: 1, payload: 'on', retain: true }),
  ],
])('leaves %s unanswered, serves the client meanwhile, and then closes', async (_label, table, packet) => {
  const { hub, client } = await serve();
  const [partition] = hub.topics.getOrCreate('t').partitions;
  const device = await client(5, { clientId: 'device', properties: { sessionExpiryInterval: 60 } });
  hub.stateLog(table).rejection = FULL;
  device.send(packet);
  for (let second = 0; second < 4; second++) {
    device.send({ cmd: 'pingreq' });
    await device.expect('pingresp');
    hub.clock.advance(1000);
  }
  hub.clock.advance(10_000);
  expect(await device.end()).toEqual([]);
  expect(partition.logEndOffset).toBe(packet.cmd === 'publish' ? 1 : 0);
});

it('stores a QoS 2 message once if its release cannot be written, and completes the repeated PUBREL', async () => {
  const { hub, client } = await serve();
  const [partition] = hub.topics.getOrCreate('t').partitions;
  const session = { clientId: 'device', clean: false, properties: { sessionExpiryInterval: 60 } };
  const device = await client(5, session);
  device.send(publishPacket('t', { qos: 2, messageId: 1 }));
  await device.expect('pubrec');
  hub.stateLog('__mqtt_sessions').rejection = FULL;
  device.send({ cmd: 'pubrel', messageId: 1 });
  expect(await device.end()).toEqual([]);
  hub.stateLog('__mqtt_sessions').rejection = undefined;

  const resumed = await client(5, session);
  resumed.send({ cmd: 'pubrel', messageId: 1 });
  expect(await resumed.expect('pubcomp')).toMatchObject({ messageId: 1, reasonCode: 0x92 });
  expect(partition.logEndOffset).toBe(1);
  resumed.send(publishPacket('t', { qos: 2, messageId: 1 }));
  await resumed.expect('pubrec');
  expect(partition.logEndOffset).toBe(2);
});
