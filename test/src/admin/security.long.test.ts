// Authentication, roles and access rules of the admin API.
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { anonymousPrincipal } from '../../../protocols/access/principals.ts';
import { parseAuthorization } from '../../../src/admin/auth/credentials.ts';
import { SESSION_LIFETIME_MS, SESSIONS_PER_USER_MAX, Sessions } from '../../../src/admin/auth/sessions.ts';
import { TestClock } from '../../helpers/clocks.ts';
import type { AdminFixture } from './admin-fixture.ts';
import { ROUTE_ROLES } from './route-roles.ts';
import { addressOf, basic, listenerToml, openSecuredAdmin, PASSWORD } from './secured-fixture.ts';

type Caller = string | Record<string, string>;

let hub: AdminFixture;

/** @param caller a user name, or request headers */
function call(caller: Caller, route: string, body?: unknown) {
  const [method = '', path] = route.split(' ');
  const headers = typeof caller === 'string' ? basic(caller) : caller;
  return hub.call({ method, path: `/api/v1/${path}`, body, headers });
}

const status = async (...request: Parameters<typeof call>) => (await call(...request)).status;

async function addRule(rule: string, from?: string): Promise<void> {
  const [effect, user, operation, kind, name] = rule.split(' ');
  const rules = [{ effect, user, operations: [operation], kind, name, from }];
  expect(await status('admin', 'POST access/rules', { rules })).toBe(201);
}

async function addUser(name: string, role: string): Promise<void> {
  expect(await status('admin', 'POST users', { name, role, password: PASSWORD })).toBe(201);
}

async function logIn(user: string) {
  const { headers, body } = await call({}, 'POST auth/login', { user, password: PASSWORD });
  return {
    cookie: headers.get('set-cookie')!.split(';')[0]!,
    'x-csrf-token': (body as { csrfToken: string }).csrfToken,
  };
}

beforeAll(async () => {
  hub = await openSecuredAdmin(
    listenerToml('mqtt', 'mqtt', 'auth = ["plain"]') + listenerToml('open', 'http', 'anonymous = true'),
  );
  for (const topic of ['plant/1/a', 'plant/2/a', 'plant/3/a', 'news'])
    await call('admin', 'POST mqtt/publish', { topic, payload: 'x', retain: true });
  await addRule('allow user all mqtt plant/2/#');
});
afterAll(() => hub.close());

it('admits exactly the listed roles to every route', async () => {
  // With the resource of every request allowed, only the role decides.
  for (const kind of ['topic', 'group']) await addRule(`allow * all ${kind} 0`);
  const roles = Object.keys(ROUTE_ROLES);
  const logins = await Promise.all(roles.map((role) => (role === 'anyone' ? {} : logIn(role))));
  const { paths } = (await call('admin', 'GET openapi.json')).body as {
    paths: Record<string, Record<string, { operationId: string }>>;
  };
  const actual: Record<string, unknown[]> = {};
  for (const [template, operations] of Object.entries(paths)) {
    for (const [method, { operationId }] of Object.entries(operations)) {
      // The schema registry's own tests cover its access rules.
      if (operationId.startsWith('registry')) continue;
      const request = { method: method.toUpperCase(), path: template.replace(/\{\w+\}/g, '0'), events: 1 };
      const callers =
        operationId === 'logOut' ? roles.map((role) => (role === 'anyone' ? {} : basic(role))) : logins;
      const responses = await Promise.all(callers.map((headers) => hub.call({ ...request, headers })));
      actual[operationId] = responses.map(({ status }) =>
        [401, 403, 500].includes(status) ? status : 'admitted',
      );
    }
  }
  const expected = Object.values(ROUTE_ROLES).flatMap((ids, least) => {
    const row = roles.map((role, rank) => (rank >= least ? 'admitted' : role === 'anyone' ? 401 : 403));
    return ids.split(/\s+/).map((id) => [id, row]);
  });
  expect(actual).toEqual(Object.fromEntries(expected));
});

