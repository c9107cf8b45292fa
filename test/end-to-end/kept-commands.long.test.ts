// `mqtt.keep_commands`: the commands of an added device wait through clean starts and for subscriptions at QoS 0.
import type { IConnectPacket } from 'mqtt-packet';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import { Bursts } from '../../protocols/mqtt/delivery/dispatch/bursts.ts';
import { LOST_LINKS_MAX } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import { CLEAN_SENDS_MAX } from '../../protocols/mqtt/fleet/commands/held-commands.ts';
import { Session } from '../../protocols/mqtt/sessions/live/session.ts';
import { SessionStore } from '../../protocols/mqtt/sessions/persistence/session-store.ts';
import { startCluster } from '../helpers/cluster.ts';
import { type Connected, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { newDirectory, spyOn, succeed } from '../src/backup/points/fixture.ts';
import { crashImageOf, expectCommands, Fleet, POLL, startFleet, tomlOf } from './added-fleet.ts';

const KEY = 'keep_commands = true';
const CLEAN = { clean: true };
const expiring = (sessionExpiryInterval: number) => ({ properties: { sessionExpiryInterval } });

/** A clean start that subscribes to the device's own commands. */
async function wake(fleet: Fleet, name: string, qos: 0 | 1 | 2 = 1): Promise<Connected> {
  const device = await fleet.logIn(name, CLEAN);
  await subscribe(device, { topic: `commands/${name}/#`, qos });
  return device;
}

/** Shows that no other command precedes a new one, and leaves. */
async function expectNoMore(fleet: Fleet, device: Connected, name: string): Promise<void> {
  await fleet.command(name, 'last');
  await expectCommands(device, 'last');
  await fleet.leave(device, name);
}

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  let fleet: Fleet;
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(tomlOf(KEY));
      [fleet, stop] = [new Fleet(() => [hub.broker]), hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf(KEY)}` });
      [fleet, stop] = [new Fleet(() => cluster.nodes.map(({ broker }) => broker)), () => cluster.stop()];
    }
  });
  afterAll(() => stop());

  const allow = async (name: string, filter: string) => {
    await fleet.polylog(`access allow ${name} read --mqtt ${filter}`);
    await fleet.settle();
  };

  test('a filter that has waited long does not end the wait for broadcasts after one lost link', async () => {
    const name = 'relearner';
    const powerOff = async (device: Connected) => {
      device.socket.destroy();
      await fleet.awaitOffline(name);
    };
    await fleet.add(name);
    const first = await fleet.logIn(name, CLEAN);
    await subscribe(first, 'commands/#');
    await powerOff(first);
    for (let link = 0; link < LOST_LINKS_MAX; link++) await powerOff(await wake(fleet, name));
    const interrupted = await fleet.logIn(name, expiring(3600));
    await subscribe(interrupted, `commands/${name}/#`);
    await powerOff(interrupted);

    await fleet.command('@all', 'update');
    const device = await fleet.logIn(name, expiring(3600));
    await subscribe(device, 'commands/@all/#');
    await expectCommands(device, 'update');
    await fleet.leave(device, name);
  });

  test.each<[string, 3 | 4 | 5, Partial<IConnectPacket>, 0 | 1 | 2]>([
    ['v3', 3, CLEAN, 1],
    ['v4', 4, CLEAN, 0],
    ['v5', 5, CLEAN, 2],
    ['v5-unexpiring', 5, {}, 0],
    ['v5-lasting', 5, { ...CLEAN, ...expiring(3600) }, 1],
  ])('%s gets its commands in order after each SUBSCRIBE', async (name, version, fields, qos) => {
    await fleet.add(name);
    const receipts: string[] = [];
    for (const round of [1, 2, 3]) {
      const ids = ['a', 'b', 'c'].map((letter) => `${round}${letter}`);
      await fleet.command(`${name}/x`, ids[0]!);
      await fleet.command(`${name}/y`, ids[1]!);
      const device = await fleet.logIn(name, fields, version);
      expect(device.connack.sessionPresent).toBe(false);
      await fleet.command(name, ids[2]!);
      await publish(device, `readings/${name}`);
      await subscribe(device, { topic: `commands/${name}/#`, qos });
      await expectCommands(device, ...ids);
      expect(device.received.at(-1)).toMatchObject({ qos: Math.min(qos, 1), dup: false });
      await fleet.leave(device, name);
      receipts.push(...ids.map((id) => `${id} ${qos ? 'acknowledged' : 'sent'}`));
    }
    await fleet.expectReceipts(name, ...receipts);
    expect(await fleet.get(`mqtt/devices/${name}`)).toMatchObject({ neverConnected: false, queued: 0 });
  });

  test.each([0, 1] as const)(
    'commands at QoS %i follow the SUBACK, and precede the next PINGRESP',
    async (qos) => {
      const name = `sleeper-${qos}`;
      await fleet.add(name);
      // At QoS 0, they need more than one batch.
      const ids = Array.from({ length: qos === 0 ? 40 : 3 }, (_, index) => `${index}`);
      for (const id of ids) await fleet.command(name, id);
      const device = await fleet.logIn(name, CLEAN);
      device.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `commands/${name}/#`, qos }] });
      device.send({ cmd: 'pingreq' });
      await device.expect('suback');
      await expectCommands(device, ...ids);
      await device.expect('pingresp');
      await fleet.leave(device, name);
    },
  );

  test('commands wait for a persistent session at QoS 0, and its other messages do not', async () => {
    await fleet.add('home');
    await allow('home', 'news/#');
    const first = await fleet.logIn('home');
    await subscribe(first, { topic: 'commands/home/#', qos: 0 }, { topic: 'news/#', qos: 0 });
    await fleet.leave(first, 'home');
    await publish(await fleet.logIn('admin', CLEAN), 'news/today');
    await fleet.command('home', 'on');
    expect(await fleet.get('mqtt/devices/home')).toMatchObject({ queued: 1 });
    const device = await fleet.logIn('home');
    expect(device.connack.sessionPresent).toBe(true);
    expect(await device.expect('publish')).toMatchObject({ payload: Buffer.from('on'), qos: 0 });
    await expectNoMore(fleet, device, 'home');
  });

  test('a clean start discards the other subscriptions, messages and QoS 2 state', async () => {
    await fleet.add('mixed');
    await allow('mixed', 'news/#');
    const admin = await fleet.logIn('admin', CLEAN, 5);
    const announce = (id: string) =>
      publish(admin, 'news/today', { properties: { userProperties: { 'polylog.receipt': id } } });
    const readings = await fleet.history('readings/mixed');
    const sendOnce = async (device: Connected, payload: string) => {
      device.send(publishPacket('readings/mixed', { qos: 2, messageId: 7, payload }));
      await device.expect('pubrec');
    };
    const first = await fleet.logIn('mixed');
    await subscribe(first, 'commands/mixed', 'news/#');
    await sendOnce(first, '1');
    await announce('news-sent');
    await fleet.command('mixed', 'sent');
    await first.expect('publish');
    await first.expect('publish');
    await fleet.leave(first, 'mixed');
    await announce('news-queued');
    await fleet.command('mixed', 'queued');

    const second = await fleet.logIn('mixed', CLEAN);
    await sendOnce(second, '2');
    await subscribe(second, 'commands/mixed', 'news/#');
    await expectCommands(second, 'sent', 'queued');
    await announce('news-lost');
    await second.expect('publish');
    await fleet.leave(second, 'mixed');
    await announce('news-missed');

    const third = await fleet.logIn('mixed');
    expect(third.connack.sessionPresent).toBe(false);
    await sendOnce(third, '3');
    await subscribe(third, '#');
    await expectNoMore(fleet, third, 'mixed');
    await expect.poll(() => readings().map(({ payload }) => `${payload}`), POLL).toEqual(['1', '2', '3']);
    await fleet.expectReceipts(
      'mixed',
      ...['news-sent clean-start', 'news-queued clean-start', 'news-lost disconnected'],
      ...['sent', 'queued', 'last'].map((id) => `${id} acknowledged`),
    );
  });

  test.each(['commands/@north/#', '#'])(
    "a group's commands wait once the device has subscribed to %s",
    async (filter) => {
      const name = filter === '#' ? 'wide' : 'member';
      await fleet.add(name);
      await allow(name, 'commands/@north/#');
      await fleet.command('@north', 'too-early');
      const join = async () => {
        const device = await wake(fleet, name);
        await subscribe(device, filter);
        return device;
      };
      await fleet.leave(await join(), name);
      for (const group of ['@south', '@north']) await fleet.command(group, group);
      const device = await join();
      await expectCommands(device, '@north');
      await fleet.leave(device, name);
      // The device has left the group.
      await fleet.leave(await wake(fleet, name), name);
      await fleet.command('@north', 'too-late');
      await expectNoMore(fleet, await join(), name);
    },
  );

  test('commands wait for a clean device that unsubscribes before it sleeps', async () => {
    await fleet.add('tidy');
    const device = await fleet.logIn('tidy', CLEAN, 5);
    await subscribe(device, 'commands/tidy/#');
    device.send({
      cmd: 'unsubscribe',
      messageId: 1,
      unsubscriptions: ['commands/tidy/#', 'commands/@all/#'],
    });
    expect((await device.expect('unsuback')).granted).toEqual([0, 0x11]);
    await fleet.leave(device, 'tidy');
    await fleet.command('tidy', 'first');
    await expectCommands(await wake(fleet, 'tidy'), 'first');
  });

  test('a command that ends each connection blocks the others five times', async () => {
    await fleet.add('small');
    for (const id of ['huge', 'next']) await fleet.command('small', id);
    for (let count = 0; count < CLEAN_SENDS_MAX; count++) {
      const device = await wake(fleet, 'small');
      expect(`${(await device.expect('publish')).payload}`).toBe('huge');
      device.socket.destroy();
    }
    await expectCommands(await wake(fleet, 'small'), 'next');
    await fleet.expectReceipts('small', 'huge unacknowledged', 'next acknowledged');
  });

  test('a command that the device ignores blocks no other, and ends after five connections', async () => {
    await fleet.add('deaf');
    await fleet.command('deaf', 'huge');
    const ids = Array.from({ length: CLEAN_SENDS_MAX }, (_, index) => `next-${index}`);
    for (const id of ids) {
      await fleet.command('deaf', id);
      const device = await fleet.logIn('deaf', { ...CLEAN, ...expiring(60) }, 5);
      await subscribe(device, 'commands/deaf/#');
      expect(`${(await device.expect('publish')).payload}`).toBe('huge');
      await expectCommands(device, id);
      await fleet.leave(device, 'deaf');
    }
    await expectNoMore(fleet, await wake(fleet, 'deaf'), 'deaf');
    await fleet.expectReceipts(
      'deaf',
      'huge unacknowledged',
      ...[...ids, 'last'].map((id) => `${id} acknowledged`),
    );
  });

  test.each([
    ['lowered', 1, 0],
    ['exact', 2, 2],
  ] as const)(
    'an unacknowledged command is not repeated for %s, from QoS %i to %i',
    async (name, firstQos, qos) => {
      await fleet.add(name);
      await fleet.command(name, 'toggle', undefined, 2);
      await (await wake(fleet, name, firstQos)).expect('publish');
      await expectNoMore(fleet, await wake(fleet, name, qos), name);
      await fleet.expectReceipts(name, 'toggle disconnected', `last ${qos ? 'acknowledged' : 'sent'}`);
    },
  );

  test('lists, cancels and expires the commands that are held', async () => {
    await fleet.add('held');
    const loseLink = async () => {
      const device = await fleet.logIn('held', CLEAN);
      await subscribe(device, 'commands/held/a');
      await device.expect('publish');
      device.socket.destroy();
      await fleet.awaitOffline('held');
    };
    await fleet.command('held/b', 'unmatched');
    await fleet.command('held/a', 'unanswered');
    await loseLink();
    expect(await fleet.get('mqtt/devices/held')).toMatchObject({ queued: 2 });
    expect(await fleet.polylog('devices messages held')).toMatch(/queued .*unmatched\n.* sent .*unanswered/);
    expect(await fleet.polylog('devices cancel held')).toMatch(/cancelled: 1\n.*: 1/);
    await fleet.command('held/a', 'brief', 2);
    await loseLink();
    await fleet.command('held/a', 'timer', 2);
    await expect.poll(() => fleet.polylog('devices messages held'), POLL).toMatch(/expired .*timer/);
    await expectNoMore(fleet, await wake(fleet, 'held'), 'held');
    const dropped = ['unmatched cancelled', 'unanswered cancelled', 'brief expired', 'timer expired'];
    await fleet.expectReceipts('held', ...dropped, 'last acknowledged');
  });

  test('a replay ends with its clean session', async () => {
    await fleet.add('curious');
    const ids = ['a', 'b', 'c'];
    for (const id of ids) await fleet.command('curious', id);
    const first = await wake(fleet, 'curious');
    await expectCommands(first, ...ids);
    await fleet.leave(first, 'curious');
    const second = await fleet.logIn('curious', { ...CLEAN, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(second, '$replay/earliest/commands/curious/#');
    await second.expect('publish');
    await expectNoMore(fleet, await wake(fleet, 'curious', 0), 'curious');
  });

  test('a retained message follows the commands that have waited', async () => {
    await fleet.add('dimmer');
    for (const id of ['10', '20']) await fleet.command('dimmer', id);
    const admin = await fleet.logIn('admin', CLEAN);
    await publish(admin, 'commands/dimmer', { payload: '30', qos: 0, retain: true });
    await publish(admin, 'commands/nobody');
    await expectCommands(await wake(fleet, 'dimmer', 0), '10', '20', '30');
    await publish(admin, 'commands/dimmer', { payload: '', retain: true });
  });

  test('the will of a clean session has no delay', async () => {
    await fleet.add('dying');
    const will = {
      topic: 'status/dying',
      payload: Buffer.from('lost'),
      properties: { willDelayInterval: 600 },
    };
    (await fleet.logIn('dying', { ...CLEAN, will }, 5)).socket.destroy();
    const statuses = await fleet.history('status/dying');
    await expect.poll(() => statuses().map(({ payload }) => `${payload}`), POLL).toEqual(['lost']);
  });

  test("a removed device's held commands do not reach the next owner of its name", async () => {
    await fleet.add('sold');
    await fleet.command('sold', 'secret');
    await (await wake(fleet, 'sold')).expect('publish');
    await fleet.remove('sold');
    await fleet.expectReceipts('sold', 'secret session-deleted');
    await fleet.polylog('devices unblock sold');
    await fleet.add('sold');
    await expectNoMore(fleet, await wake(fleet, 'sold'), 'sold');
  });

  test('other users keep the rules of MQTT', async () => {
    const first = await fleet.logIn('admin');
    await subscribe(first, 'commands/admin/#');
    await fleet.leave(first, 'admin');
    await fleet.command('admin', 'discarded');
    await expectNoMore(fleet, await wake(fleet, 'admin'), 'admin');
  });
});

