// The facts about a device and its commands stay true through restarts and removals.
import { afterAll, expect, it } from 'vitest';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, subscribe } from '../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import {
  addDevices,
  allow,
  call,
  connectDevice,
  FLEET_SETTINGS,
  FLEET_TOML,
  loginOf,
  PASSWORD,
  send,
  take,
} from './fleet-fixture.ts';

const directory = temporaryDirectory();
const start = () => startHub(directory.path, FLEET_TOML, {}, FLEET_SETTINGS);
let node = await start();
afterAll(async () => {
  await node.stop();
  directory.remove();
});

const show = (name) => call(node, 'admin', `mqtt/devices/${name}`);
const change = async (action, ...names) =>
  expect(
    await call(node, 'admin', `device-logins:${action}`, { devices: names.map((name) => ({ name })) }),
  ).toMatchObject({ status: 200 });

async function refuse(name) {
  const { connack } = await connect(node.mqttPort, { ...loginOf(name), password: Buffer.from('wrong') });
  expect(connack.reasonCode).toBe(0x86);
}

async function restart() {
  await node.stop();
  node = await start();
}

async function loseConnection(name) {
  (await connectDevice(node, name)).socket.destroy();
  await expect.poll(() => show(name)).toMatchObject({ connected: false });
}

it('keeps refusals, warnings and counts through a restart', async () => {
  await addDevices(node, 'flapping', 'unused');
  for (let count = 0; count < 3; count++) await loseConnection('flapping');
  for (const name of ['flapping', 'flapping', 'unused', 'invented']) await refuse(name);
  const before = await Promise.all(['flapping', 'unused'].map(show));
  expect(before).toMatchObject([
    { warnings: ['flapping', 'refused'], reconnects: 2, counters: { connects: 3, refusals: 2 } },
    { warnings: ['refused'], neverConnected: true, connections: [], counters: { connects: 0, refusals: 1 } },
  ]);
  await restart();
  expect(await Promise.all(['flapping', 'unused'].map(show))).toEqual(before);
  expect(await show('invented')).toMatchObject({ status: 404 });
});

it('writes nothing for a refusal that repeats the previous one', async () => {
  const records = () =>
    node.broker.hub.topics.get('__mqtt_sessions').partitions.reduce((sum, log) => sum + log.logEndOffset, 0);
  await addDevices(node, 'stubborn', 'marker');
  const before = records();
  await refuse('stubborn');
  await untilTrue(() => records() > before);
  for (let count = 0; count < 5; count++) await refuse('stubborn');
  const repeated = records();
  await refuse('marker');
  await untilTrue(() => records() > repeated);
  // A period of five minutes may have begun meanwhile.
  expect(records() - before).toBeLessThanOrEqual(3);
});

it('keeps the connections of a removed device until its name is unblocked', async () => {
  await addDevices(node, 'stolen');
  await loseConnection('stolen');
  await connectDevice(node, 'stolen');
  await change('remove', 'stolen');
  await restart();
  expect(await show('stolen')).toMatchObject({
    removedAtMs: expect.any(Number),
    connections: [{ address: '127.0.0.1' }, { address: '127.0.0.1' }],
  });
  expect((await call(node, 'admin', 'mqtt/devices?search=stolen')).items).toEqual([]);
  await change('unblock', 'stolen');
  await expect.poll(() => show('stolen')).toMatchObject({ status: 404 });
});

it.each(['@all', '@north'])('counts the devices that were removed after a command to %s', async (to) => {
  const [done, queued, sessionless, other, late] = ['a', 'b', 'c', 'd', 'e'].map(
    (name) => name + to.slice(1),
  );
  await addDevices(node, done, queued, sessionless, other);
  for (const name of [done, queued, sessionless]) await allow(node, name, 'read', 'commands/@north/#');
  const device = await connectDevice(node, done, '@north');
  (await connectDevice(node, queued, '@north')).socket.destroy();
  (await connect(node.mqttPort, { ...loginOf(sessionless), clean: true, properties: {} })).socket.destroy();
  await expect.poll(() => show(sessionless)).toMatchObject({ connected: false, persistent: false });
  await expect.poll(() => show(queued)).toMatchObject({ connected: false });
  const { id, counts } = await send(node, to);
  await take(device);
  const result = (query = '') => call(node, 'backend', `commands/${id}${query}`);
  await expect.poll(() => result()).toMatchObject({ counts: { acknowledged: 1 } });
  await addDevices(node, late);
  await allow(node, late, 'read', 'commands/@north/#');
  await change('remove', done, queued, sessionless, other, late);
  const dropped = to === '@all' ? [queued, sessionless, other] : [queued, sessionless];
  const after = await result(to === '@all' ? '' : '?waitMs=60000');
  expect(after.counts).toEqual({
    ...counts,
    acknowledged: 1,
    dropped: dropped.length,
    waiting: counts.waiting + counts.acknowledged - 1 - dropped.length,
  });
  expect(after.missing.filter(({ outcome }) => outcome === 'dropped')).toMatchObject(
    dropped.map((clientId) => ({ clientId, reason: 'session-deleted' })),
  );
});

it("marks the hub's own subscriptions, and lists no broadcast from before the addition", async () => {
  await send(node, '@all', { payload: 'old' });
  await addDevices(node, 'new');
  await send(node, 'new', { payload: 'own' });
  const device = await connect(node.mqttPort, loginOf('new'));
  const prepared = async () => (await show('new')).subscriptions.map((each) => each.prepared);
  expect(await prepared()).toEqual([true, true]);
  const { deliveries } = await call(node, 'admin', 'mqtt/devices/new/messages?direction=to-device');
  expect(deliveries.map(({ mqttTopic }) => mqttTopic)).toEqual(['commands/new']);
  await subscribe(device, 'commands/new/#', 'commands/@all/#');
  expect(await prepared()).toEqual([undefined, undefined]);
});

it('still counts and lists a dropped broadcast after the removal is undone', async () => {
  await addDevices(node, 'mistaken');
  const { id, counts } = await send(node, '@all', { payload: 'missed' });
  await change('remove', 'mistaken');
  await addDevices(node, 'younger');
  await change('remove', 'younger');
  const devices = ['mistaken', 'younger'].map((name) => ({ name, password: PASSWORD }));
  await call(node, 'admin', 'device-logins:readmit', { devices, removedSinceMs: 0 });
  await restart();
  expect(await show('mistaken')).toHaveProperty('addedAtMs');
  const result = await call(node, 'backend', `commands/${id}`);
  expect(result.counts).toEqual({ ...counts, dropped: 1, waiting: counts.waiting - 1 });
  const { deliveries } = await call(node, 'admin', 'mqtt/devices/mistaken/messages?direction=to-device');
  expect(deliveries).toMatchObject([{ receiptId: id, state: 'dropped' }]);
});
