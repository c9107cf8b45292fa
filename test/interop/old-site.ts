// The Kafka, Mosquitto and devices that the procedure of docs/start/migration.md starts from.
import { deepEqual } from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { consume, createTopic, DAY_MS, recordsOf, send } from '../src/import/site.ts';
import { startKafkaBroker } from './kafka-broker.ts';
import { withMosquitto } from './mosquitto-broker.ts';

const PAGE = join(import.meta.dirname, '../../docs/start/migration.md');
const PASSWORDS = 'connector:connector-secret\npump7:pump-secret\npump8:pump-secret\n';
const ACL = 'pattern write plant/%u/#\npattern read commands/%u\nuser connector\ntopic readwrite #\n';
const KAFKA_SETTINGS = {
  'log.retention.hours': 90 * 24,
  'group.initial.rebalance.delay.ms': 0,
  'offsets.topic.num.partitions': 1,
};

/** Runs the procedure. A live device must get only the new command, and Kafka must end with each reading once. */
export async function withOldSite(
  directory: string,
  ports: { readonly kafka: number; readonly mqtt: number },
  migrate: () => Promise<void>,
): Promise<void> {
  const [passwd, acl] = ['passwd', 'acl'].map((name) => join(directory, 'mosquitto', name));
  mkdirSync(join(directory, 'mosquitto'));
  writeFileSync(passwd, PASSWORDS);
  writeFileSync(acl, ACL);
  await run('mosquitto_passwd', ['-U', passwd]);
  const [, queueSettings] = /`mosquitto\.conf`.*?```text\n(.*?)```/s.exec(readFileSync(PAGE, 'utf8'))!;
  const kafka = await startKafkaBroker(KAFKA_SETTINGS, undefined, { port: ports.kafka });
  try {
    await fillKafka(kafka.port);
    const settings = `password_file ${passwd}\nacl_file ${acl}\n${queueSettings}`;
    deepEqual(await withMosquitto(settings, () => commandsDuring(ports.mqtt, migrate), ports.mqtt), ['open']);
    const readings = await recordsOf(kafka.port, 'plant');
    deepEqual(
      readings.map(({ value }) => Number(value)),
      [20, 21, 22, 23, 18, 24],
    );
  } finally {
    await kafka.stop();
  }
}

async function fillKafka(port: number): Promise<void> {
  const old = (key: string, days: number) => (value: string) => ({
    key,
    value,
    timestamp: String(Date.now() - days * DAY_MS),
  });
  // The sink compresses its batches, which recordsOf cannot read.
  for (const topic of ['commands', 'plant'])
    await createTopic(port, topic, { 'compression.type': 'uncompressed' });
  await send(port, 'commands', Array(50).fill('stale').map(old('commands/pump7', 3)));
  await send(port, 'plant', ['20', '21', '22'].map(old('plant/pump7/temp', 30)));
  await consume(port, 'billing', 'plant', '21');
}

/** Returns the commands that pump7 receives. pump8 has an offline session. */
async function commandsDuring(port: number, migrate: () => Promise<void>): Promise<string[]> {
  const [live, offline] = await Promise.all(
    ['pump7', 'pump8'].map(async (name) => {
      const device = await mqttJsOn(port, 4, {
        clientId: name,
        username: name,
        password: 'pump-secret',
        clean: false,
      });
      await device.subscribeAsync(`commands/${name}`, { qos: 1 });
      return device;
    }),
  );
  await live.publishAsync('plant/pump7/setpoint', '18', { qos: 0, retain: true });
  await offline.endAsync();
  const commands: string[] = [];
  live.on('message', (_topic, payload) => commands.push(String(payload)));
  await migrate().finally(() => live.endAsync());
  return commands;
}
