// A device from its addition to its removal, under the rules of `init --fleet`, on one node and on three.
import { join } from 'node:path';
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import { LastValues } from '../../protocols/mqtt/last/last-values.ts';
import { SessionStore } from '../../protocols/mqtt/persistence/session-store.ts';
import {
  NEXT_SUBSCRIBE_WAIT_MS,
  SILENCE_WAIT_MS,
  WAITING_RECONNECTIONS_MAX,
} from '../../protocols/mqtt/session/prepared-subscriptions.ts';
import { fleetTables } from '../../src/cli/init/fleet.ts';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { type Connected, connect, connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { startSecureHub, TEST_ACTOR } from '../helpers/secure-hub.ts';
import { newDirectory, spyOn, succeed } from '../src/backup/points/fixture.ts';
import { captureCommand } from '../src/cli/run-command.ts';

const NOT_AUTHORIZED = 0x87;
const POLL = { timeout: 15_000 };
const listener = (name: string, protocol: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n`;
const tomlOf = (mqtt = '') => `${listener('mqtt', 'mqtt')}${listener('api', 'http')}
[topics]
partitions = 3
[mqtt]
last_values = true
denied_action = "drop"
receipts_topic = "receipts"
${mqtt}
${['admin', 'viewer'].map((role) => `[[user]]\nname = "${role}"\nrole = "${role}"\npassword = "secret"`).join('\n')}
${fleetTables('').replace('password_hash = ""', 'password = "secret"')}`;

class Fleet {
  readonly #brokers: () => readonly Broker[];
  #turn = 0;

  constructor(brokers: () => readonly Broker[]) {
    this.#brokers = brokers;
  }

  /** Each use goes to the next node. */
  get broker(): Broker {
    const brokers = this.#brokers();
    return brokers[this.#turn++ % brokers.length]!;
  }

  port(listener: string): number {
    return this.broker.listeners().find(({ name }) => name === listener)!.port;
  }

  async add(...names: string[]): Promise<void> {
    const { users } = this.broker.hub;
    for (const name of names)
      await users.put(TEST_ACTOR, name, { password: 'secret', isDevice: true }, 'create');
    await this.settle(...names);
  }

  async remove(...names: string[]): Promise<void> {
    for (const name of names) await this.broker.hub.users.remove(TEST_ACTOR, name);
    await this.settle(...names);
  }

  async settle(...names: string[]): Promise<void> {
    for (const { hub } of this.#brokers()) await hub.cluster.sync();
    expect(await this.broker.messaging!.devices.settle(names)).toBe(true);
  }

  async logIn(user: string, fields: Partial<IConnectPacket> = {}, version: 4 | 5 = 4): Promise<Connected> {
    const client = await connect(this.port('mqtt'), { ...loginOf(user), ...fields }, version);
    onTestFinished(() => void client.socket.destroy());
    return client;
  }

  /** The payload is also the receipt ID. */
  async command(target: string, id: string, expirySeconds?: number): Promise<void> {
    const result = await this.broker.messaging!.publisher.publish(inProcessPrincipal(''), {
      topic: `commands/${target}`,
      payload: Buffer.from(id),
      qos: 1,
      retain: false,
      userProperties: [['polylog.receipt', id]],
      expirySeconds,
    });
    expect(result.refused).toBeUndefined();
  }

  async history(filter: string): Promise<() => IPublishPacket[]> {
    const reader = await this.logIn('backend', { clientId: '', clean: true });
    await subscribe(reader, { topic: `$replay/earliest/${filter}`, qos: 0 });
    return () => reader.received.filter((packet) => packet.cmd === 'publish');
  }

  async expectReceipts(device: string, ...expected: string[]): Promise<void> {
    const packets = await this.history(`receipts/${device}`);
    const receipts = () => packets().map(({ payload }) => JSON.parse(`${payload}`));
    await expect
      .poll(
        () =>
          receipts()
            .map(({ id, outcome, reason }) => `${id} ${reason ?? outcome}`)
            .sort(),
        POLL,
      )
      .toEqual(expected.sort());
  }

  async get(path: string) {
    const headers = { authorization: `Basic ${btoa('admin:secret')}` };
    return (await fetch(`http://127.0.0.1:${this.port('api')}/api/v1/${path}`, { headers })).json();
  }

  async polylog(command: string): Promise<string> {
    const environment = {
      POLYLOG_ADMIN: `127.0.0.1:${this.port('api')}`,
      POLYLOG_USER: 'admin',
      POLYLOG_PASSWORD: 'secret',
    };
    const { exitCode, out, err } = await captureCommand(command, '', { environment });
    expect(exitCode, err).toBe(0);
    return out;
  }

  async leave(client: Connected, name: string): Promise<void> {
    client.send({ cmd: 'disconnect' });
    expect(await client.end()).toEqual([]);
    await expect.poll(() => this.get(`mqtt/devices/${name}`), POLL).toMatchObject({ connected: false });
  }
}

