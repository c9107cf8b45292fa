// Customers, roles and repeated commands in a fleet.
import { beforeAll, expect, it } from 'vitest';
import { Dashboard } from './dashboard.ts';
import { FleetSite } from './fleet-site.ts';

const site = new FleetSite();
const ui = new Dashboard(site);
const passwords = new Map<string, string>();

const deviceOf = (name: string) => site.api(`mqtt/devices/${name}`);
const command = (to: string) => site.api('commands', { to, payload: 'stop', missingMax: 0 });

async function report(name: string) {
  const device = await site.mqtt(name, passwords.get(name)!);
  await device.publishAsync(`readings/${name}/gps`, '1', { qos: 1 });
  await device.endAsync();
}

beforeAll(async () => {
  const devices = ['truck-1', 'truck-2', 'truck-3'].map((name) => ({ name }));
  for (const { name, password } of (await site.api('device-logins:add', { devices })).results)
    passwords.set(name, password);
  await ui.open('devices', { id: 'truck-1' });
  await ui.signIn('admin', site.adminPassword);
});

it('shows the command for a lost password', async () => {
  await ui.sees('polylog devices passwd truck-1 --replace --old-until now');
});

it('assigns a device, and finds it by its customer', async () => {
  await ui.ask('Assign customer');
  await ui.fill({ Customer: 'a b' });
  await ui.click('Preview');
  await ui.click('Assign to a b');
  await ui.seesBeside('Customer', 'Customer must start with a letter or digit');
  await ui.fill({ Customer: 'acme' });
  await ui.click('Preview');
  await ui.click('Assign to acme');
  await ui.sees('truck-1 now has the customer acme.');
  await ui.confirm('Close');
  await ui.open('devices', { search: 'ACME' });
  await ui.seesColumn(1, ['truck-1\nCustomer: acme']);
});

it('does not count a browser tab as a device', async () => {
  const { port } = (await site.api('listeners')).items.find(({ protocol }) => protocol === 'mqtt-ws');
  const tab = await site.mqtt('admin', site.adminPassword, { clientId: 'tab' }, `wss://127.0.0.1:${port}`);
  await ui.open('devices');
  await ui.sees('Connected 0 Offline 0 Never connected 3 Transient 1');
  expect((await site.api('mqtt/devices?state=connected&user=admin')).items).toHaveLength(1);
  await tab.publishAsync('notes/1', 'x', { qos: 1 });
  await tab.endAsync();
  await expect.poll(() => deviceOf('tab')).toMatchObject({ connected: false });
  expect(await site.api('mqtt/devices')).toMatchObject({ totals: { offline: 0 }, transient: 1 });
});

it('moves a device only after a choice about its messages, and shows the erasure', async () => {
  await report('truck-1');
  await ui.open('devices', { id: 'truck-1' });
  await ui.ask('Move');
  await ui.fill({ Customer: 'borg' });
  await ui.click('Preview');
  await ui.click('Assign to borg');
  await ui.seesBeside('Its stored messages', 'The device has stored records');
  await ui.fill({ 'Its stored messages': 'erase' });
  await ui.click('Preview');
  await ui.sees('The users of acme lose it.');
  await report('truck-1');
  await ui.click('Erase and assign');
  await ui.sees('Nothing was changed');
  expect(await deviceOf('truck-1')).toMatchObject({ customer: 'acme' });
  await ui.click('Erase and assign, including new records');
  await ui.sees('truck-1 now has the customer borg.');
  await ui.confirm('Close');
  await ui.sees('were erased at');
});

it('releases a device', async () => {
  await command('truck-1');
  await ui.ask('Release');
  await ui.click('Release');
  await ui.sees('truck-1 now has no customer. Cancelled: 1 command.');
  await ui.confirm('Close');
});

it('names the delayed command that remains after a cancellation', async () => {
  await site.api('mqtt/publish', { topic: '$delayed/3600/commands/truck-2/horn', payload: 'x', qos: 1 });
  await ui.open('devices', { id: 'truck-2' });
  await ui.click('Cancel messages');
  await ui.click('Drop messages');
  await ui.sees('Delayed, and not cancelled: 1.');
  await ui.sees('commands/truck-2/horn at');
  await ui.confirm('Close');
});

