// An added device with an empty client ID gets its waiting commands, and other clients with its login change nothing.
import type { IConnectPacket } from 'mqtt-packet';
import { describe, expect, test } from 'vitest';
import { crashImageOf, expectCommands, POLL, startFleet } from '../end-to-end/added-fleet.ts';
import { type Connected, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { newDirectory } from '../src/backup/points/fixture.ts';
import { request, useFleet } from './site.ts';

const EMPTY_ID = { clientId: '', clean: true };

/** The PINGRESP follows the waiting commands. */
async function expectNothing(client: Connected): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount);
  const pollDevice = (name: string) => expect.poll(() => fleet.get(`mqtt/devices/${name}`), POLL);

  async function listen(name: string, filter: string, fields: Partial<IConnectPacket> = EMPTY_ID) {
    const client = await fleet.logIn(name, fields);
    await subscribe(client, filter);
    return client;
  }

  test.each([4, 5] as const)(
    'an MQTT %i device gets each command once, and is connected',
    async (version) => {
      const name = `paho-${version}`;
      await fleet.add(name);
      for (const id of ['first', 'second']) {
        await fleet.command(name, id);
        const device = await fleet.logIn(name, EMPTY_ID, version);
        await subscribe(device, `commands/${name}/#`);
        await expectCommands(device, id);
        await pollDevice(name).toMatchObject({ connected: true, neverConnected: false });
        const listed = async () => (await fleet.get(`mqtt/devices?user=${name}`)).items;
        await expect.poll(listed, POLL).toMatchObject([{ clientId: name }]);
        await fleet.leave(device, name);
      }
      await expectNothing(await listen(name, `commands/${name}/#`, {}));
      await fleet.expectReceipts(name, 'first acknowledged', 'second acknowledged');
    },
  );

  test('an unacknowledged command is repeated to the connection that replaces a dead one', async () => {
    await fleet.add('flaky');
    await fleet.command('flaky', 'on');
    const dead = await listen('flaky', 'commands/flaky');
    await dead.expect('publish');
    await expectCommands(await listen('flaky', 'commands/flaky'), 'on');
    await fleet.expectReceipts('flaky', 'on acknowledged');
  });

  test('two programs with one login stay connected, and drop no command of each other', async () => {
    await fleet.add('twin');
    for (const part of ['a', 'b', 'c']) await fleet.command(`twin/${part}`, `${part}1`);
    const programs: Connected[] = [];
    for (const part of ['a', 'b']) {
      const program = await listen('twin', `commands/twin/${part}`);
      await expectCommands(program, `${part}1`);
      await expectNothing(program);
      programs.push(program);
    }
    await fleet.command('twin/a', 'a2');
    await expectCommands(programs[0]!, 'a2');
    await expectNothing(programs[0]!);
    await fleet.leave(programs[1]!, 'twin');
    await expectCommands(await listen('twin', 'commands/twin/c'), 'c1');
  });

  test('a connection under the name wins, and a later debugging subscriber takes nothing', async () => {
    await fleet.add('pump');
    const early = await listen('pump', 'commands/pump/#');
    await expectNothing(early);
    const pump = await listen('pump', 'commands/pump/#', {});
    const late = await listen('pump', 'commands/pump/#');
    await fleet.command('pump', 'live');
    for (const client of [pump, early, late]) await expectCommands(client, 'live');
    await fleet.leave(pump, 'pump');
    const offline = await listen('pump', 'commands/pump/#');
    await fleet.command('pump', 'waits');
    await expectCommands(offline, 'waits');
    const resumed = await fleet.logIn('pump');
    expect(resumed.connack.sessionPresent).toBe(true);
    await expectCommands(resumed, 'waits');
  });

  test.each(['before', 'after'])(
    'a debugging subscriber from %s the first connection causes no receipt for a command that still waits',
    async (when) => {
      const name = `valve-${when}`;
      const filter = `commands/${name}/#`;
      await fleet.add(name, `child-${when}`);
      await fleet.polylog(`access allow ${name} read --mqtt commands/child-${when}`);
      await fleet.settle();
      const early = when === 'before' ? await listen(name, filter) : undefined;
      if (early) await expectNothing(early);
      await fleet.leave(await listen(name, filter, { clean: true }), name);
      const debugging = early ?? (await listen(name, filter));
      await subscribe(debugging, `commands/child-${when}`);
      await fleet.command(name, `open-${when}`);
      await expectCommands(debugging, `open-${when}`);
      // A gateway's receipts for other devices stay, and follow the earlier ones.
      await fleet.command(`child-${when}`, 'relayed');
      await expectCommands(debugging, 'relayed');
      await fleet.expectReceipts(name, 'relayed acknowledged');
      expect(await fleet.get(`commands/open-${when}?to=${name}`)).toMatchObject({ state: 'waiting' });
      await expectCommands(await listen(name, filter, { clean: true }), `open-${when}`);
      await fleet.expectReceipts(name, 'relayed acknowledged', `open-${when} acknowledged`);
    },
  );

  test('a device that another empty client ID has displaced keeps its receipts', async () => {
    await fleet.add('lamp');
    const lamp = await listen('lamp', 'commands/lamp');
    await expectNothing(lamp);
    await fleet.leave(await listen('lamp', 'commands/lamp'), 'lamp');
    await fleet.command('lamp', 'on');
    await expectCommands(lamp, 'on');
    await fleet.expectReceipts('lamp', 'on acknowledged');
  });

  test('a publisher with the login neither takes the queue nor displaces its holder', async () => {
    await fleet.add('meter');
    await fleet.command('meter', 'first');
    const send = async () => publish(await fleet.logIn('meter', EMPTY_ID), 'readings/meter', { qos: 1 });
    await send();
    await pollDevice('meter').toMatchObject({ neverConnected: true, queued: 1 });
    const meter = await listen('meter', 'commands/meter');
    await expectCommands(meter, 'first');
    await send();
    await pollDevice('meter').toMatchObject({ connected: true, counters: { connects: 1 } });
  });

  test('an earlier subscription continues, with its unacknowledged message and without old ones', async () => {
    await fleet.add('clock');
    await fleet.polylog('access allow clock read --mqtt time/#');
    await fleet.settle();
    const admin = await fleet.logIn('admin', { clientId: 'time-server', clean: true });
    const tick = (payload: string) => publish(admin, 'time/now', { qos: 1, payload });
    await tick('old');
    await fleet.command('clock', 'set');
    const clock = await listen('clock', 'time/#');
    await tick('early');
    const early = await clock.expect('publish');
    await subscribe(clock, 'commands/clock');
    await expectCommands(clock, 'set');
    clock.send({ cmd: 'puback', messageId: early.messageId! });
    await tick('late');
    await expectCommands(clock, 'late');
  });

  test.each([false, true])(
    'the will is published once, when the link breaks; displaced: %s',
    async (isDisplaced) => {
      const name = `willing-${isDisplaced}`;
      await fleet.add(name);
      const watcher = await listen('admin', `status/${name}`);
      const will = { topic: `status/${name}`, payload: Buffer.from('lost'), qos: 1 as const };
      const device = await listen(name, `commands/${name}`, { ...EMPTY_ID, will });
      await expectNothing(device);
      if (isDisplaced) await listen(name, `commands/${name}`);
      await publish(device, will.topic, { qos: 1, payload: 'alive' });
      device.socket.destroy();
      await expectCommands(watcher, 'alive', 'lost');
      await publish(await fleet.logIn(name, EMPTY_ID), will.topic, { qos: 1, payload: 'end' });
      await expectCommands(watcher, 'end');
    },
  );

  test.each([
    ['unused', undefined],
    ['persistent', {}],
    ['clean', { clean: true }],
    ['nameless', EMPTY_ID],
  ])('commands wait after the session of a device is deleted: %s', async (name, fields) => {
    await fleet.add(name);
    if (fields) await fleet.leave(await listen(name, `commands/${name}`, fields), name);
    await fleet.command(name, 'before');
    await request(fleet, 'DELETE', `mqtt/sessions/${name}`);
    await pollDevice(name).toMatchObject({ neverConnected: fields === undefined, queued: 0 });
    await fleet.command(name, 'after');
    const device = await fleet.logIn(name, fields);
    expect(device.connack.sessionPresent).toBe(false);
    await subscribe(device, `commands/${name}`);
    await expectCommands(device, 'after');
    await fleet.expectReceipts(name, 'before session-deleted', 'after acknowledged');
  });

  test('the deleted session of a client that was not added is gone', async () => {
    await listen('admin', 'commands/#', { clientId: 'tool' });
    await request(fleet, 'DELETE', 'mqtt/sessions/tool');
    await pollDevice('tool').toMatchObject({ connected: false, persistent: false });
  });
});

test('after a crash, only a device that has never used its name has a stand-in', async () => {
  const before = await startFleet(newDirectory(), 'keep_commands = true');
  await before.add('paho', 'named');
  await subscribe(await before.logIn('paho', EMPTY_ID), 'commands/paho');
  await before.leave(await before.logIn('named', { clean: true }), 'named');
  const fleet = await startFleet(crashImageOf(before), 'keep_commands = true');
  for (const [name, ...expected] of [
    ['paho', 'waited', 'live'],
    ['named', 'live'],
  ] as const) {
    await fleet.command(name, 'waited');
    const client = await fleet.logIn(name, EMPTY_ID);
    await subscribe(client, `commands/${name}`);
    await fleet.command(name, 'live');
    await expectCommands(client, ...expected);
  }
});
