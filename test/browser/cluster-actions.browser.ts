// Actions on named records through each node of a cluster, and the same dialogs before `polylog cluster upgrade`.
import { connectAsync } from 'mqtt';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { sinkToml } from '../src/features/sinks/sink-hub.ts';
import { Dashboard } from './dashboard.ts';

const endpoint = await SinkEndpoint.start();
afterAll(() => endpoint.close());
let cluster: TestCluster;
let nodeId = 1;
const ui = new Dashboard({
  async start() {
    const mqtt = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
    cluster = await startCluster({ toml: mqtt + sinkToml('hook', endpoint.url, '["orders"]') });
  },
  close: () => cluster.stop(),
  get hub() {
    return cluster.node(nodeId);
  },
});

async function api(path: string, body?: object, method = body ? 'POST' : 'GET') {
  const response = await fetch(`${cluster.node(nodeId).adminUrl}/api/v1/${path}`, {
    method,
    ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
  });
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  return response.json();
}

async function append(topic: string, ...values: string[]) {
  for (const value of values) await api(`topics/${topic}/records`, { value });
}

const sink = async () => (await api('sinks')).items[0];
const queue = () => api('queues/jobs');

async function confirmWithResult(label: string, result: string) {
  await ui.click(label);
  await ui.sees(result);
  await ui.confirm('Close');
}

it("releases and resends a sink's listed records through a node that does not run it", async () => {
  endpoint.answer = () => 422;
  await api('topics', { topic: 'orders', partitions: 1 });
  await append('orders', 'a', 'b');
  await expect.poll(sink).toMatchObject({ held: 2 });
  nodeId = ((await sink()).nodeId % 3) + 1;
  await ui.open('sinks');
  await ui.ask('Release');
  await ui.sees('Try 2 held records once more?');
  await append('orders', 'c');
  await expect.poll(sink).toMatchObject({ held: 3 });
  await ui.confirm('Release');
  await expect.poll(sink).toMatchObject({ givenUp: 2, held: 1 });
  await ui.ask('Review');
  await ui.scope.getByLabel('Send orders/0 offset 0').uncheck();
  endpoint.answer = () => 200;
  await confirmWithResult('Send again', 'Delivered 1 of 1 record.');
  await expect.poll(() => endpoint.values.toSorted()).toEqual(['b', 'c']);
});

it('sends one dead letter back through each node, and remembers it when its coordinator changes', async () => {
  await api('topics', { topic: 'jobs', partitions: 1 });
  await api('topics', { topic: 'dlq.jobs', config: { 'errors.deadletterqueue.group.enable': 'true' } });
  const settings = {
    'share.delivery.count.limit': '2',
    'polylog.retry.delay.ms': '0',
    'errors.deadletterqueue.topic.name': 'dlq.jobs',
  };
  await api('queues/jobs/settings', { settings }, 'PATCH');
  const worker = await connectAsync(`mqtt://127.0.0.1:${cluster.node(1).mqttPort}`, {
    protocolVersion: 5,
    customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
  });
  await worker.subscribeAsync('$queue/jobs/jobs/#', { qos: 1 });
  await append('jobs', ...'abcde');
  await expect.poll(queue).toMatchObject({ deadLetters: 5, backlog: 0 });
  await worker.endAsync();
  for (nodeId of [1, 2, 3]) {
    await ui.open('queues', { queue: 'jobs' });
    await ui.ask('Send back', ui.row(`jobs/0 offset ${nodeId}`));
    await confirmWithResult('Send back', 'Sent 1 record back.');
  }
  await ui.page.goto('about:blank');
  for (const stopped of [1, 2, 3]) {
    await cluster.node(stopped).stop();
    await cluster.start(stopped);
    await cluster.settled();
  }
  await expect.poll(queue).toMatchObject({ deadLetters: 2, backlog: 3 });
});

it('lets the owner shorten a retention that a leader cannot preview', async () => {
  const { hub } = cluster.leaderOf('jobs').broker;
  const preview = vi.spyOn(hub.topics.partition('jobs', 0), 'previewStart');
  preview.mockRejectedValue(new Error('unknown partition query'));
  onTestFinished(() => preview.mockRestore());
  await ui.open('topics', { topic: 'jobs' });
  await ui.ask('Edit', ui.row('retention.ms'));
  await ui.fill({ Value: '1h' });
  await ui.click('Save');
  await ui.sees('This can delete all 5 records. The number is not known');
  await ui.confirm('Save and delete');
  await ui.sees('1 hour', ui.row('retention.ms'));
});
