// The commands that manage device logins, as devices see their results.
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { SkippingClock } from '../../../../helpers/clocks.ts';
import { publish } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { expectIdle, persistent } from '../../../../protocols/mqtt/server/security/fixture.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

const HOUR_MS = 3_600_000;
const REVOKED = { reasonCode: 0x87 };
const { directory, ports, read, write, polylog, succeed, passwordOf, logIn, accepts, stateOf } =
  await createSite();
const clock = new SkippingClock();
const { hub, port, logged, stop } = await startSecureHub(
  fleetToml(`${DEVICE_KEYS}\nlogin_backoff_max = "0s"`),
  { directory: directory.path, clock },
);
Object.assign(ports, { adminPort: port('http'), mqttPort: port('mqtt') });
afterAll(async () => {
  await stop();
  directory.remove();
});

const failure = (text: string) => ({ code: 1, output: expect.stringContaining(text) });

async function add(name: string): Promise<string> {
  await succeed(`devices add ${name}`);
  return passwordOf(name);
}

describe('devices add', () => {
  test('proposes a missing rule for devices, not for every user', async () => {
    await succeed('access deny mute write --mqtt readings/#');
    expect(await succeed('devices add mute')).toContain("access allow '@devices' write");
  });

  test('does not print a password that no longer works', async () => {
    const dead = await add('dead');
    await hub.users.put(TEST_ACTOR, 'dead', { password: 'chosen' }, 'update');
    for (const flags of ['', ' --restore', ' -o json']) {
      const result = await polylog(`devices add dead${flags}`);
      expect(result).toEqual(failure('skipped dead'));
      expect(result.output).not.toContain(dead);
    }
    expect(await stateOf('dead')).toMatchObject({ passwordHash: 'scram', addedAtMs: expect.any(Number) });
  });

  test('restores an edited row with a slow hash, and an intact row with a fast one', async () => {
    const generated = await add('model');
    const passwords = { intact: generated, edited: `z${generated.slice(1)}`, hexadecimal: 'ab'.repeat(16) };
    write(
      'rows.json',
      JSON.stringify(
        Object.entries(passwords).map(([username, password]) => ({
          client_id: username,
          username,
          password,
        })),
      ),
    );
    await succeed('devices add --from rows.json --out rows.json --restore');
    for (const [name, password] of Object.entries(passwords)) {
      expect((await stateOf(name)).passwordHash).toBe(name === 'intact' ? 'sha-512' : 'scram');
      expect(await accepts(name, password)).toBe(true);
    }
  });

  test('has a route that generates passwords, skips invalid names and logs no secret', async () => {
    const response = await fetch(`http://127.0.0.1:${port('http')}/api/v1/device-logins:add`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', authorization: `Basic ${btoa('admin:admin')}` },
      body: JSON.stringify({
        devices: [{ name: 'routed' }, { name: '@all' }, { name: 'own', password: 'hunter2' }],
      }),
    });
    const [routed, ...others] = (await response.json()).results;
    expect(others).toEqual([
      { name: '@all', outcome: 'invalid' },
      { name: 'own', outcome: 'changed' },
    ]);
    expect(await accepts('routed', routed.password)).toBe(true);
    expect(logged.join('\n')).toMatch(/user-created.*"routed"/);
    expect(logged.join('\n')).not.toMatch(new RegExp(`hunter2|${routed.password}`));
  });
});

test('devices mark takes the file of devices add, and keeps passwords and connections', async () => {
  await hub.users.put(TEST_ACTOR, 'legacy', { password: 'old' }, 'create');
  const device = await logIn('legacy', 'old');
  write('old.csv', 'client_id,username,password\nlegacy,legacy,old\n');
  expect(await succeed('devices mark --from old.csv')).toContain('marked: 1.');
  expect(await succeed('devices mark --from old.csv')).toContain('Unchanged: 1.');
  expect(hub.users.devices.added.has('legacy')).toBe(true);
  await expectIdle(device);
});

test.each([
  ['[{"username":"a/b","password":""}]', 'device name "a/b"'],
  ['[{"username":"a",', 'not a valid JSON list'],
])('--from rejects %s', async (text, message) => {
  write('bad.json', text);
  expect(await polylog('devices mark --from bad.json')).toEqual(failure(message));
});

