// JWTs and token expiry, with a manual clock and a local identity provider.

import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT, UnsecuredJWT } from 'jose';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { readConfig } from '../../../../src/config/load.ts';
import { Audit } from '../../../../src/security/audit.ts';
import { openUsers } from '../../../../src/security/users/user-service.ts';
import { GuardedClock } from '../../../../storage/clock/guarded-clock.ts';
import { type Clock, openMetaStore } from '../../../../storage/index.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { recordingLogger } from '../../../helpers/hub.ts';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { accepted, BASE, ORIGIN, REJECTED } from './fixture.ts';

const directory = mkdtempSync(join(tmpdir(), 'polylog-tokens-'));
const metaStore = await openMetaStore(join(directory, 'meta'));
const clock = new TestClock();
const claims = () => ({ iss: 'idp', aud: 'hub', sub: 'pump', exp: clock.now() / 1000 + 3600 });

async function createKey(kid: string, alg = 'ES256') {
  const { publicKey, privateKey } = await generateKeyPair(alg);
  return {
    jwks: JSON.stringify({ keys: [{ kty: 'unknown' }, { ...(await exportJWK(publicKey)), kid }] }),
    sign: (changes: object = {}) =>
      new SignJWT({ ...claims(), ...changes }).setProtectedHeader({ alg, kid }).sign(privateKey),
  };
}

const [first, second] = [await createKey('first'), await createKey('second', 'EdDSA')];
writeFileSync(join(directory, 'jwks.json'), first.jwks);
const FROM_FILE = 'jwks_file = "jwks.json"';

function configWith(settings: string) {
  const text = `${BASE}jwt = { issuer = "idp", audience = "hub", ${settings} }`;
  return readConfig(text, { file: 'f', environment: {}, settings: [], workingDirectory: directory }).config!
    .broker;
}

async function open(settings: string, hubClock: Clock = clock) {
  const logged: string[] = [];
  const log = recordingLogger(logged);
  const service = await openUsers(
    { metaStore, clock: hubClock, log, audit: new Audit(log) },
    configWith(settings),
  );
  onTestFinished(() => service.close());
  return {
    ...service,
    logged,
    logIn: async (token: string | Promise<string>) => service.authenticator.jwt(ORIGIN, await token),
  };
}

afterAll(async () => {
  await metaStore.close();
  rmSync(directory, { recursive: true });
});

test('rejects a JWT with wrong claims, a wrong key or no signature', async () => {
  const { logIn, logged } = await open(FROM_FILE);
  const now = clock.now() / 1000;
  const changes = [
    { iss: 'x' },
    { aud: 'x' },
    { exp: now },
    { exp: undefined },
    { nbf: now + 31 },
    { sub: 7 },
    { sub: 'ANONYMOUS' },
  ];
  for (const token of [
    ...changes.map(first.sign),
    (await createKey('first')).sign(),
    new UnsecuredJWT(claims()).encode(),
    new SignJWT(claims()).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(first.jwks)),
    'a.b.c',
    '',
  ]) {
    expect(await logIn(token)).toEqual(REJECTED);
  }
  expect(logged.join()).not.toContain('eyJ');
  expect(accepted(await logIn(first.sign({ aud: ['x', 'hub'], nbf: now + 30 }))).principal.name).toBe('pump');
});

test.each([-1, 1])(
  'checks a JWT against the system clock, with a stored time that is off by %d years',
  async (years) => {
    const timeMs = clock.now() + years * 365 * 86_400_000;
    const { logIn } = await open(FROM_FILE, new GuardedClock(clock, { timeMs, corrections: [] }));
    const now = clock.now() / 1000;
    accepted(await logIn(first.sign()));
    expect(await logIn(first.sign({ exp: now }))).toEqual(REJECTED);
    expect(await logIn(first.sign({ nbf: now + 31, exp: now * 2 }))).toEqual(REJECTED);
  },
);

test('takes the audience from another claim', async () => {
  const { logIn } = await open(`${FROM_FILE}, audience_claim = "client_id"`);
  accepted(await logIn(first.sign({ aud: undefined, client_id: 'hub', token_use: 'access' })));
  for (const client_id of [undefined, 'hub2', { hub: true }])
    expect(await logIn(first.sign({ client_id }))).toEqual(REJECTED);
});

test('trusts a private CA for the key set only if jwks_ca names it', async () => {
  const { server: identity } = await createCertificates(directory);
  const server = createTlsServer(identity, (_, response) => response.end(first.jwks)).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const url = `jwks_url = "https://127.0.0.1:${(server.address() as AddressInfo).port}/"`;
  const { logIn, prepare } = await open(`${url}, jwks_ca = "ca.pem"`);
  accepted(await logIn(first.sign()));
  await expect(prepare(configWith(url))).rejects.toThrow(
    /cannot load the keys: .*certificate.*security.jwt.jwks_ca/,
  );
  await expect(open(`${url}, jwks_ca = "absent.pem"`)).rejects.toThrow(
    /jwks_ca: .*absent.pem does not exist/,
  );
});