function loginOf(user: string) {
  return { clientId: user, username: user, password: Buffer.from('secret'), clean: false };
}

async function expectCommands(device: Connected, ...expected: string[]): Promise<void> {
  for (const id of expected) {
    const { payload, qos, messageId } = await device.expect('publish');
    expect(`${payload}`).toBe(id);
    if (qos > 0) device.send({ cmd: 'puback', messageId: messageId! });
  }
}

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
    await expectCommands(device, 'gateway/a');
    await subscribe(device, 'commands/gateway/#');
    await subscribe(device, 'commands/@all/#');
    await expectCommands(device, '@all', 'gateway/b', 'gateway/a');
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
    for (const target of ['@all', 'shaky']) await fleet.command(target, target);
    await loseLinks('shaky', WAITING_RECONNECTIONS_MAX);
    const device = await fleet.logIn('shaky');
    for (const target of ['shaky', '@all']) await subscribe(device, `commands/${target}/#`);
    await expectCommands(device, '@all', 'shaky');
    await fleet.expectReceipts('shaky', '@all acknowledged', 'shaky acknowledged');
  });

  test.each(['orderly', 'abrupt'])(
    'an unwanted command does not block brief, %s connections',
    async (name) => {
      await fleet.add(name);
      for (const target of ['@all', name]) await fleet.command(target, target);
      if (name === 'abrupt') await loseLinks(name, 1 + WAITING_RECONNECTIONS_MAX);
      else {
        const device = await fleet.logIn(name);
        await subscribe(device, `commands/${name}`);
        await fleet.leave(device, name);
      }
      await expectCommands(await fleet.logIn(name), name);
      await fleet.expectReceipts(name, '@all unsubscribed', `${name} acknowledged`);
    },
  );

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

async function startFleet(directory = newDirectory(), mqtt = '') {
  const clock = new SkippingClock();
  const hub = await startSecureHub(tomlOf(mqtt), { directory, clock });
  onTestFinished(hub.stop);
  return Object.assign(new Fleet(() => [hub.broker]), { directory, clock, reload: hub.reload });
}

function crashImageOf({ directory }: { directory: string }): string {
  const image = newDirectory();
  copyCrashImage(join(directory, 'data'), join(image, 'data'));
  return image;
}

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

test.each(['talkative', 'silent'])('a %s device ends up with only its own subscriptions', async (kind) => {
  const fleet = await startFleet();
  await fleet.add('pump');
  for (const target of ['@all', 'pump']) await fleet.command(target, target);
  const device = await fleet.logIn('pump');
  await subscribe(device, 'commands/pump');
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  if (kind === 'silent') fleet.clock.skip(SILENCE_WAIT_MS);
  else
    device.send({ cmd: 'publish', topic: 'readings/pump', payload: '1', qos: 0, dup: false, retain: false });
  await expectCommands(device, 'pump');
  await fleet.expectReceipts('pump', '@all unsubscribed', 'pump acknowledged');
  fleet.clock.skip(NEXT_SUBSCRIBE_WAIT_MS);
  await fleet.leave(device, 'pump');
  expect((await fleet.get('mqtt/devices/pump')).subscriptions).toEqual([{ filter: 'commands/pump', qos: 1 }]);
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