test.each(['mark', 'passwd', 'remove'])(
  'devices %s skips people and unknown names, but not the others',
  async (command) => {
    await hub.users.put(TEST_ACTOR, 'maria', { password: 'her password', role: 'viewer' }, 'upsert');
    await hub.users.put(TEST_ACTOR, `for-${command}`, { password: 'its' }, 'create');
    expect(await polylog(`devices ${command} admin maria typo for-${command}`)).toEqual(
      failure(': 1. Unchanged: 0. Skipped: 3.'),
    );
    expect(await accepts('maria', 'her password')).toBe(true);
  },
);

describe('devices remove', () => {
  test.each([
    ['stolen', '', 'devices remove'],
    ['certified', ' --certificate', 'devices remove'],
    ['deleted', ' --certificate', 'users delete'],
  ])('locks out the %s device until its name is unblocked', async (name, flags, command) => {
    const rules = hub.rules.list();
    await succeed(`devices add ${name}${flags}`);
    const password = passwordOf(name);
    write('copy.csv', read('devices.csv'));
    const device = await logIn(name, password, persistent(name));
    await succeed(`${command} ${name}`);
    expect(await device.expect('disconnect')).toMatchObject(REVOKED);
    expect(await succeed(`devices remove ${name}`)).toContain('Unchanged: 1.');
    expect(read('devices.csv')).not.toContain(name);
    for (const again of [name, '--from copy.csv --out copy.csv --restore'])
      expect(await polylog(`devices add ${again}`)).toEqual(failure('was removed'));
    expect(await hub.users.put(TEST_ACTOR, name, { password: 'x' }, 'upsert')).toMatchObject({
      error: 'invalid',
    });
    for (const secret of [password, '']) expect((await logIn(name, secret)).connack.reasonCode).toBe(0x86);

    await succeed(`devices unblock ${name}`);
    expect(hub.rules.list()).toEqual(rules);
    const successor = await logIn(name, await add(name), persistent(name));
    expect(successor.connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
    expect(await publish(successor, `readings/${name}`)).toBeLessThan(0x80);
  });

  test('--force locks out a certificate without a user, even while the file is locked', async () => {
    const device = await logIn('stranger', '');
    write('busy.csv', '');
    write('busy.csv.lock', `${process.pid}`);
    expect(await succeed('devices remove stranger --force --out busy.csv')).toContain('no row was deleted');
    expect(await device.expect('disconnect')).toMatchObject(REVOKED);
    expect(await accepts('stranger', '')).toBe(false);
  });
});

describe('devices passwd', () => {
  test('keeps the old password until the new one is used', async () => {
    const old = await add('pump');
    const before = read('devices.csv');
    write('copy.csv', before);
    const connected = await logIn('pump', old, { clientId: 'pump-old' });
    await succeed('devices passwd pump');
    expect(await succeed('devices passwd pump')).toContain('Unchanged: 1.');
    expect(await succeed('devices add pump')).toContain('Unchanged: 1.');
    expect(read('devices.csv')).toBe(before.replace(old, passwordOf('pump')));
    for (const command of ['add', 'passwd'])
      expect(await polylog(`devices ${command} pump --out copy.csv`)).toEqual(failure('not in copy.csv'));
    await hub.users.put(TEST_ACTOR, 'pump', { role: null }, 'update');
    await expectIdle(connected);
    expect((await logIn('pump', old, persistent('pump'))).connack.reasonCode).toBe(0);

    const renewed = await logIn('pump', passwordOf('pump'), persistent('pump'));
    expect(renewed.connack).toMatchObject({ reasonCode: 0, sessionPresent: true });
    expect(await accepts('pump', old)).toBe(false);
    expect(await connected.expect('disconnect')).toMatchObject(REVOKED);
    expect(await stateOf('pump')).toMatchObject({ state: 'active', passwordHash: 'sha-512' });
    await expectIdle(renewed);
  });

  test('--replace discards an unused password, and --old-until now the old one', async () => {
    const old = await add('valve');
    await succeed('devices passwd valve');
    const unused = passwordOf('valve');
    await succeed('devices passwd valve --replace');
    expect([await accepts('valve', unused), await accepts('valve', old)]).toEqual([false, true]);
    expect((await polylog('devices passwd valve --old-until 2020-01-01')).code).toBe(2);
    await succeed('devices passwd valve --old-until now');
    expect([await accepts('valve', old), await accepts('valve')]).toEqual([false, true]);
  });

  test('says that the deadline also ends the old password of a skipped device', async () => {
    const old = await add('gate');
    await succeed('devices passwd gate --out elsewhere.csv');
    expect(await polylog('devices passwd gate --old-until now')).toEqual(
      failure('--old-until still applies'),
    );
    expect(await accepts('gate', old)).toBe(false);
  });

  test.each([
    ['cut-off', '--old-until now', failure('--deadline-only'), false],
    ['moved', '--old-until 1d', failure('Nothing was changed'), true],
    ['ended', '--old-until now --deadline-only', { code: 0 }, false],
    [
      'extended',
      '--old-until 60d --deadline-only',
      { output: 'Deadlines changed: 1. Unchanged: 1. Skipped: 0.\n' },
      true,
    ],
    ['incomplete', '--deadline-only', { code: 2 }, true],
  ])('spares a device that has switched (%s: %s)', async (name, flags, result, acceptsOld) => {
    const [switched, straggler] = [`${name}-1`, `${name}-2`];
    await add(switched);
    const old = await add(straggler);
    await succeed(`devices passwd ${switched} ${straggler} --old-until 30d`);
    const device = await logIn(switched);
    await eventually(async () => expect((await stateOf(switched)).state).toBe('active'));
    const rows = read('devices.csv');
    expect(await polylog(`devices passwd ${switched} ${straggler} ${flags}`)).toMatchObject(result);
    expect(read('devices.csv')).toBe(rows);
    await expectIdle(device);
    expect((await stateOf(switched)).state).toBe('active');
    expect([await accepts(straggler, old), await accepts(straggler)]).toEqual([acceptsOld, true]);
  });

  test('ends the only password of a device at once only with --replace', async () => {
    const leaked = await add('leaky');
    expect(await polylog('devices passwd leaky --old-until now')).toEqual(failure('still works'));
    expect(await accepts('leaky', leaked)).toBe(true);
    await succeed('devices passwd leaky --old-until now --replace');
    expect([await accepts('leaky', leaked), await accepts('leaky')]).toEqual([false, true]);
  });

  test('is overridden by users passwd', async () => {
    const old = await add('door');
    await succeed('devices passwd door');
    await hub.users.put(TEST_ACTOR, 'door', { password: 'chosen' }, 'update');
    expect([await accepts('door', old), await accepts('door')]).toEqual([false, false]);
  });

  test('loses no password if the hub stores it but reports a failure', async () => {
    await add('cut');
    const logins = hub.users.deviceLogins!;
    const change = logins.changePasswords.bind(logins);
    const spy = vi.spyOn(logins, 'changePasswords').mockImplementationOnce(async (...request) => {
      await change(...request);
      return { error: 'storage', message: 'Timed out.' };
    });
    onTestFinished(() => spy.mockRestore());
    expect(await polylog('devices passwd cut')).toEqual(failure('again to continue'));
    await add('meanwhile');
    expect(await succeed('devices passwd cut')).toContain('changed: 1.');
    expect(await accepts('cut')).toBe(true);
  });

  test('ends the old password at the stated time, but not for good if the clock has jumped', async () => {
    const old = await add('meter');
    await succeed('devices passwd meter --old-until 2h');
    clock.skewMs = 1000 * HOUR_MS;
    clock.skip(120_000);
    expect(await accepts('meter', old)).toBe(false);
    clock.skewMs = 0;
    clock.skip(HOUR_MS);
    const device = await logIn('meter', old, { keepalive: 0 });
    expect(device.connack.reasonCode).toBe(0);
    clock.skip(2 * HOUR_MS);
    expect(await device.expect('disconnect')).toMatchObject(REVOKED);
    await eventually(async () => expect((await stateOf('meter')).state).toBe('active'));
    expect([await accepts('meter', old), await accepts('meter')]).toEqual([false, true]);
  });
});
