// A Parquet sink through a restore and a failover. test/interop/parquet-faults.ts kills hubs at random.
import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DirectoryTarget } from '../../../../src/backup/targets/directory.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { rowsOf } from '../../../helpers/parquet-files.ts';
import { eventually } from '../../../helpers/wait.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { publish } from './sink-hub.ts';

vi.setConfig({ testTimeout: 120_000 });

const SMALL = '[topics]\nstate_partitions = 1\n';

async function command({ adminUrl }: { adminUrl: string }, line: string) {
  const { out, err } = await captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } });
  return out + err;
}

const flush = (node) =>
  eventually(async () => expect(await command(node, 'sinks flush lake')).toContain('are stored'));

function setUp() {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const lake = join(path, 'lake');
  mkdirSync(lake);
  const toml = `[[sink]]\nname = "lake"\ntopics = ["plant"]\nurl = "file://${lake}"\nretry_delay_max = "100ms"\n`;
  const values = async () =>
    (await rowsOf(lake, 'plant')).map(({ value }) => Number(value)).sort((a, b) => a - b);
  return { path, lake, toml, values };
}

it.each(['', '--skip-offsets 0'])(
  'writes each record once after a restore %s, and stops the original',
  async (option) => {
    const { path, toml, values } = setUp();
    const [archive, restored] = [join(path, 'hub.tar'), join(path, 'restored')];
    let original = await startHub(path, SMALL + toml);
    onTestFinished(() => original.stop());
    await publish(original.broker.hub, 'plant', ['1']);
    await flush(original);
    await publish(original.broker.hub, 'plant', ['2']);
    await command(original, `backup ${archive}`);
    await publish(original.broker.hub, 'plant', ['3', '4']);
    await flush(original);
    await original.stop();

    mkdirSync(restored);
    expect(await command(original, `restore ${archive} ${join(restored, 'data')} ${option}`.trim())).toMatch(
      /restored/i,
    );
    const copy = await startHub(restored, SMALL + toml);
    onTestFinished(() => copy.stop());
    await publish(copy.broker.hub, 'plant', ['5', '6', '7']);
    await flush(copy);
    expect(await values()).toEqual([1, 2, 3, 4, 5, 6, 7]);

    original = await startHub(path, SMALL + toml);
    await publish(original.broker.hub, 'plant', ['8']);
    expect(await command(original, 'sinks flush lake')).toContain('Another copy of this hub has taken over');
  },
);

it('lets the original continue after a restored copy has written its waiting records', async () => {
  const { path, toml, values } = setUp();
  const [archive, restored] = [join(path, 'hub.tar'), join(path, 'restored')];
  const original = await startHub(path, SMALL + toml);
  onTestFinished(() => original.stop());
  await publish(original.broker.hub, 'plant', ['1']);
  await flush(original);
  await publish(original.broker.hub, 'plant', ['2']);
  await command(original, `backup ${archive}`);
  await publish(original.broker.hub, 'plant', ['3']);
  mkdirSync(restored);
  await command(original, `restore ${archive} ${join(restored, 'data')}`);
  const copy = await startHub(restored, SMALL + toml);
  onTestFinished(() => copy.stop());
  await publish(copy.broker.hub, 'plant', ['4']);
  await flush(copy);
  await copy.stop();

  const advice = 'sinks reset lake --to shift:0';
  await eventually(async () => expect(await command(original, 'sinks flush lake')).toContain(advice));
  await command(original, advice);
  await flush(original);
  expect(await values()).toEqual([1, 2, 3, 4]);
});

it('omits aborted transactions, and keeps the rows of a topic that is created again', async () => {
  const { path, toml, values } = setUp();
  const node = await startHub(path, SMALL + toml);
  onTestFinished(() => node.stop());
  await publish(node.broker.hub, 'plant', ['1']);
  const producer = kafkajsOn(node.kafkaPort).producer({ transactionalId: 'a', idempotent: true });
  await producer.connect();
  for (const [value, end] of [
    ['2', 'commit'],
    ['99', 'abort'],
  ]) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'plant', messages: [{ value }] });
    await flush(node);
    await transaction[end]();
  }
  await producer.disconnect();
  await publish(node.broker.hub, 'plant', ['3']);
  await eventually(() => expect(node.broker.hub.topics.partition('plant', 0)!.lastStableOffset).toBe(6));
  await flush(node);
  await node.broker.hub.topics.delete('plant');
  await publish(node.broker.hub, 'plant', ['4']);
  await flush(node);
  expect(await values()).toEqual([1, 2, 3, 4]);
  expect(await command(node, 'status')).not.toContain('sink "lake"');
});

it('completes the commit of an owner that died, and flushes through any node', async () => {
  const { toml, values } = setUp();
  const cluster = await startCluster({ toml });
  onTestFinished(() => cluster.stop());
  const bystander = () =>
    cluster.nodes.find(({ nodeId, broker }) => broker.sinks!.ownerOf('lake') !== nodeId)!;
  await publish(bystander().broker.hub, 'plant', ['1']);
  await flush(bystander());
  const ownerId = bystander().broker.sinks!.ownerOf('lake');
  const { put } = DirectoryTarget.prototype;
  const spy = vi.spyOn(DirectoryTarget.prototype, 'put').mockImplementation(function (key, ...rest) {
    return key.endsWith('.parquet') ? Promise.reject(new Error('cut')) : put.call(this, key, ...rest);
  });
  await publish(bystander().broker.hub, 'plant', ['2', '3']);
  expect(await command(bystander(), 'sinks flush lake')).toContain('cut');
  cluster.kill(ownerId);
  spy.mockRestore();
  await cluster.settled();
  await publish(bystander().broker.hub, 'plant', ['4']);
  await flush(bystander());
  expect(await values()).toEqual([1, 2, 3, 4]);
  expect(await command(bystander(), 'sinks reset lake --to earliest')).toContain('would repeat rows');
});

it('is down after a test that failed on another node, and shows its last file after the upgrade and a failover', async () => {
  const { lake, toml } = setUp();
  const cluster = await startCluster({ toml });
  onTestFinished(() => cluster.stop());
  await cluster.lowerFeatureLevel();
  const node = cluster.nodes.find(({ nodeId, broker }) => broker.sinks!.ownerOf('lake') !== nodeId)!;
  await publish(node.broker.hub, 'plant', ['1']);
  await flush(node);
  expect(await command(node, 'sinks list')).not.toContain('The last file');
  await command(node, 'cluster upgrade');
  await eventually(async () => expect(await command(node, 'sinks list')).toContain('The last file'));
  const [lastFile] = /The last file.*/.exec(await command(node, 'sinks list'))!;

  renameSync(lake, `${lake}-away`);
  await command(node, 'sinks test lake');
  await eventually(async () => expect(await command(node, 'status')).toContain('sink "lake" is not copying'));
  renameSync(`${lake}-away`, lake);
  // A pause stores the cursors.
  for (const verb of ['pause', 'resume']) await command(node, `sinks ${verb} lake`);
  cluster.kill(node.broker.sinks!.ownerOf('lake'));
  await cluster.settled();
  await eventually(async () => expect(await command(node, 'sinks list')).toContain(lastFile));
});
