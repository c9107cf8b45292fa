// Redirects and replaced rules across restarts, retention, schema bindings and the nodes of a cluster.
import { expect, it, onTestFinished } from 'vitest';
import { DELAY_HEADER, DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { eventually } from '../../helpers/wait.ts';
import { captureCommand } from '../../src/cli/run-command.ts';
import { leave, PERSISTENT } from '../mqtt/sessions/persistence/sessions-fixture.ts';
import { BASE, listeners, produceTo, readSeries, rule, startMappedHub } from './hub-fixture.ts';

const INVALID_RECORD = 87;
const ENRICHED = { topic: 'enriched', headers: { 'mqtt.topic': 'plant/7/temp' } };
const COPY = { topic: 'dead', headers: { ...ENRICHED.headers, 'mqtt.client-id': 'app' } };
const DELAYED = {
  topic: DELAY_TOPIC,
  headers: { ...ENRICHED.headers, [DELAY_HEADER.TOPIC]: 'late', [DELAY_HEADER.DUE]: '1' },
};
const FOLLOW = 'copied_headers = "follow"\n';
const commandsIn = (topic: string) => rule('valve/{id}/set', { topic, key: '{id}' });

async function start(toml: string, directory?: string) {
  const running = await startMappedHub(toml, directory);
  onTestFinished(() => running.stop());
  return running;
}

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  return directory.path;
}

it('finds the redirects of every writer after a restart, without an MQTT listener', async () => {
  const [toml, directory] = [listeners('kafka', 'http'), newDirectory()];
  const first = await start(toml, directory);
  await first.hub.delays!.open();
  for (const record of [ENRICHED, DELAYED, { topic: 'orders' }]) expect(await first.produce(record)).toBe(0);
  await first.hub.topics.ensure('posted');
  await first.run('produce posted --header mqtt.topic=plant/8/temp', '2\n');
  await eventually(() =>
    expect(first.hub.topics.get('late')?.partitions.some((log) => log.highWatermark > 0)).toBe(true),
  );
  await first.stop();

  const { hub, broker, topicsFor, series, run } = await start(toml, directory);
  expect(broker.messaging).toBeUndefined();
  expect(topicsFor('plant/#')).toEqual(['enriched', 'late', 'posted']);
  expect(topicsFor('boiler/#')).toEqual([]);
  expect(await series('plant/+/temp')).toEqual(['plant/7/temp 1', 'plant/8/temp 2']);
  expect((await run('consume plant/8/#')).out).toContain('"mqttTopic":"plant/8/temp"');
  await hub.topics.delete('enriched');
  await hub.topics.ensure('enriched');
  expect(topicsFor('plant/#')).toEqual(['late', 'posted']);
});

it('consumes a filter although a redirect comes from a topic that the request cannot read', async () => {
  const { hub, port, produce } = await start(`${BASE}
[[listener]]
name = "login"
protocol = "http"
bind = "127.0.0.1:0"
auth = ["plain"]
[[user]]
name = "viewer"
password = "a-long-password"
role = "viewer"
[[access]]
user = "ANONYMOUS"
allow = ["all"]
topic = "*"
[[access]]
user = "viewer"
deny = ["read"]
topic = "enriched"
`);
  const url = `http://127.0.0.1:${port('login')}`;
  const environment = { POLYLOG_ADMIN: url, POLYLOG_USER: 'viewer', POLYLOG_PASSWORD: 'a-long-password' };
  const run = (command: string) => captureCommand(`${command} --format %t`, '', { environment });
  const err = expect.stringContaining('not authorized to read topic enriched');
  expect(await produce(ENRICHED)).toBe(0);
  expect(await run('consume plant/#')).toMatchObject({ exitCode: 1, err });

  await hub.topics.create({ name: 'plant', partitions: 2, replicationFactor: 1, config: {} });
  expect(await produce({ topic: 'plant', key: 'plant/1/temp' })).toBe(0);
  const series = await fetch(
    `${url}/api/v1/series?from=earliest&to=${Date.now() + 60_000}&filter=plant/%23`,
    {
      headers: { authorization: `Basic ${btoa('viewer:a-long-password')}` },
    },
  );
  expect(await series.json()).toMatchObject({ series: [{ topic: 'plant/1/temp' }] });
  for (const command of ['consume plant/#', 'tail plant/# --limit 1'])
    expect(await run(command)).toMatchObject({ exitCode: 0, out: 'plant\n', err });
  expect(await produce({ ...ENRICHED, topic: 'narrow' })).toBe(0);
  expect(await run('consume plant/# --partition 1')).toMatchObject({ exitCode: 0, out: '' });
});

it('searches copies only while they are followed', async () => {
  const { produce, topicsFor, reload, series } = await start(BASE);
  await produce(COPY);
  expect(topicsFor('plant/#')).toEqual([]);
  await reload(BASE + FOLLOW);
  expect(await series('plant/#')).toEqual(['plant/7/temp 1']);
});

it('finds overflowed readings after their own topic is created', async () => {
  const { hub, port, series } = await start(BASE);
  await hub.topics.ensure('a_b');
  await publish(await connect(port('mqtt')), 'a.b/1', { payload: '1' });
  await hub.topics.delete('a_b');
  await hub.topics.ensure('a.b');
  expect(await series('a.b/#')).toEqual(['a.b/1 1']);
});

