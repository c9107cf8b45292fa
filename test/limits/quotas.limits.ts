import { expect, it } from 'vitest';
import { api } from '../protocols/kafka/kafka-requests.ts';
import { kafkaClients, times } from './harness/greedy-loads.ts';
import { call, gzipBatch, plainBatch } from './harness/kafka-requests.ts';
import { type LimitedHub, MIB } from './harness/limited-hub.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const ALL_READS = '[security]\nconsumer_quota_scope = "all"';

/** A run-time quota, so that the test can end the throttling instead of waiting for it. */
async function setQuota(hub: LimitedHub, key: string, value: number | undefined): Promise<void> {
  const ops = [{ key, value: value ?? 0, remove: value === undefined }];
  const entries = [{ entity: [{ entityType: 'user', entityName: 'greedy' }], ops }];
  const response = await call(await hub.kafka('admin'), api.alterClientQuotas, 0, {
    entries,
    validateOnly: false,
  });
  expect(response.entries[0]?.errorCode).toBe(0);
}

const throttles = (hub: LimitedHub, quota: string) =>
  hub.metric(`polylog_quota_throttles_total{quota="${quota}"}`);

it('charges decompressed bytes, also within one request and across parallel connections', async () => {
  const hub = await startLimitedHub();
  await setQuota(hub, 'producer_byte_rate', 64 * 1024);
  const partitionData = Array(2).fill({ index: 0, records: gzipBatch(8 * MIB) });
  const request = { acks: -1, timeoutMs: 30_000, topicData: [{ name: 'greedy', partitionData }] };
  const responses = (await kafkaClients(hub, 4)).map((client) => call(client, api.produce, 7, request));
  const admin = await hub.kafka('admin');
  const stored = async () => (await admin.listOffset('greedy', -1)).offset;
  await expect
    .poll(() => throttles(hub, 'producer_byte_rate'), { timeout: 20_000 })
    .toBeGreaterThanOrEqual(4);
  await assertOthersServed(hub);
  await expect.poll(stored, { timeout: 20_000 }).toBe(1);
  await setQuota(hub, 'producer_byte_rate', undefined);
  await Promise.all(responses);
  expect(await stored()).toBe(8);
});

it('holds back MQTT deliveries over the consumer quota and loses none', async () => {
  const hub = await startLimitedHub(ALL_READS);
  await setQuota(hub, 'consumer_byte_rate', 1000);
  const client = await hub.mqtt('greedy');
  const received: number[] = [];
  client.on('message', (_topic, payload) => received.push(payload[0]!));
  await client.subscribeAsync('greedy/data', { qos: 1 });
  await times(5, (index) => client.publishAsync('greedy/data', Buffer.alloc(500_000, index), { qos: 1 }));
  await assertOthersServed(hub);
  await expect.poll(() => received, { timeout: 20_000 }).toEqual([0]);
  await setQuota(hub, 'consumer_byte_rate', undefined);
  await expect.poll(() => received, { timeout: 20_000 }).toEqual([0, 1, 2, 3, 4]);
});

it.each([
  ['', 200],
  [ALL_READS, 429],
])('meters HTTP reads only if the configuration says so (%j)', async (toml, status) => {
  const hub = await startLimitedHub(toml);
  const producer = await hub.kafka('greedy');
  await times(5, () => producer.produce('greedy', 0, plainBatch(100_000)));
  await setQuota(hub, 'consumer_byte_rate', 1000);
  const range = await hub.http('greedy', '/topics/greedy/records');
  for (const path of [
    '/topics/greedy/records',
    '/topics/greedy/records/0/0',
    '/topics/greedy/tail',
    '/mqtt/retained',
  ])
    expect((await hub.http('greedy', path)).status).toBe(status);
  await assertOthersServed(hub);
  await setQuota(hub, 'consumer_byte_rate', undefined);
  expect(await range.text()).toContain('"end":{"records":5,');
});
