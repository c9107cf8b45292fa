// A whole hub that a test can restart or continue from a copy of its files.
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, onTestFinished } from 'vitest';
import { copyCrashImage } from '../../../../helpers/crash-image.ts';
import { brokerConfigOf, startHub } from '../../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, publish } from '../../../../helpers/mqtt-operations.ts';

export const OFF = '[mqtt]\nlast_values = false\n';

export async function start(toml = '') {
  const directories = [temporaryDirectory()];
  let hub = await startHub(directories[0]!.path, toml);
  const cleanups: (() => unknown)[] = [];
  async function stop() {
    for (const cleanup of cleanups.splice(0)) await cleanup();
    await hub.stop();
  }
  onTestFinished(async () => {
    await stop();
    for (const directory of directories) directory.remove();
  });
  const get = async (path: string) => (await fetch(`${hub.adminUrl}/api/v1/${path}`)).json();
  const page = (filter = '#', query = '') =>
    get(`mqtt/last-values?filter=${encodeURIComponent(filter)}${query}`);
  const dataDirectory = () => join(directories.at(-1)!.path, 'data');
  return {
    current: () => hub,
    dataDirectory,
    get,
    page,
    connect: (fields = {}, version: 4 | 5 = 5) => connect(hub.mqttPort, fields, version),
    async values(filter = '#') {
      const { items, partialReason } = await page(filter, '&limit=1000');
      expect(partialReason).toBeNull();
      return Object.fromEntries(items.map(({ topic, value }) => [topic, value]));
    },
    async publish(messages: Record<string, string>, fields = {}) {
      const client = await connect(hub.mqttPort, { clientId: 'publisher' });
      for (const [topic, payload] of Object.entries(messages))
        await publish(client, topic, { payload, ...fields });
      client.send({ cmd: 'disconnect' });
      await client.end();
    },
    async createTopic(name: string, partitions = 1, config = {}) {
      const topic = await hub.broker.hub.topics.create({ name, partitions, replicationFactor: -1, config });
      expect(topic).toMatchObject({ name });
    },
    async producer(options = {}) {
      const kafka = new Kafka({ brokers: [`127.0.0.1:${hub.kafkaPort}`], logLevel: logLevel.NOTHING });
      const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, ...options });
      await producer.connect();
      cleanups.push(() => producer.disconnect());
      return producer;
    },
    reload: (newToml: string) => hub.broker.reconfigure(brokerConfigOf(directories.at(-1)!.path, newToml)),
    async restart(newToml = toml, whileStopped: () => unknown = () => {}) {
      await stop();
      await whileStopped();
      hub = await startHub(directories.at(-1)!.path, newToml);
    },
    replaceData(source: string) {
      rmSync(dataDirectory(), { recursive: true });
      cpSync(source, dataDirectory(), { recursive: true });
    },
    /** Continues from the files as they are now, as after kill -9. */
    async crash() {
      const copy = temporaryDirectory();
      copyCrashImage(dataDirectory(), join(copy.path, 'data'), { filter: (path) => !/lock$/i.test(path) });
      await stop();
      directories.push(copy);
      hub = await startHub(copy.path, toml);
    },
  };
}
