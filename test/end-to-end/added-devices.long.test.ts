import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LastValues } from '../../protocols/mqtt/delivery/last/last-values.ts';
import { LOST_LINKS_MAX, NEXT_SUBSCRIBE_WAIT_MS } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import { HeldCommands } from '../../protocols/mqtt/fleet/commands/held-commands.ts';
import { SessionStore } from '../../protocols/mqtt/sessions/persistence/session-store.ts';
import { HELD_MAX } from '../../protocols/mqtt/sessions/state-records/held-record.ts';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { connectPacket, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { startSecureHub, TEST_ACTOR } from '../helpers/secure-hub.ts';
import { newDirectory, spyOn, succeed } from '../src/backup/points/fixture.ts';
import { crashImageOf, expectCommands, Fleet, loginOf, POLL, startFleet, tomlOf } from './added-fleet.ts';

const NOT_AUTHORIZED = 0x87;

/** Leaves a device that waits, one that has discarded its queue, and a removed one. */
async function writeStates(fleet: Fleet, prefix: string): Promise<void> {
  await fleet.add(`${prefix}-boxed`, `${prefix}-clean`, `${prefix}-gone`);
  for (const kind of ['boxed', 'clean']) await fleet.command(`${prefix}-${kind}`, 'setup');
  await fleet.leave(await fleet.logIn(`${prefix}-clean`, { clean: true }), `${prefix}-clean`);
  await publish(await fleet.logIn(`${prefix}-gone`), `status/${prefix}-gone`, { retain: true });
  await fleet.remove(`${prefix}-gone`);
}

async function expectStates(fleet: Fleet, prefix: string): Promise<void> {
  await fleet.settle(`${prefix}-boxed`, `${prefix}-clean`, `${prefix}-gone`);
  expect((await fleet.get(`mqtt/devices?search=${prefix}-`)).items).toMatchObject([
    { clientId: `${prefix}-boxed`, neverConnected: true, queued: 1 },
    { clientId: `${prefix}-clean`, neverConnected: false, persistent: false },
  ]);
  expect((await fleet.get(`mqtt/retained?filter=status/${prefix}-gone`)).items).toEqual([]);
  const device = await fleet.logIn(`${prefix}-boxed`);
  expect(device.connack.sessionPresent).toBe(false);
  await subscribe(device, `commands/${prefix}-boxed`);
  await expectCommands(device, 'setup');
}

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  let fleet: Fleet;
  let cluster: TestCluster;
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(tomlOf());
      [fleet, stop] = [new Fleet(() => [hub.broker]), hub.stop];
    } else {
      cluster = await startCluster({ toml: `anonymous = true\n${tomlOf()}` });
      [fleet, stop] = [new Fleet(() => cluster.nodes.map(({ broker }) => broker)), () => cluster.stop()];
    }
  });
  afterAll(() => stop());

  test('lists a device as never connected until it connects', async () => {
    await fleet.add('new-1', 'new-2', 'new-3');
    await fleet.leave(await fleet.logIn('new-2'), 'new-2');
    const listed = { addedAtMs: expect.any(Number), disconnectReason: null, lastSeenMs: null, address: null };
    expect(await fleet.get('mqtt/devices?state=never-connected')).toMatchObject({
      items: ['new-1', 'new-3'].map((name) => ({ clientId: name, user: name, ...listed })),
      totals: { connected: 0, offline: 1, 'never-connected': 2 },
    });
    expect(await fleet.polylog('devices')).toMatch(/new-1 +never-connected.*\nnew-2 +offline/);
    expect((await fleet.logIn('new-2')).connack.sessionPresent).toBe(true);
  });

  test.each([
    ['same', 'commands/same/#', 1],
    ['exact', 'commands/exact', 2],
    ['wide', '#', 1],
    ['level', '+/level', 0],
    ['lossy', 'commands/lossy/#', 0],
  ] as const)('sends %s its commands once, after it subscribes to %s at QoS %i', async (name, topic, qos) => {
    await fleet.command(name, 'too-early');
    await fleet.add(name);
    await fleet.command(name, 'first');
    await fleet.command('other', 'foreign');
    const device = await fleet.logIn(name);
    expect(device.connack.sessionPresent).toBe(false);
    await fleet.command(name, 'second');
    await publish(device, `readings/${name}`);
    await subscribe(device, { topic, qos });
    await fleet.command(name, 'third');
    await expectCommands(device, 'first', 'second', 'third');
    await fleet.leave(device, name);
    await fleet.expectReceipts(
      name,
      ...['first', 'second', 'third'].map((id) => `${id} ${qos ? 'acknowledged' : 'sent'}`),
    );
  });

  test('keeps the order across subtopics, separate SUBSCRIBEs and a connection without any', async () => {
    await fleet.add('gateway');
    for (const target of ['gateway/a', '@all', 'gateway/b', 'gateway/a']) await fleet.command(target, target);
    await fleet.leave(await fleet.logIn('gateway'), 'gateway');
    const device = await fleet.logIn('gateway');
    await subscribe(device, 'commands/gateway/a');
    await expectCommands(device, 'gateway/a', 'gateway/a');
    await subscribe(device, 'commands/gateway/#', 'commands/@all/#');
    await expectCommands(device, '@all', 'gateway/b');
    await fleet.leave(device, 'gateway');
  });

  /** Each connection loses its link after its first SUBSCRIBE. */
  async function loseLinks(name: string, count: number): Promise<void> {
    for (let lost = 0; lost < count; lost++) {
      const device = await fleet.logIn(name);
      await subscribe(device, `commands/${name}/#`);
      device.socket.destroy();
    }
  }

  test('links that are lost between two SUBSCRIBEs drop no command', async () => {
    await fleet.add('shaky');
    await fleet.command('@all', 'before');
    await loseLinks('shaky', LOST_LINKS_MAX);
    await fleet.command('@all', 'after');
    const device = await fleet.logIn('shaky');
    for (const target of ['shaky', '@all']) await subscribe(device, `commands/${target}/#`);
    await expectCommands(device, 'before', 'after');
    await fleet.expectReceipts('shaky', 'before acknowledged', 'after acknowledged');
  });

  test.each(['orderly', 'abrupt'])(
    'an unwanted command delays no other in brief, %s connections',
    async (name) => {
      await fleet.add(name);
      for (const target of ['@all', name]) await fleet.command(target, target);
      const device = await fleet.logIn(name);
      await subscribe(device, `commands/${name}/#`);
      await expectCommands(device, name);
      await fleet.expectReceipts(name, `${name} acknowledged`);
      expect(await fleet.polylog(`devices messages ${name}`)).toMatch(/commands\/@all .* queued/);
      if (name === 'orderly') await fleet.leave(device, name);
      else {
        device.socket.destroy();
        await loseLinks(name, LOST_LINKS_MAX);
      }
      await fleet.expectReceipts(name, '@all unsubscribed', `${name} acknowledged`);
      await expect
        .poll(() => fleet.get(`mqtt/devices/${name}`), POLL)
        .toMatchObject({ connected: false, queued: 0, subscriptions: [{ filter: `commands/${name}/#` }] });
    },
  );

  test('regular broadcasts do not keep the unwanted filter of a device that powers off', async () => {
    await fleet.add('napper');
    const ids = Array.from({ length: LOST_LINKS_MAX + 1 }, (_, index) => `news-${index}`);
    for (const id of ids) {
      await fleet.command('@all', id);
      await fleet.command('napper', `own-${id}`);
      const device = await fleet.logIn('napper');
      device.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: 'commands/napper/#', qos: 1 }],
      });
      await device.until(() => device.received.length === 3);
      const { messageId } = device.received.find(({ cmd }) => cmd === 'publish')!;
      device.send({ cmd: 'puback', messageId: messageId! });
      device.socket.end();
      await fleet.awaitOffline('napper');
    }
    await fleet.expectReceipts(
      'napper',
      ...ids.flatMap((id) => [`${id} unsubscribed`, `own-${id} acknowledged`]),
    );
    await expect
      .poll(() => fleet.get('mqtt/devices/napper'), POLL)
      .toMatchObject({ queued: 0, subscriptions: [{ filter: 'commands/napper/#' }] });
  });

  test('no command waits for a brief device that has unsubscribed', async () => {
    await fleet.add('quitter');
    const device = await fleet.logIn('quitter');
    await subscribe(device, 'commands/quitter');
    device.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['commands/quitter'] });
    await device.expect('unsuback');
    device.socket.destroy();
    await fleet.awaitOffline('quitter');
    for (const target of ['@all', 'quitter']) await fleet.command(target, target);
    expect(await fleet.get('mqtt/devices/quitter')).toMatchObject({ queued: 0, subscriptions: [] });
  });

  test('cancels and expires commands before the first connection', async () => {
    await fleet.add('late');
    await fleet.command('late', 'wrong');
    expect(await fleet.polylog('devices cancel late')).toContain('cancelled: 1');
    await fleet.command('late', 'brief', 1);
    await fleet.command('late', 'right');
    await expect
      .poll(() => fleet.polylog('devices messages late'), POLL)
      .toMatch(/expired.*never connected/s);
    const device = await fleet.logIn('late');
    expect(device.connack.sessionPresent).toBe(false);
    await subscribe(device, 'commands/late/#');
    await expectCommands(device, 'right');
    await fleet.expectReceipts('late', 'wrong cancelled', 'brief expired', 'right acknowledged');
  });

  test('one command gets a receipt from each device', async () => {
    await fleet.add('on', 'off', 'all', 'clean');
    const [on, off] = [await fleet.logIn('on'), await fleet.logIn('off')];
    for (const device of [on, off]) await subscribe(device, 'commands/@all/#');
    await fleet.leave(off, 'off');
    await fleet.command('@all', 'update');
    const all = await fleet.logIn('all');
    await subscribe(all, 'commands/all/#', 'commands/@all/#');
    for (const device of [on, all, await fleet.logIn('off')]) await expectCommands(device, 'update');
    for (const name of ['on', 'off', 'all']) await fleet.expectReceipts(name, 'update acknowledged');
    await fleet.logIn('clean', { clean: true });
    await fleet.expectReceipts('clean', 'update clean-start');
    expect(await fleet.polylog('devices show clean')).toContain('Commands cannot wait');
  });

  test('names a clean device that misses a command, and lists its first drop', async () => {
    await fleet.add('forgetful');
    await fleet.command('forgetful', 'first');
    const device = await fleet.logIn('forgetful', { clean: true });
    await subscribe(device, 'commands/forgetful');
    await fleet.command('forgetful', 'live');
    await expectCommands(device, 'live');
    await fleet.leave(device, 'forgetful');
    expect((await fleet.get('mqtt/devices?sort=dropped')).items).toContainEqual(
      expect.objectContaining({ clientId: 'forgetful', counters: expect.objectContaining({ dropped: 1 }) }),
    );
    const problems = async () => JSON.stringify((await fleet.get('problems')).items);
    expect(await problems()).not.toContain('commands-missed');
    await fleet.command('forgetful', 'missed');
    await expect.poll(problems, POLL).toMatch(/commands-missed.*forgetful.*Set mqtt.keep_commands = true/);
  });

  test('the device rules apply only to devices', async () => {
    await fleet.add('mine');
    const logIn = (user: string, clientId: string) => fleet.logIn(user, { clientId, clean: true }, 5);
    const device = await logIn('mine', 'mine');
    expect(await publish(device, 'commands/@all')).toBe(NOT_AUTHORIZED);
    await fleet.leave(device, 'mine');
    expect((await logIn('mine', 'mqttjs_1')).connack.reasonCode).toBe(NOT_AUTHORIZED);
    for (const user of ['viewer', 'backend']) {
      expect(await publish(await logIn(user, `nodered_${user}`), `readings/${user}`)).toBe(NOT_AUTHORIZED);
      expect((await logIn(user, 'mine')).connack.reasonCode).toBe(NOT_AUTHORIZED);
    }
    const squatter = await logIn('viewer', 'taken');
    await fleet.add('taken');
    expect(await squatter.end()).toMatchObject([{ reasonCode: NOT_AUTHORIZED }]);
    await fleet.command('taken', 'setup');
    expect(await fleet.get('mqtt/devices/taken')).toMatchObject({ neverConnected: true, queued: 1 });
  });

  test('a removed device leaves the list, with receipts and without a status', async () => {
    const names = ['old-on', 'old-off', 'old-new'];
    await fleet.add(...names, 'old-kept');
    const [on, off, kept] = [
      await fleet.logIn('old-on'),
      await fleet.logIn('old-off'),
      await fleet.logIn('old-kept'),
    ];
    const online = { payload: 'online', retain: true };
    await publish(on, 'status/old-on', online);
    await publish(off, 'status/old-off/sensor', online);
    await publish(kept, 'status/old-kept', online);
    await subscribe(on, 'commands/old-on/#');
    await fleet.leave(off, 'old-off');
    for (const name of names) await fleet.command(name, 'last');
    await on.expect('publish');

    await fleet.remove(...names);
    await on.end();
    expect((await fleet.get('mqtt/retained')).items).toMatchObject([{ topic: 'status/old-kept' }]);
    const statuses = await fleet.history('status/old-on');
    await expect.poll(() => statuses().map(({ payload }) => `${payload}`), POLL).toEqual(['online', '']);
    for (const name of names) await fleet.expectReceipts(name, 'last session-deleted');
    await fleet.logIn('old-on');
    await expect.poll(() => fleet.polylog('devices --state refused'), POLL).toContain('old-on');
    expect((await fleet.get('mqtt/devices?search=old-')).items).toMatchObject([{ clientId: 'old-kept' }]);
  });

  test('a name that is added again starts afresh, and a user that is marked keeps its session', async () => {
    await fleet.add('again');
    await fleet.leave(await fleet.logIn('again'), 'again');
    await fleet.command('again', 'old');
    await fleet.remove('again');
    await fleet.polylog('devices unblock again');
    await fleet.add('again');
    await fleet.command('again', 'new');
    expect(await fleet.get('mqtt/devices/again')).toMatchObject({ neverConnected: true, queued: 1 });

    await fleet.broker.hub.users.put(TEST_ACTOR, 'earlier', { password: 'secret' }, 'create');
    await fleet.settle();
    await fleet.leave(await fleet.logIn('earlier'), 'earlier');
    await fleet.polylog('devices mark earlier');
    await fleet.settle();
    expect((await fleet.logIn('earlier')).connack.sessionPresent).toBe(true);
  });

  test('an MQTT 5 device without a session expiry gets its commands', async () => {
    await fleet.add('brief');
    await fleet.command('brief', 'first');
    const device = await fleet.logIn('brief', {}, 5);
    expect(device.connack.sessionPresent).toBe(false);
    await subscribe(device, 'commands/brief');
    await expectCommands(device, 'first');
    await fleet.leave(device, 'brief');
    await fleet.expectReceipts('brief', 'first acknowledged');
  });

  test('commands wait although a deleted user had the name', async () => {
    const { users } = fleet.broker.hub;
    await users.put(TEST_ACTOR, 'trial', { password: 'secret' }, 'create');
    await fleet.settle();
    await fleet.leave(await fleet.logIn('trial'), 'trial');
    await users.remove(TEST_ACTOR, 'trial');
    await fleet.add('trial');
    await fleet.command('trial', 'first');
    expect(await fleet.get('mqtt/devices/trial')).toMatchObject({ neverConnected: true, queued: 1 });
  });

  test('a removal clears the last values below the status', async () => {
    await fleet.add('hub');
    await publish(await fleet.logIn('hub'), 'status/hub/sensor', { payload: 'online' });
    // As after a restart, the index is incomplete at first.
    const find = spyOn(LastValues.prototype, 'find').mockResolvedValue([]);
    const { refresh } = LastValues.prototype;
    spyOn(LastValues.prototype, 'refresh')
      .mockResolvedValueOnce('indexing')
      .mockImplementationOnce(function (filter) {
        find.mockRestore();
        return refresh.call(this, filter);
      });
    await fleet.remove('hub');
    const statuses = await fleet.history('status/hub/sensor');
    await expect.poll(() => statuses().map(({ payload }) => `${payload}`)).toEqual(['online', '']);
  });

  if (nodeCount > 1)
    test("the states are in the cluster's backup", async () => {
      await writeStates(fleet, 'saved');
      const restored = newDirectory();
      await fleet.polylog(`backup ${restored}/hub.tar`);
      await succeed('restore hub.tar data', restored);
      await expectStates(await startFleet(restored), 'saved');
    });

  if (nodeCount > 1)
    test("the states survive their coordinator's crash", async () => {
      await writeStates(fleet, 'moved');
      const nodeId = fleet.broker.hub.cluster.coordinatorOf('session', 'moved-boxed');
      cluster.kill(nodeId);
      cluster.evict(nodeId);
      await cluster.settled();
      await expectStates(fleet, 'moved');
    });
});

