// With relaxed flushing, a failed flush takes back records that subscribers have already received.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'mqtt';
import { expect, it, onTestFinished } from 'vitest';
import { FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import { startHub } from '../helpers/hub.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { suspendFileWatch, temporaryDirectory } from '../src/hub/hub-fixture.ts';

const PATIENT = { timeout: 20_000 };
const TOML = `[[topic]]
name = "plant"
partitions = 3
config = { "flush.messages" = 1000, "flush.ms" = 3600000 }`;

it('live, shared and offline subscribers continue after the partition has reopened', async () => {
  const directory = temporaryDirectory();
  mkdirSync(join(directory, 'data'));
  const files = new FaultyFileSystem([join(directory, 'data')]);
  suspendFileWatch();
  const hub = await startHub(directory, TOML, { fileSystem: files.process() });
  onTestFinished(() => hub.stop());
  const received = { live: [], shared: [], early: [], late: [] } as Record<string, string[]>;
  const attach = (clientId: string) => {
    const client = connect(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId,
      clean: false,
      reconnectPeriod: 0,
    });
    onTestFinished(() => client.endAsync(true));
    return client.on('message', (_, payload) => received[clientId]!.push(`${payload}`));
  };
  const [early, late] = [attach('early'), attach('late')];
  for (const client of [attach('live'), early, late]) await client.subscribeAsync('plant/a', { qos: 1 });
  await attach('shared').subscribeAsync('$share/g/plant/a', { qos: 1 });
  await early.endAsync();
  const device = await mqttJsOn(hub.mqttPort, 5);
  onTestFinished(() => device.endAsync(true));

  await device.publishAsync('plant/a', 'kept', { qos: 1 });
  const partition = hub.broker.hub.topics.get('plant')!.partitions.find((each) => each.highWatermark > 0)!;
  await partition.log!.flush();
  await device.publishAsync('plant/a', 'lost', { qos: 1 });
  const seen = ['kept', 'lost'];
  await expect.poll(() => received, PATIENT).toEqual({ live: seen, shared: seen, early: [], late: seen });
  await late.endAsync();
  files.arm({ kind: 'datasync-fails', files: /plant.*\.log$/ });
  expect(await partition.log!.flush()).toMatchObject({ code: 'io' });

  await device.publishAsync('plant/a', 'new', { qos: 2 });
  for (const clientId of ['early', 'late']) attach(clientId);
  const all = [...seen, 'new'];
  await expect
    .poll(() => received, PATIENT)
    .toEqual({ live: all, shared: all, early: ['kept', 'new'], late: all });
}, 60_000);
