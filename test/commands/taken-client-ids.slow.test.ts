import { beforeAll, describe, expect, test } from 'vitest';
import { crashImageOf, expectCommands, type Fleet, POLL, startFleet } from '../end-to-end/added-fleet.ts';
import { publish, subscribe } from '../helpers/mqtt-operations.ts';
import { TEST_ACTOR } from '../helpers/secure-hub.ts';
import { problemsOf, request, useFleet } from './site.ts';

/** Leaves an offline session of `user`, and then adds the device. */
async function addAfter(fleet: Fleet, user: string, name: string, filter: string): Promise<void> {
  const other = await fleet.logIn(user, { clientId: name });
  await subscribe(other, filter);
  await fleet.leave(other, name);
  await fleet.add(name);
}

/** Expects exactly these commands after the device's first SUBSCRIBE. */
async function expectWaiting(fleet: Fleet, name: string, clean: boolean, ...commands: string[]) {
  const device = await fleet.logIn(name, { clean });
  expect(device.connack).toMatchObject({ returnCode: 0, sessionPresent: false });
  await subscribe(device, `commands/${name}/#`);
  await fleet.command(name, 'last');
  await expectCommands(device, ...commands, 'last');
  return device;
}

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount);
  beforeAll(async () => {
    const { users, rules } = fleet.broker.hub;
    await users.put(TEST_ACTOR, 'shared', { password: 'secret' }, 'create');
    const allow = { effect: 'allow', operations: ['read'], kind: 'mqtt', prefixed: false } as const;
    await rules.add(TEST_ACTOR, [
      { ...allow, user: 'shared', operations: ['write'], kind: 'client-id', name: 'old-', prefixed: true },
      { ...allow, user: 'shared', name: 'commands/#' },
      { ...allow, user: 'shared', name: 'config/#' },
      { ...allow, user: '@devices', name: 'config/{user}' },
    ]);
    await fleet.settle();
  });

  test.each([
    ['b-2', false],
    ['b-3', true],
  ])('the commands for %s arrive, although the backend had its ID', async (name, clean) => {
    await fleet.command(name, 'too early');
    await addAfter(fleet, 'backend', name, 'status/other');
    await fleet.command(name, 'first');
    const device = await expectWaiting(fleet, name, clean, 'first');
    await fleet.expectReceipts(name, 'first acknowledged', 'last acknowledged');
    await fleet.leave(device, name);
    const again = await fleet.logIn(name, { clean });
    await subscribe(again, `commands/${name}/#`);
    await fleet.command(name, 'next');
    await expectCommands(again, 'next');
  });

  test("a customer's session is no obstacle, and the device's name is then reserved", async () => {
    await fleet.broker.hub.users.put(TEST_ACTOR, 'acme/ann', { password: 'secret' }, 'create');
    await fleet.polylog('access allow acme/ann read --mqtt readings/{device}/#');
    await fleet.settle();
    await fleet.leave(await fleet.logIn('acme/ann', { clientId: 'b-4' }), '~acme~b-4');
    await fleet.add('b-4');
    await fleet.command('b-4', 'first');
    await expectWaiting(fleet, 'b-4', false, 'first');
    expect((await fleet.logIn('acme/ann', { clientId: 'b-4' })).connack.returnCode).toBe(5);
  });

  test('they arrive if the other user stays connected, or its session has ended', async () => {
    for (const name of ['busy', 'ended']) await addAfter(fleet, 'admin', name, 'status/other');
    const other = await fleet.logIn('admin', { clientId: 'busy' });
    expect(other.connack.sessionPresent).toBe(true);
    for (const name of ['busy', 'ended']) await fleet.command(name, 'first');
    await fleet.polylog('sessions delete ended');
    for (const name of ['busy', 'ended']) await expectWaiting(fleet, name, false, 'first');
    await other.end();
  });

  test('they arrive at a device with an empty client ID', async () => {
    await addAfter(fleet, 'backend', 'nameless', 'status/other');
    await fleet.command('nameless', 'first');
    const device = await fleet.logIn('nameless', { clientId: '', clean: true });
    await subscribe(device, 'commands/nameless/#');
    await expectCommands(device, 'first');
  });

  test('they are not reported as missed after the other session has ended', async () => {
    await addAfter(fleet, 'admin', 'waiting', 'status/other');
    await fleet.polylog('sessions delete waiting');
    await fleet.command('waiting', 'first');
    await fleet.awaitReadable('commands');
    expect(await problemsOf(fleet, 'commands-missed')).toBe('');
  });

  test("the device gets none of the other user's messages, not even those in flight", async () => {
    const other = await fleet.logIn('admin', { clientId: 'heir' });
    await subscribe(other, '#');
    await publish(await fleet.logIn('admin', { clean: true }), 'readings/other', { payload: 'secret' });
    await expect.poll(() => other.received.map(({ payload }) => `${payload}`), POLL).toContain('secret');
    other.socket.destroy();
    await fleet.awaitOffline('heir');
    await fleet.add('heir');
    await fleet.command('heir', 'first');
    await expectCommands(await fleet.logIn('heir'), 'first');
  });

  test('a cancellation and a removal drop them, with receipts', async () => {
    for (const name of ['moved', 'removed']) {
      await addAfter(fleet, 'admin', name, 'status/other');
      await fleet.command(name, 'unlock');
    }
    await fleet.logIn('admin', { clientId: 'moved' });
    expect(await request(fleet, 'POST', 'mqtt/devices/moved/messages:cancel')).toMatchObject({
      cancelled: 1,
    });
    await fleet.command('moved', 'later');
    await expectWaiting(fleet, 'moved', false, 'later');
    await fleet.expectReceipts('moved', 'unlock cancelled', 'later acknowledged', 'last acknowledged');
    await request(fleet, 'POST', 'device-logins:remove', { devices: [{ name: 'removed' }] });
    await fleet.expectReceipts('removed', 'unlock session-deleted');
  });

  test('a device keeps its shared login until it is reflashed, and then takes over the queue', async () => {
    await addAfter(fleet, 'shared', 'old-1', 'commands/old-1/#');
    await fleet.command('old-1', 'first');
    const old = await fleet.logIn('shared', { clientId: 'old-1' });
    await expectCommands(old, 'first');
    await fleet.leave(old, 'old-1');
    await fleet.command('old-1', 'second');
    const device = await fleet.logIn('old-1');
    expect(device.connack.sessionPresent).toBe(true);
    await expectCommands(device, 'second');
  });

  test('a command that the shared login got after a later SUBSCRIBE is not repeated', async () => {
    await addAfter(fleet, 'shared', 'old-2', 'config/old-2');
    const old = await fleet.logIn('shared', { clientId: 'old-2' });
    await subscribe(old, 'commands/old-2/#');
    await fleet.command('old-2', 'first');
    await expectCommands(old, 'first');
    await fleet.leave(old, 'old-2');
    const device = await fleet.logIn('old-2');
    await fleet.command('old-2', 'second');
    await expectCommands(device, 'second');
  });

  test("the shared login's other messages arrive once, and so do the commands", async () => {
    await addAfter(fleet, 'shared', 'old-3', 'config/old-3');
    const old = await fleet.logIn('shared', { clientId: 'old-3' });
    await subscribe(old, 'commands/@all/#');
    await fleet.command('old-3', 'command');
    await fleet.command('@all', 'broadcast');
    await expectCommands(old, 'broadcast');
    await fleet.leave(old, 'old-3');
    await publish(await fleet.logIn('admin', { clean: true }), 'config/old-3', { payload: 'setting' });
    const device = await fleet.logIn('old-3');
    expect(device.connack.sessionPresent).toBe(true);
    await expectCommands(device, 'setting');
    await subscribe(device, 'commands/old-3/#');
    await fleet.command('old-3', 'last');
    await expectCommands(device, 'command', 'last');
  });
});

test('the commands arrive after a crash, without mqtt.keep_commands and with many partitions', async () => {
  const fleet = await startFleet(undefined, 'keep_commands = false', undefined, 30);
  await fleet.command('b-2', 'too early');
  await addAfter(fleet, 'backend', 'b-2', 'readings/other');
  await fleet.command('b-2', 'first');
  const restarted = await startFleet(crashImageOf(fleet), 'keep_commands = false');
  await expectWaiting(restarted, 'b-2', false, 'first');
});
