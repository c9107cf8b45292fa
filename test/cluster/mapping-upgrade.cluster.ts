// Version 0.5.0 gave some records a wrong MQTT topic. Correcting it must not change what is queued for a session.

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { connect, subscribe } from '../helpers/mqtt-operations.ts';
import { produceTo, readSeries, rule } from '../protocols/mapping/hub-fixture.ts';
import { leave, PERSISTENT } from '../protocols/mqtt/persistence/sessions-fixture.ts';
import { releasedProgram } from '../release/released-program.ts';

const TOML = `[topics]\npartitions = 2\nstate_partitions = 1\n${rule('shop/orders', { topic: 'orders' })}`;
const MISTAKE = rule('typo/{id}', { topic: 'plant', key: 'plant/{id}' });
const ORDER = { topic: 'orders', key: 'order-7' };
const SETTING = { topic: 'plant', key: 'plant/7' };

test('the upgrade corrects the history, but sends no session a record that it had passed', async () => {
  const released = await releasedProgram('94673f31');
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  async function start(program: string, toml = TOML) {
    const config = join(path, 'hub.toml');
    writeFileSync(config, hubConfigText(join(path, 'data'), toml));
    const started = await startConfiguredHub(path, config, [], program);
    onTestFinished(started.kill);
    return started;
  }
  let hub = await start(released);
  const resume = (clientId: string) => connect(hub.mqttPort, { clientId, ...PERSISTENT });
  for (const filter of ['plant/7', 'shop/orders', 'orders']) {
    const client = await resume(filter);
    await subscribe(client, filter);
    await leave(client);
  }
  await produceTo(hub.kafkaPort, SETTING, '1');
  await hub.stop();
  await (await start(released, TOML + MISTAKE)).stop();
  hub = await start(released);
  // The kill leaves the stored cursors of these sessions before the records.
  for (const clientId of ['plant/7', 'shop/orders']) await resume(clientId);
  await produceTo(hub.kafkaPort, ORDER, '1');
  expect(await readSeries(hub.adminUrl, '#')).toEqual(['orders 1', 'typo/7 1']);
  await hub.kill();

  hub = await start(OWN_PROGRAM);
  expect(await readSeries(hub.adminUrl, '#')).toEqual(['plant/7 1', 'shop/orders 1']);
  for (const record of [ORDER, SETTING]) await produceTo(hub.kafkaPort, record, '2');
  for (const [topic, value] of Object.entries({ 'plant/7': '2', 'shop/orders': '2', orders: '1' }))
    expect(await (await resume(topic)).expect('publish')).toMatchObject({
      topic,
      payload: Buffer.from(value),
    });
}, 600_000);
