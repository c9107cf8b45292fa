// Logins against a mock service: the exchange, failures, limits, rules and the separation from local users.
import type { ServerResponse } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { Kafka, logLevel } from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { readConfig } from '../../../../src/config/load.ts';
import { SYSTEM_CLOCK } from '../../../../src/hub/clock.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, connectPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { type SecureHub, startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import { credentials, listener, persistent } from '../../../protocols/mqtt/server/security/fixture.ts';
import { accepted, ORIGIN, REJECTED, userToml } from '../users/fixture.ts';
import { acl, type MockService, startMockService } from './mock-service.ts';

const BUSY = { failed: 'busy' };
const LISTENERS = ['mqtt', 'kafka', 'http'].map((name) => listener(name, 'auth = ["plain"]', name)).join('');
const BASE = `topics.state_partitions = 1\n${LISTENERS}${userToml('root', 'local')}role = "admin"
[[user]]\nname = "certified"\n[[topic]]\nname = "orders"\npartitions = 1
[[access]]\nuser = "*"\ndeny = ["all"]\nmqtt = "t/closed"
[[access]]\nuser = "*"\nallow = ["all"]\nmqtt = "open/#"
[security]\nlogin_backoff_max = "0s"\n`;

let service: MockService;
let running: SecureHub;
let aheadMs = 0;
const standardConfig = () =>
  `${BASE}${service.toml}headers = ["X-Key: header-secret"]\nconcurrency = 16\ntimeout = "25s"\ncache_ttl = "10m"\n`;

beforeAll(async () => {
  service = await startMockService();
  const clock = {
    ...SYSTEM_CLOCK,
    now: () => SYSTEM_CLOCK.now() + aheadMs,
    monotonic: () => SYSTEM_CLOCK.monotonic() + aheadMs,
  };
  running = await startSecureHub(standardConfig(), { clock });
});
afterAll(() => running.stop().finally(service.close));

const logIn = (user: string, password = passwordOf(user), origin = {}) =>
  running.hub.authenticator.password({ ...ORIGIN, ...origin }, user, Buffer.from(password));

async function reloadForTest(config: string): Promise<void> {
  onTestFinished(async () => void (await running.reload(standardConfig())));
  await running.reload(config);
}

const status =
  (code: number, headers = {}) =>
  (response: ServerResponse) =>
    response.writeHead(code, headers).end();

