// Validation, queues, copies and replays give the right records on a node that does not lead their topic.

import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { registryAt } from '../../helpers/schema-registry.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { captureCommand } from '../cli/run-command.ts';

const TOML = `
[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
[[schema_binding]]
mqtt = "plant/+/temp"
subject = "temperature"
[[topic]]
name = "plant"
config = { "polylog.schema.validation" = true }
${['jobs', 'valve', 'meter'].map((name) => `[[topic]]\nname = "${name}"\n`).join('')}`;

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await startCluster({ toml: TOML });
}, 60_000);
afterAll(() => cluster.stop());

const followerOf = (topic: string) => cluster.nodes.find((node) => node !== cluster.leaderOf(topic))!;
const next = async (client) => `${(await client.expect('publish')).payload}`;

it("applies a topic's own subject beside a binding, and admits an unbound will", async () => {
  const { mqttPort } = followerOf('plant');
  const device = await connect(mqttPort);
  const send = async (payload: string) => (await publish(device, 'plant/1/speed', { payload }))! & 0x80;
  expect(await send('fast')).toBe(0);
  const register = registryAt(cluster.leaderOf('plant').adminUrl);
  await register('POST /subjects/plant-value/versions', { schemaType: 'JSON', schema: '{"type":"object"}' });
  await expect.poll(() => send('fast')).toBe(0x80);
  expect(await send('{}')).toBe(0);
  const will = { topic: 'plant/1/status', payload: 'offline' };
  expect((await connect(mqttPort, { will })).connack.reasonCode).toBe(0);
});

it('gives an MQTT member no aborted job from a queue that a Kafka member created', async () => {
  const heartbeat = { groupId: 'g', memberId: 'm', memberEpoch: 0, subscribedTopicNames: ['jobs'] };
  const sockets = await Promise.all(cluster.nodes.map(({ kafkaPort }) => KafkaSocket.connect(kafkaPort)));
  const join = () =>
    Promise.all(sockets.map((socket) => socket.request(api.shareGroupHeartbeat, 1, heartbeat)));
  await expect.poll(join).toContainEqual(expect.objectContaining({ errorCode: 0 }));
  const { mqttPort, kafkaPort } = followerOf('jobs');
  const worker = await connect(mqttPort);
  expect(await subscribe(worker, '$queue/g/jobs/#')).toEqual([1]);
  const kafka = new Kafka({ brokers: [`127.0.0.1:${kafkaPort}`], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({
    transactionalId: 't',
    createPartitioner: Partitioners.DefaultPartitioner,
  });
  await producer.connect();
  for (const outcome of ['abort', 'commit'] as const) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'jobs', messages: [{ key: 'jobs/1', value: outcome }] });
    await transaction[outcome]();
  }
  await producer.disconnect();
  expect(await next(worker)).toBe('commit');
});

it('delivers no copy of an expired command', async () => {
  const { mqttPort, adminUrl } = followerOf('valve');
  const run = (command: string, input = '') =>
    captureCommand(command, input, { environment: { POLYLOG_ADMIN: adminUrl } });
  const valve = await connect(mqttPort);
  await publish(valve, 'valve/7', { payload: 'open', properties: { messageExpiryInterval: 60 } });
  await publish(valve, 'valve/7', { payload: 'close' });
  const { out } = await run('consume valve');
  await subscribe(valve, 'valve/7');
  await run(
    'produce valve --json',
    out.replaceAll(/(?<="timestampMs":)\d+/g, (time) => `${Number(time) - 3_600_000}`),
  );
  expect(await next(valve)).toBe('close');
});

it('replays from a time in Unix seconds', async () => {
  const client = await connect(followerOf('meter').mqttPort);
  await publish(client, 'meter/1', { payload: 'history' });
  await subscribe(client, `$replay/${Math.floor(Date.now() / 1000) - 600}/meter/#`);
  expect(await next(client)).toBe('history');
});
