// Adding, commanding and removing devices in the dashboard.
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const readRule = (filter: string) => `[[access]]\nuser = "@devices"\nallow = ["read"]\nmqtt = "${filter}"\n`;
const site = new Site(
  true,
  `[security]\nmark_devices = true\n[mqtt]\nreceipts_topic = "receipts"\n${readRule('commands/{user}/#')}${readRule('commands/@all/#')}`,
);
const ui = new Dashboard(site);
const received: string[] = [];
let password: string;
let pump: Awaited<ReturnType<Site['mqtt']>>;

const connectPump = () =>
  site.mqtt('pump-7', {
    username: 'pump-7',
    password,
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
  });
const loginsIn = async (state: string) => (await site.api(`device-logins?state=${state}`)).items;

it('adds a device, and shows its password once', async () => {
  await ui.open('devices');
  await ui.signIn('admin');
  await ui.click('Add device');
  await ui.fill({ Name: HTML });
  await ui.click('Add');
  await ui.sees('A name starts with a letter or digit');
  await ui.fill({ Name: 'pump-7' });
  await ui.click('Add');
  password = (await ui.scope.locator('pre').textContent())!;
  // A second Enter must not dismiss the password.
  await ui.page.keyboard.press('Enter');
  await ui.sees(password);
  await ui.confirm('Show its settings');
  await ui.open('devices');
  await ui.sees('Never connected', ui.row('pump-7'));
  await ui.click('Add device');
  await ui.fill({ Name: 'pump-7' });
  await ui.click('Add');
  await ui.sees('This device exists already');
  expect(await ui.page.content()).not.toContain(password);
  await ui.confirm('Cancel');
});

it('sends a command, and shows the receipt when the device connects', async () => {
  await ui.open('devices', { id: 'pump-7' });
  await ui.click('Send command');
  await ui.fill({ Subtopic: HTML, Expiry: '10min', Payload: HTML });
  await ui.confirm('Send');
  await ui.sees('Outcome 1 waiting');
  pump = await connectPump();
  pump.on('message', (topic, payload) => received.push(`${topic} ${payload}`));
  await pump.subscribeAsync(['commands/pump-7/#', 'commands/@all/#'], { qos: 1 });
  await ui.sees('Outcome 1 acknowledged');
  expect(received.splice(0)).toEqual([`commands/pump-7/${HTML} ${HTML}`]);
});

it('commands all devices once, although the first response is lost', async () => {
  await site.api('device-logins:add', { devices: [{ name: 'pump-8' }] });
  await ui.open('devices');
  await ui.click('Send command');
  await ui.fill({ To: 'pupm-7', Payload: 'update' });
  await ui.click('Send');
  await ui.sees('did you mean "pump-7"?');
  await ui.fill({ To: '@all' });
  await ui.page.route('**/api/v1/commands?*', (route) => route.fetch().then(() => route.abort()), {
    times: 1,
  });
  await ui.click('Send');
  await ui.click('Send to 2 devices');
  await ui.sees('The command may have been stored.');
  await ui.click('Send');
  await ui.confirm('Send to 2 devices');
  await ui.sees('Outcome 1 acknowledged, 1 waiting');
  await ui.seesColumn(1, ['pump-8']);
  await site.api('commands', { to: '@all', payload: 'last' });
  await expect.poll(() => received).toEqual(['commands/@all update', 'commands/@all last']);
});

it('asks on the Publish screen too, before Enter commands all devices', async () => {
  await ui.open('publish');
  await ui.fill({ Topic: 'commands/@all' });
  await ui.page.keyboard.press('Enter');
  await ui.sees('The message is empty. This is a command to 2 devices');
  await ui.page.keyboard.press('Enter');
  await ui.fill({ Payload: 'confirmed' });
  await ui.click('Publish', ui.card('New message'));
  await ui.click('Send');
  await expect.poll(() => received.slice(2)).toEqual(['commands/@all confirmed']);
});

it('lists the pending password changes with their deadlines', async () => {
  await site.api('device-logins:passwd', { devices: [{ name: 'pump-7' }] });
  const oldPasswordUntilMs = Date.UTC(2099, 5, 15);
  await site.api('device-logins:passwd', { devices: [{ name: 'pump-8' }], oldPasswordUntilMs });
  await ui.open('devices');
  await ui.sees('Password changes 2', ui.card('Password changes'));
  await ui.card('Password changes').click();
  await ui.sees('No deadline', ui.row('pump-7'));
  await ui.sees('2099', ui.row('pump-8'));
});

