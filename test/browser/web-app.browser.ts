// Runs the configuration and the unchanged HTML of docs/guides/web-app.md. Its host names resolve to local servers.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import mqtt from 'mqtt';
import type { Browser, Page } from 'playwright-core';
import { parse } from 'smol-toml';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { startTestPolylog, type TestPolylog } from '../../src/testing.ts';
import { writeFleet } from '../helpers/fleet-files.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { launchChromium } from './chromium.ts';

const GUIDE = readFileSync('docs/guides/web-app.md', 'utf8');
const blocks = (language) =>
  [...GUIDE.matchAll(new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))].map((match) => match[1]);
const [HTML] = blocks('html');
const [LISTENER_TOML, CUSTOMER_TOML] = blocks('toml');
const APP = 'https://app.example';
/** Shares the hub's site, so the browser attaches the hub's cookie. */
const SIBLING = 'https://app.hub.example';
const API = 'https://hub.example:9643/api/v1';
const HOUR_MS = 3_600_000;

const directory = temporaryDirectory();
let polylog: TestPolylog;
let web: Server;
let browser: Browser;
/** The claims of the person who signs in next. Without any, the provider denies the sign-in. */
let claims: Record<string, unknown>;
let authorization: URLSearchParams;

/** Serves the page, its library, and an identity provider that checks PKCE. */
async function serveWeb(request, response) {
  const { origin, pathname, searchParams } = new URL(request.url, `https://${request.headers.host}`);
  const json = (body, status = 200) =>
    response.writeHead(status, { 'access-control-allow-origin': '*' }).end(JSON.stringify(body));
  if (origin === 'https://unpkg.com')
    return response.end(readFileSync(`node_modules/mqtt/dist/${pathname.split('/').at(-1)}`));
  if (origin !== 'https://idp.example') return response.setHeader('content-type', 'text/html').end(HTML);
  if (pathname === '/.well-known/openid-configuration')
    return json({ authorization_endpoint: `${origin}/authorize`, token_endpoint: `${origin}/token` });
  if (pathname === '/authorize') {
    authorization = searchParams;
    const isGranted = claims !== undefined && searchParams.get('audience') === 'polylog';
    const result = isGranted ? 'code=granted' : 'error=access_denied';
    const location = `${searchParams.get('redirect_uri')}?${result}&state=${searchParams.get('state')}`;
    return response.writeHead(302, { location }).end();
  }
  const form = new URLSearchParams(await text(request));
  const challenge = createHash('sha256').update(form.get('code_verifier')).digest('base64url');
  const isValid =
    form.get('code') === 'granted' &&
    challenge === authorization.get('code_challenge') &&
    ['client_id', 'redirect_uri'].every((name) => form.get(name) === authorization.get(name));
  return isValid
    ? json({ access_token: await polylog.token(claims) })
    : json({ error: 'invalid_grant' }, 400);
}

beforeAll(async () => {
  const configFile = await writeFleet(directory.path, CUSTOMER_TOML);
  const tls = { cert: join(directory.path, 'hub.pem'), key: join(directory.path, 'hub.key') };
  const { auth, origins } = parse(LISTENER_TOML);
  const bind = '127.0.0.1:0';
  const forBrowsers = { bind, tls, auth, origins: [...origins, SIBLING] };
  polylog = await startTestPolylog({
    configFile,
    fleet: { customers: { acme: ['a-1', 'a-2'], borg: ['b-1'], cern: ['c-1'] } },
    config: {
      listener: [
        { name: 'mqtt', protocol: 'mqtt', bind, auth: ['plain'] },
        { name: 'mqtt-ws', protocol: 'mqtt-ws', ...forBrowsers },
        { name: 'admin', protocol: 'http', hosts: ['hub.example'], ...forBrowsers },
      ],
    },
  });
  const reading = (name, hours, celsius) => ({
    key: `readings/${name}/temp`,
    value: JSON.stringify({ celsius }),
    timestampMs: Date.now() - hours * HOUR_MS,
  });
  await polylog.produce('readings', [
    reading('a-1', 30, 99),
    reading('a-1', 20, 2),
    reading('a-1', 10, 8),
    reading('b-1', 1, 50),
  ]);

  web = createServer({ cert: readFileSync(tls.cert), key: readFileSync(tls.key) }, serveWeb).listen(
    0,
    '127.0.0.1',
  );
  await once(web, 'listening');
  const sites = ['app.example', 'app.hub.example', 'other.example', 'idp.example', 'unpkg.com'];
  browser = await launchChromium({
    'hub.example:9643': polylog.address('admin'),
    'hub.example:8084': polylog.address('mqtt-ws'),
    ...Object.fromEntries(sites.map((site) => [site, `127.0.0.1:${web.address().port}`])),
  });
});