it('erases the messages of a device', async () => {
  const { id } = await command('@all');
  await report('truck-2');
  await ui.open('devices', { id: 'truck-2' });
  await ui.ask('Erase messages');
  await ui.fill({ Name: 'truck-2' });
  await ui.click('Preview');
  await ui.sees('readings/truck-2/#');
  await ui.confirm('Erase');
  await ui.sees('were erased at');
  expect((await site.api('topics/readings/records')).end).toMatchObject({ records: 0 });
  await ui.sees('Other topics were not erased.');
  await ui.open('devices', { command: id });
  await ui.sees(
    'truck-2 Unknown, because the device was erased',
    ui.card('1 device that may have the command'),
  );
  await site.api('mqtt/devices/truck-3/messages:cancel', {});
});

it('stores a command once, although it is cancelled while the hub is frozen and then repeated', async () => {
  const send = async () => {
    await ui.ask('Send command');
    await ui.fill({ Payload: 'open' });
    await ui.click('Send');
  };
  await ui.open('devices', { id: 'truck-3' });
  await ui.sees('Never connected');
  process.kill(site.hub.pid, 'SIGSTOP');
  try {
    await send();
    await ui.confirm('Cancel');
    await ui.sees('The command may have been stored.');
  } finally {
    process.kill(site.hub.pid, 'SIGCONT');
  }
  await ui.sees('The hub has carried out “Send”');
  await ui.click('OK');
  await ui.page.route('**/api/v1/commands', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await send();
  await ui.sees('The command may have been stored.');
  await ui.confirm('Send');
  expect(await deviceOf('truck-3')).toMatchObject({ queued: 1 });
});

it('asks before a device becomes an administrator, and before your own role ends', async () => {
  await site.api('users', { name: 'second', password: 'a long password', role: 'admin' });
  await ui.click('Sign out');
  await ui.open('security');
  await ui.signIn('second', 'a long password');
  for (const [user, Role, warning] of [
    ['truck-3', 'admin', 'This is a device'],
    ['second', '', 'This is your own login'],
  ]) {
    await ui.ask('Edit', ui.row(user));
    await ui.fill({ Role });
    await ui.page.getByLabel('Password').press('Enter');
    await ui.sees(warning);
    await ui.confirm('Cancel');
  }
  expect(await site.api('users/truck-3')).toMatchObject({ role: null });
  expect(await site.api('users/second')).toMatchObject({ role: 'admin' });
});

it('refuses surrounding spaces and an illegal Kafka topic, and keeps the operations of a rule', async () => {
  await ui.ask('Add user');
  await ui.fill({ Name: 'ann ' });
  await ui.click('Save');
  await ui.seesBeside('Name', 'starts or ends with a space');
  await ui.confirm('Cancel');
  await ui.click('Rules');
  await ui.ask('Add rule');
  for (const [fields, label, message] of [
    [{ User: ' ann', Name: 'a/b', read: true }, 'User', 'starts or ends with a space'],
    [{ User: 'second' }, 'Name', 'may contain only ASCII alphanumerics'],
    [{ Resource: 'mqtt', Name: 'a/b ' }, 'Name', 'starts or ends with a space'],
  ] as const) {
    await ui.fill(fields);
    await ui.click('Save');
    await ui.seesBeside(label, message);
  }
  expect(await ui.page.getByLabel('read', { exact: true }).isChecked()).toBe(true);
  await ui.confirm('Cancel');
});

it('deletes a device among the users with the dialog of its removal', async () => {
  await ui.click('Users');
  await ui.ask('Delete', ui.row('truck-3'));
  await ui.sees('drops 1 waiting message. Its retained and delayed commands are kept.');
  await ui.fill({ Name: 'truck-3' });
  await command('truck-3');
  await ui.click('Remove');
  await ui.sees('drops 2 waiting messages');
  await ui.confirm('Remove, including new messages');
  expect((await site.api('device-logins?state=removed')).items).toMatchObject([{ name: 'truck-3' }]);
});
