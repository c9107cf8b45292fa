// An action does what its dialog said, although the hub changes while the dialog is open.
import { afterAll, expect, it } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { sinkToml } from '../src/features/sinks/sink-hub.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const endpoint = await SinkEndpoint.start();
const site = new Site(false, sinkToml('hook', endpoint.url, '["orders"]'));
const ui = new Dashboard(site);
afterAll(() => endpoint.close());

async function append(topic: string, ...values: string[]) {
  for (const value of values) await site.api(`topics/${topic}/records`, { value });
}

const sink = async () => (await site.api('sinks')).items[0];

it('releases only the held records that it showed', async () => {
  endpoint.answer = () => 422;
  await append('orders', 'a', 'b');
  await ui.open('sinks');
  await ui.sees('2 held');
  await ui.ask('Release');
  await ui.sees('Try 2 held records once more?');
  await append('orders', 'c', 'd', 'e');
  await expect.poll(sink).toMatchObject({ held: 5 });
  await ui.confirm('Release');
  await expect.poll(sink).toMatchObject({ givenUp: 2, held: 3 });
});

it("sends a sink's listed records again, and shows the result", async () => {
  await ui.ask('Review');
  await ui.seesColumn(2, ['orders/0 offset 0', 'orders/0 offset 1']);
  endpoint.answer = ({ body }) => (/"[bcde]"/.test(String(body)) ? 422 : 200);
  await site.api('sinks/hook:release', {});
  await expect.poll(sink).toMatchObject({ givenUp: 5 });
  await ui.click('Send again');
  await ui.sees('Delivered 1 of 2 records. Rejected again: 1.');
  await ui.confirm('Close');
  endpoint.answer = () => 200;
  await ui.ask('Review');
  await ui.scope.getByLabel('Send 4 of 4 records again').uncheck();
  await ui.fill({ 'Send orders/0 offset 3': true });
  await ui.click('Send again');
  await ui.sees('Delivered 1 of 1 record.');
  await ui.confirm('Close');
  expect(endpoint.values).toEqual(['a', 'd']);
});

it.each([
  ['given-up records', 'plain', {}, 'givenUp'],
  ['dead letters', 'jobs', { 'errors.deadletterqueue.topic.name': 'dlq.jobs' }, 'deadLetters'],
])('sends back only the %s that it showed, or one job', async (kind, name, deadLetters, counter) => {
  await site.api('topics', { topic: name });
  await site.api('topics', {
    topic: `dlq.${name}`,
    config: { 'errors.deadletterqueue.group.enable': 'true' },
  });
  const settings = { 'share.delivery.count.limit': '2', 'polylog.retry.delay.ms': '0', ...deadLetters };
  await site.api(`queues/${name}/settings`, { settings }, 'PATCH');
  const done: string[] = [];
  let fails = true;
  const worker = await site.mqtt(name, {
    customHandleAcks(_topic, payload, _packet, acknowledge) {
      if (!fails) done.push(String(payload));
      acknowledge(fails ? 0x80 : 0);
    },
  });
  await worker.subscribeAsync(`$queue/${name}/${name}/#`, { qos: 1 });
  const waiting = (count: number) =>
    expect.poll(() => site.api(`queues/${name}`)).toMatchObject({ [counter]: count, backlog: 0 });
  const fail = async (count: number, ...jobs: string[]) => {
    for (const job of jobs) await worker.publishAsync(`${name}/a`, job, { qos: 1 });
    await waiting(count);
  };
  const sendBack = async (label: string, result: string) => {
    await ui.click(label);
    await ui.sees(result);
    await ui.confirm('Close');
  };
  await fail(2, 'a', 'b');
  await ui.open('queues', { queue: name });
  await ui.ask(`Send ${kind} back`);
  await ui.sees(`2 ${kind}`);
  await fail(5, 'c', 'd', 'e');
  fails = false;
  await sendBack(`Send ${kind} back`, 'Sent 2 records back.');
  await waiting(3);
  expect(done.toSorted()).toEqual(['a', 'b']);

  await ui.ask('Send back', ui.row(`${name}/0 offset 3`));
  await sendBack('Send back', 'Sent 1 record back.');
  await waiting(2);
  await ui.ask(`Send ${kind} back`);
  await sendBack(`Send ${kind} back`, 'Sent 2 records back.');
  await waiting(0);
  expect([done[2], done.toSorted()]).toEqual(['d', ['a', 'b', 'c', 'd', 'e']]);
});

