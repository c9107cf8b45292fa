// An owner's slips with device logins: each is refused, reported or undone by one command.
import { appendFileSync, existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel } from 'kafkajs';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { expectIdle, listener, persistent } from '../../../../protocols/mqtt/server/security/fixture.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

const { directory, ports, read, write, polylog, succeed, http, passwordOf, logIn, accepts, stateOf } =
  await createSite();
const { hub, port, stop } = await startSecureHub(
  fleetToml(`${DEVICE_KEYS}
login_backoff_max = "0s"
[mqtt]
receipts_topic = "receipts"
[[topic]]
name = "commands"
${listener('kafka', 'auth = ["plain"]', 'kafka')}`),
  { directory: directory.path },
);
Object.assign(ports, { adminPort: port('http'), mqttPort: port('mqtt') });
afterAll(async () => {
  await stop();
  directory.remove();
});

const failure = (text: string, code = 1) => ({ code, output: expect.stringContaining(text) });
const pathOf = (name: string) => join(directory.path, name);
const undoCommandIn = (output: string) => /To undo this, run: polylog (.*)/.exec(output)![1]!;

async function add(name: string): Promise<string> {
  await succeed(`devices add ${name}`);
  return passwordOf(name);
}

/** Gives the device a new password, and lets the deadline of the old one pass. */
async function renew(name: string): Promise<string> {
  await succeed(`devices passwd ${name}`);
  await succeed(`devices passwd ${name} --deadline-only --old-until now`);
  return passwordOf(name);
}

test('a command that would change more devices than it names is refused', async () => {
  await succeed('devices add named bystander');
  await succeed('devices remove named');
  const [rows, logins] = [read('devices.csv'), await succeed('devices logins')];
  for (const command of ['remove', 'passwd --replace --old-until now', 'unblock', 'readmit', 'add --restore'])
    expect(await polylog(`devices ${command} named --from devices.csv`)).toEqual(
      failure('--out devices.csv', 2),
    );
  for (const command of [
    'passwd named --from devices.csv --deadline-only --old-until now',
    'remove named --repeat',
    'readmit named --since -1h',
    'readmit --from devices.csv --force',
    'remove --from devices.csv.history',
  ])
    expect((await polylog(`devices ${command}`)).code, command).toBe(2);
  expect([read('devices.csv'), await succeed('devices logins')]).toEqual([rows, logins]);
});

