// Noticing a lost partition, and copying a topic with the command line.
import { rmSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { BASE, startMappedHub } from '../protocols/mapping/hub-fixture.ts';

async function start(directory?: string) {
  const running = await startMappedHub(BASE, directory);
  onTestFinished(() => running.stop());
  return running;
}

it('copies a record whose key selects its MQTT topic', async () => {
  const { hub, produce, run } = await start();
  await produce({ topic: 'b', key: 'b/1' }, 'v');
  await hub.topics.ensure('b2');
  const { out } = await run('consume b');
  expect(JSON.parse(out)).toMatchObject({ mqttTopic: 'b/1' });
  expect(await run('produce b2 --json', out)).toMatchObject({ exitCode: 0 });
  expect(JSON.parse((await run('consume b2')).out)).toMatchObject({ key: 'b/1', value: 'v', headers: [] });
});

const properties = {
  contentType: 'text/plain',
  responseTopic: 'done',
  correlationData: Buffer.of(0xff),
  payloadFormatIndicator: true,
  userProperties: { unit: 'C' },
};

/** Exports two commands as they would be after an hour, when the first has expired. */
async function exportCommands() {
  const { port, run } = await start();
  const client = await connect(port('mqtt'));
  for (const seconds of [60, 7200])
    await publish(client, 'valve/7', {
      payload: `${seconds}`,
      properties: { ...properties, messageExpiryInterval: seconds },
    });
  const { out } = await run('consume valve');
  const anHourOld = out.replaceAll(/(?<="timestampMs":)\d+/g, (time) => `${Number(time) - 3_600_000}`);
  await subscribe(client, 'valve/7');
  return { client, run, anHourOld };
}

it.each(['--json', '--repartition', '--mqtt-properties'])(
  'keeps the properties of publishes that %s copies, and delivers no expired one',
  async (flag) => {
    const { client, run, anHourOld } = await exportCommands();
    expect(await run(`produce valve ${flag}`, anHourOld)).toMatchObject({ exitCode: 0 });
    expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('7200'), properties });
  },
);

it('sends an expired command again with --no-mqtt-properties', async () => {
  const { client, run, anHourOld } = await exportCommands();
  expect(await run('produce valve --no-mqtt-properties', anHourOld)).toMatchObject({ exitCode: 0 });
  expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('60') });
});

it('lets a header override a copied property, and names an invalid one', async () => {
  const { hub, run } = await start();
  await hub.topics.ensure('valve');
  const headers = [{ name: 'mqtt.expiry', value: '5' }];
  await run('produce valve --json', JSON.stringify({ headers, mqtt: { expirySeconds: 60, qos: 0 } }));
  expect(JSON.parse((await run('consume valve')).out).headers).toMatchObject(headers);
  expect(await run('produce valve --json', '{"mqtt":{"expirySeconds":"1h"}}')).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('line 1: mqtt.expirySeconds'),
  });
});

it('reports the records of a removed partition directory as missing', async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  const first = await start(directory.path);
  await first.produce({ topic: 'plant' });
  await first.stop();
  rmSync(`${directory.path}/data/topics/plant/0`, { recursive: true });
  expect(await first.run(`log verify ${directory.path}/data`)).toMatchObject({
    exitCode: 1,
    out: expect.stringContaining('error records-missing'),
  });
  const { run } = await start(directory.path);
  await run('consume plant');
  expect((await run('status')).out).toContain('plant-0: offsets 0 to 0 are missing');
});
