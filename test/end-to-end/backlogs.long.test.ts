// The built-in retention spares what a bridge or sink has yet to forward, while there is room.
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Hub } from '../../protocols/port/index.ts';
import type { HubPartition } from '../../src/hub/partition.ts';
import { nodeFileSystem } from '../../storage/index.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestNode } from '../helpers/cluster.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { eventually } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { publish, reloadSinks, sinkToml, untilView } from '../src/features/sinks/sink-hub.ts';
import { bridgeTo, LISTENER, reaches } from './bridge-fixture.ts';

vi.setConfig({ testTimeout: 60_000 });

const DAY_MS = 86_400_000;
const MIB = 2 ** 20;
const SETTINGS = ['storage.check_interval=100ms', 'storage.compression=none'];
const VALUES = Array.from({ length: 100 }, (_, at) => String(at));

const problemsOf = async ({ adminUrl }: TestHub) => (await fetch(`${adminUrl}/api/v1/problems`)).text();
const untilListed = (hub: TestHub, text: RegExp) =>
  eventually(async () => expect(await problemsOf(hub)).toMatch(text));
const command = async ({ adminUrl }: TestHub, line: string) =>
  (await captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } })).out;
const logOf = ({ broker }: TestHub, topic = 'plant') => broker.hub.topics.partition(topic, 0)!;
const untilStart = (hub: TestHub, offset: number, topic = 'plant') =>
  eventually(() => expect(logOf(hub, topic).logStartOffset).toBe(offset));

async function startNode(toml = '', options = {}) {
  const { path, remove } = temporaryDirectory();
  const clock = new SkippingClock();
  const start = (text: string) =>
    startHub(path, text, { clock, ...options }, [...SETTINGS, 'topics.state_partitions=1']);
  const node = {
    path,
    clock,
    hub: await start(toml),
    async restart(text = toml) {
      await node.hub.stop();
      node.hub = await start(text);
    },
  };
  onTestFinished(() => node.hub.stop().finally(remove));
  return node;
}

async function startTarget() {
  const endpoint = await SinkEndpoint.start();
  onTestFinished(() => endpoint.close());
  endpoint.answer = () => 503;
  return endpoint;
}

async function publishReadings({ mqttPort }: TestHub, topic: string, values = VALUES) {
  const client = await mqttJsOn(mqttPort, 5);
  await Promise.all(values.map((value) => client.publishAsync(topic, value, { qos: 1 })));
  await client.endAsync();
}

/** Makes all records age by their timestamps, as those of an earlier release do. */
function ageByTimestamps(...nodes: TestHub[]) {
  for (const { broker } of nodes) broker.hub.retentionCutoff.stamp = Number.POSITIVE_INFINITY;
}

/** Appends a record that is dated this many days back, in a segment of its own. */
async function publishOld(hub: Hub, topic: string, days: number, bytes = 1000) {
  const value = Buffer.alloc(bytes, 'x');
  const outcome = await hub.publish(hub.topics.partition(topic, 0)!, (writer) => {
    writer.startRecord(hub.clock.now() - days * DAY_MS, value, -1, -1, 0);
    writer.endRecord(value, 0, value.length, null);
  });
  expect(outcome.refused).toBeUndefined();
}

const topicToml = (name: string, config = '') =>
  `[[topic]]\nname = "${name}"\nconfig = { "segment.bytes" = 1024, "segment.ms" = 100${config} }\n`;

