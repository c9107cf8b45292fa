// Edge cases: state that changes behind the screen, and unusual records and addresses.
import { beforeAll, expect, it } from 'vitest';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { api } from '../protocols/kafka/kafka-requests.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

beforeAll(() => site.api('topics', { topic: 'orders' }));

it('applies the previewed offsets, and does not skip later records', async () => {
  await site.api('topics/orders/records', { value: 'before the preview' });
  await site.api('groups/billing/offsets:reset', { to: 'earliest', topics: ['orders'] });
  await ui.open('consumers', { protocol: 'kafka', id: 'billing' });
  await ui.click('Reset offsets');
  await ui.fill({ 'Reset to': 'latest' });
  await ui.click('Preview');
  await ui.sees('orders 0 0 1');
  await site.api('topics/orders/records', { value: 'after the preview' });
  await ui.confirm('Apply reset');
  expect(await site.api('groups/billing/offsets')).toMatchObject({ partitions: [{ committed: 1 }] });
});

it("does not abort the producer's next transaction", async () => {
  const producer = await site.producer('checkout');
  const batch = { topic: 'orders', messages: [{ value: 'pending' }] };
  const listed = await producer.transaction();
  await listed.send(batch);
  await ui.open('consumers', { tab: 'transactions' });
  await ui.click('Abort', ui.row('checkout'));
  await listed.commit();
  const next = await producer.transaction();
  await next.send(batch);
  await ui.click('Abort');
  await ui.sees('has already ended');
  await next.commit();
});

it('keeps line breaks when a resent record is edited', async () => {
  const record = { key: 'a\nb', value: 'c\r\nd', headers: [{ name: 'note', value: 'e\nf' }] };
  const { records } = await site.api('topics/orders/records', record);
  await ui.open('publish', { topic: 'orders', record: `0:${records[0].offset}` });
  for (const label of [/^Key$/, /^Value$/, /^Header value/])
    for (const key of ['x', 'Backspace']) await ui.page.getByLabel(label).press(key);
  await ui.click('Produce');
  await ui.sees('Stored in orders');
  expect(
    await site.api(`topics/orders/records/0/${records[0].offset + 1}?keyEncoding=utf8&valueEncoding=utf8`),
  ).toMatchObject(record);
});

it('keeps the properties of an MQTT message that is resent as a Kafka record', async () => {
  const message = { topic: 'calls/1', contentType: 'text/plain', correlationData: '/wA=' };
  await site.api('mqtt/publish', { ...message, payload: 'ping' });
  await ui.open('publish', { topic: 'calls', record: '0:0' });
  await ui.page.reload();
  await ui.click('Kafka record');
  await ui.click('Produce');
  await ui.sees('Stored in calls');
  const { kafka } = await site.api('topics/calls/records/0/0/forms');
  expect(await site.api('topics/calls/records/0/1/forms')).toMatchObject({ kafka, mqtt: message });
});

it.each([1, 3])(
  'tails a recreated topic of %i partitions from its start, with a notice',
  async (partitions) => {
    const topic = `again-${partitions}`;
    await site.api('topics', { topic, partitions });
    await ui.open('records', { topic, live: '1' });
    await ui.sees('Live 0 received');
    await site.api(`topics/${topic}/records`, { partition: 0, value: 'old' });
    await ui.seesColumn(5, ['old']);
    await ui.click('Pause');
    await fetch(`${site.hub.adminUrl}/api/v1/topics/${topic}`, { method: 'DELETE' });
    await site.api('topics', { topic, partitions: 1 });
    for (const value of ['first', 'second']) await site.api(`topics/${topic}/records`, { value });
    await ui.click('Resume');
    await ui.sees('The topic was deleted and created again');
    await ui.seesColumn(5, ['second', 'first']);
    await ui.click('Pause');
    await ui.click('Resume');
    await ui.sees('Live 2 received');
  },
);

it('serves seven live tails and another page in one browser', async () => {
  const context = await ui.page.context().browser().newContext();
  const open = async (address) => {
    const page = await context.newPage();
    await page.goto(`${site.hub.adminUrl}/#/${address}`);
    return page;
  };
  const tails = [];
  for (let index = 0; index < 7; index++) {
    tails.push(await open('records?topic=calls&live=1'));
    await tails[index].getByText('Live', { exact: true }).waitFor();
  }
  await site.api('mqtt/publish', { topic: 'calls', payload: 'for every tab' });
  for (const page of tails) await page.getByText('for every tab').waitFor();
  const topics = await open('topics');
  await expect.poll(() => topics.locator('.row-link').allInnerTexts()).toContain('calls');
  await context.close();
});