describe('authentication', () => {
  it('answers an unknown user like a wrong password, even after a login on the connection', async () => {
    expect(await status('viewer', 'GET info')).toBe(200);
    const wrong = await call(basic('viewer', 'wrong'), 'GET info');
    expect(await call('nobody', 'GET info')).toMatchObject({ status: 401, text: wrong.text });
  });

  it('offers Basic to programs but not to browsers', async () => {
    const challenge = async (headers: Caller) =>
      (await call(headers, 'GET info')).headers.get('www-authenticate');
    expect(await challenge({})).toMatch(/^Basic /);
    expect(await challenge({ 'sec-fetch-site': 'same-origin' })).toBe('Bearer realm="polylog"');
    expect(await challenge({ 'user-agent': 'Mozilla/5.0 (KHTML, like Gecko)' })).toBe(
      'Bearer realm="polylog"',
    );
  });

  it('refuses a request and closes its connection before the body is sent', async () => {
    const socket = connect(Number(new URL(hub.url).port), '127.0.0.1');
    socket.write(
      'POST /api/v1/topics/a/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999999\r\n\r\n',
    );
    expect(await text(socket)).toMatch(/^HTTP\/1.1 401 /);
  });

  it('binds anonymous requests by the rules, including the client address', async () => {
    const anonymous = async (path: string) =>
      (await fetch(`http://${addressOf(hub, 'open')}/api/v1/${path}`)).status;
    await addRule('allow ANONYMOUS read topic news', '127.0.0.1');
    await addRule('allow ANONYMOUS read topic plant', '10.0.0.0/8');
    const paths = ['topics/news/records', 'topics/plant/records', 'info'];
    expect(await Promise.all(paths.map(anonymous))).toEqual([200, 403, 403]);
    expect(await status({}, 'GET topics/news/records')).toBe(401);
  });

  it('opens only the metrics with metrics.public', async () => {
    const { config } = hub.broker;
    await hub.broker.reconfigure({ ...config, publicMetrics: true });
    const responses = await Promise.all(
      ['/metrics', '/metrics/detailed?topic=news', '/api/v1/info'].map(hub.call),
    );
    await hub.broker.reconfigure(config);
    expect(responses.map((response) => response.status)).toEqual([200, 200, 401]);
  });

  it('never parses a mutated Authorization header as the same credentials', () => {
    const { authorization } = basic('abc', 'de:fg');
    const original = JSON.stringify({ kind: 'password', user: 'abc', password: Buffer.from('de:fg') });
    const parsed = (header: string) => JSON.stringify(parseAuthorization(header));
    const mutants = [...authorization].flatMap((_, at) =>
      Array.from(
        { length: 256 },
        (_, code) => authorization.slice(0, at) + String.fromCharCode(code) + authorization.slice(at + 1),
      ),
    );
    const equivalent = mutants.filter((header) => parsed(header) === original);
    expect(new Set(equivalent.map((header) => header.replace(/^basic/i, 'Basic')))).toEqual(
      new Set([authorization]),
    );
  });
});