describe('devices readmit', () => {
  test.each([
    ['wrong', ''],
    ['wrong-certificate', ' --certificate'],
  ])('undoes the removal of the %s device, with its row', async (name, flags) => {
    await succeed(`devices add ${name}${flags}`);
    const [rows, rules] = [read('devices.csv'), hub.rules.list()];
    const undo = undoCommandIn(await succeed(`devices remove ${name}`));
    expect(statSync(pathOf('devices.csv.history')).mode & 0o777).toBe(0o600);
    expect(await polylog(`devices readmit ${name}`)).toEqual(failure('may be stolen'));
    expect(await succeed(undo)).toContain('readmitted: 1.');
    expect([read('devices.csv'), hub.rules.list()]).toEqual([rows, rules]);
    expect((await http(`mqtt/devices/${name}`)).body.neverConnected).toBe(true);
    expect(await subscribe(await logIn(name), `commands/${name}`)).toEqual([1]);
    expect(await succeed(undo)).toContain('Unchanged: 1.');
  });

  test('admits both passwords of a device that was removed during a change, even after unblock', async () => {
    const held = await add('halfway');
    await succeed('devices passwd halfway');
    await succeed('devices remove halfway');
    await succeed('devices unblock halfway');
    await succeed('devices readmit halfway --force');
    expect([await accepts('halfway', held), await accepts('halfway')]).toEqual([true, true]);
  });

  test('undoes the removal of a whole file, but no earlier one', async () => {
    await succeed('devices add kept-1 kept-2 taken-1 taken-2 --out batch.csv');
    await succeed('devices remove taken-1 --out batch.csv');
    // The row of a device that is removed through the API stays in the file.
    await http('device-logins:remove', { devices: [{ name: 'taken-2' }] });
    const rows = read('batch.csv').replace(/^taken-2.*\n/m, '');
    const undo = undoCommandIn(await succeed('devices remove --from batch.csv --out batch.csv'));
    expect(await succeed(undo)).toContain('readmitted: 2.');
    expect(read('batch.csv')).toBe(rows);
    const states = ['kept-1', 'kept-2', 'taken-1', 'taken-2'].map(
      async (name) => (await stateOf(name)).state,
    );
    expect(await Promise.all(states)).toEqual(['active', 'active', 'removed', 'removed']);
  });

  test('admits a device that has slept through a deadline, until it uses its new password', async () => {
    const held = await add('sleeper');
    await succeed('devices passwd sleeper');
    await succeed('devices passwd sleeper --replace --old-until 1d');
    await succeed('devices passwd sleeper --deadline-only --old-until now');
    expect(await accepts('sleeper', held)).toBe(false);
    const rows = read('devices.csv');
    expect(await succeed('devices readmit sleeper')).not.toContain(held);
    expect(await succeed('devices readmit sleeper')).toContain('Unchanged: 1.');
    expect(read('devices.csv')).toBe(rows);
    expect(await accepts('sleeper', held)).toBe(true);
    expect([await accepts('sleeper'), await accepts('sleeper', held)]).toEqual([true, false]);
  });

  test('admits the first password after a factory reset, or any other, even after a torn write', async () => {
    const first = await add('reset');
    const second = await renew('reset');
    appendFileSync(pathOf('devices.csv.history'), '{"at":"20');
    await renew('reset');
    await succeed('devices passwd reset');
    await logIn('reset');
    await succeed('devices readmit reset --first');
    expect(await accepts('reset', first)).toBe(true);
    expect(await succeed('devices readmit reset --back 2 --old-until 7d')).toContain('is damaged');
    expect([await accepts('reset', first), await accepts('reset', second)]).toEqual([false, true]);
    expect((await stateOf('reset')).oldPasswordUntilMs).toBeGreaterThan(Date.now());
    expect(await polylog('devices readmit reset --back 4')).toEqual(failure('no such earlier password'));
    write('devices.csv.history', read('devices.csv.history').replace('{"at":"20\n', ''));
  });

  test('admits a revoked password, or one from before it, only with --force', async () => {
    const first = await add('leaky');
    const leaked = await renew('leaky');
    await succeed('devices passwd leaky --replace --old-until now');
    for (const flags of ['', ' --first'])
      expect(await polylog(`devices readmit leaky${flags}`)).toEqual(failure('may be stolen'));
    await succeed('devices readmit leaky --first --force');
    expect(await polylog('devices readmit leaky')).toEqual(failure('may be stolen'));
    expect([await accepts('leaky', leaked), await accepts('leaky', first)]).toEqual([false, true]);
  });

  test("undoes the revocation of a whole file's passwords", async () => {
    const held = await add('revoked');
    const sinceMs = Date.now();
    write('one.txt', 'revoked\n');
    await succeed('devices passwd --from one.txt --replace --old-until now');
    expect(await succeed(`devices readmit --since ${sinceMs}`)).toContain('readmitted: 1.');
    expect(await accepts('revoked', held)).toBe(true);
    expect(await succeed(`devices readmit --since ${sinceMs}`)).not.toContain('warning: readmitted');
  });

  test.each(['command', 'api'])('repeated after a removal by %s admits no revoked password', async (way) => {
    const name = `twice-${way}`;
    const leaked = await add(name);
    await succeed(`devices passwd ${name} --replace --old-until now`);
    if (way === 'api') await http('device-logins:remove', { devices: [{ name }] });
    else await succeed(`devices remove ${name}`);
    for (let runs = 0; runs < 2; runs++) await succeed(`devices readmit ${name} --force`);
    expect([await accepts(name, leaked), await accepts(name)]).toEqual([false, true]);
  });

  test('does not answer the removal of a device without a row by admitting its predecessor', async () => {
    const stolen = await add('heir');
    await succeed('devices remove heir');
    await succeed('devices unblock heir');
    for (const action of ['add', 'remove'])
      await http(`device-logins:${action}`, { devices: [{ name: 'heir' }] });
    expect((await polylog('devices readmit heir --force')).code).toBe(1);
    await succeed('devices remove heir');
    expect((await polylog('devices readmit heir --force')).code).toBe(1);
    expect(await accepts('heir', stolen)).toBe(false);
  });

  test('finds the password of each row that a merged file had for a name', async () => {
    await succeed('devices add merged --out merged.csv');
    const [, row] = read('merged.csv').split('\n');
    write('merged.csv', `${read('merged.csv')}${row!.replace(/\w{30}/, 'outdated')}\n`);
    await succeed('devices remove merged --out merged.csv');
    await succeed('devices readmit merged --out merged.csv --force --back 1');
    expect(await accepts('merged', row!.split(',')[2])).toBe(true);
  });

  test('warns when it is forced to admit the password of an earlier device with the name', async () => {
    const stolen = await add('twin');
    await succeed('devices remove twin');
    await succeed('devices unblock twin');
    await add('twin');
    const output = await succeed('devices readmit twin --force --back 1');
    expect(await accepts('twin', stolen)).toBe(true);
    await succeed(/earlier device.*run polylog (.*)\./.exec(output)![1]!.replace('NAME', 'twin'));
    expect(await accepts('twin', stolen)).toBe(false);
  });

  test('never admits the stolen device whose name a new one has', async () => {
    const stolen = await add('reused');
    const copy = read('devices.csv');
    await succeed('devices remove reused');
    await succeed('devices unblock reused');
    const first = await add('reused');
    expect(await succeed('devices readmit reused --force')).toContain('Unchanged: 1.');
    expect(await polylog('devices readmit reused --back 1')).toEqual(failure('may be stolen'));
    await renew('reused');
    await succeed('devices readmit reused --first');
    await succeed(undoCommandIn(await succeed('devices remove reused')));
    const rows = read('devices.csv');
    write('devices.csv', copy);
    expect(await polylog('devices add reused --restore --force')).toEqual(failure('was removed'));
    write('devices.csv', rows);
    await succeed('devices readmit reused --first');
    expect([await accepts('reused', stolen), await accepts('reused', first)]).toEqual([false, true]);
  });
});