test('commands outlast the expiry of a session', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  const first = await fleet.logIn('pump', expiring(60), 5);
  await subscribe(first, 'commands/pump');
  await fleet.leave(first, 'pump');
  await fleet.command('pump', 'before');
  fleet.clock.skip(61_000);
  await expect.poll(async () => (await fleet.get('mqtt/devices/pump')).subscriptions.length, POLL).toBe(3);
  await fleet.command('pump/valve', 'after');
  const device = await fleet.logIn('pump', expiring(60), 5);
  expect(device.connack.sessionPresent).toBe(false);
  await subscribe(device, 'commands/pump/#');
  await expectCommands(device, 'before', 'after');
});

test('a reload turns the key on and off for an existing fleet', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  await fleet.leave(await wake(fleet, 'pump'), 'pump');
  await fleet.command('pump', 'missed');
  await fleet.reload(tomlOf(KEY));
  await expectNoMore(fleet, await wake(fleet, 'pump'), 'pump');
  await fleet.command('pump', 'kept');
  const device = await wake(fleet, 'pump');
  await expectCommands(device, 'kept');
  await fleet.leave(device, 'pump');
  await fleet.command('pump', 'discarded');
  await fleet.reload(tomlOf());
  await fleet.logIn('pump', CLEAN);
  await fleet.expectReceipts('pump', 'last acknowledged', 'kept acknowledged', 'discarded clean-start');
});

