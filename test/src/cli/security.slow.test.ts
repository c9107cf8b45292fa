// The users and access commands, and every kind of credential, against a hub with TLS.
import { createHash } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createCertificates } from '../../helpers/certificates.ts';
import { closedAddress } from '../../helpers/ports.ts';
import type { AdminFixture } from '../admin/admin-fixture.ts';
import { addressOf, basic, listenerToml, openSecuredAdmin, PASSWORD } from '../admin/secured-fixture.ts';
import { runCommand } from './run-command.ts';

type Variables = Record<string, string>;

const ADMIN = { POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD };
const logins: Record<string, Variables> = { password: ADMIN };
let directory: string;
let hub: AdminFixture;
let addresses: Variables;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'polylog-cli-'));
  const certificates = await createCertificates(directory);
  const { files } = await certificates.client('operator');
  logins['certificate'] = { POLYLOG_CERT: files.cert, POLYLOG_CERT_KEY: files.key };
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const jwks = join(directory, 'jwks.json');
  await writeFile(jwks, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  const jwt = new SignJWT({ sub: 'employee', iss: 'i', aud: 'a' }).setProtectedHeader({ alg: 'ES256' });
  logins['JWT'] = { POLYLOG_TOKEN: await jwt.setExpirationTime('1h').sign(privateKey) };
  const listeners = ['http', 'mqtt', 'kafka'].map((protocol) => {
    const scram = protocol === 'http' ? '' : ', "scram-sha-256", "scram-sha-512"';
    return listenerToml(protocol, protocol, `${certificates.toml}\nauth = ["plain", "jwt", "mtls"${scram}]`);
  });
  hub = await openSecuredAdmin(
    `${listeners.join('')}[security.jwt]\nissuer = "i"\naudience = "a"\njwks_file = ${JSON.stringify(jwks)}\n`,
  );
  addresses = {
    POLYLOG_ADMIN: addressOf(hub, 'http'),
    POLYLOG_MQTT: addressOf(hub, 'mqtt'),
    POLYLOG_KAFKA: addressOf(hub, 'kafka'),
    POLYLOG_CA: certificates.caFile,
  };
  await output('users create employee --role operator --without-password');
});

afterAll(async () => {
  await hub.close();
  await rm(directory, { recursive: true });
});

function run(command: string, input: string | Buffer = '', login: Variables = ADMIN) {
  return runCommand(hub, command, input, { environment: { ...addresses, ...login } });
}

async function output(...command: Parameters<typeof run>): Promise<string> {
  const { exitCode, err, out } = await run(...command);
  expect([exitCode, err]).toEqual([0, '']);
  return out;
}

async function canLogIn(user: string, password: string): Promise<boolean> {
  return (await hub.call({ path: '/api/v1/topics', headers: basic(user, password) })).status === 200;
}