describe('a sink', () => {
  test('gets all records after eight days and a restart, while the others expire', async () => {
    const endpoint = await startTarget();
    const node = await startNode(sinkToml('out', endpoint.url, '["plant"]'));
    await publish(node.hub.broker.hub, 'plant', VALUES);
    await publish(node.hub.broker.hub, 'other', VALUES);
    node.clock.skip(8 * DAY_MS);
    await untilStart(node.hub, 100, 'other');
    await node.restart();
    await untilListed(node.hub, /held for sink ..out..: up to 100,/);
    endpoint.answer = () => 200;
    await eventually(() => expect(endpoint.values).toEqual(VALUES));
    await untilStart(node.hub, 100);
    expect(await problemsOf(node.hub)).not.toContain('backlog-');
  });

  test.each([
    ["a topic's retention", '[[topic]]\nname = "plant"\nconfig = { "retention.ms" = "7d" }\n'],
    ["the hub's retention", '[topics.config]\n"retention.ms" = "7d"\n'],
    ['a size limit', '[topics.config]\n"retention.bytes" = 0\n'],
  ])('does not delay %s that the owner has set', async (_, toml) => {
    const endpoint = await startTarget();
    const { hub, clock } = await startNode(toml + sinkToml('out', endpoint.url, '["plant"]'));
    await publish(hub.broker.hub, 'plant', VALUES);
    clock.skip(8 * DAY_MS);
    await untilStart(hub, 100);
  });

  test('that has not started holds its topics, and no others', async () => {
    const endpoint = await startTarget();
    const { hub, clock } = await startNode(sinkToml('out', endpoint.url, '["plant"]'));
    vi.spyOn(hub.broker.sinks!, 'positions').mockReturnValue(undefined);
    await publish(hub.broker.hub, 'plant', VALUES);
    await publish(hub.broker.hub, 'other', VALUES);
    clock.skip(8 * DAY_MS);
    await untilStart(hub, 100, 'other');
    await untilListed(hub, /held for sink ..out..: up to 100,/);
  });

  test('holds nothing once it is removed', async () => {
    const endpoint = await startTarget();
    const { hub, clock } = await startNode(sinkToml('out', endpoint.url, '["plant"]'));
    await publish(hub.broker.hub, 'plant', VALUES);
    clock.skip(8 * DAY_MS);
    await untilListed(hub, /backlog-spared/);
    await reloadSinks(hub.broker, '');
    await untilStart(hub, 100);
  });
});

describe('a bridge', () => {
  test('delivers all messages after eight days and a restart, and then they expire', async () => {
    const node = await startNode(bridgeTo(1, 'out = ["plant/#", "yard/gate"]'));
    await publishReadings(node.hub, 'plant/a');
    await publishReadings(node.hub, 'yard/unbridged');
    node.clock.skip(8 * DAY_MS);
    await untilStart(node.hub, 100, 'yard');
    await node.restart();
    await untilListed(node.hub, /held for bridge ..up..: up to 100,/);
    const centre = await startNode();
    await node.restart(bridgeTo(centre.hub.mqttPort, 'out = ["plant/#", "yard/gate"]'));
    await reaches(node.hub, { sent: 100, dropped: 0 });
    expect(logOf(centre.hub).highWatermark).toBe(100);
    await untilStart(node.hub, 100);
  });

  test('keeps QoS 0 readings with store_and_forward, and none without it', async () => {
    const kept = bridgeTo(1, 'out = ["plant/#"]\nstore_and_forward = true');
    const node = await startNode(kept + bridgeTo(1, 'out = ["yard/#"]').replace('"up"', '"live"'));
    const client = await mqttJsOn(node.hub.mqttPort, 5);
    for (const topic of ['plant/a', 'yard/a']) for (const value of VALUES) client.publish(topic, value);
    await client.endAsync();
    await eventually(() => expect(logOf(node.hub, 'yard').highWatermark).toBe(100));
    node.clock.skip(8 * DAY_MS);
    await untilStart(node.hub, 100, 'yard');
    await untilListed(node.hub, /held for bridge ..up..: up to 100,/);
  });

  test('that has lost messages is listed across a restart and a connection, until that is dismissed', async () => {
    const limit = '[topics.config]\n"retention.ms" = "7d"\n';
    const unaffected = bridgeTo(1, 'out = ["yard/#"]').replace('"up"', '"idle"');
    const node = await startNode(limit + unaffected + bridgeTo(1, 'out = ["plant/#"]'));
    await publishReadings(node.hub, 'plant/a');
    node.clock.skip(8 * DAY_MS);
    await untilStart(node.hub, 100);
    await node.restart();
    await untilListed(node.hub, /bridge ..up.. may have lost messages/);
    expect(await problemsOf(node.hub)).not.toMatch(/sessions-overtaken|idle.. may have lost/);
    const centre = await startNode();
    await node.restart(limit + bridgeTo(centre.hub.mqttPort, 'out = ["plant/#"]'));
    await reaches(node.hub, { state: 'connected', queued: 0, sent: 0 });
    await eventually(async () => expect(await problemsOf(node.hub)).not.toContain('bridge-overtaken'));
    await untilListed(node.hub, /bridge ..up.. has not forwarded some messages/);
    await command(node.hub, 'bridges dismiss up');
    expect(await problemsOf(node.hub)).not.toContain('bridge-dropping');
  });
});

