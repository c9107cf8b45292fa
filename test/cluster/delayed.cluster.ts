// Delayed messages through SIGKILL while they are being delivered, and across releases.

import { expect, test } from 'vitest';
import type { DelaySummary } from '../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../protocols/records/delay-topic.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish, publishPacket } from '../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { until } from '../helpers/wait.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const TOML = '[mqtt]\ndelayed_publish = true\n';
const COUNT = 3000;

/** Stores messages for `plant` with both protocols, due over the next `seconds`. Returns their sorted values. */
async function schedule(mqttPort: number, kafkaPort: number, seconds: number): Promise<string[]> {
  const numbers = Array.from({ length: COUNT }, (_, index) => index);
  const client = await connect(mqttPort);
  for (const index of numbers) {
    const topic = `$delayed/${1 + (index % seconds)}/plant/${index}`;
    client.send(publishPacket(topic, { payload: `m${index}`, messageId: index + 1 }));
  }
  for (const _ of numbers) expect((await client.expect('puback')).reasonCode).toBe(0);
  const records = numbers.map((index) => ({
    key: Buffer.from(`${index}`),
    value: Buffer.from(`k${index}`),
    headers: [
      ['polylog.delay.topic', Buffer.from('plant')],
      ['polylog.delay.due', Buffer.from(`${Date.now() + Math.round((1000 * seconds * index) / COUNT)}`)],
    ] as const,
  }));
  const producer = await RawKafka.connect(kafkaPort);
  expect((await producer.produce(DELAY_TOPIC, 0, recordBatch(records))).error).toBe(0);
  producer.close();
  return numbers.flatMap((index) => [`m${index}`, `k${index}`]).sort();
}

const summaryOf = async (url: string) =>
  (await (await fetch(`${url}/api/v1/delayed`)).json()) as DelaySummary;

const untilPendingAtMost = (url: string, count: number) =>
  until(`at most ${count} are pending`, async () =>
    expect((await summaryOf(url)).pending).toBeLessThanOrEqual(count),
  );

async function deliveredValues(url: string): Promise<string[]> {
  const text = await (await fetch(`${url}/api/v1/topics/plant/records?from=earliest&limit=10000`)).text();
  return text
    .trim()
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line).value)
    .sort();
}

test('a single node appends each message once through repeated SIGKILL', async (context) => {
  const directory = temporaryDirectory();
  const start = () => startHubProcess(directory.path, `${TOML}[[topic]]\nname = "plant"\npartitions = 4\n`);
  let hub = await start();
  context.onTestFinished(() => hub.kill().then(directory.remove));
  const expected = await schedule(hub.mqttPort, hub.kafkaPort, 4);
  for (const share of [0.9, 0.7, 0.5, 0.3]) {
    await untilPendingAtMost(hub.adminUrl, share * expected.length);
    await hub.kill();
    hub = await start();
  }
  await untilPendingAtMost(hub.adminUrl, 0);
  expect(await deliveredValues(hub.adminUrl)).toEqual(expected);
});

test.for([false, true])(
  'a cluster appends each message once when its leader is killed (shared volume: %s)',
  async (isSharedVolume, context) => {
    const cluster = await ProcessCluster.start({
      etcdMembers: 1,
      cluster: { ...NO_FALSE_EVICTIONS, lease_ttl: '3s' },
      listeners: { mqtt: {} },
      toml: TOML,
      isSharedVolume,
    });
    context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
    await cluster.createTopic('plant', 4);
    const client = await connect(cluster.hubs[0]!.port('mqtt'));
    expect(await publish(client, '$delayed/0/other')).toBe(0);
    await cluster.recover();
    const { items } = await cluster.hubs[0]!.request<{ items: [{ leader: number }] }>(
      'GET',
      `/api/v1/cluster/partitions?search=${DELAY_TOPIC}`,
    );
    const leader = cluster.hubs.find(({ nodeId }) => nodeId === items[0].leader)!;
    const other = cluster.hubs.find((hub) => hub !== leader)!;
    const url = `http://${other.address('http')}`;
    const expected = await schedule(other.port('mqtt'), leader.port('kafka'), 3);
    await untilPendingAtMost(url, 0.8 * expected.length);
    await leader.stop('SIGKILL');
    await untilPendingAtMost(url, 0);
    await until('the topic is readable', async () => expect(await deliveredValues(url)).toEqual(expected));
  },
);