describe('cookie sessions', () => {
  it('sets a protected cookie that works under any proxy path', async () => {
    const proxied = { origin: 'https://proxy.example', 'sec-fetch-site': 'same-origin' };
    const { headers } = await call(proxied, 'POST auth/login', { user: 'viewer', password: PASSWORD });
    expect(headers.get('set-cookie')).toMatch(/; Path=\/; HttpOnly; Secure; SameSite=Strict$/);
  });

  it("requires the session's CSRF token and the same origin for writes", async () => {
    const [session, other] = [await logIn('operator'), await logIn('operator')];
    const { cookie } = session;
    const create = (headers: Caller) => status(headers, 'POST topics', { topic: 'created' });
    expect(await create({ cookie })).toBe(403);
    expect(await create({ ...other, cookie })).toBe(403);
    expect(await create({ ...session, origin: 'http://other.example' })).toBe(403);
    expect(await create({ ...session, origin: hub.url })).toBe(201);
    expect((await call({ cookie }, 'GET auth/session')).body).toMatchObject({
      user: 'operator',
      role: 'operator',
      csrfToken: session['x-csrf-token'],
    });
  });

  it('follows a role change and ends with a password change', async () => {
    await addUser('maria', 'admin');
    const session = await logIn('maria');
    expect(await status(session, 'PATCH users/maria', { role: 'viewer' })).toBe(200);
    expect(await status(session, 'GET users')).toBe(403);
    await call('admin', 'PATCH users/maria', { password: 'another password' });
    expect([await status(session, 'GET info'), await status('maria', 'GET info')]).toEqual([401, 401]);
  });

  it('refuses a write whose session ended during the upload', async () => {
    const session = await logIn('operator');
    const headers = { ...session, expect: '100-continue', 'content-type': 'application/json' };
    const upload = httpRequest(`${hub.url}/api/v1/topics`, { method: 'POST', headers });
    await once(upload, 'continue');
    await call(session, 'POST auth/logout');
    const [response] = await once(upload.end('{"topic":"late"}'), 'response');
    expect(response.resume().statusCode).toBe(401);
  });

  it('limits the number and lifetime of sessions', () => {
    const clock = new TestClock();
    const sessions = new Sessions(clock);
    const login = { principal: anonymousPrincipal('a', '::1'), expiresAtMs: undefined, isValid: () => true };
    const secrets = Array.from(
      { length: SESSIONS_PER_USER_MAX + 1 },
      () => sessions.open(login, 'plain').secret,
    );
    expect(secrets.filter((secret) => sessions.find(secret))).toEqual(secrets.slice(1));
    clock.skewMs = SESSION_LIFETIME_MS;
    expect(secrets.filter((secret) => sessions.find(secret))).toEqual([]);
  });
});

describe('access rules', () => {
  const retained = async (user: string, query = '') => (await call(user, `GET mqtt/retained${query}`)).body;

  it.each(['records', 'records/0/0', 'tail'])('%s needs the whole topic', async (route) => {
    await addRule('deny viewer read mqtt plant/1/#');
    expect(await status('user', `GET topics/plant/${route}`)).toBe(403);
    expect(await status('viewer', `GET topics/plant/${route}`)).toBe(403);
    expect(await status('operator', `GET topics/__mqtt_retained/${route}`)).toBe(403);
  });

  it('publishes only where the user may', async () => {
    const publish = (user: string, topic: string) =>
      status(user, 'POST mqtt/publish', { topic, payload: 'x' });
    expect(await publish('user', 'plant/2/b')).toBe(200);
    expect(await publish('user', 'plant/1/b')).toBe(403);
    expect(await publish('viewer', 'plant/2/b')).toBe(403);
    expect(await status('user', 'POST topics/plant/records', { key: 'plant/2/b' })).toBe(403);
  });

  it('does not let a key or header route a record to a forbidden MQTT topic', async () => {
    await addRule('deny operator write mqtt plant/1/#');
    await addRule('allow user write topic news');
    const routed = (value: string) => ({ headers: [{ name: 'mqtt.topic', value }] });
    expect(await status('operator', 'POST topics/plant/records', { key: 'plant/1/a' })).toBe(403);
    expect(await status('operator', 'POST topics/plant/records', { key: 'plant/2/a' })).toBe(200);
    expect(await status('user', 'POST topics/news/records', routed('plant/1/a'))).toBe(403);
    expect(await status('user', 'POST topics/news/records', routed('plant/2/a'))).toBe(200);
  });

  it('lists and clears only permitted retained messages', async () => {
    await addRule('deny operator write mqtt plant/1/#');
    expect(await retained('user', '?limit=1')).toMatchObject({ items: [{ topic: 'plant/2/a' }], next: null });
    expect((await call('operator', 'DELETE mqtt/retained?filter=plant/%23')).body).toEqual({ cleared: 2 });
    expect(await retained('admin')).toMatchObject({ items: [{ topic: 'news' }, { topic: 'plant/1/a' }] });
  });

  it("applies Kafka's operations to offsets and topic configs", async () => {
    await hub.commit('g', 'news', 0, 0);
    for (const rule of ['read group g', 'alter-configs topic news', 'describe-configs topic news'])
      await addRule(`deny operator ${rule}`);
    expect(await status('operator', 'POST groups/g/offsets:reset', { to: 'earliest' })).toBe(403);
    expect(await status('operator', 'PATCH topics/news', { config: { 'retention.ms': 1 } })).toBe(403);
    expect((await call('operator', 'GET topics/news')).body).toMatchObject({ config: [] });
  });

  it('shows configured users only to admins, and passwords to nobody', async () => {
    expect((await call('operator', 'GET config')).text).not.toContain('"user');
    const { text } = await call('admin', 'GET config');
    expect([text.includes('"user'), text.includes(PASSWORD)]).toEqual([true, false]);
  });

  it.each([
    ['denied', () => addRule('deny denied read topic news')],
    ['deleted', () => call('admin', 'DELETE users/deleted')],
    ['logged-out', (session: Caller) => call(session, 'POST auth/logout')],
  ])('ends the tail of a %s user without sending another record', async (user, revoke) => {
    await addUser(user, 'viewer');
    const headers = await logIn(user);
    const tail = await fetch(`${hub.url}/api/v1/topics/news/tail`, { headers });
    await revoke(headers);
    await hub.append('news', 0, [{ value: 'secret' }]);
    const events = await tail.text();
    expect(events).toContain('access was revoked');
    expect(events).not.toContain('secret');
  });
});