test('a clean device connects beyond the limit on sessions', async () => {
  const fleet = await startFleet(newDirectory(), `${KEY}\nsessions_max = 2`);
  await fleet.add('a', 'b', 'c');
  await expectNoMore(fleet, await wake(fleet, 'c'), 'c');
  expect(await fleet.get('mqtt/devices/c')).toMatchObject({ persistent: false });
});

test('a feed at QoS 0 reaches devices in runs, and commands do not', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  const names = Array.from({ length: 4 }, (_, index) => `screen-${index}`);
  await fleet.add(...names);
  const devices = await Promise.all(names.map((name) => fleet.logIn(name, CLEAN)));
  for (const device of devices) await subscribe(device, { topic: 'commands/@all/feed', qos: 0 });
  // A small group is handed over only if it could delay another subscriber.
  await subscribe(await fleet.logIn('admin', CLEAN), 'commands/other');
  spyOn(Bursts, 'isPossible').mockReturnValue(true);
  const runs = spyOn(Session.prototype, 'deliverRun');
  const payloads = Array.from({ length: 160 }, (_, index) => `${index}`);
  const broadcast = async (qos: 0 | 1) => {
    const { publisher } = fleet.broker.messaging!;
    const message = { topic: 'commands/@all/feed', qos, retain: false, userProperties: [] };
    await Promise.all(
      payloads.map((each) =>
        publisher.publish(inProcessPrincipal(''), { ...message, payload: Buffer.from(each) }),
      ),
    );
    for (const device of devices) await expectCommands(device, ...payloads);
  };
  await broadcast(0);
  expect(runs).toHaveBeenCalled();
  runs.mockClear();
  await broadcast(1);
  expect(runs).not.toHaveBeenCalled();
});

