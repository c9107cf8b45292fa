// A record's age counts from its arrival, and whatever is kept beyond its retention goes first when the disk is full.
import { readdir, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { HubPartition } from '../../src/hub/partition.ts';
import { nodeFileSystem, openMetaStore } from '../../storage/index.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { SHARED_VOLUME_SETTINGS, startCluster } from '../helpers/cluster.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { runLog } from '../helpers/inspect.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { StallFreeClock } from '../helpers/stall-free-clock.ts';
import { eventually } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { LISTENER } from './bridge-fixture.ts';

const DAY_MS = 86_400_000;
const MIB = 2 ** 20;
const SETTINGS = ['storage.check_interval=100ms', 'storage.compression=none'];

const partitionOf = ({ broker }: TestHub, topic: string) => broker.hub.topics.partition(topic, 0)!;
const logOf = (hub: TestHub, topic: string) => (partitionOf(hub, topic) as HubPartition).log!;
const startOf = (hub: TestHub, topic: string) => partitionOf(hub, topic).logStartOffset;
const untilStart = (hub: TestHub, topic: string, offset: number) =>
  eventually(() => expect(startOf(hub, topic)).toBe(offset));
const command = ({ adminUrl }: TestHub, line: string) =>
  captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } });
const excessOf = async ({ adminUrl }: TestHub, topic: string, ms: number) =>
  (await (await fetch(`${adminUrl}/api/v1/topics/${topic}/retention-preview?ms=${ms}`)).json()).excessRecords;
const topicToml = (name: string, config = '') =>
  `[[topic]]\nname = "${name}"\nconfig = { "segment.bytes" = 1024, "segment.ms" = 100${config} }\n`;

/** Each record gets a segment of its own. */
async function produce(hub: TestHub, topic: string, count: number, ageMs = 0, bytes = 1000) {
  const producer = kafkajsOn(hub.kafkaPort).producer();
  await producer.connect();
  const message = { value: Buffer.alloc(bytes, 'x'), timestamp: `${hub.broker.hub.clock.now() - ageMs}` };
  for (let index = 0; index < count; index++) await producer.send({ topic, messages: [message] });
  await producer.disconnect();
}

/** Closes the active segment, and runs a retention check. */
async function check(hub: TestHub, topic: string) {
  await logOf(hub, topic).sealActiveSegment();
  await logOf(hub, topic).maintain();
}

async function startNode(toml: string) {
  const { path, remove } = temporaryDirectory();
  const clock = new SkippingClock();
  const start = () => startHub(path, toml, { clock }, [...SETTINGS, 'topics.state_partitions=1']);
  const node = {
    path,
    clock,
    hub: await start(),
    async restart(whileStopped: () => unknown = () => {}) {
      await node.hub.stop();
      await whileStopped();
      node.hub = await start();
    },
  };
  onTestFinished(() => node.hub.stop().finally(remove));
  return node;
}

/** Its wall clock moves without expiring a lease. */
class ShiftedClock extends StallFreeClock {
  shiftMs = 0;

  override now(): number {
    return super.now() + this.shiftMs;
  }
}

async function startShiftedCluster(toml: string, settings: readonly string[] = []) {
  const clock = new ShiftedClock();
  const cluster = await startCluster({ toml: LISTENER + toml, settings: [...SETTINGS, ...settings], clock });
  onTestFinished(() => cluster.stop().finally(() => clock.stop()));
  return { cluster, clock };
}

