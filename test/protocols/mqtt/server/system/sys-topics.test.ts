import { describe, expect, it } from 'vitest';
import {
  droppedByReason,
  messagesDropped,
  newCounters,
  packetsSent,
} from '../../../../../protocols/mqtt/counters.ts';
import { LoadAverages } from '../../../../../protocols/mqtt/server/system/sys-load.ts';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

const textOf = ({
  topic,
  payload,
  qos,
  retain,
}: {
  topic: string;
  payload: Buffer | string;
  qos: number;
  retain: boolean;
}) => `${topic} ${payload} ${qos} ${retain}`;

it.each([3, 4, 5] as const)(
  'publishes a $SYS value on subscribe and on change (protocol level %i)',
  async (version) => {
    const { client, hub } = await serve({ sysIntervalMs: 10_000 });
    const device = await client(version);
    await subscribe(device, { topic: '$SYS/broker/clients/connected', qos: 2 });
    expect(textOf(await device.expect('publish'))).toBe('$SYS/broker/clients/connected 1 0 true');
    hub.clock.advance(10_000);
    await client(4);
    await client(4);
    hub.clock.advance(10_000);
    const values = [await device.expect('publish'), await device.expect('publish')].map(
      (packet) => `${packet.payload}`,
    );
    expect(values).toEqual(['1', '3']);
    hub.clock.advance(10_000);
    device.send({ cmd: 'pingreq' });
    await device.expect('pingresp');
  },
);

/** The same topic names as Mosquitto. */
const NAMES = [
  ...['version', 'uptime', 'subscriptions/count', 'shared_subscriptions/count', 'retained messages/count'],
  ...['connected', 'active', 'disconnected', 'inactive', 'expired', 'total', 'maximum'].map(
    (name) => `clients/${name}`,
  ),
  ...['messages', 'bytes', 'publish/bytes'].flatMap((name) => [`${name}/received`, `${name}/sent`]),
  ...['received', 'sent', 'dropped'].map((name) => `publish/messages/${name}`),
  ...[
    ...['connections', 'sockets', 'messages/received', 'messages/sent', 'bytes/received', 'bytes/sent'],
    ...['publish/received', 'publish/sent', 'publish/dropped'],
  ].flatMap((name) => [1, 5, 15].map((minutes) => `load/${name}/${minutes}min`)),
];

it('has every name under $SYS/#, and none under #', async () => {
  const { client, hub } = await serve({ sysIntervalMs: 1000 });
  const [sysSubscriber, wildcardSubscriber] = [await client(5), await client(5)];
  await subscribe(wildcardSubscriber, { topic: '#', qos: 2 });
  await subscribe(sysSubscriber, { topic: '$SYS/#', qos: 2 });
  const topics: string[] = [];
  for (let count = 0; count < NAMES.length; count++)
    topics.push((await sysSubscriber.expect('publish')).topic);
  expect(topics.sort()).toEqual(NAMES.map((name) => `$SYS/broker/${name}`).sort());
  hub.clock.advance(5000);
  wildcardSubscriber.send({ cmd: 'pingreq' });
  await wildcardSubscriber.expect('pingresp');
});

it('publishes nothing when disabled, and rejects client publishes to $SYS', async () => {
  const { client, hub } = await serve({ sysIntervalMs: 0 });
  const device = await client(5);
  await subscribe(device, { topic: '$SYS/#', qos: 2 });
  hub.clock.advance(100_000);
  device.send({
    cmd: 'publish',
    topic: '$SYS/broker/uptime',
    payload: 'x',
    qos: 1,
    messageId: 2,
    dup: false,
    retain: true,
  });
  expect(await device.expect('puback')).toMatchObject({ reasonCode: 0x90 });
});

it('counts sent packets and bytes', async () => {
  const { client, hub, frontEnd } = await serve({ sysIntervalMs: 1000 });
  const device = await client(5);
  await subscribe(device, { topic: 'a', qos: 2 });
  device.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 1, messageId: 2, dup: false, retain: false });
  const responses = [(await device.next()).cmd, (await device.next()).cmd];
  expect(responses.sort()).toEqual(['puback', 'publish']);
  device.send({ cmd: 'pingreq' });
  await device.expect('pingresp');
  // CONNACK, SUBACK, PUBACK, PINGRESP.
  expect(frontEnd.counters).toMatchObject({ messagesDelivered: 1, socketsOpened: 1 });
  expect(packetsSent(frontEnd.counters)).toBe(5);
  hub.clock.advance(1000);
  await subscribe(device, { topic: '$SYS/broker/messages/sent', qos: 2 });
  expect(`${(await device.expect('publish')).payload}`).toBe('6'); // includes the second SUBACK
  await subscribe(device, { topic: '$SYS/broker/bytes/sent', qos: 2 });
  const bytes = Number((await device.expect('publish')).payload);
  expect(bytes).toBeGreaterThanOrEqual(40);
  expect(bytes).toBeLessThanOrEqual(device.socket.bytesRead);
});

