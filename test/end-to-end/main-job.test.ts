// The main job on the built command: a config file, both directions with real clients, offsets over HTTP, and kill -9.
import { expect, inject, it, onTestFinished } from 'vitest';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { TEST_IO_THREADS } from '../helpers/io-threads.ts';
import { npmKafkaClients } from '../helpers/kafka-clients.ts';
import { mqttJsOn, npmMqttClients } from '../helpers/mqtt-clients.ts';

it('carries a command and a reading between the protocols, and keeps both through kill -9', async () => {
  expect(inject('buildError')).toBe('');
  const directory = temporaryDirectory();
  const start = () => startHubProcess(directory.path, '[kafka]\ngroup_initial_rebalance_delay = "0s"\n');
  let hub = await start();
  onTestFinished(async () => {
    await hub.stop();
    directory.remove();
  });
  const [kafka] = npmKafkaClients;
  const commands = await npmMqttClients[0].subscribe(hub.mqttPort, 'plant/7/set', 1);
  await kafka.produce(hub.kafkaPort, 'plant', [
    { key: Buffer.from('plant/7/set'), value: Buffer.from('on'), headers: [] },
  ]);
  expect(await commands.next()).toMatchObject({ topic: 'plant/7/set', payload: Buffer.from('on') });
  await commands.close();
  const device = await mqttJsOn(hub.mqttPort, 5);
  await device.publishAsync('plant/7/temp', '21.5', { qos: 1 });
  await device.endAsync();

  await hub.kill();
  hub = await start();

  const records = await kafka.consume(hub.kafkaPort, 'backend', 'plant', 2);
  expect(records.map(({ key, value }) => `${key} ${value}`)).toEqual(['plant/7/set on', 'plant/7/temp 21.5']);
  const offsets = await fetch(`${hub.adminUrl}/api/v1/topics/plant/offsets?at=latest`);
  expect(await offsets.json()).toMatchObject({ partitions: [{ partition: 0, at: [{ offset: 2 }] }] });
  const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
  expect(/^polylog_io_threads [1-9]/m.test(metrics)).toBe(TEST_IO_THREADS > 0);
}, 120_000);