it('removes a device whose session cannot be read', async () => {
  const devices = [{ name: 'stolen' }];
  await site.api('device-logins:add', { devices });
  await ui.page.route('**/mqtt/devices/stolen', (route) => route.fulfill({ status: 503 }), { times: 1 });
  await ui.open('security');
  await ui.ask('Delete', ui.row('stolen'));
  await ui.sees('drops all its waiting messages');
  await ui.fill({ Name: 'stolen' });
  await ui.confirm('Remove');
  expect(await loginsIn('removed')).toMatchObject(devices);
  await site.api('device-logins:unblock', { devices });
});

it('removes a device only after its name is typed, and lists it as removed', async () => {
  // Only a rule from before the removal is a leftover.
  const rule = {
    user: 'pump-7',
    effect: 'allow',
    operations: ['read'],
    kind: 'mqtt',
    name: 'commands/@north/#',
  };
  await site.api('access/rules', { rules: [rule] });
  await ui.open('devices', { id: 'pump-7' });
  await ui.click('Remove device');
  await ui.sees('the removal cannot be undone');
  await ui.fill({ Name: 'pump-8' });
  await ui.click('Remove');
  await ui.sees('Nothing was removed.');
  expect(await loginsIn('removed')).toEqual([]);
  const closed = once(pump, 'close');
  await ui.fill({ Name: 'pump-7' });
  await ui.confirm('Remove');
  await ui.seesColumn(1, ['pump-7'], ui.card('Removed'));
  await closed;
  await expect(connectPump()).rejects.toThrow();
  await ui.open('devices', { id: 'pump-7' });
  await ui.sees('State Removed', ui.card('State'));
  expect(await ui.page.getByRole('button', { name: 'Send command' }).count()).toBe(0);
  await ui.sees('The device was removed', ui.card('Refusals'));
  await ui.open('devices');
  await ui.sees('Removed 1', ui.card('Removed'));
});

it('requires a choice for a name with leftovers', async () => {
  await site.api('device-logins:unblock', { devices: [{ name: 'pump-7' }] });
  await ui.click('Add device');
  await ui.fill({ Name: 'pump-7' });
  await ui.click('Add');
  await ui.sees('1 allow rule');
  await ui.click('Add');
  await ui.sees('Choose which device gets this name.');
  await ui.page.getByLabel('This name is for').selectOption('delete');
  await ui.scope.getByLabel('Name', { exact: true }).press('Enter');
  expect(JSON.stringify(await site.api('access/rules'))).toContain('@north');
  await ui.click('Delete and add');
  await ui.sees('Copy the password now');
  await ui.confirm('Show its settings');
  expect(JSON.stringify(await site.api('access/rules'))).not.toContain('@north');
});

it.each([
  ['operator', ['Send command']],
  ['viewer', []],
])('offers the %s only %j', async (user, expected) => {
  await ui.click('Sign out');
  await ui.signIn(user);
  const actions = () =>
    ui.page.getByRole('button', { name: /Send command|Add device|Remove device/ }).allInnerTexts();
  await ui.open('devices', { id: 'pump-8' });
  await ui.sees('Never connected', ui.card('State'));
  expect(await actions()).toEqual(expected);
  await ui.open('devices');
  await ui.sees('Never connected', ui.row('pump-8'));
  expect([await actions(), await ui.card('Removed').count()]).toEqual([expected, 0]);
});

it('hints that a device has not subscribed, and says that a cancelled command was already sent', async () => {
  const { results } = await site.api('device-logins:add', { devices: [{ name: 'valve' }] });
  const customHandleAcks = () => undefined;
  const valve = await site.mqtt('valve', {
    username: 'valve',
    password: results[0].password,
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
    customHandleAcks,
  });
  await ui.open('devices', { id: 'valve' });
  await ui.sees('This device has not subscribed');
  await ui.sees('commands/valve/# Not subscribed yet', ui.card('Subscriptions'));
  await valve.subscribeAsync('commands/valve/#', { qos: 1 });
  await ui.sees('commands/valve/# 1', ui.card('Subscriptions'));
  const arrived = once(valve, 'packetreceive');
  const { id, mqttTopic } = await site.api('commands', { to: 'valve', payload: 'open' });
  await arrived;
  await site.api('mqtt/devices/valve/messages:cancel', {});
  await ui.open('devices', { command: id, mqttTopic });
  await ui.sees('valve Already sent, then dropped: cancelled', ui.card('1 device that may have the command'));
});