test('no crash repeats a command at QoS 0', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  const device = await wake(fleet, 'relay', 0);
  await fleet.command('relay', 'toggle');
  await device.expect('publish');
  const restarted = await startFleet(crashImageOf(fleet), KEY);
  await expectNoMore(restarted, await wake(restarted, 'relay', 0), 'relay');
});

test('a command at QoS 0 keeps waiting if the device leaves before it could be sent', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  const device = await wake(fleet, 'relay', 0);
  const { write } = SessionStore.prototype;
  const writes = spyOn(SessionStore.prototype, 'write').mockImplementation(
    async function (clientId, changes) {
      if (changes.delivery?.held?.[0]?.isUnrepeatable) {
        device.send({ cmd: 'disconnect' });
        await device.until(() => device.ended);
      }
      return write.call(this, clientId, changes);
    },
  );
  await fleet.command('relay', 'toggle');
  expect(await device.end()).toEqual([]);
  writes.mockRestore();
  await expectCommands(await wake(fleet, 'relay', 0), 'toggle');
  await fleet.expectReceipts('relay', 'toggle sent');
});

test('held commands survive a crash, and are in a backup', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  for (const target of ['@all', 'pump']) await fleet.command(target, target);
  const device = await wake(fleet, 'pump');
  await device.expect('publish');
  device.socket.destroy();
  await fleet.awaitOffline('pump');
  const restored = newDirectory();
  await fleet.polylog(`backup ${restored}/hub.tar`);
  await succeed('restore hub.tar data', restored);
  for (const directory of [crashImageOf(fleet), restored]) {
    const returned = await (await startFleet(directory, KEY)).logIn('pump', CLEAN);
    await subscribe(returned, 'commands/pump/#', 'commands/@all/#');
    await expectCommands(returned, '@all', 'pump');
  }
});

test('a held command whose record retention has deleted blocks no other', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  await fleet.command('pump', 'old');
  const device = await wake(fleet, 'pump');
  await device.expect('publish');
  await fleet.leave(device, 'pump');
  const { partitions } = fleet.broker.hub.topics.get('commands')!;
  await expect
    .poll(() => {
      fleet.clock.skip(366 * 86_400_000);
      return partitions.every((log) => log.logStartOffset === log.logEndOffset);
    }, POLL)
    .toBe(true);
  await expectNoMore(fleet, await wake(fleet, 'pump'), 'pump');
  expect(await fleet.get('mqtt/devices/pump')).toMatchObject({ queued: 0, counters: { dropped: 1 } });
});
