// Every screen at 1,280 pixels, with long names. POLYLOG_SCREENSHOTS names a directory for their pictures.

import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { eventually } from '../helpers/wait.ts';
import { sinkToml } from '../src/features/sinks/sink-hub.ts';
import { Dashboard } from './dashboard.ts';
import { PASSWORD, Site } from './site.ts';

const long = (kind: string) => `${kind}-of-the-northern-district-watertreatment-plant-07`;
const [TOPIC, SINK, BRIDGE, QUEUE, DEVICE, USER, GROUP, CUSTOMER] =
  'telemetry sink bridge queue device user group firm'.split(' ').map(long);
const MQTT_TOPIC = `${TOPIC}/${DEVICE}/temperature`;

const endpoint = await SinkEndpoint.start();
endpoint.answer = ({ body }) => (String(body).includes('good') ? 200 : { status: 422, body: long('column') });
const bridgeUrl = `mqtt://127.0.0.1:${new URL(endpoint.url).port}`;
const site = new Site(
  true,
  `[mqtt]\ndelayed_publish = true\n[[bridge]]\nname = "${BRIDGE}"\nurl = "${bridgeUrl}"\nout = ["${TOPIC}/#"]\n${sinkToml(SINK, endpoint.url, `["${TOPIC}"]`)}`,
);
const ui = new Dashboard(site);
afterAll(() => endpoint.close());

beforeAll(async () => {
  await site.api('topics', { topic: TOPIC });
  await site.api(`groups/${GROUP}/offsets:reset`, { to: 'earliest', topics: [TOPIC] });
  await site.api('users', { name: USER, password: PASSWORD, role: 'operator' });
  await site.api('access/rules', {
    rules: [
      { user: USER, effect: 'allow', operations: ['read', 'write'], kind: 'mqtt', name: `${MQTT_TOPIC}/#` },
    ],
  });
  const devices = [{ name: DEVICE }];
  await site.api('device-logins:add', { devices });
  await site.api('device-logins:mark', { devices });
  await site.api('device-logins:assign', { devices, customer: CUSTOMER });
  await site.api(
    `queues/${QUEUE}/settings`,
    { settings: { 'share.delivery.count.limit': '2', 'polylog.retry.delay.ms': '0' } },
    'PATCH',
  );
  const client = await site.mqtt(long('client'), {
    username: USER,
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
    customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
  });
  await client.subscribeAsync(`$queue/${QUEUE}/${TOPIC}/#`, { qos: 1 });
  for (const payload of ['bad', 'good', long('payload')])
    await client.publishAsync(MQTT_TOPIC, payload, { qos: 1, retain: true });
  await client.publishAsync(`$delayed/3600/${MQTT_TOPIC}`, long('payload'), { qos: 1 });
  const transaction = await (await site.producer(long('transaction'))).transaction();
  await transaction.send({ topic: long('payments'), messages: [{ value: '1' }] });
  await eventually(async () => expect((await site.api('sinks')).items[0].givenUp).toBeGreaterThan(0));
  await ui.open('overview');
  await ui.signIn('admin');
  await ui.page.getByText('Sign out').waitFor();
});

/** Runs in the page. Returns the plain words that span two lines, and the buttons and states that are cut off. */
function findFaults(): string[] {
  const root = document.querySelector('dialog[open]') ?? document.body;
  const faults: string[] = [];
  const texts = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  for (let node = texts.nextNode(); node !== null; node = texts.nextNode()) {
    if (node.parentElement.closest('pre, .visually-hidden')) continue;
    for (const { 0: word, index } of node.textContent.matchAll(/(?<!\S)[a-z]{2,}(?=[.,:]?(\s|$))/gi)) {
      const range = new Range();
      range.setStart(node, index);
      range.setEnd(node, index + word.length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) faults.push(`broken: ${word}`);
    }
  }
  for (const element of root.querySelectorAll('button, .button, .badge, th, td.number')) {
    const { left, right, width } = element.getBoundingClientRect();
    let isCut = width > 0 && (right > innerWidth || element.scrollWidth > element.clientWidth + 1);
    for (let box = element.parentElement; width > 0 && root.contains(box); box = box.parentElement) {
      const bounds = box.getBoundingClientRect();
      isCut ||=
        getComputedStyle(box).overflowX !== 'visible' && (left < bounds.left - 1 || right > bounds.right + 1);
    }
    if (isCut) faults.push(`cut off: ${element.textContent}`);
  }
  return [...new Set(faults)];
}

const SCREENS: [screen: string, params?: Record<string, string>, ...buttons: string[]][] = [
  ['overview'],
  ['topics'],
  ['topics', { topic: TOPIC }],
  ['topics', { topic: TOPIC }, 'Delete topic'],
  ['records', { topic: TOPIC }],
  ['records', { topic: TOPIC, record: '0:0' }],
  ['plots'],
  ['consumers'],
  ['consumers', { tab: 'transactions' }],
  ['consumers', { protocol: 'kafka', id: GROUP }],
  ['consumers', { protocol: 'kafka', id: GROUP }, 'Reset offsets', 'Preview'],
  ['queues'],
  ['queues', { queue: QUEUE }],
  ['devices'],
  ['devices', { id: long('client') }],
  ['devices', { id: DEVICE }],
  ['devices', { id: DEVICE }, 'Move'],
  ['devices', { id: DEVICE }, 'Remove device'],
  ['mqtt'],
  ['mqtt', { tab: 'retained' }],
  ['mqtt', { tab: 'bridges' }],
  ['sinks'],
  ['sinks', {}, 'Review'],
  ['delayed'],
  ['schemas', {}, 'Register schema'],
  ['publish'],
  ['mapping'],
  ['cluster'],
  ['security'],
  ['security', { tab: 'rules' }],
  ['security', { tab: 'rules' }, 'Add rule'],
  ['security', { tab: 'tester' }],
];

it.each(SCREENS.map((screen, index) => [screen.join(' ').replace('[object Object]', `${index}`), screen]))(
  'breaks no word and cuts off no button or state: %s',
  async (title, [screen, params, ...buttons]) => {
    await ui.open(screen, params);
    await ui.page.reload();
    await ui.page.locator('h1').waitFor();
    for (const button of buttons) await ui.ask(button);
    if (buttons.includes('Preview')) await ui.page.locator('.effect').waitFor();
    await expect.poll(() => ui.page.locator('.loading').count()).toBe(0);
    const directory = process.env['POLYLOG_SCREENSHOTS'];
    if (directory) await ui.page.screenshot({ path: join(directory, `${title}.png`), fullPage: true });
    expect(await ui.page.evaluate(findFaults)).toEqual([]);
  },
);