describe('credentials', () => {
  it.each(['password', 'certificate', 'JWT'])('a %s works over HTTP, MQTT and Kafka', async (kind) => {
    await output(`pub ${kind} -m on -r -q 1`, '', logins[kind]);
    expect(await output(`sub ${kind} -c 1`, '', logins[kind])).toBe(`${kind} on\n`);
    expect(await output(`consume ${kind} --format %v`, '', logins[kind])).toBe('on\n');
    expect(await output('bench kafka --records 2', '', logins[kind])).toContain('kafka: 2 records');
  });

  it.each(['scram-sha-256', 'scram-sha-512'])('%s works over MQTT and Kafka', async (mechanism) => {
    const command = `bench bridge --records 2 --mechanism ${mechanism} --user operator --password-stdin`;
    expect(await output(command, `${PASSWORD}\r\n`, {})).toContain('bridge: 2 records');
  });

  it('a listener without jwt refuses a JWT', async () => {
    expect((await run(`topics list --admin ${hub.url}`, '', logins['JWT'])).err).toContain(
      'not include "jwt"',
    );
  });

  it('prompts for a missing password', async () => {
    const io = { environment: addresses, promptSecret: async () => PASSWORD };
    expect((await runCommand(hub, 'users list --user admin', '', io)).out).toMatch(/^viewer +viewer /m);
  });

  it('names the fix when only one side uses TLS', async () => {
    expect((await run(`health --admin ${new URL(hub.url).host}`)).err).toContain('does not use TLS');
    const { err } = await runCommand(hub, `pub a -m x --url ${addressOf(hub, 'mqtt')}`);
    expect(err).toContain('use mqtts:// and --ca');
  });

  it('names the fix for an untrusted certificate', async () => {
    const { exitCode, err } = await runCommand(hub, `health --admin https://${addressOf(hub, 'http')}`);
    expect([exitCode, err]).toEqual([3, expect.stringContaining('--ca')]);
  });

  it.each([
    ['topics list', 1, 'POLYLOG_TOKEN'],
    ['topics list --user admin', 2, 'POLYLOG_PASSWORD'],
    ['topics list --ca missing.pem', 2, 'Cannot read missing.pem'],
    ['pub a -m x --user a --password-stdin', 1, 'rejected the connection'],
    ['bench kafka --user b --password-stdin', 1, 'login failed'],
    ['pub a --user admin --password-stdin', 2, 'holds the data'],
    ['produce a --user admin --password-stdin', 2, 'holds the data'],
    ['access test a read --topic a --topic b', 2, 'exactly one'],
    ['access deny a read --topic a --cluster', 2, 'exactly one'],
  ])('%s exits with code %i', async (command, exitCode, message) => {
    expect(await run(command, 'wrong', {})).toMatchObject({
      exitCode,
      err: expect.stringContaining(message),
    });
  });
});

it('manages a user, its password and its tokens', async () => {
  await output('users create maria --password-stdin', 'first password\n');
  expect(await canLogIn('maria', 'first password')).toBe(true);
  await output(`users passwd maria --password-hash ${(await output('users hash', 'second')).trim()}`);
  expect(await canLogIn('maria', 'second')).toBe(true);
  await output('users alter maria --role admin --new-password', 'third password');
  const login = { POLYLOG_TOKEN: await output('users tokens create maria --expires 1h --label ci') };
  const { id } = JSON.parse(await output('users tokens list maria -o json', '', login));
  await output(`users tokens delete maria ${id}`);
  expect((await run('users list', '', login)).err).toBe('invalid credentials\n');
  await output('users delete maria');
  expect(await canLogIn('maria', 'third password')).toBe(false);
});

it('accepts a password with a no-break space on standard input, with a warning', async () => {
  const password = 'mot\u00A0de passe';
  const created = await run('users create pierre --role viewer', `${password}\n`);
  expect(created).toMatchObject({ exitCode: 0, err: expect.stringContaining('no-break space') });
  expect(await canLogIn('pierre', password)).toBe(true);
  expect((await run('topics list --user pierre --password-stdin', password, {})).exitCode).toBe(0);
});

it('adds, tests and deletes a rule', async () => {
  const { id } = JSON.parse(await output('access allow user read,write --topic bill* -o json'));
  const test = 'access test user read --topic billing';
  expect(await output(test)).toMatch(new RegExp(`^ALLOWED\n.*${id}`, 's'));
  await output(`access delete ${id}`);
  expect(await run(test)).toMatchObject({ exitCode: 1, out: expect.stringMatching(/^DENIED\n/), err: '' });
  expect(await output('access allow user describe --cluster')).toContain('cluster');
});

it('adds and tests a client ID rule', async () => {
  const { id } = JSON.parse(await output('access allow user write --client-id pump-* -o json'));
  expect(await output('access test user write --client-id pump-7')).toContain(id);
  expect((await run('access test viewer write --client-id pump-7')).out).toMatch(/^DENIED\n.*reserve/);
  expect((await run('access test user write --mqtt a --client-id pump-7')).out).toMatch(/^DENIED\nNo rule/);
  await output(`access delete ${id}`);
});

