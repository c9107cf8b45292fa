// Requests from the web apps that an HTTP listener lists in `origins`.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { startTestPolylog } from '../../../src/testing.ts';
import type { AdminFixture } from './admin-fixture.ts';
import { ROUTE_ROLES } from './route-roles.ts';
import { addressOf, basic, listenerToml, openSecuredAdmin, PASSWORD } from './secured-fixture.ts';

const APP = 'https://app.example';
const FROM_APP = { origin: APP, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
const PREFLIGHT = { 'access-control-request-method': 'POST' };

let hub: AdminFixture;
let bearer: { authorization: string };

async function call(route, headers, body?, listener = 'app') {
  const [method, path] = route.split(' ');
  const response = await fetch(`http://${addressOf(hub, listener)}${path}`, {
    method,
    headers: { ...(body && { 'content-type': 'application/json' }), ...headers },
    body: body && JSON.stringify(body),
  });
  await response.body?.cancel();
  const { status, headers: received } = response;
  return { status, origin: received.get('access-control-allow-origin'), headers: received };
}

beforeAll(async () => {
  hub = await openSecuredAdmin(
    listenerToml('app', 'http', `auth = ["plain"]\nanonymous = true\norigins = ["${APP}"]`) +
      listenerToml('any', 'http', 'auth = ["plain"]\norigins = ["*"]'),
  );
  const created = await hub.call({
    method: 'POST',
    path: '/api/v1/users/admin/tokens',
    headers: basic('admin'),
    body: {},
  });
  bearer = { authorization: `Bearer ${created.body.token}` };
});
afterAll(() => hub.close());

it.each(['/api/v1/commands', '/api/v1/users', '/missing', '/%zz'])(
  'answers a preflight for %s',
  async (path) => {
    const { headers, ...rest } = await call(`OPTIONS ${path}`, { ...FROM_APP, ...PREFLIGHT });
    expect(rest).toEqual({ status: 204, origin: APP });
    expect(headers.get('access-control-allow-headers')).toBe(
      'authorization, content-type, last-event-id, traceparent, tracestate, baggage',
    );
    expect(headers.has('access-control-allow-credentials')).toBe(false);
  },
);

it('admits tracing headers from a listed origin, but no forwarding headers', async () => {
  const tracing = {
    traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01',
    tracestate: 'vendor=1',
    baggage: 'tenant=7',
  };
  const requested = [...Object.keys(tracing), 'x-forwarded-for', 'x-forwarded-host', 'x-csrf-token'];
  const preflight = await call('OPTIONS /api/v1/topics', {
    ...FROM_APP,
    ...PREFLIGHT,
    'access-control-request-headers': requested.join(','),
  });
  const allowed = preflight.headers.get('access-control-allow-headers').split(', ');
  expect(requested.filter((name) => allowed.includes(name))).toEqual(Object.keys(tracing));
  const traced = { ...FROM_APP, ...tracing };
  expect(await call('GET /api/v1/topics', { ...traced, ...bearer })).toMatchObject({
    status: 200,
    origin: APP,
  });
  expect(await call('GET /api/v1/topics', traced)).toMatchObject({ status: 401, origin: APP });
});

it("admits even an administrator's token only to routes that need no role", async () => {
  const { paths } = (await hub.call({ path: '/api/v1/openapi.json', headers: bearer })).body;
  const admitted = [];
  for (const [template, operations] of Object.entries(paths))
    for (const [method, { operationId }] of Object.entries(operations)) {
      const route = `${method.toUpperCase()} ${template.replace(/\{\w+\}/g, '0')}`;
      const { status, origin } = await call(route, { ...FROM_APP, ...bearer });
      expect(origin, route).toBe(APP);
      if (status !== 403 && !operationId.startsWith('registry')) admitted.push(operationId);
    }
  const expected = `${ROUTE_ROLES.user} getLiveness getReadiness getSession`.split(/\s+/);
  expect(admitted.sort()).toEqual(expected.sort());
});

it.each([
  [200, 'GET /api/v1/topics'],
  [400, 'GET /%zz'],
  [404, 'GET /missing'],
  [405, 'PUT /api/v1/commands'],
  [413, 'POST /missing', { padding: 'x'.repeat(2 ** 17) }],
])('lets the page read status %i', async (status, route, body) => {
  const response = await call(route, { ...FROM_APP, ...bearer }, body);
  expect(response).toMatchObject({ status, origin: APP });
  expect(response.headers.get('access-control-expose-headers')).toBe('*');
});

it('accepts no cookie, password, wrong token or anonymous request from a listed origin', async () => {
  const login = await call('POST /api/v1/auth/login', {}, { user: 'admin', password: PASSWORD });
  const cookie = login.headers.get('set-cookie').split(';')[0];
  for (const headers of [{}, { cookie }, basic('admin')]) {
    expect((await call('GET /api/v1/topics', headers)).status).toBe(200);
    for (const page of [FROM_APP, { origin: APP }])
      for (const path of ['topics', 'auth/session'])
        expect(await call(`GET /api/v1/${path}`, { ...page, ...headers })).toMatchObject({
          status: 401,
          origin: APP,
        });
  }
  const wrong = { ...FROM_APP, cookie, authorization: 'Bearer wrong' };
  expect(await call('GET /api/v1/topics', wrong)).toMatchObject({ status: 401, origin: APP });
});

it('refuses other origins, and every origin on a listener without the key', async () => {
  for (const [origin, listener] of [
    [`${APP}.other.example`, 'app'],
    ['null', 'app'],
    [APP, 'admin'],
  ])
    for (const [method, headers] of [
      ['GET', bearer],
      ['OPTIONS', PREFLIGHT],
    ]) {
      const response = await call(
        `${method} /api/v1/topics`,
        { ...FROM_APP, origin, ...headers },
        undefined,
        listener,
      );
      expect(response).toMatchObject({ status: 403, origin: null });
    }
});

it('leaves the requests of the dashboard unchanged under "*"', async () => {
  const logIn = (headers) =>
    call('POST /api/v1/auth/login', headers, { user: 'admin', password: PASSWORD }, 'any');
  const origin = `http://${addressOf(hub, 'any')}`;
  for (const page of [{ origin }, { origin: 'https://proxy.example', 'sec-fetch-site': 'same-origin' }]) {
    const login = await logIn(page);
    expect(login).toMatchObject({ status: 200, origin: null });
    const cookie = login.headers.get('set-cookie').split(';')[0];
    expect((await call('GET /api/v1/users', { ...page, cookie }, undefined, 'any')).status).toBe(200);
  }
  expect(await logIn(FROM_APP)).toMatchObject({ status: 403, origin: APP });
});

it.each([
  [{ origins: [APP], auth: undefined }, 'requires a listener that accepts bearer tokens'],
  [{ origins: [APP], protocol: 'kafka' }, 'does not apply to kafka'],
  ...[`${APP}/`, `${APP}:443`, 'app.example', 'https://*.example', 'https://App.example'].map((origin) => [
    { origins: [origin] },
    'is not an origin',
  ]),
])('refuses the listener %j', async (settings, message) => {
  const listener = [{ name: 'app', protocol: 'http', bind: '127.0.0.1:0', auth: ['plain'], ...settings }];
  await expect(startTestPolylog({ config: { listener } })).rejects.toThrow(message);
});
