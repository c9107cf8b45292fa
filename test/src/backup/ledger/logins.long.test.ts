import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LoginCopy } from '../../../../src/backup/ledger/login-copy.ts';
import { UserGenerations } from '../../../../src/security/users/generations.ts';
import { eventually } from '../../../helpers/wait.ts';
import { unpackFixture } from '../../../release/data-archive.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { type Fleet, openFleet, PASSWORD } from '../../customers/fixture.ts';
import { directoryTarget, newDirectory, restore, takePoint } from '../../customers/restoring.ts';
import { spyOn } from '../points/fixture.ts';

const MODES = ['one node', 'replicated'] as const;
const STEPS = 'devices remove --repeat';
const NEW_PASSWORD = 'a new long password';

async function run(fleet: Fleet, ...commands: string[]): Promise<void> {
  for (const command of commands)
    expect(await fleet.polylog(command), command).toMatchObject({ exitCode: 0 });
}

async function request(fleet: Fleet, route: string, body?: object, authorization = basic('admin')) {
  const [method, path] = route.split(' ');
  const response = await fetch(`${fleet.nodes[2].adminUrl}/api/v1/${path}`, {
    method,
    headers: { authorization, ...(body && { 'content-type': 'application/json' }) },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  return { ok: response.ok, headers: response.headers, body: text && JSON.parse(text) };
}

const basic = (name: string, password = PASSWORD) => `Basic ${btoa(`${name}:${password}`)}`;
const accepts = async (fleet: Fleet, authorization: string) =>
  (await request(fleet, 'GET topics', undefined, authorization)).ok;
const createUser = (fleet: Fleet, name: string, role?: string) =>
  request(fleet, 'POST users', { name, password: PASSWORD, role });
const namesIn = ({ nodes: [{ broker }] }: Fleet) => broker.hub.users.list().map(({ name }) => name);

async function connects(fleet: Fleet, name: string, password = PASSWORD): Promise<boolean> {
  try {
    await (await fleet.device(name, { password })).endAsync();
    return true;
  } catch (error) {
    expect([0x86, 0x87]).toContain(error.code);
    return false;
  }
}

async function start(mode: (typeof MODES)[number], devices: string[]) {
  const target = directoryTarget();
  const fleet = await openFleet(mode, { toml: target.toml });
  await fleet.add(devices);
  return { fleet, target, point: async () => `${target.source} --from ${await takePoint(fleet)}` };
}

/** The target as a crash would leave it, without the point of a stop. */
function crashed({ path }: { path: string }, point: string): string {
  const copy = join(newDirectory(), 'nas');
  cpSync(path, copy, { recursive: true });
  return point.replace(path, copy);
}

test.for(MODES)('a restore applies every later change to users, tokens and rules (%s)', async (mode) => {
  const { fleet, target, point: take } = await start(mode, ['stolen', 'undone', 'rotating', 'reused']);
  for (const [name, role] of [
    ['ann', 'viewer'],
    ['boss', 'admin'],
    ['demoted', 'admin'],
    ['promoted'],
    ['svc'],
  ])
    await createUser(fleet, name, role);
  const token = async () => (await request(fleet, 'POST users/boss/tokens', { label: '' })).body;
  const [revoked, kept] = [await token(), await token()];
  await run(fleet, 'access allow svc read --mqtt #');
  await (await fleet.device('admin')).publishAsync('commands/reused', 'unlock', { qos: 1, retain: true });
  const point = await take();

  await run(fleet, 'devices remove stolen undone reused', 'users delete ann');
  await fleet.api('device-logins:readmit', {
    devices: [{ name: 'undone', password: PASSWORD }],
    removedSinceMs: 0,
  });
  await run(fleet, 'devices unblock reused');
  await fleet.api('device-logins:add', {
    devices: [{ name: 'reused', password: NEW_PASSWORD }],
    leftovers: 'delete',
  });
  await fleet.add(['new']);
  const oldPasswordUntilMs = Date.now() + 3_600_000;
  await fleet.api('device-logins:passwd', { devices: [{ name: 'rotating' }], oldPasswordUntilMs });
  await request(fleet, 'PATCH users/boss', { password: NEW_PASSWORD });
  await request(fleet, 'PATCH users/demoted', { role: 'viewer' });
  await request(fleet, 'PATCH users/promoted', { role: 'operator', password: NEW_PASSWORD });
  await request(fleet, `DELETE users/boss/tokens/${revoked.id}`);
  const added = await token();
  const wide = fleet.nodes[2].broker.hub.rules.list().find(({ user }) => user === 'svc');
  await run(fleet, 'access allow svc read --mqtt status/#', `access delete ${wide.id}`);
  const rulesOf = ({ nodes }: Fleet) => new Set(nodes[2].broker.hub.rules.list());
  const rules = rulesOf(fleet);
  const source = crashed(target, point);
  await fleet.stop();

  const restored = await restore(source, '', {}, async (early) =>
    expect(await connects(early, 'stolen')).toBe(false),
  );
  expect(restored.err).toBe('');
  // Nine users, the two rules of svc, and the deny rules of the removed device.
  expect(restored.out).toContain(
    'Later changes to users, tokens and rules applied: 13.\nUser "promoted" has gained the role operator.\n',
  );
  expect(restored.out.match(/has gained/g)).toHaveLength(1);
  expect(rulesOf(restored)).toEqual(rules);
  expect(restored.nodes[0].broker.hub.users.get('demoted').role).toBe('viewer');
  expect((await restored.api('device-logins')).body.items).toContainEqual(
    expect.objectContaining({ name: 'rotating', oldPasswordUntilMs }),
  );
  for (const name of ['undone', 'new', 'rotating']) expect(await connects(restored, name), name).toBe(true);
  const bearers = [kept, added].map(({ token }) => `Bearer ${token}`);
  for (const login of [basic('boss', NEW_PASSWORD), ...bearers])
    expect(await accepts(restored, login)).toBe(true);

  const successor = await restored.device('reused', { password: NEW_PASSWORD });
  await successor.subscribeAsync('commands/reused/#', { qos: 1 });
  await (await restored.device('admin')).publishAsync('commands/reused', 'hello', { qos: 1 });
  await successor.receives('commands/reused hello');
  expect(successor.received).toEqual(['commands/reused hello']);

  expect(await connects(restored, 'reused')).toBe(false);
  for (const login of [basic('ann'), basic('boss'), `Bearer ${revoked.token}`])
    expect(await accepts(restored, login)).toBe(false);
});

test("a name's next user gets no session from the point, although the hub has forgotten the deletion", async () => {
  const { fleet, point: take } = await start('one node', ['stolen', 'reused', 'truck']);
  for (const name of ['ann', 'bob']) await createUser(fleet, name, 'admin');
  const persistent = { clean: false, properties: { sessionExpiryInterval: 600 } };
  for (const name of ['ann', 'bob']) await (await fleet.device(name, persistent)).endAsync();
  await (await fleet.device('admin')).publishAsync('commands/reused', 'unlock', { qos: 1 });
  const point = await take();

  await run(fleet, 'devices remove stolen reused', 'users delete ann');
  const { users } = fleet.nodes[0].broker.hub;
  spyOn(UserGenerations.prototype, 'isSettled').mockReturnValue(true);
  await users.forgetDeletions(users.deletions());
  await createUser(fleet, 'ann', 'admin');
  await request(fleet, 'PATCH users/bob', { password: NEW_PASSWORD });
  await run(fleet, 'devices unblock reused');
  const devices = [{ name: 'reused', password: PASSWORD }];
  await fleet.api('device-logins:add', { devices, leftovers: 'delete' });
  await fleet.stop();

  const restored = await restore(point);
  expect(restored.out.match(/User .* has gained/g)).toEqual(['User "ann" has gained']);
  await eventually(async () => {
    const { items } = (await restored.api('mqtt/sessions')).body;
    expect(items.map(({ clientId }) => clientId)).toEqual(['bob', 'reused', 'truck']);
  });
  const successor = await restored.device('reused');
  await successor.subscribeAsync('commands/reused/#', { qos: 1 });
  await (await restored.device('admin')).publishAsync('commands/reused', 'hello', { qos: 1 });
  await successor.receives('commands/reused hello');
  expect(successor.received).toEqual(['commands/reused hello']);
});

test.for(MODES)('--old-logins undoes a removal for good, but no assignment (%s)', async (mode) => {
  const { fleet, target, point: take } = await start(mode, ['truck', 'sold']);
  await run(fleet, 'devices assign sold --customer acme');
  const point = await take();
  await run(fleet, 'devices remove truck', 'devices assign sold --customer borg');
  await fleet.stop();

  const undone = await restore(`${point} --old-logins`, target.toml);
  expect(undone.out).toContain('Later changes to users, tokens and rules undone: 3.');
  expect(undone.err).toContain('the logins are those of the backup');
  expect([await connects(undone, 'truck'), await undone.customers()]).toEqual([true, { sold: 'borg' }]);
  await undone.stop();

  const again = await restore(point);
  expect([again.err, await connects(again, 'truck')]).toEqual(['', true]);
});

test.for(MODES)('--old-logins gives a removed device its last customer again (%s)', async (mode) => {
  const target = directoryTarget();
  const fleet = await openFleet(mode, { toml: target.toml });
  await run(fleet, 'devices add truck sold reused', 'devices assign truck sold reused --customer acme');
  const point = `${target.source} --from ${await takePoint(fleet)}`;
  await run(
    fleet,
    'devices assign sold --customer borg',
    'devices remove truck sold reused',
    'devices unblock reused',
  );
  await fleet.api('device-logins:add', {
    devices: [{ name: 'reused', password: PASSWORD }],
    leftovers: 'delete',
  });
  await run(fleet, 'devices assign reused --customer borg --keep-history');
  await fleet.stop();
  expect(await (await restore(`${point} --trial`)).customers()).toEqual({ reused: 'borg' });

  const undone = await restore(`${point} --old-logins`, target.toml);
  for (const file of ['devices.csv', 'devices.csv.history'])
    cpSync(join(fleet.directory, file), join(undone.directory, file));
  await run(undone, 'devices readmit truck --force');
  const customers = { truck: 'acme', sold: 'borg', reused: 'borg' };
  expect(await undone.customers()).toEqual(customers);
  await undone.stop();
  expect(await (await restore(point)).customers()).toEqual(customers);
});

/** Runs a restored copy beside the original, without --trial. */
async function forkLogins(mode: (typeof MODES)[number], copyFrom?: 'archive') {
  const { fleet, target, point: take } = await start(mode, ['truck', 'stolen']);
  await run(fleet, 'devices assign truck --customer acme');
  const archive = join(newDirectory(), 'hub.tar');
  await run(fleet, `backup ${archive}`);
  const before = await take();
  const copy = await restore(copyFrom ? archive : before, target.toml);
  await takePoint(copy);
  await createUser(copy, 'tester', 'admin');
  await run(copy, 'devices remove truck');
  const takeNewer = async () => {
    await (await fleet.device('admin')).publishAsync('readings/truck/t', '1', { qos: 1 });
    return take();
  };
  return { fleet, target, copy, before, takeNewer };
}

const disputedIn = ({ err }: { err: string }) =>
  Array.from(err.matchAll(/User "(.*)" differs/g), ([, name]) => name);

test.for([['one node'], ['replicated'], ['one node', 'archive']] as const)(
  "a discarded copy's logins do not apply to a newer point of the original (%s %s)",
  async ([mode, from]) => {
    const { fleet, target, copy, takeNewer } = await forkLogins(mode, from);
    await copy.stop();
    const point = await takeNewer();
    const restored = await restore(crashed(target, point));
    expect([disputedIn(restored), restored.err]).toEqual([
      ['tester', 'truck'],
      expect.stringContaining(STEPS),
    ]);
    expect(namesIn(restored)).toEqual(['admin', 'stolen', 'truck']);
    expect([await connects(restored, 'truck'), await restored.customers()]).toEqual([
      true,
      { truck: 'acme' },
    ]);

    await run(fleet, 'devices remove stolen');
    const source = crashed(target, point);
    await fleet.stop();
    for (const each of [source, point]) expect(namesIn(await restore(each))).toEqual(['admin', 'truck']);
  },
);

test("a discarded copy's logins do not apply after its generation was deleted", async () => {
  const { target, copy, takeNewer } = await forkLogins('one node');
  const { generation } = copy.nodes[0].broker.continuousBackup.status();
  await copy.stop();
  rmSync(join(target.path, 'points', generation), { recursive: true });
  const restored = await restore(crashed(target, await takeNewer()));
  expect(namesIn(restored)).toEqual(['admin', 'stolen', 'truck']);
});

test("the original's first deletion after a copy has run applies to an earlier point", async () => {
  const { fleet, target, point: take } = await start('one node', ['truck']);
  await createUser(fleet, 'ann');
  const point = await take();
  const copy = await restore(point, target.toml);
  for (const name of ['a', 'b', 'c']) await run(copy, `topics create ${name}`);
  await createUser(copy, 'tester');
  await copy.stop();
  await run(fleet, 'users delete ann');
  await fleet.stop();
  expect(namesIn(await restore(point))).not.toContain('ann');
});

test("a successor's removal applies although its clock is behind its predecessor's points", async () => {
  const { fleet, target, point: take } = await start('one node', ['stolen', 'truck']);
  spyOn(fleet.nodes[0].broker.hub.clock, 'now').mockImplementation(() => Date.now() + 3_600_000);
  await run(fleet, 'topics create later');
  const point = await take();
  await fleet.stop();
  // The check hides a clock that is behind only for an hour.
  const successor = await restore(point, `[storage]\nclock_check = false\n${target.toml}`);
  await run(successor, 'devices remove stolen');
  await successor.stop();
  const restored = await restore(point);
  expect([restored.err, namesIn(restored)]).toEqual(['', ['admin', 'truck']]);
});

test("a copy that has become the real hub keeps its changes in its predecessor's points", async () => {
  const { fleet, copy, before, takeNewer } = await forkLogins('one node');
  const after = await takeNewer();
  await fleet.stop();
  await (await copy.device('admin')).publishAsync('readings/stolen/t', '1', { qos: 1 });
  await copy.stop();
  const [early, late] = [await restore(before), await restore(after)];
  expect([early.err, disputedIn(late)]).toEqual(['', ['tester', 'truck']]);
  for (const restored of [early, late]) expect(namesIn(restored)).toEqual(['admin', 'stolen', 'tester']);
});

test('a removal applies although the clock went back after the point', async () => {
  const { fleet, target, point: take } = await start('one node', ['stolen', 'truck']);
  const point = await take();
  const { clock } = fleet.nodes[0].broker.hub;
  spyOn(clock, 'now').mockImplementation(() => Date.now() - 3_600_000);
  await run(fleet, 'devices remove stolen');
  const source = crashed(target, point);
  await fleet.stop();
  for (const restored of [await restore(source), await restore(point)])
    expect([restored.err, namesIn(restored)]).toEqual(['', ['admin', 'truck']]);
});

test.for(MODES)('a revocation succeeds with a warning while the target is away (%s)', async (mode) => {
  const { fleet, target, point: take } = await start(mode, ['stolen']);
  await createUser(fleet, 'ann');
  const point = await take();
  renameSync(target.path, `${target.path}.away`);
  const warning = { exitCode: 0, err: expect.stringContaining('a restore could undo it') };
  expect(await fleet.polylog('devices remove stolen')).toMatchObject(warning);
  expect(await fleet.polylog('users delete ann')).toMatchObject(warning);
  expect((await createUser(fleet, 'bob')).headers.get('polylog-backed-up')).toBe('false');
  expect(await connects(fleet, 'stolen')).toBe(false);
  expect((await fleet.polylog('status')).out).toMatch(/a restore could undo .*"stolen"/);
  // The nodes on standby report it too.
  const warnings = () =>
    fleet.nodes.map(({ broker }) => /could undo/.test(broker.continuousBackup.status().warning));
  await eventually(() => expect(warnings()).toEqual([true, true, true]));

  renameSync(`${target.path}.away`, target.path);
  await eventually(() => expect(warnings()).toEqual([false, false, false]), { timeoutMs: 40_000 });
  expect((await fleet.polylog('status')).out).not.toContain('could undo');
  expect(namesIn(await restore(`${point} --trial`))).toEqual(['admin', 'bob']);
});

test('a bulk addition does not wait for the target, and reaches it afterwards', async () => {
  const { fleet, target, point: take } = await start('one node', ['truck']);
  const point = await take();
  renameSync(target.path, `${target.path}.away`);
  const devices = Array.from({ length: 100 }, (_, index) => ({ name: `d-${index}`, password: null }));
  const { ok, headers } = await request(fleet, 'POST device-logins:add', { devices });
  expect([ok, headers.has('polylog-backed-up')]).toEqual([true, false]);
  await eventually(async () => expect((await fleet.polylog('status')).out).toContain('could undo'));
  renameSync(`${target.path}.away`, target.path);
  await fleet.nodes[0].broker.continuousBackup.storeLedger();
  expect(namesIn(await restore(`${point} --trial`))).toHaveLength(102);
});

test.for(['damaged', 'lost'])('the newest point stands in for a %s ledger, with a warning', async (fault) => {
  const { fleet, target, point: take } = await start('one node', ['stolen', 'truck']);
  const point = await take();
  await run(fleet, 'devices remove stolen');
  await fleet.stop();
  for (const object of target.objects('logins'))
    if (fault === 'lost') rmSync(object);
    else writeFileSync(object, readFileSync(object).subarray(1));

  const restored = await restore(point);
  expect([restored.err, namesIn(restored)]).toEqual([expect.stringContaining(STEPS), ['admin', 'truck']]);
});

test('a point that is later than the ledger counts, as after a return to release 0.11.0', async () => {
  const { fleet, point: take } = await start('one node', ['stolen', 'truck']);
  const point = await take();
  spyOn(LoginCopy.prototype, 'update').mockRejectedValue(new Error('unwritable'));
  await run(fleet, 'devices remove stolen');
  await fleet.stop();
  const restored = await restore(point);
  expect([restored.err, namesIn(restored)]).toEqual([expect.stringContaining(STEPS), ['admin', 'truck']]);
});

test("a hub that ran from an archive does not supersede the original's revocations", async () => {
  const { fleet, target, point: take } = await start('one node', ['stolen', 'stolen-later', 'truck']);
  const point = await take();
  const archive = join(newDirectory(), 'hub.tar');
  await run(fleet, `backup ${archive}`, 'devices remove stolen');
  await fleet.stop();

  const old = await restore(archive, target.toml);
  expect(old.err).toContain(STEPS);
  await takePoint(old);
  await run(old, 'devices remove stolen-later');
  await old.stop();
  const restored = await restore(point);
  expect([restored.err, namesIn(restored)]).toEqual([expect.stringContaining(STEPS), ['admin', 'truck']]);
});

test('a copy of the data directory that goes back in time still records its revocations', async () => {
  const { fleet, target, point: take } = await start('one node', ['stolen']);
  const point = await take();
  await fleet.stop();
  const directory = newDirectory();
  cpSync(fleet.directory, directory, { recursive: true });
  const original = await openFleet('one node', { directory: fleet.directory, toml: target.toml });
  for (const name of ['a', 'b', 'c', 'd', 'e', 'f']) await original.add([name]);
  await original.stop();

  const copy = await openFleet('one node', { directory, toml: target.toml });
  await takePoint(copy);
  await run(copy, 'devices remove stolen');
  expect(namesIn(await restore(`${point} --trial`))).not.toContain('stolen');
});

test("a point of release 0.11.0 gets the newest point's logins, and the steps for later changes", async () => {
  const directory = newDirectory();
  unpackFixture('ledger', 'backups', directory);
  const restored = await restore(`file://${directory}/target --from 6f6a27a9-35f2522b2fa0/1`);
  expect(restored.err).toMatch(new RegExp(`release 0\\.11\\.0.*${STEPS}`, 's'));
  expect(restored.out).toMatch(/rules applied: [1-9]/);
  expect(namesIn(restored)).toContain('a-1');
});

test('the fixture is restored with its snapshot and its later changes', async () => {
  const directory = newDirectory();
  unpackFixture('logins', 'target', directory);
  const restored = await restore(`file://${directory}`);
  const kept = Array.from({ length: 19 }, (_, index) => `d-${index + 1}`);
  expect([restored.err, namesIn(restored)]).toEqual(['', ['admin', ...kept, 'new'].sort()]);
});

test('a hub without run-time logins stores none, and its restore prints nothing about them', async () => {
  const target = directoryTarget();
  const fleet = await openFleet('one node', { toml: target.toml });
  await takePoint(fleet);
  await fleet.stop();
  expect(() => target.objects('logins')).toThrow('ENOENT');
  const { out, err } = await captureCommand(`restore ${target.source} data`, '', {
    workingDirectory: newDirectory(),
  });
  expect(out + err).not.toContain('tokens');
});