describe('the exchange', () => {
  it('posts the credentials of an MQTT client', async () => {
    const client = await connect(running.port('mqtt'), { ...credentials('pümp"'), clientId: 'c1' });
    expect(client.connack.reasonCode).toBe(0);
    expect(service.requestsOf('pümp"')).toMatchObject([
      {
        request: {
          method: 'POST',
          headers: { 'x-key': 'header-secret', 'content-type': 'application/json' },
        },
        body: { password: 'pümp"-password', clientid: 'c1', peerhost: '127.0.0.1', protocol: 'mqtt' },
      },
    ]);
    expect((await connect(running.port('mqtt'), credentials('pümp"', 'wrong'))).connack.reasonCode).toBe(
      0x86,
    );
  });

  it('admits a Kafka client with its rules', async () => {
    service.replies.set('shop', { rules: [{ allow: ['write'], topic: 'ord*' }] });
    const producer = new Kafka({
      brokers: [`127.0.0.1:${running.port('kafka')}`],
      sasl: { mechanism: 'plain', username: 'shop', password: passwordOf('shop') },
      logLevel: logLevel.NOTHING,
    }).producer();
    onTestFinished(() => producer.disconnect());
    await producer.connect();
    const send = (topic: string) => producer.send({ topic, messages: [{ value: 'x' }] });
    expect(await send('orders')).toMatchObject([{ errorCode: 0 }]);
    await expect(send('payments')).rejects.toThrow(/authoriz/i);
  });

  it.each([
    ['ignore', { result: 'ignore' }, REJECTED],
    ['401', status(401), REJECTED],
    ['403', status(403), REJECTED],
    ['400', status(400), REJECTED],
    ['404', status(404), REJECTED],
    ['204', status(204), { principal: { name: '204' } }],
    ['null fields', { expire_at: null, acl: null, client_attrs: {} }, { expiresAtMs: undefined }],
    ['past expiry', { expire_at: 1 }, REJECTED],
  ])('decides on %s', async (user, reply, outcome) => {
    service.replies.set(user, reply);
    expect(await logIn(user)).toMatchObject(outcome);
  });

  it.each([
    ['status 500', status(500)],
    ['status 429', status(429)],
    ['status 101', status(101, { connection: 'upgrade', upgrade: 'websocket' })],
    ['status 307', status(307, { location: '/elsewhere' })],
    ['not JSON', (response: ServerResponse) => response.end('not JSON-password')],
    ['larger than', { padding: 'x'.repeat(70_000) }],
    ['socket hang up', (response: ServerResponse) => response.destroy()],
    ['invalid result', { result: true }],
    ['in seconds', { expire_at: 2e12 }],
    ['more than 256', acl(...Array(257).fill('allow all a'))],
    ['must be a topic filter', { rules: [{ deny: ['all'], mqtt: 'a/#/b' }] }],
    ['acl.0.qos', { acl: [{ permission: 'allow', action: 'all', topic: 'a', qos: [3] }] }],
    ['topic or topics', { acl: [{ permission: 'deny', action: 'all' }] }],
    ['cluster', { rules: [{ allow: ['alter'], cluster: true }] }],
    ['internal topic', { rules: [{ allow: ['read'], topic: '__mqtt_sessions' }] }],
  ])('fails as busy and logs "%s"', async (reason, reply) => {
    service.replies.set(reason, reply);
    expect(await logIn(reason)).toEqual(BUSY);
    expect(running.logged.findLast((line) => line.includes('login-service-failed'))).toContain(reason);
    expect(running.logged.join()).not.toMatch(/-password|-secret/);
    expect(service.requestsOf(reason).filter(({ request }) => request.url === '/elsewhere')).toEqual([]);
  });

  it.each([
    [404, REJECTED, true],
    [500, BUSY, true],
    [503, BUSY, false],
  ])('status %i gives %j, and slows down guesses: %s', async (code, outcome, isSlowed) => {
    await reloadForTest(standardConfig().replace('login_backoff_max = "0s"', 'login_backoff_max = "37ms"'));
    service.replies.set(`guessed-${code}`, status(code));
    // While the clock stands still, the wait is the whole backoff.
    const frozenMs = running.hub.clock.monotonic();
    const monotonic = vi.spyOn(running.hub.clock, 'monotonic').mockReturnValue(frozenMs);
    const setTimer = vi.spyOn(running.hub.clock, 'setTimer');
    onTestFinished(() => [monotonic, setTimer].forEach((spy) => void spy.mockRestore()));
    expect(await logIn(`guessed-${code}`, 'guess')).toEqual(outcome);
    expect(setTimer.mock.calls.some(([delayMs]) => Math.round(delayMs) === 37)).toBe(isSlowed);
  });

  it('answers 404 with CONNACK, and suspects the URL only until it has allowed a login', async () => {
    await reloadForTest(standardConfig().replace('/auth?', '/moved?'));
    service.replies.set('lost', status(404));
    const warnings = () => running.logged.filter((line) => line.includes('check security.http.url')).length;
    const before = warnings();
    expect((await connect(running.port('mqtt'), credentials('lost'))).connack.reasonCode).toBe(0x86);
    expect(running.hub.authenticator.serviceFailure!()).toContain('no login has been allowed yet');
    accepted(await logIn('found'));
    expect(running.hub.authenticator.serviceFailure!()).toBeUndefined();
    expect(await logIn('lost')).toEqual(REJECTED);
    expect(warnings()).toBe(before + 1);
  });

  it('reports a failure in the problem list and the metrics', async () => {
    service.replies.set('outage', status(503));
    await logIn('outage');
    accepted(await logIn('after-outage'));
    const get = async (path: string) => {
      const url = `http://127.0.0.1:${running.port('http')}${path}`;
      return (await fetch(url, { headers: { authorization: `Basic ${btoa('root:local')}` } })).text();
    };
    expect(await get('/api/v1/problems')).toContain(
      'the login service failed in the last minute: HTTP status 503',
    );
    expect(await get('/metrics')).toMatch(/logins_service_requests_total\{result="failed"\} [1-9]/);
  });

  it('closes an MQTT connection without CONNACK when the response does not end in time', async () => {
    await reloadForTest(`${BASE}${service.toml}timeout = "20ms"\n`);
    service.replies.set('slow', (response: ServerResponse) => response.write('{'));
    const client = await rawMqtt(running.port('mqtt'), 5);
    client.send(connectPacket(5, credentials('slow')));
    expect(await client.end()).toEqual([]);
    expect(running.logged.join()).toContain('no response in 20 ms');
  });

  it('verifies the certificate of the service, and presents a client certificate', async () => {
    const directory = temporaryDirectory();
    onTestFinished(directory.remove);
    const certificates = await createCertificates(directory.path);
    const { ca, cert, key } = certificates.server;
    const secure = await startMockService({ ca, cert, key, requestCert: true, rejectUnauthorized: false });
    onTestFinished(secure.close);
    await reloadForTest(BASE + secure.toml);
    expect(await logIn('tls')).toEqual(BUSY);
    expect(running.hub.authenticator.serviceFailure?.()).toContain('security.http.tls.ca');
    await running.reload(`${BASE}${secure.toml}tls.ca = ${JSON.stringify(certificates.caFile)}\n`);
    accepted(await logIn('tls'));
    const { files } = await certificates.client('hub');
    const tls = Object.entries(files).map(([name, file]) => `tls.${name} = ${JSON.stringify(file)}\n`);
    await running.reload(BASE + secure.toml + tls.join(''));
    accepted(await logIn('tls'));
    const sockets = secure.requestsOf('tls').map(({ request }) => request.socket as TLSSocket);
    expect(sockets.map(({ authorized }) => authorized)).toEqual([false, true]);
  });
});

