// An owner's first day with `polylog init --fleet`. The page's commands need mosquitto_pub, mosquitto_sub and kcat.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { MqttClient } from 'mqtt';
import { afterAll, expect, it } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { Dashboard } from './dashboard.ts';
import { FleetSite, run } from './fleet-site.ts';

const site = new FleetSite();
const ui = new Dashboard(site);
const laptop = temporaryDirectory();
afterAll(() => laptop.remove());
let password: string;
let pump: MqttClient;

const signIn = () => ui.signIn('admin', site.adminPassword);
const groupCommands = async () => (await site.api('group-commands')).items;

async function runFromPage(program: string, secret: string, options = ''): Promise<string> {
  const line = await ui.page.locator('pre', { hasText: program }).textContent();
  const command = `${line.replace('PASSWORD', `'${secret}'`)} ${options}`;
  const { stdout, stderr } = await run('sh', ['-c', command], { cwd: laptop.path, timeout: 30_000 });
  return stdout + stderr;
}

async function expectTablesToFit(): Promise<void> {
  const overflows = (tables: Element[]) => tables.map((table) => table.scrollWidth - table.clientWidth);
  expect(ui.page.viewportSize()?.width).toBe(1280);
  expect(Math.max(...(await ui.page.locator('.table').evaluateAll(overflows)))).toBe(0);
}

it("stores the messages of the overview's commands", async () => {
  await ui.open('overview');
  await signIn();
  writeFileSync(join(laptop.path, 'ca.pem'), await ui.download('Download ca.pem'));
  await ui.sees('kcat');
  // The card disappears with the first record.
  await ui.page.route('**/api/v1/overview', () => undefined);
  expect(await runFromPage('mosquitto_pub', site.adminPassword)).toBe('');
  expect(await runFromPage('kcat', site.adminPassword)).toBe('');
  await ui.page.unroute('**/api/v1/overview');
  expect(await site.api('topics/hello')).toMatchObject({ records: 2 });
});

it("gives a new device's settings, and commands that work", async () => {
  await ui.open('devices');
  await ui.click('Add device');
  await ui.fill({ Name: 'pump-7' });
  await ui.click('Add');
  password = await ui.scope.locator('pre').textContent();
  await ui.confirm('Show its settings');
  const card = ui.card('Connect this device');
  await ui.sees(`Host 127.0.0.1 Port ${site.hub.mqttPort} TLS On`, card);
  await ui.sees('commands/pump-7/#, commands/@all/#', card);
  expect(String(await ui.download('Download ca.pem'))).toBe(site.read('ca.pem'));
  expect(await runFromPage('mosquitto_pub', password)).toBe('');
  await ui.sees('readings/pump-7 {"test":1}', ui.card('Messages from the device'));
});

it('shows the payload of a waiting command', async () => {
  await ui.click('Send command');
  await ui.fill({ Expiry: '30', Payload: 'open valve 2' });
  await ui.click('Send');
  await ui.sees('"30" needs a unit', ui.scope.locator('.field-error'));
  await ui.fill({ Expiry: '30min' });
  await ui.confirm('Send');
  await ui.sees('Outcome 1 waiting');
  await ui.click('← pump-7');
  await ui.sees('commands/pump-7 open valve 2 queued', ui.card('Messages to the device'));
  await expectTablesToFit();
  for (const [action, effect] of [
    ['Cancel messages', 'This drops 1 waiting message'],
    ['Delete session', 'This deletes 2 subscriptions and 1 waiting message'],
    ['Remove device', 'drops 1 waiting message'],
  ] as const) {
    await ui.click(action);
    await ui.sees(effect);
    await ui.confirm('Cancel');
  }
  expect(await runFromPage('mosquitto_sub', password, '-C 1')).toBe('commands/pump-7 open valve 2\n');
});