test('the states survive a crash, and are in a backup', async () => {
  const fleet = await startFleet();
  await writeStates(fleet, 'kept');
  await expectStates(await startFleet(crashImageOf(fleet)), 'kept');
  const restored = newDirectory();
  await fleet.polylog(`backup ${restored}/hub.tar`);
  await succeed('restore hub.tar data', restored);
  await expectStates(await startFleet(restored), 'kept');
});

test('the next start completes an addition and a removal that a crash interrupted', async () => {
  const fleet = await startFleet();
  await fleet.add('gone');
  await publish(await fleet.logIn('gone'), 'status/gone', { retain: true });
  const writes = spyOn(SessionStore.prototype, 'write').mockResolvedValue({
    refused: 'storage',
    message: 'EIO',
  });
  const { users } = fleet.broker.hub;
  await users.put(TEST_ACTOR, 'new', { password: 'secret', isDevice: true }, 'create');
  await users.remove(TEST_ACTOR, 'gone');
  const image = crashImageOf(fleet);
  writes.mockRestore();
  const restarted = await startFleet(image);
  await restarted.settle('new', 'gone');
  expect((await restarted.get('mqtt/devices')).items).toMatchObject([{ clientId: 'new', persistent: true }]);
  expect((await restarted.get('mqtt/retained')).items).toEqual([]);
});