it('applies a rule that a restart replaced to the earlier records only', async () => {
  const directory = newDirectory();
  const device = { clientId: 'valve', ...PERSISTENT };
  const first = await start(BASE + commandsIn('commands'), directory);
  const client = await connect(first.port('mqtt'), device);
  await subscribe(client, 'valve/7/set');
  await leave(client);
  await first.produce({ topic: 'commands', key: '7' });
  await first.stop();
  await (await start(BASE + commandsIn('second'), directory)).stop();

  const { hub, port, produce, series, topicsFor } = await start(BASE + commandsIn('third'), directory);
  await produce({ topic: 'commands', key: '8' });
  expect(await (await connect(port('mqtt'), device)).expect('publish')).toMatchObject({
    topic: 'valve/7/set',
  });
  expect(await series('valve/#')).toEqual(['valve/7/set 1']);
  await hub.topics.partition('commands', 0)!.deleteRecords(1);
  expect(topicsFor('valve/#')).toEqual([]);
});

it('applies no replaced rule to a record that reuses an offset', async () => {
  const directory = newDirectory();
  const first = await start(BASE + commandsIn('commands'), directory);
  for (const key of ['6', '7']) await first.produce({ topic: 'commands', key });
  await first.reload(BASE);
  await first.stop();
  expect(await first.run(`log truncate ${directory}/data commands:0 --at 1`)).toMatchObject({ exitCode: 0 });
  const { hub, produce, series } = await start(BASE, directory);
  await produce({ topic: 'commands', key: '8' });
  expect(hub.topics.partition('commands', 0)!.logEndOffset).toBe(2);
  expect(await series('valve/#')).toEqual(['valve/6/set 1']);
});

it('validates a record against the binding of the MQTT topic that it is delivered on', async () => {
  const binding = `[[schema_binding]]\nmqtt = "plant/+/temp"\nsubject = "temp"\n${rule('plant/+/temp', { topic: 'temps' })}`;
  const { hub, url, produce, run, reload } = await start(BASE + binding);
  for (const [subject, schema] of [
    ['temp', '{"type":"number"}'],
    ['small-value', '{"maximum":9}'],
  ])
    await fetch(`${url}/subjects/${subject}/versions`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ schemaType: 'JSON', schema }),
    });
  await hub.delays!.open();
  await hub.topics.ensure('late');
  await hub.topics.create({
    name: 'small',
    partitions: 1,
    replicationFactor: 1,
    config: { 'polylog.schema.validation': 'true' },
  });
  const small = { ...ENRICHED, topic: 'small' };
  for (const record of [ENRICHED, DELAYED, small, { topic: 'plant', key: 'plant/7/temp' }])
    expect([await produce(record, '"hot"'), await produce(record, '1')], record.topic).toEqual([
      INVALID_RECORD,
      0,
    ]);
  expect(await produce(small, '10')).toBe(INVALID_RECORD);
  expect((await run('produce enriched --header mqtt.topic=plant/7/temp', '"hot"\n')).err).toContain(
    'subject "temp"',
  );
  expect(await produce({ topic: 'enriched', headers: { 'mqtt.topic': 'plant/7/status' } }, 'on')).toBe(0);
  expect(await produce(COPY, '"hot"')).toBe(0);
  await reload(BASE + FOLLOW + binding);
  expect(await produce(COPY, '"hot"')).toBe(INVALID_RECORD);
});

it('sends # up into one topic and down from another', async () => {
  const { port, produce, run } = await start(
    BASE + rule('#', { topic: 'uplink' }) + rule('#', { topic: 'downlink', direction: 'out' }),
  );
  const device = await connect(port('mqtt'));
  await subscribe(device, 'pump/7/set');
  expect(await publish(device, 'pump/7/flow')).toBe(0);
  expect(JSON.parse((await run('consume uplink')).out)).toMatchObject({ key: 'pump/7/flow' });
  await produce({ topic: 'downlink', key: 'pump/7/set' });
  expect(await device.expect('publish')).toMatchObject({ topic: 'pump/7/set' });
});

it('shares redirects and replaced rules between the nodes of a cluster', async () => {
  const cluster = await startCluster({ nodes: 2, toml: commandsIn('commands') });
  onTestFinished(() => cluster.stop());
  const { broker, kafkaPort } = cluster.node(1);
  for (const name of ['enriched', 'commands'])
    await broker.hub.topics.create({
      name,
      partitions: 1,
      replicationFactor: 1,
      assignments: [[1]],
      config: {},
    });
  await cluster.settled();
  for (const record of [ENRICHED, { topic: 'commands', key: '7' }])
    expect(await produceTo(kafkaPort, record, '1')).toBe(0);
  await cluster.node(2).broker.reconfigure(cluster.configOf(2, { toml: commandsIn('second') }));
  await cluster.start(3);
  await cluster.settled();
  for (const id of [1, 2, 3]) {
    const { adminUrl, broker } = cluster.node(id);
    expect(broker.config.mqtt.mappings).toMatchObject([{ topic: 'second' }]);
    expect(await readSeries(adminUrl, 'plant/#')).toEqual(['plant/7/temp 1']);
    expect(await readSeries(adminUrl, 'valve/#')).toEqual(['valve/7/set 1']);
  }
});

it('maps messages away from a leaderless topic, unless its queued commands would be lost', async () => {
  const cluster = await startCluster({ nodes: 3, toml: commandsIn('commands') });
  onTestFinished(() => cluster.stop());
  const { broker } = cluster.node(1);
  const { topics, mapping } = broker.hub;
  for (const name of ['plant', 'commands'])
    await topics.create({ name, partitions: 1, replicationFactor: 1, assignments: [[3]], config: {} });
  await cluster.settled();
  await cluster.node(3).broker.stop();
  const reload = (toml: string) => broker.reconfigure(cluster.configOf(1, { toml }));
  await expect(reload(commandsIn('second'))).rejects.toThrow('commands-0, which has no reachable leader');
  await reload(commandsIn('commands') + rule('plant/#', { topic: 'spare' }));
  expect(mapping.topicsFor('plant/7/#')).toMatchObject([{ topic: 'plant' }]);
});