it('finds a denied device by its problem', async () => {
  pump = await site.mqtt('pump-7', password, { clean: false });
  await pump.subscribeAsync(['commands/pump-7/#', 'commands/@all/#'], { qos: 1 });
  await site.api('device-logins:add', { devices: [{ name: 'pump-8' }] });
  await pump.publishAsync('reading/pump-7', 'typo', { qos: 1 });
  await ui.open('devices');
  await ui.sees('Denied 1');
  await ui.card('Denied').click();
  await ui.seesColumn(1, ['pump-7']);
  await ui.click('pump-7');
  await ui.sees('no rule allows write on mqtt "reading/pump-7"');
  const rule = { user: 'pump-7', effect: 'allow', operations: ['write'], kind: 'mqtt', name: 'reading/#' };
  await site.api('access/rules', { rules: [rule] });
  expect(await site.api('mqtt/devices?state=denied')).toMatchObject({ items: [], totals: { denied: 0 } });
});

it('says within ten seconds that a frozen hub does not answer', async () => {
  await ui.open('overview');
  await ui.sees('No problems');
  await ui.sees('No backup');
  process.kill(site.hub.pid, 'SIGSTOP');
  try {
    await ui.page.getByText('The hub does not answer.').waitFor({ timeout: 10_000 });
    await ui.sees('It last answered at');
    expect(await ui.page.getByText('No problems').count()).toBe(0);
  } finally {
    process.kill(site.hub.pid, 'SIGCONT');
  }
  await ui.sees('No problems');
});

it("keeps a connected device's readings behind 30,000 other records", async () => {
  await pump.publishAsync('readings/pump-7/temp', '21.5', { qos: 1 });
  await pump.publishAsync('status/pump-7', 'online', { qos: 1 });
  const guest = await site.mqtt('admin', site.adminPassword);
  await guest.publishAsync('readings/guest', 'not an added device', { qos: 1 });
  const other = await site.mqtt('admin', site.adminPassword, { clientId: 'other' });
  for (let count = 0; count < 30_000; count++) other.publish('readings/pump-8', '0');
  await other.publishAsync('readings/pump-8', '0', { qos: 1 });
  await ui.open('devices', { id: 'admin' });
  await ui.sees('readings/guest not an added device', ui.card('Messages from the device'));
  await ui.open('devices', { id: 'pump-7' });
  await ui.sees('readings/pump-7/temp 21.5', ui.card('Messages from the device'));
});

it('keeps the page, the outcomes and the counts through a restart', async () => {
  await ui.sees('Published 3', ui.card('Published'));
  const counted = await ui.card('Published').textContent();
  await site.hub.stop();
  await ui.sees('The hub cannot be reached.');
  await site.start();
  await ui.sees('Your session has ended, because the hub has restarted');
  await signIn();
  await ui.sees('open valve 2 acknowledged', ui.card('Messages to the device'));
  expect(await ui.card('Published').textContent()).toBe(counted);
});

it('says since when it counts after a crash', async () => {
  pump = await site.mqtt('pump-7', password, { clean: false });
  await pump.publishAsync('readings/pump-7/temp', '22.5', { qos: 1 });
  await ui.sees('Published 4', ui.card('Published'));
  await site.hub.kill();
  const crashedAtMs = Date.now();
  await site.start();
  await signIn();
  await ui.sees('Published 0 From the device since', ui.card('Published'));
  expect((await site.api('mqtt/devices/pump-7')).countedSinceMs).toBeGreaterThanOrEqual(crashedAtMs);
  await ui.sees('open valve 2 acknowledged', ui.card('Messages to the device'));
  await ui.sees('readings/pump-7/temp 22.5', ui.card('Messages from the device'));
});

it('gives no reason after the user has signed out', async () => {
  await ui.click('Sign out');
  await ui.sees('Sign in');
  expect(await ui.page.getByRole('alert').count()).toBe(0);
  await signIn();
});

