// An erasure finishes after SIGKILL in the middle of its rewrite.
import { expect, onTestFinished, test } from 'vitest';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { inspect } from '../helpers/inspect.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { eventually, until } from '../helpers/wait.ts';
import { filesWithSecrets } from '../src/erasure/fixture.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const TOML =
  '[[topic]]\nname = "readings"\npartitions = 1\nconfig = { "segment.bytes" = 1048576, "retention.ms" = -1 }\n';
const BATCH_COUNT = 40;
const BATCH_RECORDS = 500;
const ERASED_COUNT = (BATCH_COUNT * BATCH_RECORDS) / 2;
const padding = '.'.repeat(1000);

/** Each even offset gets a record of a-1. */
async function writeHistory(mqttPort: number, kafkaPort: number): Promise<void> {
  await (await mqttJsOn(mqttPort, 5, { clientId: 'a-1' })).endAsync();
  const producer = await RawKafka.connect(kafkaPort);
  for (let batch = 0; batch < BATCH_COUNT; batch++) {
    const records = Array.from({ length: BATCH_RECORDS }, (_, index) => ({
      key: Buffer.from(index % 2 === 0 ? 'readings/a-1' : 'readings/a-10'),
      value: Buffer.from(`${index % 2 === 0 ? 'SECRET' : batch * BATCH_RECORDS + index}${padding}`),
      headers: [],
    }));
    expect(await producer.produce('readings', 0, recordBatch(records))).toMatchObject({ error: 0 });
  }
  producer.close();
}

/** Starts the erasure, and resolves when the node has erased only some of the records. */
async function eraseSome(adminUrl: string): Promise<void> {
  const response = await fetch(`${adminUrl}/api/v1/device-logins:erase`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ devices: [{ name: 'a-1' }], confirm: true }),
  });
  expect(response.status, await response.text()).toBe(200);
  await eventually(async () => expect(await erasedCount(adminUrl)).toBeGreaterThan(0), { timeoutMs: 60_000 });
}

async function erasedCount(adminUrl: string): Promise<number> {
  const text = await (await fetch(`${adminUrl}/metrics`)).text();
  return Number(/^polylog_erased_records_total (.*)/m.exec(text)![1]);
}

const erasureOf = async (adminUrl: string) =>
  (await (await fetch(`${adminUrl}/api/v1/device-erasures`)).json()).items[0];

const untilDone = (adminUrl: string) =>
  until('the erasure is done', async () =>
    expect(await erasureOf(adminUrl)).toMatchObject({ state: 'done' }),
  );

async function expectKept(kafkaPort: number): Promise<void> {
  const consumer = await RawKafka.connect(kafkaPort);
  const records = await consumer.fetchAll('readings', 0);
  consumer.close();
  expect(records).toHaveLength(ERASED_COUNT);
  expect(records.filter(({ offset, value }) => `${value}` !== `${offset}${padding}`)).toEqual([]);
}

const leaderOf = ({ hubs }: ProcessCluster) =>
  until('the partition has a leader', () =>
    Promise.any(
      hubs.map(async (hub) => {
        const client = await RawKafka.connect(hub.port('kafka'));
        await client.listOffset('readings', -1).finally(() => client.close());
        return hub;
      }),
    ),
  );

test('of a single node', { timeout: 180_000 }, async () => {
  const { path, remove } = temporaryDirectory();
  let hub = await startHubProcess(path, TOML);
  onTestFinished(() => hub.kill().then(remove));
  await writeHistory(hub.mqttPort, hub.kafkaPort);
  await eraseSome(hub.adminUrl);
  await hub.kill();

  hub = await startHubProcess(path, TOML);
  await untilDone(hub.adminUrl);
  await expectKept(hub.kafkaPort);
  expect(await erasedCount(hub.adminUrl), 'records left by the kill').toBeGreaterThan(0);
  await hub.stop();
  expect(await filesWithSecrets(path)).toEqual([]);
  expect(await inspect(hub.dataDirectory)).toMatchObject({ exitCode: 0, errors: [] });
});

test.for([false, true])(
  'of the controller (shared volume: %s)',
  { timeout: 240_000 },
  async (isSharedVolume) => {
    const cluster = await ProcessCluster.start({
      toml: TOML,
      etcdMembers: 1,
      cluster: NO_FALSE_EVICTIONS,
      listeners: { mqtt: {} },
      isSharedVolume,
    });
    onTestFinished(() => cluster.stop());
    const urlOf = (hub) => `http://${hub.address('http')}`;
    const controller = await cluster.controller();
    const survivor = cluster.hubs.find((hub) => hub !== controller)!;
    let leader = await leaderOf(cluster);
    await writeHistory(leader.port('mqtt'), leader.port('kafka'));
    await eraseSome(urlOf(leader));
    await controller.stop('SIGKILL');

    await until('another node coordinates', async () =>
      expect(await erasureOf(urlOf(survivor))).toMatchObject({
        state: 'erasing',
        obstacle: expect.stringContaining(`node ${controller.nodeId}: it is down`),
      }),
    );
    await cluster.recover();
    await untilDone(urlOf(survivor));
    leader = await leaderOf(cluster);
    await expectKept(leader.port('kafka'));
    cluster.assertNoCrash();
    for (const hub of cluster.hubs) await hub.stop('SIGTERM');
    expect(await filesWithSecrets(cluster.directory)).toEqual([]);
    for (const { dataDirectory } of cluster.hubs)
      expect(await inspect(dataDirectory)).toMatchObject({ exitCode: 0, errors: [] });
  },
);
