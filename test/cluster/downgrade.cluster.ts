// A single node goes back to version 0.4.0 with the state that later releases added, and is then upgraded again.

import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { run } from '../helpers/child.ts';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { INT32, sparkplug } from '../helpers/sparkplug.ts';
import { leave, PERSISTENT } from '../protocols/mqtt/persistence/sessions-fixture.ts';
import { releasedProgram } from '../release/released-program.ts';
import { backupTargetIn } from '../release/restore-points.ts';

const TOML = '[topics]\npartitions = 1\nstate_partitions = 1\n';
const TRUCKS = ['truck-1', 'truck-2'];
const BIRTH = sparkplug({ name: 'Temp', alias: 1, type: INT32, value: 0 });
const DATA_TOPIC = 'spBv1.0/g/NDATA/n';

let released: string;
beforeAll(async () => {
  released = await releasedProgram('20cf921e');
}, 600_000);

const polylog = (program: string, ...args: string[]) => run(process.execPath, [program, ...args]);
const willOf = (name: string) => ({ topic: `wills/${name}`, payload: Buffer.from(name), qos: 1 as const });

async function start(program: string, path: string, commandTopic = 'second') {
  const config = join(path, 'hub.toml');
  const rule = `[[mapping]]\nmatch = "valve/{id}/set"\ntopic = "${commandTopic}"\nkey = "{id}"\n`;
  writeFileSync(config, hubConfigText(join(path, 'data'), TOML + backupTargetIn(path).toml + rule));
  const hub = await startConfiguredHub(path, config, [], program);
  onTestFinished(hub.kill);
  const office = await connect(hub.mqttPort);
  const get = async (route: string) => (await fetch(`${hub.adminUrl}/api/v1/${route}`)).text();
  const records = async (topic: string) =>
    (await get(`topics/${topic}/records?from=earliest`))
      .trim()
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  return {
    ...hub,
    get,
    records,
    values: async (topic: string) => (await records(topic)).map(({ value }) => value),
    async series(filter: string) {
      const { series } = JSON.parse(
        await get(`series?filter=${encodeURIComponent(filter)}&from=earliest&to=${Date.now() + 60_000}`),
      );
      return series.map(({ topic, points }) => `${topic} ${points.at(-1).last}`).sort();
    },
    metrics: () => get(`series?filter=${DATA_TOPIC}&field=*&from=-1h&to=${Date.now() + 60_000}`),
    publish: async (topic: string, payload: string | Buffer) =>
      expect(await publish(office, topic, { payload })).toBe(0),
    /** Writes the value 1 with the key 7, optionally redirected to an MQTT topic. */
    async produce(topic: string, mqttTopic?: string) {
      const kafka = await RawKafka.connect(hub.kafkaPort);
      await kafka.ensureTopic(topic);
      const headers = mqttTopic ? [['mqtt.topic', Buffer.from(mqttTopic)] as const] : [];
      const batch = recordBatch([{ key: Buffer.from('7'), value: Buffer.from('1'), headers }]);
      expect((await kafka.produce(topic, 0, batch)).error).toBe(0);
      kafka.close();
    },
    command: (line: string) => polylog(program, ...line.split(' '), '--admin', hub.adminUrl),
    /** Resumes a session, and acknowledges its queued messages. */
    async expectQueued(clientId: string, ...payloads: string[]) {
      const client = await connect(hub.mqttPort, { clientId, ...PERSISTENT });
      expect(client.connack.sessionPresent).toBe(true);
      for (const expected of payloads) {
        const { payload, messageId } = await client.expect('publish');
        expect(`${payload}`).toBe(expected);
        client.send({ cmd: 'puback', messageId });
      }
      client.send({ cmd: 'pingreq' });
      await client.expect('pingresp');
      await leave(client);
    },
    /** Returns the log. */
    async stop() {
      const { code, stdout, stderr } = await hub.stop();
      expect(code).toBe(0);
      expect(stdout + stderr).not.toMatch(/"level":"error"|unreadable/);
      return stdout + stderr;
    },
  };
}