describe('a deadline', () => {
  const problems = async () =>
    (await http('problems')).body.items.filter(
      ({ kind }: { kind: string }) => kind === 'old-passwords-ending',
    );

  test('is reported by an interrupted command, and as a problem while it is near', async () => {
    write('many.txt', Array.from({ length: 301 }, (_, index) => `many-${index}\n`).join(''));
    await succeed('devices add --from many.txt --out many.csv');
    const rows = read('many.csv');
    const controller = new AbortController();
    const logins = hub.users.deviceLogins!;
    const change = logins.changePasswords.bind(logins);
    const spy = vi.spyOn(logins, 'changePasswords').mockImplementationOnce((...request) => {
      controller.abort();
      return change(...request);
    });
    onTestFinished(() => spy.mockRestore());
    const command = 'devices passwd --from many.txt --out many.csv';
    const { code, output } = await polylog(`${command} --old-until 1d`, { interrupted: controller.signal });
    const deadline = new Date((await stateOf('many-299')).oldPasswordUntilMs).toISOString();
    expect(code).toBe(1);
    for (const text of ['300 of 301', 'many.csv.passwd.pending', deadline]) expect(output).toContain(text);
    expect(read('many.csv')).toBe(rows);
    expect(await problems()).toMatchObject([
      { message: expect.stringMatching(new RegExp(`${deadline}: "many-0".* and 295 more`)) },
    ]);

    expect(await succeed(`${command} --old-until 1d`)).toContain('changed: 301.');
    expect(existsSync(pathOf('many.csv.passwd.pending'))).toBe(false);
    await succeed(`${command} --old-until 30d --deadline-only`);
    expect(await problems()).toEqual([]);
  });

  test.each(['', ' --replace'])('from an earlier command is named by passwd%s', async (flags) => {
    const name = `earlier${flags.trim()}`;
    await add(name);
    await succeed(`devices passwd ${name} --old-until 2999-01-02`);
    const output = await succeed(`devices passwd ${name}${flags}`);
    expect(output).toMatch(new RegExp(`deadline still applies to ${name}.*2999-01-02`));
    expect(output).not.toContain('is first used.');
  });

  test.each([
    ['seconds', Math.floor(Date.now() / 1000) + 3600],
    ['a duration', 30 * 86_400_000],
    ['a text', '30d'],
  ])('in the API is refused as %s', async (_, oldPasswordUntilMs) => {
    const held = await add('timed');
    const devices = [{ name: 'timed' }];
    for (const [action, body] of [
      ['passwd', { devices, replace: true }],
      ['passwd', { devices, deadlineOnly: true }],
      ['readmit', { devices: [{ name: 'timed', password: held }] }],
    ] as const)
      expect(await http(`device-logins:${action}`, { ...body, oldPasswordUntilMs })).toMatchObject({
        status: 400,
        body: { error: { field: 'oldPasswordUntilMs' } },
      });
    expect(await accepts('timed', held)).toBe(true);
  });
});

