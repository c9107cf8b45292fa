// Has a release write the fixtures of `sessions.slow.test.ts`.
//   node test/release/make-sessions.ts RELEASE

import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel } from 'kafkajs';
import { connectAsync } from 'mqtt';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import { packFixture } from './data-archive.ts';
import { releasedProgram } from './released-program.ts';
import { BACKLOG_TOML, COMMAND_TOPICS, MAPPING_TOML, ORDER, SETTING } from './session-data.ts';

const MISTAKE = '[[mapping]]\nmatch = "typo/{id}"\ntopic = "plant"\nkey = "plant/{id}"\n';

const [release] = process.argv.slice(2);
assert(release, 'Usage: make-sessions.ts RELEASE');
const program = await releasedProgram(release);
const scratch = temporaryDirectory();

async function start(name: string, toml: string) {
  const directory = join(scratch.path, name);
  const config = join(scratch.path, 'hub.toml');
  mkdirSync(directory, { recursive: true });
  writeFileSync(config, hubConfigText(join(directory, 'data'), toml));
  const hub = await startConfiguredHub(directory, config, [], program);
  const kafka = new Kafka({ brokers: [`127.0.0.1:${hub.kafkaPort}`], logLevel: logLevel.NOTHING });
  const resume = (clientId: string, options = {}) =>
    connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId,
      protocolVersion: 5,
      clean: false,
      reconnectPeriod: 0,
      properties: { sessionExpiryInterval: 0xffff_ffff, receiveMaximum: 3 },
      ...options,
    });
  return {
    ...hub,
    kafka,
    resume,
    pack: () => packFixture(release!, name, directory),
    async storeSession(clientId: string, filter: string) {
      const client = await resume(clientId);
      await client.subscribeAsync(filter, { qos: 1 });
      await client.endAsync();
    },
    async produce({ topic, key }: typeof ORDER) {
      const producer = kafka.producer();
      await producer.connect();
      await producer.send({ topic, messages: [{ key, value: '1' }] });
      await producer.disconnect();
    },
  };
}

async function writeMapping(): Promise<void> {
  let hub = await start('mapping', MAPPING_TOML);
  for (const filter of ['plant/7', 'shop/orders', 'orders']) await hub.storeSession(filter, filter);
  await hub.produce(SETTING);
  await hub.stop();
  await (await start('mapping', MAPPING_TOML + MISTAKE)).stop();
  hub = await start('mapping', MAPPING_TOML);
  // The kill leaves the stored cursors of these sessions before the records.
  for (const clientId of ['plant/7', 'shop/orders']) (await hub.resume(clientId)).on('error', () => {});
  await hub.produce(ORDER);
  await hub.kill();
  hub.pack();
}

async function writeBacklogs(): Promise<void> {
  const hub = await start('backlogs', BACKLOG_TOML);
  const backend = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`);
  const broadcast = async (payload: string) => {
    for (const topic of COMMAND_TOPICS) await backend.publishAsync(topic, payload, { qos: 1 });
  };
  await broadcast('before');
  for (const clientId of ['offline', 'stalled']) await hub.storeSession(clientId, '+/cmd');
  await broadcast('first');
  await hub.storeSession('late', '+/cmd');
  const producer = hub.kafka.producer({ transactionalId: 'office' });
  await producer.connect();
  for (const value of ['aborted', 'committed']) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'd0', messages: [{ key: 'd0/cmd', value }] });
    await (value === 'aborted' ? transaction.abort() : transaction.commit());
  }
  await producer.disconnect();
  await broadcast('second');
  await backend.endAsync();

  // This client leaves with a full window of unacknowledged messages.
  const stalled = await hub.resume('stalled', { customHandleAcks: () => {} });
  await until('three messages are in flight', async () => {
    const response = await fetch(`${hub.adminUrl}/api/v1/mqtt/clients/stalled`);
    assert.equal((await response.json()).inflight, 3);
  });
  await stalled.endAsync(true);
  await hub.stop();
  hub.pack();
}

await writeMapping();
await writeBacklogs();
scratch.remove();
