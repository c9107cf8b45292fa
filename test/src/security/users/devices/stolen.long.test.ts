// A stolen or leaked password does not work again, in whichever order the owner uses the commands and the dashboard.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { testRandom } from '../../../../helpers/test-random.ts';
import { expectIdle } from '../../../../protocols/mqtt/server/security/fixture.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

const { directory, ports, read, write, polylog, succeed, http, passwordOf, logIn, accepts, stateOf } =
  await createSite();

async function start() {
  const toml = fleetToml(`${DEVICE_KEYS}\nlogin_backoff_max = "0s"`);
  const started = await startSecureHub(toml, { directory: directory.path });
  Object.assign(ports, { adminPort: started.port('http'), mqttPort: started.port('mqtt') });
  return started;
}
let node = await start();
afterAll(async () => {
  await node.stop();
  directory.remove();
});

const failure = (text: string, code = 1) => ({ code, output: expect.stringContaining(text) });
const pathOf = (name: string) => join(directory.path, name);

/** Makes the dashboard's request, and returns any generated password. */
async function dashboard(action: string, name: string): Promise<string> {
  return (await http(`device-logins:${action}`, { devices: [{ name }] })).body.results[0].password;
}

async function add(name: string): Promise<string> {
  await succeed(`devices add ${name}`);
  return passwordOf(name);
}

describe('after a removal in the dashboard', () => {
  test.each([
    ['direct', ['unblock direct']],
    ['tried', ['add tried', 'unblock tried']],
    ['listed', ['unblock --from listed.txt']],
    ['elsewhere', ['unblock elsewhere --out other.csv', 'unblock elsewhere']],
  ])('the replacement gets a new password (%s)', async (name, commands) => {
    const stolen = await add(name);
    write('listed.txt', 'listed\n');
    await dashboard('remove', name);
    for (const command of commands) await polylog(`devices ${command}`);
    expect(await succeed(`devices add ${name}`)).toContain('added: 1.');
    for (const command of ['add --restore --force', 'readmit', 'readmit --first', 'readmit --force'])
      await succeed(`devices ${command} ${name}`);
    expect([await accepts(name, stolen), await accepts(name)]).toEqual([false, true]);
  });

  test('the advice for a name that was unblocked through the API leads to a new password', async () => {
    const stolen = await add('unseen');
    const sinceMs = Date.now();
    for (const action of ['remove', 'unblock']) await dashboard(action, 'unseen');
    expect(await polylog('devices add unseen')).toEqual(failure('run polylog devices unblock'));
    await succeed('devices unblock unseen');
    expect(await succeed(`devices readmit --since ${sinceMs}`)).toContain('readmitted: 0.');
    await add('unseen');
    expect([await accepts('unseen', stolen), await accepts('unseen')]).toEqual([false, true]);
  });

  test('unblock changes nothing while it cannot record the removal', async () => {
    await add('locked');
    await dashboard('remove', 'locked');
    write('devices.csv.lock', `${process.pid}`);
    expect(await polylog('devices unblock locked')).toEqual(failure('Another command is writing'));
    rmSync(pathOf('devices.csv.lock'));
    expect((await stateOf('locked')).state).toBe('removed');
  });

  test('a mistake can still be undone after unblock, and a working device keeps its row', async () => {
    await succeed('devices add mistaken working');
    const held = passwordOf('mistaken');
    await dashboard('remove', 'mistaken');
    await succeed('devices unblock mistaken working');
    await succeed('devices readmit mistaken --force');
    expect([passwordOf('mistaken'), await accepts('mistaken'), await accepts('working')]).toEqual([
      held,
      true,
      true,
    ]);
  });

  test('a device from the dashboard gets a new password by the advice of readmit', async () => {
    const lost = await dashboard('add', 'clicked');
    await dashboard('remove', 'clicked');
    expect(await polylog('devices readmit clicked --force')).toEqual(failure('added in the dashboard'));
    await succeed('devices unblock clicked');
    await add('clicked');
    expect([await accepts('clicked', lost), await accepts('clicked')]).toEqual([false, true]);

    await dashboard('add', 'rowless');
    const output = await succeed('devices remove rowless');
    expect(output).toContain('cannot be undone');
    expect(output).not.toContain('To undo this');
  });

  test.each([
    ['api', [], ''],
    ['api-remove', [], 'remove'],
    ['api-unblock', [], 'unblock'],
    ['command', ['unblock'], 'unblock'],
  ])("readmit --force does not admit a row-less device's predecessor (%s)", async (name, before, after) => {
    const stolen = await add(name);
    await succeed(`devices remove ${name}`);
    for (const command of before) await succeed(`devices ${command} ${name}`);
    for (const action of ['unblock', 'add', 'remove']) await dashboard(action, name);
    if (after !== '') await succeed(`devices ${after} ${name}`);
    expect((await polylog(`devices readmit ${name} --force`)).code).toBe(1);
    expect(await accepts(name, stolen)).toBe(false);
  });
});

