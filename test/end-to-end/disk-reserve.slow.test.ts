// Consumers must be able to drain their backlog while the disk reserve stops producers.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { nodeFileSystem } from '../../storage/index.ts';
import { startHub } from '../helpers/hub.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';

const CONFIG = '[topics]\nstate_partitions = 1\n[kafka]\ngroup_initial_rebalance_delay = "0ms"\n';

it('MQTT sessions and Kafka groups read and acknowledge far below the disk reserve', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'polylog-reserve-'));
  let hub = await startHub(directory, CONFIG);
  onTestFinished(async () => {
    await hub.stop();
    await rm(directory, { recursive: true });
  });
  const resume = async (sessionPresent: boolean) => {
    const client = await rawMqtt(hub.mqttPort, 4);
    client.send({ cmd: 'connect', clientId: 'reader', clean: false });
    expect(await client.expect('connack')).toMatchObject({ returnCode: 0, sessionPresent });
    return client;
  };
  const publish = async (payload: string, qos: 1 | 2) => {
    const client = await mqttJsOn(hub.mqttPort, 5);
    await client.publishAsync('plant/a', payload, { qos }).finally(() => client.endAsync(true));
  };
  let reader = await resume(false);
  reader.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'plant/#', qos: 2 }] });
  await reader.expect('suback');
  reader.send({ cmd: 'disconnect' });
  await reader.end();
  await publish('one', 1);
  await publish('two', 2);

  await hub.stop();
  hub = await startHub(directory, `${CONFIG}[storage]\ndisk_reserve_size = "64TiB"\n`);
  const stopped = await mqttJsOn(hub.mqttPort, 5);
  stopped.publish('plant/a', 'not stored', { qos: 1 });
  await expect.poll(() => hub.logged.join()).toContain('mqtt-publish-waiting');
  await stopped.endAsync(true);
  reader = await resume(true);
  const one = await reader.expect('publish');
  const two = await reader.expect('publish');
  expect([`${one.payload}`, `${two.payload}`]).toEqual(['one', 'two']);
  reader.send({ cmd: 'puback', messageId: one.messageId! }, { cmd: 'pubrec', messageId: two.messageId! });
  await reader.expect('pubrel');
  reader.send({ cmd: 'pubcomp', messageId: two.messageId! }, { cmd: 'disconnect' });
  await reader.end();

  const consumer = kafkajsOn(hub.kafkaPort).consumer({ groupId: 'readers', maxWaitTimeInMs: 20 });
  await consumer.subscribe({ topic: 'plant', fromBeginning: true });
  const committed = new Promise((resolve) => consumer.on(consumer.events.COMMIT_OFFSETS, resolve));
  await consumer.run({ eachBatch: async () => undefined });
  await committed;
  await consumer.disconnect();

  await hub.stop();
  hub = await startHub(directory, CONFIG);
  await publish('three', 1);
  reader = await resume(true);
  expect(`${(await reader.expect('publish')).payload}`).toBe('three');
  const admin = kafkajsOn(hub.kafkaPort).admin();
  const [topic] = await admin.fetchOffsets({ groupId: 'readers' }).finally(() => admin.disconnect());
  expect(topic?.partitions.map(({ offset }) => offset)).toEqual(['2']);
});

it('reports logs that retention_size cannot shrink, until their topic is deleted', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'polylog-reserve-'));
  const storage = '[storage]\nretention_size = "1MiB"\ncheck_interval = "100ms"\ncompression = "none"\n';
  const hub = await startHub(directory, CONFIG + storage);
  onTestFinished(async () => {
    await hub.stop();
    await rm(directory, { recursive: true });
  });
  const { topics } = hub.broker.hub;
  await topics.create({
    name: 'plant',
    partitions: 1,
    replicationFactor: 1,
    config: { 'cleanup.policy': 'compact' },
  });
  const client = await mqttJsOn(hub.mqttPort, 5);
  for (const key of 'abc') await client.publishAsync(`plant/${key}`, Buffer.alloc(500_000), { qos: 1 });
  await client.endAsync();
  const get = async (path: string) => (await fetch(hub.adminUrl + path)).text();
  await expect.poll(() => get('/api/v1/problems')).toContain('retention-size-exceeded');
  expect(await get('/metrics')).toMatch(/^polylog_retention_size_excess_bytes\{volume="default"\} [1-9]/m);
  await topics.delete('plant');
  expect(await get('/api/v1/problems')).not.toContain('retention-size-exceeded');
});

it('reports a compaction that has no space, until it succeeds', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'polylog-reserve-'));
  let freeBytes = 2 ** 40;
  const fileSystem = { ...nodeFileSystem, freeBytes: async () => freeBytes };
  const toml = `${CONFIG}[topics.config]\n"cleanup.policy" = "compact"\n[storage]\ncheck_interval = "100ms"\n`;
  const hub = await startHub(directory, toml, { fileSystem });
  onTestFinished(async () => {
    await hub.stop();
    await rm(directory, { recursive: true });
  });
  const client = await mqttJsOn(hub.mqttPort, 5);
  for (const value of ['old', 'new']) await client.publishAsync('plant/a', value, { qos: 1 });
  await client.endAsync();
  const problems = async () => (await fetch(`${hub.adminUrl}/api/v1/problems`)).text();
  freeBytes = 6 * 2 ** 20;
  await expect.poll(problems).toMatch(/compaction-failing/);
  expect(await problems()).toContain(
    'needs 8.1 MiB of free disk space, including 8.0 MiB that must stay free',
  );
  expect(await problems()).toContain('disk-low');
  freeBytes = 2 ** 40;
  await expect.poll(problems).not.toContain('compaction-failing');
});