describe('month-old history from a Kafka producer', () => {
  test('stays for the retention from its arrival, across a restart', async () => {
    const node = await startNode(topicToml('history'));
    await produce(node.hub, 'history', 3, 30 * DAY_MS);
    node.clock.skip(3 * DAY_MS);
    await produce(node.hub, 'history', 2, 40 * DAY_MS);
    await node.restart();
    await check(node.hub, 'history');
    expect(startOf(node.hub, 'history')).toBe(0);
    const previews = [7, 2, 0].map((days) => excessOf(node.hub, 'history', days * DAY_MS));
    expect(await Promise.all(previews)).toEqual([0, 3, 5]);
    node.clock.skip(4.1 * DAY_MS);
    await check(node.hub, 'history');
    expect(startOf(node.hub, 'history')).toBe(3);
  });

  test('stays when the metadata is rebuilt', async () => {
    const node = await startNode(topicToml('history', ', "retention.ms" = "7d"'));
    await produce(node.hub, 'history', 3, 30 * DAY_MS);
    await node.restart(async () => {
      const { dataDirectory } = node.hub.broker.hub.settings;
      await rm(join(dataDirectory, 'meta'), { recursive: true });
      expect(await runLog(['rebuild-meta', dataDirectory], node.path)).toMatchObject({ exitCode: 0 });
    });
    await check(node.hub, 'history');
    expect(logOf(node.hub, 'history').config.retentionMs).toBe(7 * DAY_MS);
    expect(startOf(node.hub, 'history')).toBe(0);
  });

  test('ages from its arrival above the cutoff that the metadata stores', async () => {
    const node = await startNode('');
    const fixture = await readFile(new URL('../fixtures/retention-cutoff-1.json', import.meta.url), 'utf8');
    await node.restart(async () => {
      const store = await openMetaStore(join(node.hub.broker.hub.settings.dataDirectory, 'meta'));
      await store.transact({
        put: Object.entries(JSON.parse(fixture)).map(([key, value]) => ({ key, value })),
      });
      await store.close();
    });
    const { arrivals, retentionCutoff } = node.hub.broker.hub;
    expect(arrivals.timeOf(retentionCutoff.stamp)).toBe(1_790_000_000_000);
  });

  test('keeps its age if an earlier release stored it, even through merges with new history', async () => {
    const toml = topicToml('history', ', "retention.ms" = "50d"').replace('1024', '1048576');
    const node = await startNode(toml);
    const produceSegments = async () => {
      for (let count = 0; count < 5; count++) {
        await produce(node.hub, 'history', 1, 30 * DAY_MS);
        await check(node.hub, 'history');
      }
    };
    await produceSegments();
    await node.restart(async () => {
      const store = await openMetaStore(join(node.hub.broker.hub.settings.dataDirectory, 'meta'));
      await store.transact({ delete: ['retention/cutoff'] });
      await store.close();
    });
    await produceSegments();
    await eventually(() => expect(logOf(node.hub, 'history').segmentCount).toBeLessThan(8));
    await node.restart();
    const previews = [40, 20].map((days) => excessOf(node.hub, 'history', days * DAY_MS));
    expect(await Promise.all(previews)).toEqual([0, 5]);
    node.clock.skip(21 * DAY_MS);
    await check(node.hub, 'history');
    expect(startOf(node.hub, 'history')).toBe(5);
  });

  test('has the same age on a later replica, which gives it no new period', async () => {
    const { cluster, clock } = await startShiftedCluster('');
    const { hub } = cluster.node(1).broker;
    const config = { 'retention.ms': '50000' };
    await hub.topics.create({ name: 't', partitions: 1, replicationFactor: 1, assignments: [[1]], config });
    await cluster.settled();
    await produce(cluster.node(1), 't', 2, 30 * DAY_MS);
    await check(cluster.node(1), 't');
    // Steps below a minute are no jumps.
    clock.shiftMs += 30_000;
    await hub.cluster.multiNode!.operations.move([{ topic: 't', partition: 0, replicas: [2] }]);
    await eventually(() => expect(partitionOf(cluster.node(2), 't').isLeader).toBe(true));
    await check(cluster.node(2), 't');
    expect(startOf(cluster.node(2), 't')).toBe(0);
    const previews = [50_000, 20_000].map((ms) => excessOf(cluster.node(3), 't', ms));
    expect(await Promise.all(previews)).toEqual([0, 2]);
    expect(new Set(cluster.nodes.map(({ broker }) => broker.hub.retentionCutoff.stamp)).size).toBe(1);
    clock.shiftMs += 25_000;
    await check(cluster.node(2), 't');
    await untilStart(cluster.node(2), 't', 2);
  });
});

test('a retention can be in years of 365 days, but not in months', async () => {
  const { hub } = await startNode(topicToml('declared', ', "retention.ms" = "5y"'));
  await command(hub, 'topics create created --config retention.ms=5y');
  for (const topic of ['declared', 'created'])
    expect(logOf(hub, topic).config.retentionMs).toBe(1825 * DAY_MS);
  expect((await command(hub, 'topics alter created --config retention.ms=6M')).err).toContain('such as');
  expect(logOf(hub, 'created').config.retentionMs).toBe(1825 * DAY_MS);
});