test('a link that dies silently between two SUBSCRIBEs drops no command', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  await fleet.command('@all', 'first');
  await subscribe(await fleet.logIn('pump', { keepalive: 60 }), 'commands/pump/#');
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  await fleet.command('@all', 'second');
  const device = await fleet.logIn('pump');
  for (const target of ['pump', '@all']) await subscribe(device, `commands/${target}/#`);
  await expectCommands(device, 'first', 'second');
});

test('a SUBSCRIBE that waits behind a throttled publish drops no command', async () => {
  const fleet = await startFleet(undefined, 'publish_rate_max = 1');
  await fleet.add('pump');
  await fleet.command('@all', 'first');
  const device = await fleet.logIn('pump');
  await subscribe(device, 'commands/pump/#');
  await fleet.command('pump', 'own');
  await expectCommands(device, 'own');
  const reading = publishPacket('readings/pump', { qos: 0 });
  const subscriptions = [{ topic: 'commands/@all/#', qos: 1 as const }];
  device.send(reading, reading, { cmd: 'subscribe', messageId: 9, subscriptions }, { cmd: 'pingreq' });
  await device.expect('pingresp');
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  await device.expect('suback');
  await expectCommands(device, 'first');
});

test('a device that stays ends up with only its own subscriptions', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  for (const target of ['@all', 'pump']) await fleet.command(target, target);
  const device = await fleet.logIn('pump');
  await subscribe(device, 'commands/pump');
  await expectCommands(device, 'pump');
  await publish(device, 'readings/pump');
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  await publish(device, 'readings/pump');
  await fleet.expectReceipts('pump', '@all unsubscribed', 'pump acknowledged');
  expect((await fleet.get('mqtt/devices/pump')).subscriptions).toEqual([{ filter: 'commands/pump', qos: 1 }]);
});