describe('the cache', () => {
  it('repeats only the same allowed login, until its time is up', async () => {
    const logins = [await logIn('cached'), await logIn('cached')];
    expect(logins.map((login) => login.failed)).toEqual([undefined, undefined]);
    expect(service.requestsOf('cached')).toHaveLength(1);
    expect(await logIn('cached', 'wrong')).toEqual(REJECTED);
    service.replies.set('cached', { result: 'deny' });
    for (const origin of [{ clientId: 'other' }, { remoteAddress: '192.0.2.1' }])
      expect(await logIn('cached', undefined, origin)).toEqual(REJECTED);
    aheadMs += 600_000;
    expect(await logIn('cached')).toEqual(REJECTED);
    service.replies.delete('cached');
    accepted(await logIn('cached'));
  });

  it('does not outlast the expiry of a login', async () => {
    const expire_at = Math.floor(running.hub.clock.now() / 1000) + 120;
    service.replies.set('brief', { expire_at });
    const login = accepted(await logIn('brief'));
    expect(login.expiresAtMs).toBe(expire_at * 1000);
    aheadMs += 120_000;
    service.replies.delete('brief');
    expect([login.isValid(), accepted(await logIn('brief')).expiresAtMs]).toEqual([false, undefined]);
  });
});

it('leaves room for others while one address or user waits for the service', async () => {
  const held: ServerResponse[] = [];
  const flood = (user: string, remoteAddress: string) => {
    service.replies.set(user, (response: ServerResponse) => held.push(response));
    return logIn(user, undefined, { remoteAddress });
  };
  const logins = Array.from({ length: 20 }, (_, index) => [
    flood(`flood-${index}`, '192.0.2.2'),
    flood('hog', '192.0.2.3'),
  ]).flat();
  await vi.waitUntil(() => held.length >= 10, 10_000);
  accepted(await logIn('neighbour', undefined, { remoteAddress: '192.0.2.3' }));
  accepted(await logIn('root', 'local', { remoteAddress: '192.0.2.2' }));
  expect([held.length, service.requestsOf('hog').length]).toEqual([10, 2]);
  service.replies.clear();
  for (const response of held) status(204)(response);
  for (const login of await Promise.all(logins)) accepted(login);
});