describe('after 30 days off', () => {
  const RECORD_BYTES = 300_000;
  const TOPICS = topicToml('a') + topicToml('b') + topicToml('kept', ', "retention.ms" = "90d"');
  const NAMES = ['a', 'b', 'kept'];

  async function fill(hub: TestHub) {
    for (const topic of ['kept', 'a', 'b', 'a', 'b']) await produce(hub, topic, 1, 0, RECORD_BYTES);
  }

  /** Gives each directory's disk this much free space, plus that of the records deleted from it. */
  function limitDisk(directories: readonly string[], bytes: number) {
    const { freeBytes } = nodeFileSystem;
    const sizeOf = (path: string) =>
      stat(path).then(
        ({ size }) => size,
        () => 0,
      );
    const spies = [
      vi.spyOn(nodeFileSystem, 'totalBytes').mockResolvedValue(10 * RECORD_BYTES),
      vi.spyOn(nodeFileSystem, 'freeBytes').mockImplementation(async (path) => {
        const directory = directories.find((each) => path.startsWith(each));
        if (directory === undefined) return freeBytes(path);
        const names = (await readdir(directory, { recursive: true })).filter((name) => name.endsWith('.log'));
        const sizes = await Promise.all(names.map((name) => sizeOf(join(directory, name))));
        return bytes + (5 - sizes.filter((size) => size >= RECORD_BYTES).length) * RECORD_BYTES;
      }),
    ];
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore();
    });
  }

  const RESERVE = 'storage.disk_reserve_size=4MiB';
  /** Writes resume, with the margin, once three records are gone. */
  const FULL_BYTES = 4 * MIB - 1.5 * RECORD_BYTES;

  test('a full disk deletes the oldest expired records, as far as it needs room', async () => {
    const node = await startNode(`[storage]\ndisk_reserve_size = "4MiB"\n${TOPICS}`);
    await fill(node.hub);
    await node.restart(() => {
      node.clock.skewMs = 30 * DAY_MS;
      limitDisk([node.path], FULL_BYTES);
    });
    await eventually(() => expect(NAMES.map((topic) => startOf(node.hub, topic))).toEqual([2, 1, 0]));
    await produce(node.hub, 'kept', 1);
    for (const topic of NAMES) await check(node.hub, topic);
    expect(NAMES.map((topic) => startOf(node.hub, topic))).toEqual([2, 1, 0]);
    expect(node.hub.logged.filter((line) => line.includes('log.expired-for-space'))).toHaveLength(2);
  });

  test('a clock that is wrongly ahead deletes nothing while there is room, and no size limit follows it', async () => {
    const node = await startNode(`[storage]\nretention_size = "${5.5 * RECORD_BYTES}B"\n${TOPICS}`);
    await fill(node.hub);
    await node.restart(() => {
      node.clock.skewMs = 30 * DAY_MS;
    });
    // The jump settles after an hour.
    for (const waitMs of [0, 2 * 3_600_000]) {
      node.clock.skip(waitMs);
      for (const topic of NAMES) await check(node.hub, topic);
      expect(NAMES.map((topic) => startOf(node.hub, topic))).toEqual([0, 0, 0]);
    }
    expect((await command(node.hub, 'status')).out).not.toContain('past their retention');
    await produce(node.hub, 'kept', 1, 0, 1.2 * RECORD_BYTES);
    await untilStart(node.hub, 'kept', 1);
    expect(['a', 'b'].map((topic) => startOf(node.hub, topic))).toEqual([0, 0]);
  });

  test.each(['replicated', 'shared-volume'])('a %s cluster frees space for one full disk', async (mode) => {
    const isShared = mode === 'shared-volume';
    const { cluster, clock } = await startShiftedCluster(TOPICS, [
      RESERVE,
      ...(isShared ? SHARED_VOLUME_SETTINGS : []),
    ]);
    await fill(cluster.node(1));
    for (const node of cluster.nodes) await node.stop();
    clock.shiftMs = 30 * DAY_MS;
    await Promise.all([1, 2, 3].map((nodeId) => cluster.start(nodeId)));
    await cluster.settled();
    const starts = () => NAMES.map((topic) => startOf(cluster.leaderOf(topic), topic));
    for (const topic of NAMES) await check(cluster.leaderOf(topic), topic);
    expect(starts()).toEqual([0, 0, 0]);
    limitDisk([join(cluster.directory, isShared ? 'volume' : 'node-3')], FULL_BYTES);
    await eventually(() => expect(starts()).toEqual([2, 1, 0]));
    await produce(cluster.node(1), 'kept', 1);
    expect(starts()).toEqual([2, 1, 0]);
  });
});

describe.each(['one node', 'a cluster'])('deleting a topic on %s', (mode) => {
  test('counts its retained messages, which stay until they are cleared', async () => {
    const declared = '[[topic]]\nname = "declared"\n';
    const node = mode === 'one node' ? await startNode(declared) : undefined;
    const cluster = node ? undefined : (await startShiftedCluster(declared)).cluster;
    const hub = () => node?.hub ?? cluster!.node(2);
    const client = await mqttJsOn((node?.hub ?? cluster!.node(1)).mqttPort, 5);
    for (const topic of ['door/1', 'door/2', 'gate/1', 'declared/1'])
      await client.publishAsync(topic, 'open', { qos: 1, retain: true });
    await client.publishAsync('plain/1', 'open', { qos: 1 });
    await client.endAsync();
    const retained = async () => (await command(hub(), 'retained list')).out.match(/^\w+\/\d/gm);

    expect(await command(hub(), 'topics delete plain')).toMatchObject({
      out: 'Deleted topic plain.\n',
      err: '',
    });
    expect((await command(hub(), 'topics delete declared --clear-retained')).err).toContain('is declared');
    const { out } = await command(hub(), 'topics delete door');
    expect(out).toContain('Retained messages that new subscribers still receive: 2.');
    await node?.restart();
    expect(await retained()).toEqual(['declared/1', 'door/1', 'door/2', 'gate/1']);
    expect((await command(hub(), 'topics delete gate --clear-retained')).out).toContain('cleared: 1.');
    expect(await retained()).toEqual(['declared/1', 'door/1', 'door/2']);
    const clearing = /run: polylog (.*)/.exec(out)![1]!.replaceAll("'", '');
    expect((await command(hub(), clearing.replace('clear', 'list'))).out.match(/^\w+\//gm)).toHaveLength(2);
    expect((await command(hub(), clearing)).out).toBe('2 cleared\n');
    expect(await retained()).toEqual(['declared/1']);
  });
});