afterAll(async () => {
  await browser?.close();
  web?.close();
  await polylog?.close();
  directory.remove();
});

async function open(url: string): Promise<Page> {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  onTestFinished(() => page.close());
  await page.goto(url);
  return page;
}

async function signIn(origin: string, person: Record<string, unknown>): Promise<Page> {
  claims = person;
  const page = await open(origin);
  await page.waitForFunction('signIn.onclick');
  await page.getByRole('button', { name: 'Sign in' }).click();
  return page;
}

const sees = (page: Page, selector: string) =>
  expect.poll(() =>
    page
      .locator(selector)
      .allTextContents()
      .catch(() => []),
  );

/** The status and error code as the page sees them, or `blocked`. */
const fetchIn = (page: Page, path: string, options = {}) =>
  page.evaluate(
    ([url, init]) =>
      fetch(url, init).then(
        async (response) => `${response.status} ${(await response.json()).error?.code ?? 'ok'}`,
        () => 'blocked',
      ),
    [`${API}/${path}`, options],
  );

it('has at most 900 words, and loads the version of MQTT.js that is tested', () => {
  expect(GUIDE.trim().split(/\s+/).length).toBeLessThanOrEqual(900);
  expect(HTML).toContain(
    `/mqtt@${JSON.parse(readFileSync('node_modules/mqtt/package.json', 'utf8')).version}/`,
  );
});

it("signs in, shows and plots only the customer's readings, and sends a command", async () => {
  const device = await mqtt.connectAsync(polylog.mqttUrl, {
    clientId: 'a-1',
    username: 'a-1',
    password: polylog.password,
  });
  onTestFinished(() => device.endAsync());
  await device.subscribeAsync('commands/a-1/#', { qos: 1 });
  const commands = [];
  device.on('message', (_, payload) => commands.push(String(payload)));
  const page = await signIn(APP, { sub: 'ann', customer: 'acme' });
  await sees(page, 'li').toEqual(['readings/a-1/temp: {"celsius":8}']);
  await sees(page, '#range').toEqual(['readings/a-1/temp: 2.0 to 8.0 °C']);
  expect(await page.evaluate('[...line.points].map(({ x, y }) => [Math.round(x / 30), y])')).toEqual([
    [4, 190],
    [14, 30],
  ]);
  expect(page.url()).toBe(`${APP}/`);

  await polylog.publish('readings/b-1/temp', '{"celsius":51}');
  await polylog.publish('readings/a-2/door', '<b>open</b>');
  await device.publishAsync('readings/a-1/temp', '{"celsius":5}', { qos: 1 });
  await sees(page, 'li').toEqual(['readings/a-1/temp: {"celsius":5}', 'readings/a-2/door: <b>open</b>']);

  const received = once(device, 'message');
  await page.getByLabel('Device').fill('a-1');
  await page.getByLabel('Command').fill('lock');
  await page.getByRole('button', { name: 'Send' }).dblclick();
  expect((await received).slice(0, 2).map(String)).toEqual(['commands/a-1', 'lock']);
  await sees(page, '#notice').toEqual(['a-1: delivered']);
  await page.getByLabel('Command').fill('unlock');
  const next = once(device, 'message');
  await page.getByRole('button', { name: 'Send' }).click();
  expect(String((await next)[1])).toBe('unlock');
  expect(commands).toEqual(['lock', 'unlock']);
  await page.getByText('readings/a-2/door').click();
  await sees(page, '#range').toEqual(['readings/a-2/door: no readings']);

  await polylog.publish('readings/a-1/motor', '{"celsius":70}');
  await page.getByText('readings/a-1/motor').click();
  await sees(page, '#range').toEqual(['readings/a-1/motor: 70.0 to 70.0 °C']);
  await sees(page, 'li').toContain('readings/a-1/temp: {"celsius":5}');
});