test('only an accepted connection ends the old password', async () => {
  const old = await add('careful');
  await succeed('access deny careful all --client-id probe');
  const working = await logIn('careful', old, persistent('careful'));
  await succeed('devices passwd careful');
  expect((await logIn('careful', undefined, { clientId: 'probe' })).connack.reasonCode).toBe(0x87);
  expect((await stateOf('careful')).state).toBe('changing');
  await expectIdle(working);
  expect([await accepts('careful', old), await accepts('careful')]).toEqual([true, true]);
  await eventually(async () => expect((await stateOf('careful')).state).toBe('active'));
});

test.each(['mqtt/publish', 'auth/session', 'auth/login'])(
  'a refused HTTP request keeps the old password, and an accepted %s ends it',
  async (route) => {
    const name = route.replace('/', '-');
    const old = await add(name);
    await succeed(`access deny ${name} write --mqtt readings/other`);
    await succeed(`devices passwd ${name}`);
    const password = passwordOf(name);
    const statusOf = async (path: string, body?: object) =>
      (await http(path, body, `${name}:${password}`)).status;
    const reading = { topic: `readings/${name}`, payload: '1' };
    expect(await statusOf('device-logins')).toBe(403);
    expect(await statusOf('mqtt/publish', { ...reading, topic: 'readings/other' })).toBe(403);
    expect(await accepts(name, old)).toBe(true);
    const body = { 'mqtt/publish': reading, 'auth/login': { user: name, password } }[route];
    expect(await statusOf(route, body)).toBe(200);
    expect(await accepts(name, old)).toBe(false);
  },
);

test('an accepted Kafka connection ends the old password', async () => {
  const old = await add('producer');
  await succeed('devices passwd producer');
  const sasl = { mechanism: 'plain', username: 'producer', password: passwordOf('producer') } as const;
  const brokers = [`127.0.0.1:${port('kafka')}`];
  const client = new Kafka({ brokers, sasl, connectionTimeout: 10_000, logLevel: logLevel.NOTHING }).admin();
  await client.connect();
  await client.disconnect();
  expect(await accepts('producer', old)).toBe(false);
});

test.each([
  ['gone', ''],
  ['gone-certificate', ' --certificate'],
])('beside a listener with mtls, the commands of the %s device get receipts', async (name, flags) => {
  await succeed(`devices add ${name}${flags}`);
  const backend = await logIn('admin', 'admin');
  await subscribe(backend, 'receipts/#');
  const userProperties = [{ name: 'polylog.receipt', value: 'last' }];
  await http('mqtt/publish', { topic: `commands/${name}`, payload: 'stop', qos: 1, userProperties });
  await succeed(`devices remove ${name}`);
  expect(JSON.parse(`${(await backend.expect('publish')).payload}`)).toMatchObject({
    id: 'last',
    clientId: name,
    reason: 'session-deleted',
  });
  expect(await accepts(name, '')).toBe(false);
});

test('a file from a spreadsheet is read and extended, and keeps its own columns', async () => {
  await succeed('devices add sheet-1 --out sheet.csv');
  const password = read('sheet.csv').split('\n')[1]!.split(',')[2];
  const headings = 'Password;Site;USERNAME;Client ID;Readings_Topic;';
  write(
    'sheet.csv',
    `\uFEFFPumps;;;;;\r\n${headings}\r\n${password};Hall A;sheet-1;sheet-1;readings/sheet-1;\r\n`,
  );
  expect(await succeed('devices add --from sheet.csv --out sheet.csv')).toContain('Unchanged: 1.');
  await succeed('devices add sheet-2 --out sheet.csv');
  expect(read('sheet.csv').split('\n')).toEqual([
    expect.stringMatching(/^password,Site,username,client_id,readings_topic,host,/),
    expect.stringContaining(`${password},Hall A,sheet-1,sheet-1,readings/sheet-1,`),
    expect.stringMatching(/^\w{30},,sheet-2,sheet-2,readings\/sheet-2,/),
    '',
  ]);
  write('twice.csv', 'username,password,Password\na,b,c\n');
  expect(await polylog('devices add sheet-3 --out twice.csv')).toEqual(failure('distinct heading'));
});