it('asks once more if a topic has grown, and then includes new records', async () => {
  await site.api('topics/grows/records', { value: 'old', timestampMs: Date.now() - 3_600_000 });
  await ui.open('topics', { topic: 'grows' });
  await ui.ask('Delete topic');
  await ui.sees('Delete grows and its 1 record');
  await append('grows', 'a', 'b');
  await ui.click('Delete topic');
  await ui.sees('Delete grows and at least 3 records');
  await ui.sees('Nothing was changed');
  await append('grows', 'c');
  await ui.confirm('Delete topic, including new records');
  await expect(site.api('topics/grows')).rejects.toThrow('not_found');
});

it.each([{ Value: '' }, { 'Value encoding': 'null' }])(
  'warns if a resent Kafka record deletes a retained message: %j',
  async (fields) => {
    const { partition, offset } = await site.api('mqtt/publish', {
      topic: 'door/1',
      payload: 'open',
      retain: true,
    });
    await ui.open('publish', { topic: 'door', record: `${partition}:${offset}` });
    await ui.click('Kafka record');
    await ui.fill(fields);
    await ui.click('Produce');
    await ui.sees('An empty payload deletes the retained message of door/1.');
    await ui.click('Send and delete');
    await expect.poll(async () => (await site.api('mqtt/retained?filter=door/1')).items).toEqual([]);
  },
);

it('keeps what was typed when the kind of message changes', async () => {
  await ui.open('publish');
  await ui.fill({ Topic: 'door/2', Payload: 'typed', Retain: true });
  await ui.click('Kafka record');
  await ui.click('Produce');
  await ui.seesBeside('Topic', 'may contain only ASCII alphanumerics');
  expect(await ui.page.getByLabel('Value', { exact: true }).inputValue()).toBe('typed');
  await ui.fill({ Topic: 'door', Value: 'edited' });
  await ui.click('MQTT message');
  await ui.click('Publish', ui.card('New message'));
  await ui.sees('Stored in door');
  expect((await site.api('mqtt/retained?filter=door/2')).items).toMatchObject([{ value: 'edited' }]);
});

it('says that a message without a response may have been stored', async () => {
  await ui.page.route('**/mqtt/publish*', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await ui.click('Publish', ui.card('New message'));
  await ui.sees('The message may have been stored.', ui.card('New message'));
});

it('registers a schema and a version, with an incompatibility beside the field', async () => {
  const schema = (type: string) =>
    JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'id', type }] });
  await ui.open('schemas');
  await ui.ask('Register schema');
  await ui.fill({ Subject: 'orders-value', Definition: '{', Type: 'AVRO' });
  await ui.click('Register');
  await ui.scope.locator('textarea[aria-invalid]').waitFor();
  await ui.fill({ Definition: schema('int') });
  await ui.confirm('Register');
  await ui.ask('New version');
  await ui.fill({ Definition: schema('string') });
  await ui.click('Register');
  await ui.seesBeside('Definition', 'The schema is incompatible with subject "orders-value"');
  await ui.fill({ Definition: schema('long') });
  await ui.confirm('Register');
  await ui.sees('2', ui.card('Versions'));
  await ui.sees('"long"', ui.card('Definition'));
});

it("shows a delayed record's key and whole payload", async () => {
  const value = `${'x'.repeat(2000)}END`;
  const headers = { 'polylog.delay.topic': 'orders', 'polylog.delay.due': `${Date.now() + 3_600_000}` };
  await (await site.producer()).send({
    topic: '__mqtt_delayed',
    messages: [{ key: 'order-7', value, headers }],
  });
  await ui.open('delayed');
  await ui.sees('orders order-7');
  await ui.click('orders');
  await ui.sees('order-7', ui.card('Key'));
  await ui.sees(value, ui.card('Payload'));
  await ui.confirm('Close');
});

it('finds a route by several words, and lists enumerations and alternatives', async () => {
  await ui.page.goto(`${site.hub.adminUrl}/docs`);
  await ui.fill({ Search: 'pause sink' });
  await ui.sees('/api/v1/sinks/{sink}:pause');
  await ui.fill({ Search: 'list sinks' });
  await ui.page.getByText('/api/v1/sinks', { exact: true }).click();
  await ui.sees('One of waiting starting running retrying paused');
  await ui.sees('lag integer or null');
});