describe('when space is short', () => {
  const RECORD_BYTES = 300_000;
  const TOPICS = topicToml('a') + topicToml('b') + topicToml('fresh');

  async function holdFour(node: TestHub) {
    const { hub } = node.broker;
    ageByTimestamps(node);
    for (const [topic, days] of [
      ['a', 20],
      ['b', 16],
      ['a', 12],
      ['b', 8],
    ] as const)
      await publishOld(hub, topic, days, RECORD_BYTES);
  }

  async function segmentBytes(directory: string): Promise<number> {
    const names = (await readdir(directory, { recursive: true })).filter((name) => name.endsWith('.log'));
    // A segment can be deleted meanwhile.
    const sizes = await Promise.all(
      names.map((name) =>
        stat(join(directory, name)).then(
          ({ size }) => size,
          () => 0,
        ),
      ),
    );
    return sizes.filter((size) => size >= RECORD_BYTES).length * RECORD_BYTES;
  }

  /** Gives each directory's disk room for this many records, above the reserve and its margin. */
  function limitDisk(directories: readonly string[], records: number) {
    const { freeBytes } = nodeFileSystem;
    const spies = [
      vi.spyOn(nodeFileSystem, 'totalBytes').mockResolvedValue(1024 * MIB),
      vi.spyOn(nodeFileSystem, 'freeBytes').mockImplementation(async (path) => {
        const directory = directories.find((each) => path.startsWith(each));
        if (directory === undefined) return freeBytes(path);
        return 320 * MIB + records * RECORD_BYTES - (await segmentBytes(directory));
      }),
    ];
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore();
    });
  }

  test.each(['the disk', 'retention_size'])('%s gives up the oldest spared records first', async (limit) => {
    const endpoint = await startTarget();
    const size = limit === 'the disk' ? '' : `[storage]\nretention_size = "${5.5 * RECORD_BYTES}B"\n`;
    const { hub, path } = await startNode(size + TOPICS + sinkToml('out', endpoint.url, '["a", "b"]'));
    await holdFour(hub);
    await untilListed(hub, /held for sink ..out..: up to 4,/);
    if (limit === 'the disk') limitDisk([path], 5.5);
    for (let count = 0; count < 3; count++) await publishOld(hub.broker.hub, 'fresh', 0, RECORD_BYTES);
    await untilListed(hub, /had forwarded them: up to 2\./);
    await untilListed(hub, /held for sink ..out..: up to 2,/);
    expect(['a', 'b', 'fresh'].map((topic) => logOf(hub, topic).logStartOffset)).toEqual([1, 1, 0]);
    const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
    expect(metrics).toContain('backlog_given_up_records_total{kind="sink",name="out"} 2\n');
    expect(metrics).toMatch(/backlog_spared_bytes [1-9]/);
    endpoint.answer = () => 200;
    await untilView(hub.broker, 'out', { written: 2, lost: 2 });
    expect(await command(hub, 'sinks dismiss out')).toBe('Records dismissed: 2.\n');
    expect(await problemsOf(hub)).not.toContain('backlog-given-up');
  });

  test.each(['during', 'after'])(
    "a bridge's given-up records are listed until a dismissal %s the outage",
    async (when) => {
      const out = 'out = ["a/#", "b/#"]';
      const node = await startNode(TOPICS + bridgeTo(1, out));
      await holdFour(node.hub);
      await untilListed(node.hub, /held for bridge ..up..: up to 4,/);
      limitDisk([node.path], 2.5);
      await untilListed(node.hub, /had forwarded them: up to 2\./);
      node.clock.skip(8 * DAY_MS);
      await node.restart();
      const dismiss = async () => {
        expect(await command(node.hub, 'status')).toContain('had forwarded them: up to 2.');
        expect(await command(node.hub, 'bridges dismiss up')).toBe('Lost messages dismissed: 2.\n');
        expect(await problemsOf(node.hub)).not.toMatch(/backlog-given-up|bridge-dropping|bridge-overtaken/);
      };
      if (when === 'during') await dismiss();
      const centre = await startNode();
      await node.restart(TOPICS + bridgeTo(centre.hub.mqttPort, out));
      await reaches(node.hub, { state: 'connected', sent: 2, lag: 0 });
      if (when === 'after') await dismiss();
      await node.restart();
      expect(await problemsOf(node.hub)).not.toMatch(/backlog-given-up|bridge-dropping/);
    },
  );

  test('a measurement from before another node has freed space deletes nothing', async () => {
    const endpoint = await startTarget();
    const { hub, path } = await startNode(TOPICS + sinkToml('out', endpoint.url, '["a", "b"]'));
    await holdFour(hub);
    await untilListed(hub, /held for sink ..out..: up to 4,/);
    const giveUp = vi.spyOn(hub.broker.backlogs!, 'giveUp');
    const hasDeleted = new Promise((resolve) =>
      giveUp.mockImplementationOnce(async (shortage) => {
        const finishMeasurement = await new Promise((onStarted) => {
          vi.mocked(nodeFileSystem.totalBytes).mockImplementationOnce(() => new Promise(onStarted));
          vi.mocked(nodeFileSystem.freeBytes).mockResolvedValue(300 * MIB);
          void problemsOf(hub);
        });
        vi.mocked(nodeFileSystem.freeBytes).mockResolvedValue(900 * MIB);
        const missingBytes = () => {
          finishMeasurement(1024 * MIB);
          return shortage.missingBytes();
        };
        const result = await giveUp.call(hub.broker.backlogs, { ...shortage, missingBytes });
        resolve(result);
        return result;
      }),
    );
    limitDisk([path], 3.5);
    expect(await hasDeleted).toBe(false);
  });

  async function startSparingCluster(mode: string, settings: readonly string[] = []) {
    const endpoint = await startTarget();
    const cluster = await startCluster({
      toml: LISTENER + TOPICS + sinkToml('out', endpoint.url, '["a", "b"]'),
      settings: [...SETTINGS, ...settings, ...(mode === 'replicated' ? [] : SHARED_VOLUME_SETTINGS)],
    });
    onTestFinished(() => cluster.stop());
    ageByTimestamps(...cluster.nodes);
    const owner = cluster.node(cluster.node(1).broker.sinks!.ownerOf('out'));
    await eventually(() => expect(owner.broker.sinks!.positions('out')).toHaveLength(2));
    await holdFour(owner);
    await publishOld(owner.broker.hub, 'fresh', 8);
    await untilStart(cluster.leaderOf('fresh'), 1, 'fresh');
    const spared = async () => {
      const views = await Promise.all(cluster.nodes.map(({ broker }) => broker.backlogs!.list()));
      return views.flat().reduce((sum, view) => sum + view.spared, 0);
    };
    await eventually(async () => expect(await spared()).toBe(4));
    const diskOf = ({ nodeId }: TestNode) =>
      join(cluster.directory, mode === 'replicated' ? `node-${nodeId}` : 'volume');
    return { endpoint, cluster, owner, spared, diskOf };
  }

  test.each([
    ['shared-volume', 'the disk'],
    ['replicated', 'the disk'],
    ['replicated', 'retention_size'],
  ])(
    'a %s cluster gives up one segment when %s is short on all nodes, and deletion is slow',
    async (mode, limit) => {
      const size = limit === 'the disk' ? [] : [`storage.retention_size=${4.5 * RECORD_BYTES}B`];
      const { cluster, spared, diskOf } = await startSparingCluster(mode, size);
      const leader = cluster.leaderOf('a');
      // Each step of a deletion spans several retention checks. A follower is slower than its leader.
      const lag = () => sleep(500);
      const { unlink } = nodeFileSystem;
      const slowUnlink = vi.spyOn(nodeFileSystem, 'unlink').mockImplementation(async (path) => {
        if (path.endsWith('.log') && (mode !== 'replicated' || !path.startsWith(diskOf(leader)))) await lag();
        return unlink(path);
      });
      onTestFinished(() => slowUnlink.mockRestore());
      for (const follower of mode === 'replicated' ? cluster.nodes.filter((node) => node !== leader) : []) {
        const log = (logOf(follower, 'a') as HubPartition).log!;
        const deleteRecords = log.deleteRecords.bind(log);
        vi.spyOn(log, 'deleteRecords').mockImplementation((offset) =>
          lag().then(() => deleteRecords(offset)),
        );
      }

      const disks = cluster.nodes.map(diskOf);
      if (limit === 'the disk') limitDisk(disks, 4.5);
      await publishOld(leader.broker.hub, 'fresh', 0, RECORD_BYTES);
      await untilStart(leader, 1, 'a');
      for (const disk of disks)
        await eventually(async () => expect(await segmentBytes(disk)).toBeLessThan(5 * RECORD_BYTES));
      const startOf = (topic: string) => logOf(cluster.leaderOf(topic), topic).logStartOffset;
      expect(['a', 'b', 'fresh'].map(startOf)).toEqual([1, 0, 1]);
      expect(await spared()).toBe(3);
    },
  );

  test.each(['replicated', 'shared-volume'])(
    'a %s cluster spares on every node, and frees space for a node that leads nothing',
    async (mode) => {
      const { endpoint, cluster, owner, spared, diskOf } = await startSparingCluster(mode);
      const leaders = () => ['a', 'b'].map((topic) => cluster.leaderOf(topic));
      const short = cluster.nodes.find((node) => !leaders().includes(node))!;
      limitDisk([diskOf(short)], 3.5);
      await untilListed(short, /had forwarded them: up to 1\./);
      await eventually(async () => expect(await spared()).toBe(3));

      await owner.stop();
      await cluster.settled();
      for (const node of cluster.nodes)
        expect((await problemsOf(node)).match(/had forwarded them: up to 1\./g)).toHaveLength(1);
      endpoint.answer = () => 200;
      await eventually(() =>
        expect(endpoint.records.map(({ topic, offset }) => `${topic}${offset}`).sort()).toEqual([
          'a1',
          'b0',
          'b1',
        ]),
      );
      for (const topic of ['a', 'b']) await untilStart(cluster.leaderOf(topic), 2, topic);
    },
  );
});

