// A hub returns to a backup that is older than its devices.csv.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

test("the restore's two commands repeat the removals and the password changes", async () => {
  const { directory, ports, read, write, polylog, succeed, http, passwordOf, accepts } = await createSite();
  onTestFinished(directory.remove);
  async function start() {
    const toml = fleetToml(`${DEVICE_KEYS}\nlogin_backoff_max = "0s"`);
    const { port, stop } = await startSecureHub(toml, { directory: directory.path });
    Object.assign(ports, { adminPort: port('http'), mqttPort: port('mqtt') });
    onTestFinished(stop);
    return stop;
  }
  const stop = await start();
  await succeed('devices add renewed leaked stolen replaced mistaken moved freed clicked');
  const old = Object.fromEntries(
    ['renewed', 'leaked', 'stolen', 'replaced', 'freed', 'clicked'].map((name) => [name, passwordOf(name)]),
  );
  await succeed('devices remove moved');
  await http('device-logins:unblock', { devices: [{ name: 'moved' }] });
  await succeed('devices add moved --out other.csv');
  await succeed('devices add returned');
  await succeed('devices remove returned');
  await succeed('backup fleet.tar');
  await succeed('devices readmit returned --force');
  await http('device-logins:remove', { devices: [{ name: 'clicked' }] });
  for (let changes = 0; changes < 2; changes++) await succeed('devices passwd renewed --replace');
  await succeed('devices passwd leaked --replace --old-until now');
  await succeed('devices add late late-stolen');
  await succeed('devices remove stolen replaced mistaken late-stolen freed');
  await succeed('devices readmit mistaken --force');
  await succeed('devices unblock replaced freed');
  await succeed('devices add replaced');
  await stop();
  const rows = read('devices.csv');

  rmSync(join(directory.path, 'data'), { recursive: true });
  const output = await succeed('restore fleet.tar data');
  expect(output).toMatch(/removed after the backup may log in again/);
  expect(output).toMatch(/repeat .*access rule/);
  await start();
  expect([await accepts('stolen', old['stolen']), await accepts('renewed')]).toEqual([true, false]);
  // Without its history, the file could be an old copy.
  write('copy.csv', rows);
  expect(await polylog('devices add renewed --restore --out copy.csv')).toEqual({
    code: 1,
    output: expect.stringContaining('add --force'),
  });
  const commands = [...output.matchAll(/^ +polylog (.*)/gm)].map(([, command]) => command!);
  expect(commands).toHaveLength(2);
  await succeed(commands[0]!);
  // The backup has a removal that was undone later. The row must stay, and the owner must be told.
  expect((await polylog(commands[1]!)).output).toMatch(/skipped returned.*readmit with --force/);
  await succeed('devices readmit returned --force');
  for (const command of commands) await succeed(command);

  expect(read('devices.csv')).toBe(rows.replace(/^clicked.*\n/m, ''));
  expect([...(await succeed('devices logins --state removed')).matchAll(/^(\S+) +removed/gm)]).toMatchObject([
    { 1: 'clicked' },
    { 1: 'late-stolen' },
    { 1: 'stolen' },
  ]);
  for (const name of ['stolen', 'leaked', 'replaced', 'freed', 'clicked'])
    expect(await accepts(name, old[name]), name).toBe(false);
  expect(await accepts('renewed', old['renewed'])).toBe(true);
  for (const name of ['renewed', 'leaked', 'replaced', 'mistaken', 'late', 'returned'])
    expect(await accepts(name), name).toBe(true);

  await succeed('devices passwd late --out other.csv --replace --old-until now');
  await succeed('devices add late --restore --force');
  expect(await accepts('late')).toBe(true);
}, 60_000);

test('a restore admits the new device of a name that the backup has unblocked, and deletes nothing', async () => {
  const { directory, ports, write, read, polylog, succeed, http, accepts } = await createSite();
  onTestFinished(directory.remove);
  async function start() {
    const { port, stop } = await startSecureHub(fleetToml(), { directory: directory.path });
    Object.assign(ports, { adminPort: port('http'), mqttPort: port('mqtt') });
    onTestFinished(stop);
    return stop;
  }
  const stop = await start();
  await succeed('devices add reused --out first.csv');
  await succeed('access allow reused read --mqtt commands/@north/#');
  for (const action of ['remove', 'unblock'])
    await http(`device-logins:${action}`, { devices: [{ name: 'reused' }] });
  await succeed('backup fleet.tar');
  await succeed('devices add reused --keep');
  await stop();
  rmSync(join(directory.path, 'data'), { recursive: true });
  await succeed('restore fleet.tar data');
  await start();

  write('copy.csv', read('devices.csv'));
  for (const file of ['first.csv', 'copy.csv'])
    expect((await polylog(`devices add reused --restore --out ${file}`)).code, file).toBe(1);
  await succeed('devices remove --repeat');
  await succeed('devices add --from devices.csv --restore');
  expect(await accepts('reused')).toBe(true);
  expect(await succeed('access list')).toContain('@north');
}, 60_000);