it('lists a retained message whose topic begins with $ under All', async () => {
  await site.api('mqtt/publish', { topic: '$app/cfg', payload: 'on', retain: true });
  await ui.open('mqtt', { tab: 'retained' });
  await ui.sees('$app/cfg on');
  expect((await site.api('mqtt/retained?filter=%23')).items).toEqual([]);
});

it('stops a search whose keys would exhaust the memory', async () => {
  const producer = await site.producer();
  for (let index = 0; index < 70; index++)
    await producer.send({
      topic: 'keys',
      messages: [{ partition: 0, key: 'k'.repeat(1_000_000), value: null }],
    });
  await ui.open('records', { topic: 'keys' });
  await ui.sees('too large to list', ui.page.getByRole('alert'));
});

it('quotes an IPv6 address in the kcat command', async () => {
  const items = [{ protocol: 'kafka', host: '::1', port: 9092 }];
  const overview = await site.api('overview');
  await ui.page.route(/v1\/listeners/, (route) => route.fulfill({ json: { items } }));
  await ui.page.route(/v1\/overview/, (route) => route.fulfill({ json: { ...overview, records: 0 } }));
  await ui.open('overview');
  await ui.sees("kcat -P -b '[::1]:9092'");
});

it('shows the state of a queue and sends its dead letters and given-up records back', async () => {
  await site.api('topics', { topic: 'dlq.jobs', config: { 'errors.deadletterqueue.group.enable': 'true' } });
  await site.api('topics', { topic: 'jobs' });
  await site.api('topics/jobs/records', { value: 'bad' });
  const settings = { 'share.auto.offset.reset': 'earliest', 'errors.deadletterqueue.topic.name': 'dlq.jobs' };
  const headers = { 'content-type': 'application/json' };
  await fetch(`${site.hub.adminUrl}/api/v1/queues/g/settings`, {
    method: 'PATCH',
    headers,
    body: JSON.stringify({ settings }),
  });
  const socket = await KafkaSocket.connect(site.hub.kafkaPort);
  const member = { groupId: 'g', memberId: 'm' };
  const { assignment } = await socket.request(api.shareGroupHeartbeat, 1, {
    ...member,
    memberEpoch: 0,
    subscribedTopicNames: ['jobs'],
  });
  const { topicId } = assignment!.topicPartitions[0]!;
  const session = (shareSessionEpoch: number, acknowledgementBatches: object[]) => ({
    ...{ ...member, shareSessionEpoch },
    topics: [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches }] }],
  });
  const limits = { maxWaitMs: 20_000, minBytes: 1, maxRecords: 1, batchSize: 1, forgottenTopicsData: [] };
  await socket.request(api.shareFetch, 2, { ...session(0, []), ...limits });
  await ui.open('queues');
  await ui.click('g');
  await ui.sees('test Kafka 127.0.0.1 1');
  await socket.request(
    api.shareAcknowledge,
    2,
    session(1, [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [3] }]),
  );
  await ui.sees('Dead letters 1');
  await ui.ask('Send dead letters back');
  await ui.click('Send dead letters back');
  await ui.sees('Sent 1 record back');
  await ui.confirm('Close');
  expect(await site.api('queues/g')).toMatchObject({ backlog: 1 });
  await fetch(`${site.hub.adminUrl}/api/v1/queues/g/settings`, {
    method: 'PATCH',
    headers,
    body: JSON.stringify({ settings: { 'errors.deadletterqueue.topic.name': null } }),
  });
  await socket.request(api.shareFetch, 2, { ...session(2, []), ...limits });
  await socket.request(
    api.shareAcknowledge,
    2,
    session(3, [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [3] }]),
  );
  await ui.sees('jobs/0 offset 0 1 rejected');
  await ui.ask('Send given-up records back');
  await ui.click('Send given-up records back');
  await ui.confirm('Close');
  await expect.poll(() => site.api('queues/g')).toMatchObject({ backlog: 1, givenUp: 0 });
});