it('commands a device that has no reading', async () => {
  const page = await signIn(APP, { sub: 'cy', customer: 'cern' });
  const device = await mqtt.connectAsync(polylog.mqttUrl, {
    clientId: 'c-1',
    username: 'c-1',
    password: polylog.password,
  });
  onTestFinished(() => device.endAsync());
  await device.subscribeAsync('commands/c-1/#', { qos: 1 });
  await page.getByLabel('Device').fill('c-1');
  await page.getByLabel('Command').fill('wake');
  await page.getByRole('button', { name: 'Send' }).click();
  await sees(page, '#notice').toEqual(['c-1: delivered']);
});

it('marks the readings as old once the connection has ended', async () => {
  const page = await signIn(APP, { sub: 'bo', customer: 'borg', exp: Math.ceil(Date.now() / 1000) + 8 });
  await sees(page, 'li').toHaveLength(1);
  await page.getByRole('alert').waitFor();
  await sees(page, '#notice').toEqual(['Please sign in again.']);
});

it('shows a denied sign-in', async () => {
  await sees(await signIn(APP, undefined), '#notice').toEqual(['Sign-in failed: access_denied']);
});

it('lets the page read the refusal of an expired token', async () => {
  const expired = { sub: 'ann', customer: 'acme', exp: 1 };
  const page = await signIn(APP, expired);
  await sees(page, '#notice').toEqual(['Please sign in again.']);
  const headers = { authorization: `Bearer ${await polylog.token(expired)}` };
  expect(await fetchIn(page, 'series?filter=readings/a-1/temp', { headers })).toBe('401 unauthorized');
});

it("refuses a listed origin that has only the dashboard's cookie", async () => {
  const page = await open(`${API}/auth/session`);
  const body = JSON.stringify({ user: 'admin', password: polylog.password });
  const headers = { 'content-type': 'application/json' };
  expect(await fetchIn(page, 'auth/login', { method: 'POST', headers, body })).toBe('200 ok');
  expect(await fetchIn(page, 'topics')).toBe('200 ok');

  await page.goto(SIBLING);
  // Unlike the page, the browser's debugger sees the cookie and the status.
  const session = await page.context().newCDPSession(page);
  await session.send('Network.enable');
  const events = ['requestWillBeSentExtraInfo', 'responseReceivedExtraInfo'];
  const seen = [];
  for (const event of events) session.on(`Network.${event}`, (details) => seen.push(details));
  expect(await fetchIn(page, 'topics', { credentials: 'include' })).toBe('blocked');
  await expect.poll(() => seen.some((details) => /polylog_/.test(details.headers.Cookie))).toBe(true);
  await expect.poll(() => seen.map(({ statusCode }) => statusCode)).toContain(401);
});

it('refuses a valid token on another origin', async () => {
  const token = await polylog.token({ sub: 'ann', customer: 'acme' });
  const tryBoth = async (origin) => {
    const page = await open(origin);
    const socket = await page.evaluate(`new Promise((resolve) => {
      const socket = new WebSocket('wss://hub.example:8084', 'mqtt');
      socket.onopen = socket.onerror = ({ type }) => resolve(type);
    })`);
    const headers = { authorization: `Bearer ${token}` };
    return [socket, await fetchIn(page, 'series?filter=readings/a-1/temp', { headers })];
  };
  expect(await tryBoth(APP)).toEqual(['open', '200 ok']);
  expect(await tryBoth('https://other.example')).toEqual(['error', 'blocked']);
});