it('asks before it commands 10,000 devices, and Enter does not confirm', { timeout: 240_000 }, async () => {
  const names = Array.from({ length: 9998 }, (_, index) => ({
    name: `valve-${String(index).padStart(4, '0')}`,
  }));
  while (names.length > 0) await site.api('device-logins:add', { devices: names.splice(0, 1000) });
  await ui.open('devices');
  await ui.sees('Never connected 9,999');
  await expectTablesToFit();
  await ui.fill({ Search: 'valve-9997' });
  await ui.seesColumn(1, ['valve-9997']);
  await ui.click('Send command');
  await ui.fill({ To: '@al' });
  await ui.page.keyboard.press('Enter');
  await ui.sees('did you mean "@all"?', ui.scope.locator('.field-error'));
  await ui.fill({ To: '@all' });
  await ui.page.keyboard.press('Enter');
  await ui.sees('This sends an empty command to 10,000 devices');
  await ui.page.keyboard.press('Enter');
  await ui.fill({ Payload: 'update' });
  await ui.click('Send');
  await ui.sees('This sends a command of 6 B to 10,000 devices');
  expect(await groupCommands()).toEqual([]);
  await ui.confirm('Send to 10,000 devices');
  await ui.sees('10,000 devices without the command');
});

it("opens a fleet-wide command's complete result again", async () => {
  await site.mqtt('pump-7', password, { clean: false });
  await ui.open('devices');
  await ui.page.reload();
  await ui.click('Group commands');
  await ui.sees('commands/@all update admin');
  await ui.click('commands/@all');
  await ui.sees('Outcome 1 acknowledged, 9,999 waiting');
  await ui.click('Show more (9,799 left)');
  await ui.sees('valve-0398 waiting');
});

it('lists retained messages by a filter, and clears only what it has confirmed', async () => {
  const retain = (topic: string) => site.api('mqtt/publish', { topic, payload: 'on', retain: true, qos: 1 });
  const topics = ['status/a/door', 'status/a/lamp', 'status/b/door', 'status/c/door'];
  for (const topic of topics.slice(0, 3)) await retain(topic);
  await ui.open('mqtt', { tab: 'retained' });
  await ui.seesColumn(1, topics.slice(0, 3));
  await ui.fill({ Filter: 'status/#/door' });
  await ui.click('List');
  await ui.sees('#', ui.page.locator('.field-error'));
  await ui.fill({ Filter: 'status/+/door' });
  await ui.click('List');
  await ui.seesColumn(1, ['status/a/door', 'status/b/door']);
  await expectTablesToFit();
  await ui.click('Clear', ui.row('status/a/door'));
  await ui.confirm('Clear');
  await ui.click('Clear retained');
  await ui.click('Preview');
  await ui.sees('This clears 1 retained message.');
  await retain('status/c/door');
  await ui.click('Clear 1 message');
  await ui.sees('Nothing was changed');
  await ui.confirm('Clear 2 messages, including new ones');
  expect((await site.api('mqtt/retained')).items).toMatchObject([{ topic: 'status/a/lamp' }]);
});

it('counts the clients that a change of security affects, and shows errors beside their fields', async () => {
  await ui.open('security', { tab: 'rules' });
  await ui.click('Add rule');
  await ui.fill({ User: 'pump-7', Effect: 'deny', Name: '*', all: true, 'Client address': '10.0.0.0/99' });
  await ui.click('Save');
  await ui.sees('The user has 1 connected MQTT client.');
  await ui.click('Deny access');
  await ui.sees('Client address must be', ui.scope.locator('.field-error'));
  await ui.confirm('Cancel');
  await expectTablesToFit();
  await ui.open('security');
  await ui.click('Add user');
  await ui.fill({ Name: 'pump-8' });
  await ui.click('Save');
  await ui.sees('already exists', ui.scope.locator('.field-error'));
  await ui.confirm('Cancel');
});

it("explains the roles in the API reference, and has the schema registry's routes", async () => {
  await ui.page.goto(`${site.hub.adminUrl}/docs`);
  await ui.sees('user Any user, also one without a role.', ui.card('Roles'));
  await ui.fill({ Search: 'register a schema' });
  await ui.page.getByText('/subjects/{subject}/versions', { exact: true }).click();
  await ui.sees('Least role: user. Any user');
  await ui.sees('schemaType');
});
