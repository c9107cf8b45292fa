// Changes to topics, groups and records: no slip destroys anything, and an error appears beside its field.
import { expect, it } from 'vitest';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false, '[[schema_binding]]\nmqtt = "bound/+/temp"\nsubject = "temperature"\n');
const ui = new Dashboard(site);

const DAY_MS = 86_400_000;

const enter = () => ui.page.keyboard.press('Enter');
const configOf = async (topic: string, name: string) =>
  (await site.api(`topics/${topic}`)).config.find((entry) => entry.name === name)?.value;
const topicNames = async () => (await site.api('topics')).items.map(({ topic }) => topic);

async function register(subject: string) {
  await fetch(`${site.hub.adminUrl}/subjects/${subject}/versions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ schemaType: 'JSON', schema: '{"type":"number"}' }),
  });
}

it('needs a unit for a retention, and asks with the number of records that it deletes', async () => {
  const messages = Array(5).fill({ value: 'x' });
  await (await site.producer()).send({ topic: 'kept', messages });
  await ui.open('topics', { topic: 'kept' });
  await ui.click('Edit', ui.row('retention.ms'));
  await ui.fill({ Value: '30' });
  await enter();
  await ui.seesBeside('Value', '"30" needs a unit');
  await ui.fill({ Value: '10min' });
  await enter();
  await ui.sees('0 of 5 records now, and up to 5 within an hour');
  await ui.fill({ Value: '1ms' });
  await enter();
  await ui.sees('This deletes at least 5 of 5 records');
  await enter();
  await ui.page.getByLabel('Value').press('Enter');
  await ui.sees('This deletes at least 5 of 5 records');
  expect(await configOf('kept', 'retention.ms')).toBe(`${7 * DAY_MS}`);
  await ui.fill({ Value: '30d' });
  await ui.confirm('Save');
  expect(await configOf('kept', 'retention.ms')).toBe(`${30 * DAY_MS}`);
});

it('asks before a size limit, compaction, a restored default and a deletion', async () => {
  await ui.click('Edit', ui.row('retention.bytes'));
  await ui.fill({ Value: '1GiB' });
  await ui.click('Save');
  await ui.sees('This deletes at least 0 of 5 records');
  await ui.confirm('Save and delete');
  expect(await configOf('kept', 'retention.bytes')).toBe(`${2 ** 30}`);
  for (const [setting, fields, effect] of [
    ['cleanup.policy', { Value: 'compact' }, 'Compaction can delete up to 5 records'],
    ['retention.ms', { 'Restore the default (7 days)': true }, 'age: 7 days'],
  ] as const) {
    await ui.click('Edit', ui.row(setting));
    await ui.fill(fields);
    await ui.click('Save');
    await ui.sees(effect);
    await ui.confirm('Cancel');
  }
  await ui.click('Delete topic');
  await ui.sees('Delete kept and at least 5 records');
  await enter();
  await ui.page.locator('dialog').waitFor({ state: 'detached' });
  expect(await site.api('topics/kept')).toMatchObject({ records: 5, cleanupPolicy: 'delete' });
});

it.each([
  [false, ['door/1', 'door/2']],
  [true, []],
])('counts the retained messages of a topic before deleting it; clearing them: %s', async (clears, left) => {
  const client = await site.mqtt(`door-${clears}`);
  for (const topic of ['door/1', 'door/2'])
    await client.publishAsync(topic, 'open', { qos: 1, retain: true });
  await ui.open('topics', { topic: 'door' });
  await ui.click('Delete topic');
  await ui.sees('New subscribers still receive its 2 retained messages');
  if (clears) await ui.fill({ 'Also clear the retained messages': true });
  await ui.confirm('Delete topic');
  expect((await site.api('mqtt/retained?filter=door/%23')).items.map(({ topic }) => topic)).toEqual(left);
});

it('shows errors as sentences beside their fields', async () => {
  await ui.open('topics');
  await ui.click('Create topic');
  for (const [fields, label, message] of [
    [{}, 'Name', 'Name is required.'],
    [{ Name: 'kept' }, 'Name', 'already exists'],
    [{ Name: 'fresh', Partitions: '0' }, 'Partitions', 'Partitions must be at least 1.'],
    [{ Partitions: '1.5' }, 'Partitions', 'Partitions must be a whole number.'],
    [{ Partitions: '1', Retention: '7' }, 'Retention', 'needs a unit'],
  ] as const) {
    await ui.fill(fields);
    await ui.click('Create');
    await ui.seesBeside(label, message);
  }
  await ui.confirm('Cancel');
  await ui.open('records', { topic: 'kept' });
  await ui.fill({ Partitions: 'one' });
  await ui.click('Search');
  await ui.seesBeside('Partitions', 'Partitions must be a comma-separated list of numbers.');
  await ui.open('publish');
  await ui.fill({ Topic: 'kept/#' });
  await enter();
  await ui.seesBeside('Topic', 'A topic must not contain + or #.');
});

it('only previews a reset on Enter, and resets partitions without a commit too', async () => {
  await site.api('topics', { topic: 'orders', partitions: 3 });
  for (const partition of [0, 0, 1]) await site.api('topics/orders/records', { partition, value: 'x' });
  await site.api('groups/g/offsets:reset', { to: 'latest', partitions: [{ topic: 'orders', partition: 0 }] });
  const committed = async () => (await site.api('groups/g/offsets')).partitions.map((row) => row.committed);
  await ui.open('consumers', { protocol: 'kafka', id: 'g' });
  await ui.click('Reset offsets');
  await enter();
  await ui.sees('skips 0 records and repeats 2 records. It also sets the first offset of 2 partitions.');
  await enter();
  await ui.scope.getByLabel('Topic').press('Enter');
  await ui.sees('Apply reset');
  expect(await committed()).toEqual([2]);
  await ui.confirm('Apply reset');
  expect(await committed()).toEqual([0, 0, 0]);

  await ui.click('Reset offsets');
  await ui.fill({ 'Reset to': 'offset', Value: '1' });
  await ui.click('Preview');
  await ui.sees('needs exactly one partition, but 3 are selected');
  await ui.fill({ Partition: '0' });
  await ui.click('Preview');
  await ui.confirm('Apply reset');
  expect(await committed()).toEqual([1, 0, 0]);
});

it('asks before a message creates a topic', async () => {
  await ui.open('publish');
  await ui.fill({ Payload: '1', Topic: 'ordres/1' });
  await enter();
  await ui.sees('Topic "ordres" does not exist.');
  await enter();
  await ui.click('Kafka record');
  await ui.fill({ Value: '1', Topic: 'odrers' });
  await ui.click('Produce');
  await ui.sees('Topic "odrers" does not exist.');
  expect((await topicNames()).filter((name) => name.startsWith('o'))).toEqual(['orders']);
  await ui.click('Create topic and send');
  await ui.sees('Stored in odrers');
});

it('asks before an empty payload clears a retained message', async () => {
  await site.api('mqtt/publish', { topic: 'orders/1', payload: 'on', retain: true });
  await ui.click('MQTT message');
  await ui.fill({ Payload: '', Retain: true, Topic: 'orders/1' });
  await enter();
  await ui.sees('deletes the retained message of orders/1');
  expect((await site.api('mqtt/retained')).items).toHaveLength(1);
  await ui.click('Send and delete');
  await expect.poll(async () => (await site.api('mqtt/retained')).items).toEqual([]);
});

it.each([
  ['orders', 'orders/2'],
  ['kept', 'kept/1'],
])('resends a record to topic %s and key %s', async (topic, key) => {
  const original = await site.api('mqtt/publish', { topic: 'orders/1', payload: 'again' });
  await ui.open('records', { topic: 'orders', record: `${original.partition}:${original.offset}` });
  await ui.click('Resend…');
  await ui.click('Kafka record');
  await ui.fill({ Topic: topic, Key: key });
  expect(await ui.page.getByLabel('Partition').inputValue()).toBe('');
  await ui.click('Produce');
  const { partition } = await site
    .api(`topics/${topic}/records`, { key, value: 'x' })
    .then((r) => r.records[0]);
  await ui.sees(`Stored in ${topic}, partition ${partition}`);
  await ui.click('View record');
  await ui.sees(`Topic ${key}`, ui.card('MQTT message'));
  expect(await ui.card('Kafka record').textContent()).not.toContain('orders/1');
});

it("turns a topic's validation on and off, and warns if the subject has no schema", async () => {
  await ui.open('topics', { topic: 'kept' });
  await ui.click('Turn on validation');
  await ui.click('Turn on');
  await ui.sees('every new value is refused');
  await register('kept-value');
  await ui.fill({ 'Keep invalid messages in': 'absent' });
  await ui.click('Turn on');
  await ui.seesBeside('Keep invalid messages in', 'does not exist');
  await ui.fill({ 'Keep invalid messages in': '' });
  await ui.confirm('Turn on');
  await expect(site.api('topics/kept/records', { value: 'text' })).rejects.toThrow('schema_mismatch');
  await ui.sees('0 valid, 1 invalid');
  await ui.click('Turn off validation');
  await ui.confirm('Turn off validation');
  await ui.sees('Off: the topic accepts any value.');
});

it('shows the validation of a binding on its topic and its subject', async () => {
  await register('temperature');
  await site.api('mqtt/publish', { topic: 'bound/1/temp', payload: '21' });
  await ui.open('topics', { topic: 'bound' });
  await ui.sees('Messages on bound/+/temp must match the subject temperature');
  await ui.click('temperature');
  await ui.sees('bound bound/+/temp 1 0', ui.card('Validated topics'));
});