test("a replacement gets no password from its predecessor's interrupted command", async () => {
  const stolen = await add('pending');
  write('devices.csv.pending', read('devices.csv'));
  write('devices.csv.passwd.pending', 'username,password\npending,handed-out\n');
  await dashboard('remove', 'pending');
  for (const command of ['unblock', 'add', 'passwd']) await succeed(`devices ${command} pending`);
  expect([await accepts('pending', stolen), await accepts('pending', 'handed-out')]).toEqual([false, false]);
});

test('readmit does not admit a password that was ended without the file', async () => {
  const leaked = await add('overridden');
  await http('device-logins:passwd', {
    devices: [{ name: 'overridden' }],
    replace: true,
    oldPasswordUntilMs: 0,
  });
  await succeed('devices passwd overridden');
  expect(await polylog('devices readmit overridden')).toEqual(failure('may be stolen'));
  expect(await accepts('overridden', leaked)).toBe(false);
});

test('a deadline after the year 9999 does not damage the history', async () => {
  const old = await add('distant');
  await succeed('devices passwd distant --old-until 9999999d');
  await logIn('distant');
  expect(await succeed('devices readmit distant')).not.toContain('damaged');
  expect(await accepts('distant', old)).toBe(true);
});

test('a replacement with a certificate can be added again', async () => {
  await succeed('devices add certified --certificate');
  await dashboard('remove', 'certified');
  await succeed('devices unblock certified');
  await succeed('devices add certified --certificate');
  expect(await succeed('devices add certified --certificate')).toContain('Unchanged: 1.');
});

test('no order of commands without --force admits a removed password', async () => {
  const random = testRandom();
  const file = '--out model.csv';
  await succeed(`devices add model ${file}`);
  for (let run = 0; run < 8; run++) {
    const name = `model-${run}`;
    write('model.txt', `${name}\n`);
    const rowPassword = () => new RegExp(`^${name},${name},([^,]*)`, 'm').exec(read('model.csv'))?.[1];
    const [known, stolen] = [new Set<string>(), new Set<string>()];
    const steps: string[] = [];
    for (let count = 0; count < 14; count++) {
      const choices = [
        ...['remove', 'unblock', 'add'].flatMap((action) => [action, `dashboard ${action}`]),
        ...['passwd', 'readmit', 'readmit --first', 'readmit --back 1', 'readmit --from model.txt'],
        'add --restore',
      ];
      const step = ['add', 'passwd'][count] ?? choices[random.below(choices.length)]!;
      steps.push(step);
      if (step.startsWith('dashboard')) known.add(await dashboard(step.split(' ')[1]!, name));
      else await polylog(`devices ${step}${step.includes('--from') ? '' : ` ${name}`} ${file}`);
      known.add(rowPassword());
      if (node.hub.users.devices.removed.has(name)) for (const each of known) if (each) stolen.add(each);
      if (!node.hub.users.devices.added.has(name)) continue;
      for (const password of stolen) expect(await accepts(name, password), steps.join(', ')).toBe(false);
    }
  }
}, 120_000);

describe('readmit --from', () => {
  test('skips the devices that have used their new password, also after a restart', async () => {
    const names = ['offline', 'online', 'late', 'asleep'];
    await succeed(`devices add ${names.join(' ')}`);
    write('fleet.txt', names.join('\n'));
    const leaked = names.map(passwordOf);
    const workingLeaks = async () => {
      const results = await Promise.all(names.map((name, index) => accepts(name, leaked[index])));
      return names.filter((_, index) => results[index]);
    };
    await succeed('devices passwd --from fleet.txt --old-until 7d');
    for (const name of ['offline', 'online']) await logIn(name);
    await succeed('devices passwd --from fleet.txt --old-until now --deadline-only');
    await logIn('late');
    // A later change is stored after the first use.
    await add('afterwards');
    await node.stop();
    node = await start();
    const online = await logIn('online');

    const output = await succeed('devices readmit --from fleet.txt');
    expect(output).toContain('skipped offline, online, late, which have used their new password');
    expect(output).toContain('readmitted: 1. Unchanged: 0. Skipped: 3.');
    expect(await succeed('devices readmit --from fleet.txt --old-until 1d -o json')).toContain(
      '{"name":"late","outcome":"switched"}',
    );
    await expectIdle(online);
    expect(await workingLeaks()).toEqual(['asleep']);
    await succeed('devices readmit offline');
    expect(await workingLeaks()).toEqual(['offline', 'asleep']);
    await succeed('devices readmit --from fleet.txt --first');
    expect(await workingLeaks()).toEqual(names);
  });

  test('skips a connected device whose switch the hub has not recorded', async () => {
    const leaked = await add('upgraded');
    await succeed('devices passwd upgraded');
    // Like an entry of release 0.9.0, this one says nothing about its password's use.
    for (const action of ['remove', 'unblock']) await dashboard(action, 'upgraded');
    await http('device-logins:add', { devices: [{ name: 'upgraded', password: passwordOf('upgraded') }] });
    const device = await logIn('upgraded');
    expect(node.hub.users.deviceLogins!.hasSwitched('upgraded')).toBe(false);
    write('one.txt', 'upgraded\n');
    expect(await succeed('devices readmit --from one.txt')).toContain('Skipped: 1.');
    await expectIdle(device);
    expect(await accepts('upgraded', leaked)).toBe(false);
  });
});