describe('local users', () => {
  it.each([
    ['root', passwordOf('root'), {}],
    ['certified', passwordOf('certified'), {}],
    ['ANONYMOUS', passwordOf('ANONYMOUS'), {}],
    ['CN=orders,OU=payments', passwordOf('CN=orders,OU=payments'), {}],
    ['browser', passwordOf('browser'), { listener: 'http' }],
    ['empty', '', {}],
  ])('the service is not asked about %s', async (user, password, origin) => {
    expect(await logIn(user, password, origin)).toEqual(REJECTED);
    expect(service.requestsOf(user)).toEqual([]);
  });

  it('a new local user ends the logins of that name, which never get its role', async () => {
    const { hub } = running;
    service.replies.set('heir', { is_superuser: true });
    const { principal } = accepted(await logIn('heir'));
    const client = await connect(running.port('mqtt'), credentials('heir'));
    await hub.users.put(TEST_ACTOR, 'heir', { password: 'local-password', role: 'admin' }, 'create');
    expect(await client.expect('disconnect')).toMatchObject({ reasonCode: 0x87 });
    expect(hub.access.allows(principal, 'read', 'topic', 'orders')).toBe(false);
    expect(await logIn('heir')).toEqual(REJECTED);
  });

  it('deleting an unknown name fails unless it is marked as external', async () => {
    const remove = async (path: string) => {
      const headers = { authorization: `Basic ${btoa('root:local')}` };
      const url = `http://127.0.0.1:${running.port('http')}/api/v1/users/${path}`;
      const response = await fetch(url, { method: 'DELETE', headers });
      return `${response.status} ${await response.text()}`;
    };
    const login = accepted(await logIn('leaver'));
    expect(await remove('leaver')).toMatch(/^404 .*--external/);
    expect(await remove('root?external=true')).toMatch(/^400 .*local user/);
    expect(await remove('ANONYMOUS?external=true')).toMatch(/^400 /);
    expect(login.isValid()).toBe(true);
    expect(await remove('leaver?external=true')).toBe('204 ');
    expect(login.isValid()).toBe(false);
  });

  it('removing the section ends its logins', async () => {
    const login = accepted(await logIn('removed'));
    await reloadForTest(BASE);
    expect([login.isValid(), await logIn('removed')]).toEqual([false, REJECTED]);
  });
});

describe('rules', () => {
  let userCount = 0;
  async function principalWith(reply: object) {
    const user = `ruled-${++userCount}`;
    service.replies.set(user, reply);
    return { ...accepted(await logIn(user)).principal, clientId: 'c' };
  }
  const TOPICS = ['t/a', 't/c', 't/closed', 'open/a'];

  it.each([
    [{}, ['open/a']],
    [acl('allow publish t/#'), ['t/a', 't/c', 'open/a']],
    [acl('allow subscribe t/#'), ['open/a']],
    [acl('deny all t/a', 'allow all t/#', 'deny all #'), ['t/c']],
    [acl('deny all #', 'allow all t/#'), []],
    [acl(`allow all t/$${'{clientid}'}`, 'deny publish t/+'), ['t/c', 'open/a']],
    [acl('allow all eq t/#', 'allow all eq t/a', 'deny all eq #'), ['t/a', 'open/a']],
    [{ acl: { pub: ['t/a'], sub: ['#'] } }, ['t/a']],
    [{ ...acl('allow all #'), rules: [{ deny: ['write'], mqtt: 't/a' }] }, ['t/c', 'open/a']],
    [
      {
        rules: [
          { allow: ['write'], topic: 't' },
          { deny: ['all'], topic: 'open' },
        ],
      },
      ['t/a', 't/c'],
    ],
  ])('%j may publish to %j', async (reply, allowed) => {
    const principal = await principalWith(reply);
    const mayPublish = (topic: string) =>
      running.hub.access.allowsMqtt(principal, 'write', topic, topic.split('/')[0]);
    expect(TOPICS.filter(mayPublish)).toEqual(allowed);
  });

  it('a final deny leaves the earlier subscriptions, and closes the Kafka topic', async () => {
    const { access } = running.hub;
    const rules = [{ allow: ['read'], topic: 'open' }];
    const principal = await principalWith({ ...acl('allow subscribe t/a/#', 'deny all #'), rules });
    const filters = ['t/a/+', '#', 't/b', 'open/#'];
    expect(filters.filter((filter) => access.allowsSubscription(principal, filter))).toEqual(['t/a/+', '#']);
    expect(access.allows(principal, 'read', 'topic', 'open')).toBe(false);
  });
});

