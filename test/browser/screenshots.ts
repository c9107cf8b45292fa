// Saves every screen in both themes and at 360 px, from a hub with simulated traffic.
// Run after a build: node test/browser/screenshots.ts DIRECTORY [SCREEN...]
import { join } from 'node:path';
import { launchChromium } from './chromium.ts';
import { PASSWORD, Site } from './site.ts';

const SCREENS = {
  topics: '#/topics',
  topic: '#/topics?topic=plant&time=-5s',
  consumers: '#/consumers',
  devices: '#/devices',
  device: '#/devices?id=boiler-7',
  flapping: '#/devices?id=pump-3',
  tree: '#/mqtt',
  search: '#/mqtt?search=temp',
  publish: '#/publish',
  mapping: '#/mapping',
  cluster: '#/cluster',
  users: '#/security',
  rules: '#/security?tab=rules',
  tester: '#/security?tab=tester',
  records: '#/records?topic=plant&plot=1',
  record: '#/records?topic=states&record=0:3',
  consumer: '#/consumers?protocol=kafka&id=billing',
  reset: '#/consumers?protocol=kafka&id=billing',
  overview: '#/overview',
  docs: 'docs',
};

/** The texts to click before a screenshot. */
const CLICKS: Record<string, string[]> = {
  tree: ['plant', 'berlin', 'device', 'boiler-7'],
  reset: ['Reset offsets', 'Preview'],
  docs: ['/health/ready'],
};

const VARIANTS = [
  ['light', 'light', 1280],
  ['dark', 'dark', 1280],
  ['narrow', 'light', 360],
] as const;

/** Lets the charts fill. */
const HISTORY_WAIT_MS = 60_000;

const directory = process.argv[2] ?? 'results/screenshots';
const selected = process.argv.slice(3);
const site = new Site(true);
const browser = await launchChromium();
const page = await browser.newPage();
let traffic: NodeJS.Timeout | undefined;

async function capture(name: string): Promise<void> {
  await page.waitForTimeout(300);
  await page.locator('.loading').first().waitFor({ state: 'detached' });
  for (const [variant, colorScheme, width] of VARIANTS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: name === 'overview' ? 1020 : 800 });
    await page.waitForTimeout(150);
    await page.screenshot({ path: join(directory, `${name}-${variant}.png`) });
  }
}

/** Adds devices that are offline, flapping, duplicated and refused. */
async function addDevices(): Promise<void> {
  const session = { clean: false, properties: { sessionExpiryInterval: 86_400 } };
  for (const [index, clientId] of [
    'meter-11',
    'meter-12',
    'pump-3',
    'pump-3',
    'pump-3',
    'pump-3',
  ].entries()) {
    const device = await site.mqtt(clientId, session);
    await device.subscribeAsync(`commands/${clientId}`, { qos: 1 });
    await device.publishAsync(`device/${clientId}/state`, `{"uptime":${index}}`, { qos: 1 });
    await device.endAsync(index > 0);
    await site.api('mqtt/publish', { topic: 'commands/meter-12', payload: 'reset', qos: 1 });
  }
  for (let count = 0; count < 3; count++) await site.mqtt('esp32-client');
  await site.mqtt('valve-9', { password: 'outdated' }).catch(() => undefined);
}

async function startTraffic(): Promise<NodeJS.Timeout> {
  for (const topic of ['plant', 'orders']) await site.api('topics', { topic, partitions: 3 });
  await site.api('groups/billing/offsets:reset', {
    to: 'earliest',
    partitions: [0, 1].map((partition) => ({ topic: 'orders', partition })),
  });
  await site.api('users', { name: 'berlin', password: PASSWORD });
  await site.api('access/rules', {
    rules: [{ user: '*', effect: 'allow', operations: ['write'], kind: 'mqtt', name: 'plant/{user}/#' }],
  });
  await (await site.mqtt('control-room')).subscribeAsync('plant/#');
  const [device, producer] = [await site.mqtt('boiler-7'), await site.producer()];
  const properties = {
    contentType: 'application/json',
    userProperties: { firmware: '2.4.1', site: 'berlin' },
  };
  let tick = 0;
  return setInterval(() => {
    tick++;
    for (const [index, city] of ['berlin', 'lyon', 'porto'].entries())
      device.publish(
        `plant/${city}/temp`,
        `{"ts":${Date.now()},"celsius":${(20 + index + Math.sin(tick / 5 + index)).toFixed(2)},"battery":${90 - index}}`,
      );
    device.publish('device/boiler-7/state', '{"mode":"heating","celsius":71.5,"serial":9007199254740993}', {
      qos: 1,
      retain: true,
      properties,
    });
    const messages = Array(Math.round(8 + 4 * Math.sin(tick / 20))).fill({ value: '{"total":42}' });
    producer.send({ topic: 'orders', messages }).catch(console.error);
  }, 200);
}

try {
  await site.start();
  await page.goto(site.hub.adminUrl);
  await capture('login');
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(PASSWORD);
  await page.keyboard.press('Enter');
  await page.getByText('Send your first message').waitFor();
  await capture('empty');
  traffic = await startTraffic();
  await addDevices();
  for (const [name, path] of Object.entries(SCREENS)) {
    if (selected.length > 0 && !selected.includes(name)) continue;
    await page.goto(`${site.hub.adminUrl}/${path}`);
    for (const text of CLICKS[name] ?? []) await page.getByText(text, { exact: true }).click();
    if (name === 'overview') await page.waitForTimeout(HISTORY_WAIT_MS);
    await capture(name);
  }
} finally {
  clearInterval(traffic);
  await browser.close();
  await site.close();
}