async function writeNewState(path: string): Promise<void> {
  let hub = await start(OWN_PROGRAM, path, 'first');
  // Sessions share checkpoints only above 64 partitions.
  await hub.command('topics create fleet --partitions 65');
  for (const clientId of [...TRUCKS, 'valve']) {
    const client = await connect(hub.mqttPort, { clientId, ...PERSISTENT });
    await subscribe(client, clientId === 'valve' ? 'valve/7/set' : 'fleet/+/orders');
    await leave(client);
  }
  await hub.produce('first');
  // A smaller segment is not cached.
  await hub.publish('meter/padding', 'x'.repeat(300_000));
  await hub.publish('meter/1/power', '1');
  await hub.stop();

  hub = await start(OWN_PROGRAM, path);
  await hub.publish('fleet/1/orders', 'delivered');
  for (const truck of TRUCKS) await hub.expectQueued(truck, 'delivered');
  await hub.publish('fleet/2/orders', 'queued');
  const keys = (await hub.records('__mqtt_sessions')).map(({ key }) => key);
  expect(keys).toContainEqual(expect.stringMatching(/^k/));
  const will = { ...willOf('delayed'), properties: { willDelayInterval: 3000 } };
  await connect(hub.mqttPort, { clientId: 'sensor', ...PERSISTENT, will });
  await hub.publish('spBv1.0/g/NBIRTH/n', BIRTH);
  await hub.publish(DATA_TOPIC, sparkplug({ alias: 1, value: 21 }));
  // Only the stored birth can name the metric from here on.
  await fetch(`${hub.adminUrl}/api/v1/topics/spBv1.0/records:delete-before`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ partitions: [{ partition: 0, offset: 1 }] }),
  });
  expect(await hub.records('spBv1.0')).toMatchObject([{ offset: 1 }]);
  expect(await hub.records('__mqtt_births')).not.toEqual([]);
  await hub.produce('enriched', 'plant/1');
  await hub.publish('meter/2/power', '2');
  await hub.series('meter/1/power');
  await expect.poll(() => readdirSync(join(hub.dataDirectory, 'series-cache')).join()).toMatch(/\.cache$/);
  await hub.command('backups now');
  expect(await hub.stop()).not.toContain('mapping-redirects-outdated');
}

test.each(['its own', 'a restored'])(
  'a node goes back to 0.4.0 and forward again on %s directory',
  async (kind) => {
    const { path, remove } = temporaryDirectory();
    onTestFinished(remove);
    const data = join(path, 'data');
    const target = backupTargetIn(path);
    const restore = (...options: string[]) => {
      rmSync(data, { recursive: true });
      return polylog(OWN_PROGRAM, 'restore', ...target.commandArguments, data, ...options);
    };
    const isRestored = kind === 'a restored';
    target.create();
    await writeNewState(path);
    if (isRestored) await restore('--skip-offsets', '1000');

    let hub = await start(released, path);
    await hub.expectQueued('truck-1', 'queued');
    await hub.publish('fleet/3/orders', 'downgraded');
    // Clean Start ends the session, and with it the will's delay.
    await leave(await connect(hub.mqttPort, { clientId: 'sensor' }));
    await expect.poll(() => hub.values('wills')).toEqual(['delayed']);
    expect(await hub.values('first')).toEqual(['1']);
    expect(await hub.series('meter/+/power')).toEqual(['meter/1/power 1', 'meter/2/power 2']);
    await hub.publish('meter/2/power', '3');
    await hub.produce('enriched', 'boiler/1');
    await hub.produce('added', 'plant/2');
    expect((await hub.records('enriched')).map(({ offset }) => offset)).toEqual([0, isRestored ? 1001 : 1]);
    const writtenAtMs = Date.now();
    await expect
      .poll(async () => {
        // An idle hub takes no point.
        await hub.publish('ticks', 'x');
        return JSON.parse(await hub.get('backups')).items[0].lastPoint?.timeMs;
      })
      .toBeGreaterThan(writtenAtMs);
    await hub.stop();
    if (isRestored) await restore();

    hub = await start(OWN_PROGRAM, path);
    await hub.expectQueued('truck-1', 'downgraded');
    await hub.expectQueued('truck-2', 'queued', 'downgraded');
    await hub.expectQueued('valve', '1');
    expect(await hub.values('wills')).toEqual(['delayed']);
    // Series are partial until the topics have been searched.
    await expect.poll(() => hub.series('plant/#')).toEqual(['plant/1 1', 'plant/2 1']);
    expect(await hub.series('boiler/#')).toEqual(['boiler/1 1']);
    expect(await hub.series('meter/+/power')).toEqual(['meter/1/power 1', 'meter/2/power 3']);
    expect(await hub.metrics()).toContain('values.Temp');
    await hub.command('backups now');
    expect(await hub.stop()).toContain('mapping-redirects-outdated');
    await polylog(OWN_PROGRAM, 'log', 'verify', data);
    await polylog(released, 'backups', 'verify', ...target.commandArguments);
  },
);