it('counts payload bytes and the members of shared subscriptions', async () => {
  const { client } = await serve({ sysIntervalMs: 1000 });
  const [device, plain, member, watcher] = [
    await client(5),
    await client(5),
    await client(5),
    await client(5),
  ];
  const read = async (name: string) => {
    await subscribe(watcher, { topic: `$SYS/broker/${name}`, qos: 0 });
    return Number((await watcher.expect('publish')).payload);
  };
  await subscribe(plain, { topic: 'a', qos: 0 });
  for (const topic of ['$share/g/a', '$share/g/b']) await subscribe(member, { topic, qos: 0 });
  await subscribe(plain, { topic: '$share/g/b', qos: 0 });
  device.send({
    cmd: 'publish',
    topic: 'a',
    payload: '21.5',
    qos: 1,
    messageId: 2,
    dup: false,
    retain: false,
  });
  for (const subscriber of [plain, member]) await subscriber.expect('publish');
  expect(await read('publish/bytes/sent')).toBe(8);
  expect(await read('publish/bytes/received')).toBe(4);
  expect(await read('shared_subscriptions/count')).toBe(3);
});

it('includes every drop reason in the dropped total', () => {
  const names = Object.keys(newCounters()).filter((name) => /^dropped[A-Z]/.test(name));
  const counters = {
    ...newCounters(),
    ...Object.fromEntries(names.map((name, index) => [name, 2 ** index])),
  };
  expect(names).toHaveLength(Object.keys(droppedByReason(counters)).length);
  expect(messagesDropped(counters)).toBe(2 ** names.length - 1);
});

it('counts offline sessions beside connected clients of every kind', async () => {
  const { client } = await serve({ sysIntervalMs: 1000 });
  const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } };
  await client(5, { ...persistent, clientId: 'present' });
  await client(5, { will: { topic: 'status/a', payload: Buffer.from('offline'), qos: 1, retain: false } });
  const away = await client(5, { ...persistent, clientId: 'away' });
  away.send({ cmd: 'disconnect' });
  await away.end();
  const watcher = await client(5);
  const read = async (name: string) => {
    await subscribe(watcher, { topic: `$SYS/broker/clients/${name}`, qos: 0 });
    return Number((await watcher.expect('publish')).payload);
  };
  await expect.poll(() => read('disconnected')).toBe(1);
  expect([await read('inactive'), await read('connected'), await read('total')]).toEqual([1, 3, 4]);
});

it('counts a session that expires', async () => {
  const { client, hub } = await serve({ sysIntervalMs: 1000 });
  const device = await client(5, { clean: false, properties: { sessionExpiryInterval: 10 } });
  device.send({ cmd: 'disconnect' });
  await device.end();
  const watcher = await client(5);
  await subscribe(watcher, { topic: '$SYS/broker/clients/expired', qos: 2 });
  expect(`${(await watcher.expect('publish')).payload}`).toBe('0');
  hub.clock.advance(11_000);
  await untilTrue(() => {
    hub.clock.advance(1000);
    return watcher.received.some((packet) => packet.cmd === 'publish' && `${packet.payload}` === '1');
  });
});

describe('a load average', () => {
  const valuesOf = (loads: LoadAverages) =>
    Object.fromEntries([...loads.values()].map(([name, read]) => [name, read()]));

  it('converges on the per-minute rate, faster with a shorter window', () => {
    let count = 0;
    const loads = new LoadAverages({ sent: () => count }, 0);
    for (let second = 10; second <= 60; second += 10) {
      count += 20;
      loads.update(second * 1000);
    }
    const values = valuesOf(loads);
    expect(Number(values['sent/1min'])).toBeCloseTo(120 * (1 - Math.exp(-1)), 1);
    expect(Number(values['sent/15min'])).toBeCloseTo(120 * (1 - Math.exp(-1 / 15)), 1);
    loads.update(3_600_000);
    expect(Number(valuesOf(loads)['sent/1min'])).toBeLessThan(3);
  });
});
