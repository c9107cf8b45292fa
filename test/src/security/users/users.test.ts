import { pbkdf2Sync } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { UserChange } from '../../../../protocols/port/index.ts';
import { readConfig } from '../../../../src/config/load.ts';
import { printConfig } from '../../../../src/config/print.ts';
import { formatIssue } from '../../../../src/config/sources.ts';
import { hashPassword } from '../../../../src/security/users/hashing.ts';
import { type SecureHub, startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import {
  accepted,
  BASE,
  beginScram,
  MOSQUITTO_HASHES,
  MOSQUITTO_PASSWORD,
  OPEN_LISTENER,
  ORIGIN,
  REJECTED,
  userToml,
} from './fixture.ts';

const SECRET = 'hunter2';
const environment = { PASSWORD: SECRET };
const CONFIG = `${BASE}${userToml('pump', `\${PASSWORD}`)}[[user]]\nname = "old"\npassword_hash = "${MOSQUITTO_HASHES[1]}"\n`;
const directory = mkdtempSync(join(tmpdir(), 'polylog-users-'));
let running: SecureHub;

const start = async (text = CONFIG) => {
  running = await startSecureHub(text, { directory, environment });
};
const logIn = (user: string, password = SECRET) =>
  running.hub.authenticator.password(ORIGIN, user, Buffer.from(password));
const useToken = (token: string) => running.hub.authenticator.apiToken(ORIGIN, token);
const scram = (bits: 256 | 512, user: string, password = SECRET) =>
  beginScram(running.hub.authenticator.scram(ORIGIN, `scram-sha-${bits}`), bits, user, password);
const put = (name: string, change: UserChange, mode: 'create' | 'update' | 'upsert' = 'upsert') =>
  running.hub.users.put(TEST_ACTOR, name, change, mode);
const read = (text: string) =>
  readConfig(text, { file: 'f', environment, settings: [], workingDirectory: directory });

async function createToken(user: string) {
  const created = await running.hub.users.createToken(TEST_ACTOR, user, {
    label: 'ci',
    expiresAtMs: undefined,
  });
  if ('error' in created) throw new Error(created.message);
  return created;
}

beforeAll(() => start());
afterAll(async () => {
  await running.stop();
  rmSync(directory, { recursive: true });
});

describe('logins', () => {
  test('accepts declared passwords and hashes, and audits and counts the results', async () => {
    expect(accepted(await logIn('pump')).principal).toEqual({ name: 'pump', ...ORIGIN });
    accepted(await logIn('pump'));
    accepted(await logIn('old', MOSQUITTO_PASSWORD));
    expect([await logIn('pump', 'wrong'), await logIn(SECRET)]).toEqual([REJECTED, REJECTED]);
    expect(running.logged.filter((line) => line.includes('audit-login'))).toEqual(
      [/"pump"/, /"old"/, /"pump".*wrong-password/, /unknown-user/].map((pattern) =>
        expect.stringMatching(pattern),
      ),
    );
    const samples: unknown[] = [];
    running.broker.collect({ add: (...sample) => samples.push(sample), addHistogram: () => {} });
    expect(samples).toContainEqual(['logins_total', 2, { mechanism: 'plain', result: 'rejected' }]);
  });

  test.each([256, 512] as const)('accepts a SCRAM-SHA-%i proof once', async (bits) => {
    const { exchange, final } = await scram(bits, 'pump');
    expect(await exchange.step(final)).toMatchObject({ login: { principal: { name: 'pump' } } });
    expect(await exchange.step(final)).toEqual(REJECTED);
    expect(await (await scram(bits, 'pump')).exchange.step(final)).toEqual(REJECTED);
  });

  test('does not verify the SCRAM proof of a client that has disconnected', async () => {
    const exchange = running.hub.authenticator.scram(ORIGIN, 'scram-sha-256', AbortSignal.abort());
    const { final } = await beginScram(exchange, 256, 'pump', SECRET);
    expect(await exchange.step(final)).toEqual({ failed: 'busy' });
  });

  test('answers SCRAM alike for an unknown user and a wrong password', async () => {
    for (const user of ['pump', 'old', 'nobody']) {
      const { exchange, final, salt, iterations } = await scram(256, user, 'wrong');
      expect([salt.length, iterations, await exchange.step(final)]).toEqual([24, '4096', REJECTED]);
    }
  });

  test.each(['ANONYMOUS', '*', '', 'a\nb', 'x'.repeat(161)])('rejects the name %j', async (name) => {
    expect(running.hub.authenticator.certificate(ORIGIN, name)).toEqual(REJECTED);
    expect(await put(name, {})).toMatchObject({ error: 'invalid' });
  });
});

describe('run-time users', () => {
  test('a new password ends connections and exchanges in progress, but a new role does not', async () => {
    await put('valve', { passwordHash: await hashPassword(SECRET), role: 'operator' });
    const client = await connectAsync({
      host: '127.0.0.1',
      port: running.port('mqtt'),
      username: 'valve',
      password: SECRET,
      reconnectPeriod: 0,
    });
    const closed = new Promise<void>((resolve) => client.once('close', resolve));
    const login = accepted(await logIn('valve'));
    const { exchange, final } = await scram(256, 'valve');
    expect(await put('valve', { role: 'viewer' })).toMatchObject({ role: 'viewer', hasPassword: true });
    expect(login.isValid()).toBe(true);
    await put('valve', { password: 'new password' });
    await closed;
    expect([login.isValid(), await exchange.step(final), await logIn('valve')]).toEqual([
      false,
      REJECTED,
      REJECTED,
    ]);
  });

  test('rejects conflicting and invalid changes', async () => {
    expect(await Promise.all([put('twin', {}, 'create'), put('twin', {}, 'create')])).toMatchObject([
      { name: 'twin' },
      { error: 'exists' },
    ]);
    expect(await put('nobody', {}, 'update')).toMatchObject({ error: 'not-found' });
    expect(await put('pump', { role: 'admin' })).toMatchObject({ error: 'declared' });
    expect(await running.hub.users.remove(TEST_ACTOR, 'pump')).toMatchObject({ error: 'declared' });
    for (const change of [{ password: '' }, { passwordHash: SECRET }]) {
      expect(await put('twin', change)).toMatchObject({ error: 'invalid' });
    }
  });

  test('a SCRAM credential replaces an imported hash and serves password logins', async () => {
    await put('fan', { passwordHash: MOSQUITTO_HASHES[0] });
    const salt = Buffer.from('salt');
    await put('fan', {
      scram: {
        'scram-sha-512': {
          salt,
          iterations: 4096,
          saltedPassword: pbkdf2Sync(SECRET, salt, 4096, 64, 'sha512'),
        },
      },
    });
    accepted(await logIn('fan'));
    expect(await logIn('fan', MOSQUITTO_PASSWORD)).toEqual(REJECTED);
    expect(await put('fan', { scram: { 'scram-sha-512': null } })).toMatchObject({ hasPassword: false });
  });

  test('a certificate login survives a change to its user, but does not return with a deleted name', async () => {
    await put('meter', {});
    const login = accepted(running.hub.authenticator.certificate(ORIGIN, 'meter'));
    await put('meter', { role: 'viewer' });
    expect(login.isValid()).toBe(true);
    await running.hub.users.remove(TEST_ACTOR, 'meter');
    await put('meter', {});
    expect(login.isValid()).toBe(false);
  });

  test('removing a token or its user revokes it', async () => {
    await put('ci', {});
    const tokens = await Promise.all([createToken('ci'), createToken('ci')]);
    const logins = await Promise.all(tokens.map(({ token }) => useToken(token).then(accepted)));
    await running.hub.users.removeToken(TEST_ACTOR, 'ci', tokens[0].id);
    expect(logins.map((login) => login.isValid())).toEqual([false, true]);
    await running.hub.users.remove(TEST_ACTOR, 'ci');
    await put('ci', {});
    expect(logins.map((login) => login.isValid())).toEqual([false, false]);
  });
});

describe('configuration', () => {
  test.each([
    [OPEN_LISTENER + userToml('a', SECRET), 'would not be enforced'],
    [`${OPEN_LISTENER}auth = ["jwt"]`, 'requires [security.jwt]'],
    [CONFIG + userToml('pump', SECRET), 'already used'],
    [`${CONFIG}password = "${SECRET}"`, 'cannot be combined'],
    [`${BASE}[[user]]\nname = "a"\npassword = 271828`, 'must be a quoted string'],
    [`${BASE}[[user]]\nname = "a"\npassword = ${SECRET}`, 'invalid TOML'],
    [`${BASE}[[user]]\nname = "a"\npassword_hash = "${SECRET}"`, 'RFC 5803'],
    [`${BASE}jwt = { issuer = "i", audience = "a" }`, 'exactly one'],
    [
      `${BASE}jwt = { issuer = "i", audience = "a", jwks_url = "https://u:${SECRET}@localhost" }`,
      'without credentials',
    ],
  ])('reports invalid file %# without its secret', (text, expected) => {
    const message = read(text).issues?.map(formatIssue).join('\n');
    expect(message).toContain(expected);
    expect(message).not.toMatch(/hunter2|271828/);
  });

  test('a reload revokes only removed users, whose tokens do not return with the name', async () => {
    const extended = CONFIG + userToml('temp', SECRET);
    await running.reload(extended);
    const logins = [accepted(await logIn('pump')), accepted(await logIn('temp'))];
    const { token } = await createToken('temp');
    await running.reload(CONFIG);
    await createToken('pump'); // stored after the removal of the orphaned token
    await running.reload(extended);
    expect(logins.map((login) => login.isValid())).toEqual([true, false]);
    expect(await useToken(token)).toEqual(REJECTED);
  });

  test.each([
    ['cannot turn security off', OPEN_LISTENER],
    ['cannot load', `${BASE}jwt = { issuer = "i", audience = "a", jwks_file = "polylog.toml" }`],
    ['created at run time', BASE + userToml('taken', SECRET)],
  ])('a reload that fails with "%s" keeps the users', async (message, text) => {
    await put('taken', {});
    expect((await running.reload(text)).issues?.[0]?.message).toContain(message);
    accepted(await logIn('pump'));
  });

  test('shows no secret and stores none in plaintext', async () => {
    const { configuration, hub, logged } = running;
    await put('stored', { password: SECRET });
    const { token } = await createToken('stored');
    expect(configuration.check(CONFIG).issues).toBeUndefined();
    const shown = JSON.stringify([
      printConfig(read(CONFIG).config!.raw),
      configuration.check(`${CONFIG}[log]\nlevel = "\${PASSWORD}"`),
      await running.reload(CONFIG + userToml('added', SECRET)),
      configuration.values(),
      hub.users.list(),
      logged,
    ]);
    for (const secret of [SECRET, token, '$7$', '$4096:']) expect(shown).not.toContain(secret);
    const meta = join(directory, 'data', 'meta');
    const stored = readdirSync(meta)
      .filter((name) => name.endsWith('.log'))
      .map((name) => readFileSync(join(meta, name), 'latin1'))
      .join();
    expect(['$4096:', SECRET, token].map((text) => stored.includes(text))).toEqual([true, false, false]);
  });
});

test('users, tokens and decoy salts survive a run without security, which warns', async () => {
  const name = 'ü'.repeat(80);
  await put(name, { password: SECRET });
  const { token } = await createToken('pump');
  const { salt } = await scram(256, 'nobody');
  await running.stop();
  await start(OPEN_LISTENER);
  expect(running.logged.join()).toContain('warn security-not-enforced');
  expect((await running.reload(CONFIG)).issues?.[0]?.message).toContain('cannot turn security on');
  await running.stop();
  await expect(start(`${BASE}jwt = { issuer = "i", audience = "a", jwks_file = "absent" }`)).rejects.toThrow(
    'jwks_file',
  );
  await start();
  accepted(await logIn(name));
  accepted(await useToken(token));
  expect((await scram(256, 'nobody')).salt).toBe(salt);
  expect((await scram(256, 'nobody2')).salt).not.toBe(salt);
});