it.each([
  [`${LISTENERS}[security.http]\nurl = "http://auth.example/a-secret"`, 'unencrypted'],
  [`${LISTENERS}[security.http]\nurl = "https://u:a-secret@auth.example"`, 'without credentials'],
  [`${LISTENERS}[security.http]\nurl = "https://auth.example"\nheaders = ["a-secret"]`, 'Name: value'],
  [`${LISTENERS}[security.http]\nurl = "https://auth.example"\nheaders = { Key = "a-secret" }`, 'a list of'],
  [`${LISTENERS}[security.http]\nurl = "https://auth.example"\nheaders = "Key: a-secret"`, 'a list of'],
  [`${LISTENERS}[security.http]\nurl = "https://auth.example"\ntls.cert = "a.pem"`, 'both cert and key'],
  ['[security.http]\nurl = "https://auth.example"', 'would not be used'],
])('rejects an invalid section (%#)', (toml, message) => {
  const { issues } = readConfig(toml, {
    file: 'a.toml',
    environment: {},
    settings: [],
    workingDirectory: '/',
  });
  expect(issues.map((issue) => `${issue.message}; ${issue.hint}`)).toEqual([
    expect.stringContaining(message),
  ]);
  expect(JSON.stringify(issues)).not.toContain('a-secret');
});

describe('a token as the user name', () => {
  /** The digest of "abc" is an example of FIPS 180-2. */
  const USER_OF_ABC = 'token-ba7816bf8f01cfea414140de5dae2223';

  async function allowToken(token: string, fields = {}, toml = ''): Promise<void> {
    service.replies.set(token, { result: 'allow', ...fields });
    await reloadForTest(`${standardConfig()}allow_empty_password = true\n${toml}`);
  }

  it.each([20, 16_384])('of %d bytes reaches only the service', async (bytes) => {
    const username = 'device-secret'.padEnd(bytes, 'x');
    await allowToken(username);
    const options = { username, ...persistent(`bearer-${bytes}`) };
    const client = await connect(running.port('mqtt'), options);
    expect(await subscribe(client, 'open/a', 't/closed')).toEqual([1, 0x87]);
    expect(service.requestsOf(username)).toMatchObject([{ body: { password: '' } }]);
    const headers = { authorization: `Basic ${btoa('root:local')}` };
    const list = async (name: string) =>
      (await fetch(`http://127.0.0.1:${running.port('http')}/api/v1/mqtt/${name}`, { headers })).text();
    for (const text of [await list('devices'), running.logged.join()]) {
      expect(text).toMatch(/token-[\da-f]{32}/);
      expect(text).not.toContain('device-secret');
    }
    expect(await list('sessions')).not.toContain('device-secret');
    expect((await connect(running.port('mqtt'), options)).connack.sessionPresent).toBe(true);
  });

  it('is a user that can be deleted, and whose name no other client can take', async () => {
    await allowToken('abc');
    const login = accepted(await logIn('abc', ''));
    expect(login.principal.name).toBe(USER_OF_ABC);
    expect(await logIn(USER_OF_ABC)).toEqual(REJECTED);
    await running.hub.users.removeExternal(TEST_ACTOR, USER_OF_ABC);
    expect(login.isValid()).toBe(false);
    await allowToken('abc', {}, `[[user]]\nname = "${USER_OF_ABC}"\nrole = "admin"`);
    expect(await logIn('abc', '')).toEqual(REJECTED);
  });

  it.each([
    ['that is too long', 'x'.repeat(16_385), 'mqtt'],
    ['of a Kafka client', 'kafka-token', 'kafka'],
  ])('%s is refused without a request', async (_name, token, listener) => {
    await allowToken(token);
    expect(await logIn(token, '', { listener })).toEqual(REJECTED);
    expect(service.requestsOf(token)).toEqual([]);
  });

  it('is refused if a deny rule would need it', async () => {
    await allowToken('restricted', acl(`deny all t/\${username}/#`, 'allow all t/#'));
    expect(await logIn('restricted', '')).toEqual(REJECTED);
  });
});
