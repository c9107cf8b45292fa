import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { TEST_ACTOR } from '../../helpers/secure-hub.ts';
import { type Fleet, MODES, openFleet, rule, startFleet } from './fixture.ts';

const OWNERS = { 'a-1': 'acme', 'b-1': 'borg', 'a-10': 'borg' };

async function assign(fleet: Fleet, names: string[], customer: string | null, history?: 'keep') {
  const devices = names.map((name) => ({ name }));
  return (await fleet.api('device-logins:assign', { devices, customer, history })).body.results;
}

describe.each(MODES)('%s', { timeout: 90_000 }, (mode) => {
  test('refuses a device with history, also after its name was reused', async () => {
    const fleet = await startFleet(mode);
    const truck = await fleet.device('a-1');
    await truck.publishAsync('readings/a-1/gps', '52.5', { qos: 1 });
    const refusal = { exitCode: 1, err: expect.stringMatching(/skipped a-1\..*--keep-history/) };
    expect(await fleet.polylog('devices assign a-1 --customer borg')).toMatchObject(refusal);
    expect(await fleet.customers()).toEqual(OWNERS);
    expect(await assign(fleet, ['a-1'], 'acme')).toEqual([{ name: 'a-1', outcome: 'unchanged' }]);

    await fleet.polylog('devices remove a-1');
    expect(await assign(fleet, ['a-1', 'admin', 'typo'], 'borg')).toMatchObject(
      ['removed', 'not-a-device', 'not-found'].map((outcome) => ({ outcome })),
    );
    await fleet.polylog('devices unblock a-1');
    expect((await fleet.add(['a-1'], 'delete')).body.results).toMatchObject([{ outcome: 'changed' }]);
    expect(await fleet.polylog('devices assign a-1 --customer borg')).toMatchObject(refusal);
    expect(await fleet.customers()).toEqual({ 'b-1': 'borg', 'a-10': 'borg' });
  });

  test('counts every kind of message as history', async () => {
    const fleet = await openFleet(mode, { toml: rule('*', 'read', 'photos/+/{device}') });
    const names = ['waiting', 'delayed', 'retained', 'photo', 'clean'];
    await fleet.add(names);
    const admin = await fleet.device('admin');
    await admin.publishAsync('commands/waiting', 'open', { qos: 1 });
    await admin.publishAsync('$delayed/3600/readings/delayed', '1', { qos: 1 });
    await admin.publishAsync('status/retained', 'up', { qos: 1, retain: true });
    await admin.publishAsync('photos/front/photo', 'jpeg', { qos: 1 });
    await admin.publishAsync('commands/@all', 'update', { qos: 1 });
    await admin.publishAsync('readings/other/clean', 'clean', { qos: 1 });
    await fleet.cluster?.settled();
    expect((await assign(fleet, names, 'acme')).map(({ outcome, history }) => history ?? outcome)).toEqual([
      'records',
      'delayed',
      'retained',
      'records',
      'changed',
    ]);
  });

  test('a move cancels the waiting and delayed commands, and clears the retained ones', async () => {
    const fleet = await startFleet(mode);
    const [ann, bob] = [await (await fleet.person('acme')).connect(), await fleet.person('borg')];
    await ann.publishAsync('commands/a-1/door', 'open', { qos: 1 });
    await ann.publishAsync('$delayed/3600/commands/a-1/horn', 'sound', { qos: 1 });
    await ann.publishAsync('commands/a-1/limit', '80', { qos: 1, retain: true });
    await (await bob.connect()).publishAsync('$delayed/3600/commands/a-10/horn', 'sound', { qos: 1 });

    expect(await fleet.polylog('devices assign a-1 --customer borg --keep-history')).toMatchObject({
      exitCode: 0,
      out: 'Devices assigned: 1. Unchanged: 0. Skipped: 0.\nCommands cancelled: 2.\nRetained command cleared: commands/a-1/limit\n',
    });
    expect((await fleet.api('delayed/messages')).body.items).toMatchObject([{ topic: 'commands/a-10/horn' }]);
    await expect(ann.publishAsync('commands/a-1/door', 'open', { qos: 1 })).rejects.toThrow(/Not authorized/);
    await bob.api('commands', { to: 'a-1', payload: 'welcome' });
    const truck = await fleet.device('a-1', { clean: false });
    await truck.subscribeAsync('commands/a-1/#', { qos: 1 });
    await bob.api('commands', { to: 'a-1', payload: 'last' });
    await truck.receives('commands/a-1 last');
    expect(truck.received).toEqual(['commands/a-1 welcome', 'commands/a-1 last']);
    expect((await fleet.api('mqtt/retained?filter=commands/%23')).body.items).toEqual([]);
  });
});

test('a repeat completes a move that was interrupted, after a restart', { timeout: 60_000 }, async () => {
  const first = await startFleet('one node');
  await (await first.person('acme')).api('commands', { to: 'a-1', payload: 'open' });
  await first.nodes[0].broker.hub.users.deviceLogins.customers.release(TEST_ACTOR, ['a-1']);
  await first.stop();
  const fleet = await openFleet('one node', { directory: first.directory });
  expect(await fleet.customers()).toEqual({ 'b-1': 'borg', 'a-10': 'borg' });
  expect(await assign(fleet, ['a-1'], 'borg', 'keep')).toMatchObject([{ outcome: 'changed', cancelled: 1 }]);
});

test('lists, details and the history file show the customer', { timeout: 60_000 }, async () => {
  const fleet = await openFleet('one node');
  await fleet.polylog('devices add a-1 b-1 --host localhost');
  const nodeFile = () => JSON.parse(readFileSync(join(fleet.directory, 'data', 'node.json'), 'utf8'));
  for (const list of ['list', 'logins'])
    expect((await fleet.polylog(`devices ${list}`)).out).not.toContain('CUSTOMER');
  expect(JSON.stringify(nodeFile())).not.toContain('customers');

  await fleet.polylog('devices assign a-1 --customer acme');
  expect(nodeFile().features).toContain('customers');
  expect((await fleet.polylog('devices list')).out).toMatch(/CUSTOMER\na-1 .* acme\nb-1 /);
  expect((await fleet.polylog('devices logins --customer acme')).out).toMatch(/CUSTOMER\na-1 .* acme\n$/);
  expect((await fleet.polylog('devices show a-1')).out).toContain('Customer: acme');
  await fleet.polylog('devices assign a-1 --none');
  const lines = readFileSync(join(fleet.directory, 'devices.csv.history'), 'utf8').trim().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { event: 'assigned', username: 'a-1', customer: 'acme' },
    { event: 'assigned', username: 'a-1', customer: null },
  ]);
  for (const [command, message] of [
    ['a-1', /--customer NAME/],
    ['a-1 --customer acme/east', /must start with a letter or digit/],
  ] as const)
    expect((await fleet.polylog(`devices assign ${command}`)).err).toMatch(message);
});