test('more unwanted commands than can be held delay a silent device only once', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  const ids = Array.from({ length: HELD_MAX + 2 }, (_, index) => `all-${index}`);
  await Promise.all(ids.map((id) => fleet.command('@all', id)));
  await fleet.command('pump', 'stop');
  const device = await fleet.logIn('pump');
  const additions = spyOn(HeldCommands.prototype, 'add');
  await subscribe(device, 'commands/pump');
  // A second skip would also end the wait for the receipts.
  await expect.poll(() => additions.mock.results.at(-1)?.value, POLL).toBe(false);
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  await expectCommands(device, 'stop');
  await fleet.expectReceipts('pump', ...ids.map((id) => `${id} unsubscribed`), 'stop acknowledged');
});

test('a CONNECT that ends before its CONNACK is not the first connection', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  const attempt = await rawMqtt(fleet.port('mqtt'), 4);
  const { write } = SessionStore.prototype;
  spyOn(SessionStore.prototype, 'write').mockImplementationOnce(async function (...request) {
    fleet.clock.skip(600_000);
    await attempt.end();
    return write.apply(this, request);
  });
  attempt.send(connectPacket(4, loginOf('pump')));
  expect(await attempt.end()).toEqual([]);
  expect((await fleet.logIn('pump')).connack).toMatchObject({ returnCode: 0, sessionPresent: false });
});