test('JWTs and API tokens expire', async () => {
  const { logIn, users, authenticator } = await open(FROM_FILE);
  const expiresAtMs = clock.now() + 1000;
  await users.put(TEST_ACTOR, 'ci', {}, 'create');
  const created = await users.createToken(TEST_ACTOR, 'ci', { label: '', expiresAtMs });
  const token = 'token' in created ? created.token : '';
  const logins = [
    await logIn(first.sign({ exp: expiresAtMs / 1000 })),
    await authenticator.apiToken(ORIGIN, token),
  ].map(accepted);
  clock.jump(1000);
  for (const login of logins) expect([login.expiresAtMs, login.isValid()]).toEqual([expiresAtMs, false]);
  expect(await authenticator.apiToken(ORIGIN, token)).toEqual(REJECTED);
});

test('a reload revokes JWT logins only if the accepted claims change', async () => {
  const { logIn, prepare } = await open(FROM_FILE);
  const login = accepted(await logIn(first.sign()));
  (await prepare(configWith(FROM_FILE)))();
  expect(login.isValid()).toBe(true);
  (await prepare(configWith(`${FROM_FILE}, user_claim = "email"`)))();
  expect(login.isValid()).toBe(false);
  expect(accepted(await logIn(first.sign({ email: 'a@b' }))).principal.name).toBe('a@b');
});

test('starts during a provider outage, keeps the last good keys and follows a rotation', async () => {
  let body = 'down';
  let requests = 0;
  const server = createServer((_, response) => {
    requests++;
    response.setHeader('connection', 'close').end(body);
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const url = `jwks_url = "http://127.0.0.1:${(server.address() as AddressInfo).port}/"`;
  const { logIn, authenticator, prepare } = await open(url);
  expect(await logIn(first.sign())).toEqual({ failed: 'busy' });
  (await prepare(configWith(url)))();
  expect(authenticator.hasJwksFailure()).toBe(true);
  expect(await logIn(first.sign())).toEqual({ failed: 'busy' });
  body = first.jwks;
  clock.jump(10_000);
  const login = accepted(await logIn(first.sign()));

  for (body of ['null', '{"keys":[]}', second.jwks.padEnd(1024 ** 2 + 1)]) {
    clock.jump(10_000);
    requests = 0;
    expect([await logIn(second.sign()), await logIn(second.sign()), requests]).toEqual([
      REJECTED,
      REJECTED,
      1,
    ]);
    accepted(await logIn(first.sign()));
  }

  body = second.jwks;
  clock.jump(300_000);
  await new Promise<void>((resolve) => authenticator.onRevocation(resolve));
  expect(login.isValid()).toBe(false);
  accepted(await logIn(second.sign()));
});

test.each([
  ['org', { org: ['acme'] }, 'acme/pump'],
  ['org', { org: [42] }, '42/pump'],
  ['org', { org: { acme: { id: '7' } } }, 'acme/pump'],
  ['org', { org: { acme: {} } }, 'acme/pump'],
  ['cognito:groups', { 'cognito:groups': ['acme'] }, 'acme/pump'],
  ['app_metadata.customer', { app_metadata: { customer: 'acme' } }, 'acme/pump'],
  ['a.b', { 'a.b': 'acme', a: { b: 'borg' } }, 'acme/pump'],
  ['https://app.example/org', { 'https://app.example/org': 'acme' }, 'acme/pump'],
  ['https://app.example/meta.org', { 'https://app.example/meta': { org: ['acme'] } }, 'acme/pump'],
  ['app_metadata.customer', { app_metadata: {} }, 'pump'],
  ['org', { org: [] }, 'pump'],
  ['constructor', {}, 'pump'],
  ['org', { org: ['acme', 'borg'] }, 'claim-org-has-several'],
  ['org', { org: { acme: {}, borg: {} } }, 'claim-org-has-several'],
  ['org', { org: { customer: 'acme' } }, 'claim-org'],
  ['org', { org: [['acme']] }, 'claim-org'],
  ['org', { org: null }, 'claim-org'],
])('with the customer claim %s, %j gives %s', async (claim, changes, expected) => {
  const { logIn, logged } = await open(`${FROM_FILE}, customer_claim = "${claim}"`);
  const { principal } = await logIn(first.sign(changes));
  expect(principal?.name ?? /"reason":"([^"]*)"/.exec(logged.at(-1)!)![1]).toBe(expected);
});
