// A greedy user against the limits on MQTT state: retained messages, subscriptions, groups, sessions and wills.
import { expect, it } from 'vitest';
import { connectMany, MqttSocket, QUOTA_EXCEEDED, times } from './harness/mqtt-socket.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const persistent = (clientId: string) => ({
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 600 },
});

it('stores 48,500 retained messages of 128 levels, and refuses more when their memory is used', async () => {
  const hub = await startLimitedHub();
  const greedy = await MqttSocket.connect(hub, 'greedy');
  const deep = times(48_500, (index) => `greedy/${index}${'/a'.repeat(126)}`);
  expect(new Set(await greedy.publish(deep, 'x', true))).toEqual(new Set([0]));
  const long = times(500, (index) => `greedy/${index}/${'x'.repeat(60_000)}`);
  expect((await greedy.publish(long, 'x', true)).at(-1)).toBe(QUOTA_EXCEEDED);
  const ordinary = await MqttSocket.connect(hub, 'ordinary');
  expect(await ordinary.publish(['ordinary/state'], 'x', true)).toEqual([0]);
  await ordinary.subscribe(['ordinary/+']);
  expect(await ordinary.next('publish')).toMatchObject({ topic: 'ordinary/state', retain: true });
  await assertOthersServed(hub);
});

it('serves others while one device works through 8,000 wildcard filters, and gives it every message', async () => {
  const hub = await startLimitedHub();
  const greedy = await MqttSocket.connect(hub, 'greedy', persistent('costly'));
  const levelsOf = (bits: number) => times(13, (bit) => ((bits >> bit) & 1 ? '+' : 'a')).join('/');
  const filters = times(8000, (index) => `greedy/${levelsOf(index)}${'/a'.repeat(113)}/+`);
  expect(new Set(await greedy.subscribe(filters, 1))).toEqual(new Set([1]));
  const topics = times(150, (index) => `greedy${'/a'.repeat(126)}/${index}`);
  const publisher = await MqttSocket.connect(hub, 'greedy');
  const ordinary = await MqttSocket.connect(hub, 'ordinary');
  await ordinary.subscribe(['ordinary/#']);
  await publisher.publish(topics);
  const received: unknown[] = [];
  const receiving = (async () => {
    for (const _ of topics) received.push((await greedy.next('publish'))?.topic);
  })();
  // QoS 0, because waiting for a PUBACK would skip a delivery that precedes it.
  ordinary.send({ cmd: 'publish', topic: 'ordinary/later', payload: 'x', qos: 0, retain: false, dup: false });
  await ordinary.next('publish');
  expect(received.length).toBeLessThan(topics.length / 2);
  await assertOthersServed(hub);
  await receiving;
  expect(received).toEqual(topics);
});

it('refuses subscriptions and shared groups beyond the share of one user', async () => {
  const hub = await startLimitedHub();
  const greedy = await MqttSocket.connect(hub, 'greedy');
  const groups = await greedy.subscribe(times(1000, (index) => `$share/g${index}/greedy/a`));
  expect(groups.indexOf(QUOTA_EXCEEDED)).toBe(900);
  const deep = times(9000, (index) => `greedy/${index}${'/a'.repeat(126)}`);
  expect((await greedy.subscribe(deep)).at(-1)).toBe(QUOTA_EXCEEDED);
  const ordinary = await MqttSocket.connect(hub, 'ordinary');
  expect(await ordinary.subscribe(['$share/g/ordinary/a'])).toEqual([0]);
  await assertOthersServed(hub);
});

it('refuses sessions and wills beyond the share of one user', async () => {
  const hub = await startLimitedHub('[mqtt]\nsessions_max = 100');
  const sessions = await connectMany(hub, 100, (index) => persistent(`greedy-${index}`));
  expect(sessions.filter(({ connack }) => connack?.reasonCode === QUOTA_EXCEEDED)).toHaveLength(10);
  const will = (user: string) => ({ will: { topic: `${user}/will`, payload: Buffer.alloc(60_000) } });
  const withWills = await connectMany(hub, 600, () => will('greedy'));
  expect(withWills.at(-1)?.connack?.reasonCode).toBe(QUOTA_EXCEEDED);
  const ordinary = await MqttSocket.connect(hub, 'ordinary', {
    ...persistent('ordinary'),
    ...will('ordinary'),
  });
  expect(ordinary.connack?.reasonCode).toBe(0);
  await assertOthersServed(hub);
});