it('imports plaintext passwords', async () => {
  const file = '\ufeff# site\r\nmeter-1:pass:wörd #1\r\n\r\nmeter-2 : second \r\n';
  expect((await run('users import -', file)).err).toContain('add --plain');
  for (const [line, reason] of [
    ['meter-3:', '1 to 1024 bytes'],
    ['meter-3,hunter2', 'name:password'],
    ['meter-3:$7$101$hunter2$AAAA', 'already hashed'],
    ['"meter-3":"hunter2"', 'Quotes'],
    ['Username:Password', 'heading'],
  ]) {
    const { err } = await run('users import - --plain', `${line}\nmeter-1:x`);
    expect(err).toMatch(new RegExp(`^-:1: .*${reason}.*Nothing was imported`, 's'));
    expect(err).not.toContain('hunter2');
  }
  expect(await output('users import - --plain', file)).toBe('Users imported: 2. Skipped: 0.\n');
  const origin = { listener: 'mqtt', remoteAddress: '127.0.0.1' };
  const logIn = async (name, password) =>
    (await hub.hub.authenticator.password(origin, name, Buffer.from(password))).principal?.name;
  expect(await logIn('meter-1', 'pass:wörd #1')).toBe('meter-1');
  expect(await logIn('meter-2', 'second')).toBe('meter-2');
  await output('users import - --plain --overwrite', 'meter-2:third');
  expect(await logIn('meter-2', 'third')).toBe('meter-2');
});

it('imports Mosquitto passwords and rules', async () => {
  const salt = 'twelve bytes';
  const line = (password: string) =>
    `pump:$6$${btoa(salt)}$${createHash('sha512')
      .update(password + salt)
      .digest('base64')}\r\n`;
  expect((await run('users import -', `${line('old')}broken`)).err).toMatch(/^-:2: .*Nothing was imported/s);
  await output('users import -', Buffer.from(`\ufeff${line('old')}`, 'utf16le'));
  expect((await run('users import -', line('new'))).out).toBe('Users imported: 0. Skipped: 1.\n');
  const twoUsers = line('new') + line('new').replace('pump', 'valve');
  const preview = await run('users import - --dry-run', twoUsers);
  expect([preview.out, preview.err]).toEqual([
    'USER\nvalve\n',
    expect.stringContaining('skipped: user "pump"'),
  ]);
  expect(await output('users import - --dry-run --overwrite', twoUsers)).toBe('USER\npump\nvalve\n');
  for (const variables of [{ POLYLOG_ADMIN: await closedAddress() }, {}]) {
    expect(await run('users import - --dry-run', twoUsers, variables)).toMatchObject({
      exitCode: 0,
      out: 'USER\npump\nvalve\n',
      err: expect.stringMatching(/^warning: /),
    });
    expect((await run('users import -', twoUsers, variables)).exitCode).not.toBe(0);
  }
  await output('users import - --overwrite', line('new'));
  expect(
    await run('access import -', 'user pump\ntopic deny plant/pump/secret\npattern write plant/%u/#\n'),
  ).toMatchObject({ exitCode: 0, err: expect.stringContaining('SUBACK') });
  const pump = { POLYLOG_USER: 'pump', POLYLOG_PASSWORD: 'new' };
  await output('pub plant/pump/temp -m 1 -q 1', '', pump);
  expect((await run('pub plant/pump/secret -m 1 -q 1', '', pump)).err).toContain('Not authorized');
});

it.each(['topics list --admin', 'pub -t a -m b --url'])(
  '%s does not print the password in an invalid URL',
  async (command) => {
    const { err } = await run(`${command} htps://maria:se/cr@et@127.0.0.1:1`);
    expect(err).toContain('URL "htps://***@127.0.0.1:1"');
  },
);

it('decodes a password and PEM files that were saved on Windows', async () => {
  const asUtf16 = (text: string) => Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le');
  const command = 'topics list --user admin --password-stdin';
  const POLYLOG_CA = join(directory, 'ca-utf16.pem');
  await writeFile(POLYLOG_CA, asUtf16(await readFile(addresses['POLYLOG_CA']!, 'utf8')));
  await output(command, asUtf16(`${PASSWORD}\n`), { POLYLOG_CA });
  expect(await run(command, `${PASSWORD}\r`, {})).toMatchObject({
    exitCode: 2,
    err: expect.stringContaining('CR-only'),
  });
});
