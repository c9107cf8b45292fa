// Sinks that send nothing, because they are paused or have no topic.
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { startHub } from '../../../helpers/hub.ts';
import { startHubProcess, temporaryDirectory } from '../../../helpers/hub-process.ts';
import { SinkEndpoint } from '../../../helpers/sink-endpoint.ts';
import { eventually } from '../../../helpers/wait.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { publish, reloadSinks, sinkToml, untilView } from './sink-hub.ts';

vi.setConfig({ testTimeout: 90_000 });

const SMALL = '[topics]\nstate_partitions = 1\n';

async function command({ adminUrl }: { adminUrl: string }, line: string, input = '') {
  const { out, err } = await captureCommand(line, input, { environment: { POLYLOG_ADMIN: adminUrl } });
  return out + err;
}

async function setUp(topics = '["plant"]') {
  const endpoint = await SinkEndpoint.start();
  const { path, remove } = temporaryDirectory();
  onTestFinished(() => endpoint.close().finally(remove));
  return { endpoint, path, toml: sinkToml('out', endpoint.url, topics) };
}

it('keeps a pause and the given-up records through kill -9 and a restore, and then loses nothing', async () => {
  const { endpoint, path, toml } = await setUp();
  endpoint.answer = ({ body }) => (String(body).includes('"bad"') ? 422 : 200);
  let hub = await startHubProcess(path, SMALL + toml);
  onTestFinished(() => hub.kill());
  const untilListed = (row: RegExp) =>
    eventually(async () => expect(await command(hub, 'sinks list')).toMatch(row));
  await command(hub, 'topics create plant');
  await command(hub, 'produce plant', 'bad\na\n');
  await untilListed(/running +\d+ +0 +1 +0 +1 /);
  expect(await command(hub, 'sinks pause out')).toContain('The sink is paused.');
  await command(hub, 'produce plant', 'b\nc\n');
  await hub.kill();

  hub = await startHubProcess(path, SMALL + toml);
  await untilListed(/paused +\d+ +2 +0 +0 +1 /);
  expect(await command(hub, 'status')).toContain('sink "out" is paused, with a lag of 2.');
  expect(await (await fetch(`${hub.adminUrl}/metrics`)).text()).toContain('sink_paused{sink="out"} 1');
  const [archive, restored] = [join(path, 'hub.tar'), join(path, 'restored')];
  const saved = await command(hub, `backup ${archive}`);
  await hub.stop();

  mkdirSync(restored);
  expect(saved + (await command(hub, `restore ${archive} ${join(restored, 'data')}`))).toMatch(/restored/i);
  hub = await startHubProcess(restored, SMALL + toml);
  await untilListed(/paused +\d+ +2 +0 +0 +1 /);
  expect(endpoint.values).toEqual(['a']);
  endpoint.answer = () => 200;
  await command(hub, 'sinks redrive out');
  expect(await command(hub, 'sinks resume out')).toBe('The sink has resumed.\n');
  await eventually(() => expect(endpoint.values).toEqual(['a', 'bad', 'b', 'c']));
  expect(await command(hub, 'status')).not.toContain('sink "out"');
});

it("keeps a paused sink's backlog beyond the built-in retention, also in a new topic", async () => {
  const { endpoint, path, toml } = await setUp();
  const clock = new SkippingClock();
  const node = await startHub(path, SMALL + toml, { clock });
  onTestFinished(() => node.stop());
  const { hub } = node.broker;
  await command(node, 'sinks pause out');
  await publish(hub, 'plant', ['a', 'b']);
  await publish(hub, 'other', ['a']);
  clock.skip(8 * 86_400_000);
  await eventually(() => expect(hub.topics.partition('other', 0)!.logStartOffset).toBe(1));
  await command(node, 'sinks reset out --to offset:1');
  await untilView(node.broker, 'out', { state: 'paused', lag: 1, lost: 0 });
  await command(node, 'sinks resume out');
  await eventually(() => expect(endpoint.values).toEqual(['b']));
});