test('a cluster spares the messages of a bridge that another node runs', async () => {
  const topics = ['a', 'b', 'c'];
  const cluster = await startCluster({
    toml:
      LISTENER +
      topics.map((name) => topicToml(name)).join('') +
      topicToml('other') +
      bridgeTo(1, 'out = ["a/#", "b/#", "c/#"]'),
    settings: SETTINGS,
  });
  onTestFinished(() => cluster.stop());
  ageByTimestamps(...cluster.nodes);
  const { hub } = cluster.node(1).broker;
  const owner = cluster.node(hub.cluster.coordinatorOf('session', '$bridge/up'));
  await eventually(async () => expect(await owner.broker.messaging!.bridges.backlog('up')).toBeDefined());
  for (const topic of [...topics, 'other']) await publishOld(hub, topic, 8);
  await untilStart(cluster.leaderOf('other'), 1, 'other');
  expect(topics.some((topic) => cluster.leaderOf(topic) !== owner)).toBe(true);
  await eventually(async () => {
    const views = await Promise.all(cluster.nodes.map(({ broker }) => broker.backlogs!.list()));
    expect(views.flat().reduce((sum, view) => sum + view.spared, 0)).toBe(3);
  });
  const problems = () => problemsOf(cluster.nodes.find((node) => node !== owner)!);
  expect(await problems()).not.toContain('bridge-overtaken');
  await cluster.leaderOf('a').broker.hub.topics.partition('a', 0)!.deleteRecords(1);
  await eventually(async () => expect(await problems()).toMatch(/bridge ..up.. may have lost messages/));
});