describe('isolation between users', () => {
  const tail = (user: string) => fetch(`${hub.url}/api/v1/topics/news/tail`, { headers: basic(user) });

  it.each([
    ['reader1', () => addRule('deny reader1 read topic reader1')],
    ['reader2', () => call('admin', 'DELETE users/reader2')],
  ])('ends a range read when the access of %s is revoked', async (name, revoke) => {
    await addUser(name, 'viewer');
    await hub.hub.topics.create({ name, partitions: 1, replicationFactor: 1, config: {} });
    for (const fill of ['a', 'secret']) await hub.append(name, 0, [{ value: Buffer.alloc(300_000, fill) }]);
    const partition = hub.hub.topics.partition(name, 0)!;
    const read = partition.read.bind(partition);
    partition.read = async (options) => {
      if (options.offset > 0) await revoke();
      return read(options);
    };
    const { text } = await call(name, `GET topics/${name}/records`);
    expect(text.includes('secret')).toBe(false);
    expect(JSON.parse(text.split('\n')[1]!)).toMatchObject({
      end: { records: 1, error: { code: 'forbidden' } },
    });
  });

  it('does not reveal through an offset reset whether a topic exists', async () => {
    await addRule('allow user read group own');
    for (const selection of [{ topics: ['missing'] }, { partitions: [{ topic: 'missing', partition: 0 }] }])
      expect(await status('user', 'POST groups/own/offsets:reset', { to: 'earliest', ...selection })).toBe(
        403,
      );
  });

  it('shows the reasons for unreadiness only to a viewer', async () => {
    const ready = vi.spyOn(hub.broker, 'ready').mockReturnValue(['partition secret-0 could not be opened']);
    onTestFinished(() => ready.mockRestore());
    for (const [headers, isShown] of [
      [{}, false],
      [{ authorization: 'x' }, false],
      [basic('user'), false],
      [basic('viewer'), true],
    ] as const) {
      const { status, text } = await hub.call({ path: '/health/ready', headers });
      expect([status, text.includes('secret')]).toEqual([503, isShown]);
    }
  });

  it('gives a user without a role at most half of a concurrency limit', async () => {
    await addRule('allow user read topic news');
    const tails = await Promise.all([...Array(17).fill('user'), 'viewer'].map(tail));
    await Promise.all(tails.map(({ body }) => body?.cancel()));
    expect(tails.map(({ status }) => status).sort()).toEqual([...Array(17).fill(200), 429]);
  });
});