it('resets only the selected partition to an offset', async () => {
  const { endpoint, path, toml } = await setUp();
  const node = await startHub(path, SMALL + toml);
  onTestFinished(() => node.stop());
  await command(node, 'sinks pause out');
  await command(node, 'topics create plant --partitions 2');
  await command(node, 'produce plant --partition 0', 'a\nb\nc\n');
  await command(node, 'produce plant --partition 1', 'x\ny\nz\n');
  await untilView(node.broker, 'out', { state: 'paused', lag: 6 });
  for (const selection of ['', ' --topic plant'])
    expect(await command(node, `sinks reset out --to offset:2${selection}`)).toContain(
      'offset:2 needs exactly one partition, but 2 are selected',
    );
  expect(await command(node, 'sinks reset out --to offset:2 --partition 1')).toMatch(
    /AFTER\nplant +1 +0 +2\n$/,
  );
  await command(node, 'sinks resume out');
  await eventually(() => expect(endpoint.values.toSorted()).toEqual(['a', 'b', 'c', 'z']));
});

it('deletes the pause with the cursors', async () => {
  const { path, toml } = await setUp();
  const node = await startHub(path, SMALL + toml);
  onTestFinished(() => node.stop());
  await command(node, 'sinks pause out');
  await reloadSinks(node.broker, '');
  await eventually(async () => expect(await node.broker.sinks!.delete('out')).toBe('deleted'));
  await reloadSinks(node.broker, toml);
  await untilView(node.broker, 'out', { state: 'running' });
});

it.each([
  ['sink-cursors-2.txt', 1],
  ['sink-cursors-3.txt', 2],
])('reads the stored form of a pause and of undelivered records in %s', async (name, deadLetters) => {
  const { path, toml } = await setUp();
  let node = await startHub(path, SMALL);
  onTestFinished(() => node.stop());
  const { hub } = node.broker;
  await publish(hub, 'plant', ['a', 'b', 'c', 'd']);
  const fixture = readFileSync(new URL(`../../../fixtures/${name}`, import.meta.url), 'utf8');
  const lines = fixture.replaceAll('TOPIC_ID', hub.topics.get('plant')!.topicId).trim().split('\n');
  const records = lines
    .map((line) => line.split('\t').map((text) => Buffer.from(text)))
    .map(([key, value]) => ({ key: key!, value: value! }));
  const table = await hub.stateTable({ topic: '__sink_cursors', apply() {}, onState() {} });
  expect(await table.write(0, records)).toBeUndefined();
  await node.stop();
  node = await startHub(path, SMALL + toml);
  const undismissed = { lost: 2, deadLetters };
  await untilView(node.broker, 'out', {
    state: 'paused',
    sinceMs: 1_790_000_000_000,
    givenUp: 1,
    lag: 2,
    undismissed,
  });
});

it('holds a pause through a failover', async () => {
  const { endpoint, toml } = await setUp();
  const cluster = await startCluster({ toml });
  onTestFinished(() => cluster.stop());
  const bystander = () =>
    cluster.nodes.find(({ nodeId, broker }) => broker.sinks!.ownerOf('out') !== nodeId)!;
  const owner = cluster.node(cluster.node(1).broker.sinks!.ownerOf('out'));
  await publish(owner.broker.hub, 'plant', ['a']);
  await untilView(owner.broker, 'out', { written: 1 });
  expect(await command(bystander(), 'sinks pause out')).toContain('The sink is paused.');
  await publish(owner.broker.hub, 'plant', ['b']);
  await owner.stop();
  await cluster.settled();
  await eventually(async () => expect(await command(bystander(), 'sinks list')).toMatch(/paused +\d+ +1 /));
  expect(endpoint.values).toEqual(['a']);
  await command(bystander(), 'sinks resume out');
  await eventually(() => expect(endpoint.values).toEqual(['a', 'b']));
});

it('reports a misspelt topic until it exists', async () => {
  const { path, toml } = await setUp('["plant", "ordres"]');
  const node = await startHub(path, SMALL + toml);
  onTestFinished(() => node.stop());
  await publish(node.broker.hub, 'plant', ['a']);
  expect(await command(node, 'status')).toContain('sink "out" finds no topic for "ordres".');
  expect(await command(node, 'sinks list')).toMatch(/topic missing.*No topic matches ordres/s);
  await publish(node.broker.hub, 'ordres', ['a']);
  expect(await command(node, 'status')).not.toContain('sink "out"');
  expect(await command(node, 'sinks list')).toContain(' running ');
});