describe('a list with a password column', () => {
  const commandIn = (output: string) => /To keep the listed ones, run: polylog (.*)/.exec(output)![1]!;

  test('gets a warning, whose command keeps those passwords', async () => {
    write('order.csv', 'Serial;Password\r\nown-1;"first; secret"\r\nown-2;\r\n');
    const output = await succeed('devices add --from order.csv');
    expect(output).toContain('generated new passwords for own-1, so');
    expect([await accepts('own-1', 'first; secret'), await accepts('own-1')]).toEqual([false, true]);
    expect(await succeed('devices add --from order.csv')).not.toContain('generated');
    const generated = passwordOf('own-2');
    expect(await succeed(commandIn(output))).toContain('changed: 1. Unchanged: 0.');
    expect(await succeed(commandIn(output))).toContain('changed: 0. Unchanged: 1.');
    expect([await accepts('own-1', 'first; secret'), await accepts('own-2', generated)]).toEqual([
      true,
      true,
    ]);
    expect(await succeed('devices add own-1')).toContain('first; secret');
  });

  test('does not bring back a replaced password, or that of a removed device', async () => {
    write('old.csv', 'name,password\nrotated,leaked\ntaken,stolen\n');
    const command = commandIn(await succeed('devices add --from old.csv'));
    await succeed(command);
    await succeed('devices passwd rotated --replace');
    await dashboard('remove', 'taken');
    await succeed('devices unblock taken');
    expect(await succeed('devices add --from old.csv')).not.toContain('--use-listed');
    expect(await polylog(command)).toEqual(failure('skipped rotated, taken.'));
    expect([await accepts('rotated', 'leaked'), await accepts('taken', 'stolen')]).toEqual([false, false]);
  });

  test('is refused by --use-listed if it has no passwords, or one that the file would alter', async () => {
    write('formula.csv', 'name,password\nformula,=1+1\n');
    const command = commandIn(await succeed('devices add --from formula.csv'));
    expect(await polylog(command)).toEqual(failure('Name a .json file'));
    await succeed(command.replace('devices.csv', 'formula.json'));
    expect(await accepts('formula', '=1+1')).toBe(true);
    expect(await polylog('devices passwd formula --use-listed')).toEqual(failure('password column', 2));
  });
});

test("after a restore, the manual's two commands end the stolen and the leaked passwords", async () => {
  for (const name of ['devices.csv', 'devices.csv.history']) rmSync(pathOf(name));
  const names = ['r-stolen', 'r-cut', 'r-midway', 'r-slow', 'r-readmitted', 'r-mistaken'];
  await succeed(`devices add ${names.join(' ')}`);
  const old = Object.fromEntries(names.map((name) => [name, passwordOf(name)]));
  old['r-clicked'] = await dashboard('add', 'r-clicked');
  await succeed('devices passwd r-midway');
  await succeed('backup fleet.tar');
  for (const name of ['r-stolen', 'r-clicked']) {
    await dashboard('remove', name);
    await succeed(`devices unblock ${name}`);
    await add(name);
  }
  await succeed('devices remove r-mistaken');
  await succeed('devices passwd r-cut r-slow r-readmitted --old-until 30d');
  const { oldPasswordUntilMs } = await stateOf('r-slow');
  await succeed('devices passwd r-cut r-midway r-readmitted --old-until now --deadline-only');
  await succeed('devices readmit r-readmitted');
  await node.stop();
  rmSync(pathOf('data'), { recursive: true });
  await succeed('restore fleet.tar data');
  node = await start();

  await succeed('devices remove --repeat');
  await succeed('devices add --from devices.csv --restore');
  for (const [name, password] of Object.entries(old))
    expect(await accepts(name, password), name).toBe(['r-slow', 'r-readmitted'].includes(name));
  expect(await stateOf('r-slow')).toMatchObject({ oldPasswordUntilMs });
  await succeed('devices readmit r-mistaken --force');
  for (const name of Object.keys(old)) expect(await accepts(name), name).toBe(true);
}, 60_000);