test('a year in a warehouse raises no problem, beside many partitions', async () => {
  const fleet = await startFleet();
  const { topics } = fleet.broker.hub;
  await fleet.polylog('topics create wide --partitions 70');
  const admin = await fleet.logIn('admin', { clean: true });
  for (
    let key = 0;
    topics.get('wide')!.partitions.filter(({ logEndOffset }) => logEndOffset > 0).length < 66;
    key++
  )
    await publish(admin, `wide/${key}`);
  await fleet.add('boxed');
  for (const target of ['@all', 'other']) await fleet.command(target, 'forgotten');
  const isDeleted = () =>
    topics.get('commands')!.partitions.every((log) => log.logStartOffset === log.logEndOffset);
  await expect
    .poll(() => {
      fleet.clock.skip(366 * 86_400_000);
      return isDeleted();
    }, POLL)
    .toBe(true);
  expect(await fleet.broker.messaging!.devices.overtaken()).toEqual([]);
  await fleet.command('boxed', 'setup');
  expect(await fleet.get('mqtt/devices/boxed')).toMatchObject({ neverConnected: true, queued: 1 });
  const device = await fleet.logIn('boxed');
  await subscribe(device, '#');
  await expectCommands(device, 'setup');
});

test('reports the devices beyond the session limit, and prepares them once it is raised', async () => {
  const fleet = await startFleet(newDirectory(), 'sessions_max = 2');
  await fleet.add('a', 'b', 'c');
  expect((await fleet.get('problems')).items).toContainEqual(
    expect.objectContaining({
      kind: 'device-changes-delayed',
      message: expect.stringContaining('sessions_max'),
    }),
  );
  expect(await fleet.get('mqtt/devices/c')).toMatchObject({ neverConnected: true, persistent: false });
  expect((await fleet.logIn('backend')).connack.returnCode).toBe(0);
  await fleet.reload(tomlOf());
  await expect.poll(() => fleet.get('mqtt/devices/c'), POLL).toMatchObject({ persistent: true });
});
