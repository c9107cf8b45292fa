// Compression in a cluster.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { until } from '../helpers/wait.ts';
import type { HubNode } from './harness/hub-node.ts';
import { LONG_LEASES, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

const TOPIC = 'readings';
const VALUES = Array.from({ length: 2000 }, (_, index) => `reading ${index}`.padEnd(100));
const TOML =
  '[storage]\ncheck_interval = "100ms"\nscrub_interval = "1s"\n[topics.config]\n"retention.ms" = -1\n"segment.bytes" = 200000\n';

async function withKafka<Result>(port: number, use: (kafka: RawKafka) => Promise<Result>): Promise<Result> {
  const kafka = await RawKafka.connect(port);
  return use(kafka).finally(() => kafka.close());
}

async function produce(kafka: RawKafka): Promise<void> {
  for (let start = 0; start < VALUES.length; start += 100) {
    const records = VALUES.slice(start, start + 100).map((value) => ({
      key: null,
      value: Buffer.from(value),
      headers: [],
    }));
    expect((await kafka.produce(TOPIC, 0, recordBatch(records))).error).toBe(0);
  }
}

const fetchValues = async (kafka: RawKafka) =>
  (await kafka.fetchAll(TOPIC, 0)).map(({ value }) => `${value}`);

function firstSegment(dataDirectory: string): string {
  const directory = join(dataDirectory, 'topics', TOPIC, '0');
  return join(
    directory,
    readdirSync(directory)
      .filter((name) => name.endsWith('.log'))
      .sort()[0]!,
  );
}

async function leaderOf({ hubs }: ProcessCluster, asked = hubs[0]!): Promise<HubNode> {
  const { items } = await asked.request<{ items: { leader: number }[] }>(
    'GET',
    `/api/v1/cluster/partitions?search=${TOPIC}`,
  );
  return hubs[items[0]!.leader - 1]!;
}

async function compressedBytes(hub: HubNode): Promise<number> {
  const topic = await hub.request<{ bytes: number; uncompressedBytes: number }>(
    'GET',
    `/api/v1/topics/${TOPIC}`,
  );
  return topic.uncompressedBytes - topic.bytes;
}

test.each([
  { mode: 'replicated', isSharedVolume: false },
  { mode: 'shared-volume', isSharedVolume: true },
])(
  'a $mode cluster compresses, and then survives a lost node',
  async ({ isSharedVolume }) => {
    const toml = TOML.replace('scrub_interval = "1s"\n', '');
    const cluster = await ProcessCluster.start({
      etcdMembers: 1,
      cluster: LONG_LEASES,
      toml,
      isSharedVolume,
    });
    onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
    await cluster.createTopic(TOPIC, 1);
    await cluster.recover();
    // A new leader's high watermark is behind until its followers have reported.
    const awaitServed = (values: readonly string[]) =>
      until('the leader serves every record', async () =>
        expect(await withKafka((await leaderOf(cluster)).port('kafka'), fetchValues)).toEqual(values),
      );
    await awaitServed([]);
    await withKafka((await leaderOf(cluster)).port('kafka'), produce);
    // A restart closes the segment.
    await Promise.all(cluster.hubs.map((hub) => hub.stop('SIGTERM')));
    await settleLeaders(cluster);
    await awaitServed(VALUES);
    const leader = await leaderOf(cluster);
    // Each replica compresses on its own schedule.
    await until('the leader has compressed', async () => {
      for (const hub of [cluster.hubs[0]!, leader])
        expect(await compressedBytes(hub)).toBeGreaterThan(200_000);
    });
    await (isSharedVolume ? leader.stop('SIGTERM') : leader.stop('SIGTERM').then(() => leader.wipe()));
    await cluster.recover();
    await awaitServed(VALUES);
  },
  600_000,
);

test('the scrubber repairs a damaged block from another replica', async () => {
  const cluster = await ProcessCluster.start({ etcdMembers: 1, cluster: LONG_LEASES, toml: TOML });
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  await cluster.createTopic(TOPIC, 1);
  await cluster.recover();
  await until('the leader serves', async () =>
    withKafka((await leaderOf(cluster)).port('kafka'), fetchValues),
  );
  await withKafka((await leaderOf(cluster)).port('kafka'), produce);
  const paths = cluster.hubs.map(({ dataDirectory }) => firstSegment(dataDirectory));
  await until('every replica has compressed', () =>
    expect(paths.map((path) => readFileSync(path, 'latin1').slice(8, 11))).toEqual(['PLZ', 'PLZ', 'PLZ']),
  );
  // The header and its copy hold the replica's own modification time.
  const blocksOf = (path: string) => readFileSync(path).subarray(48, -40);
  const bytes = readFileSync(paths[2]!);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(paths[2]!, bytes, { flag: 'r+' });
  await until('the block is repaired', () =>
    expect(blocksOf(paths[2]!).equals(blocksOf(paths[0]!))).toBe(true),
  );
});

test('a node keeps every record when it leads again with a new disk, and with an emptied segment', async () => {
  // The limit holds the records only once they are compressed.
  const toml = `${TOML.replace('200000', '50000')}"retention.bytes" = 100000\n`;
  const cluster = await ProcessCluster.start({ etcdMembers: 1, cluster: LONG_LEASES, toml });
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  await cluster.createTopic(TOPIC, 1);
  await settleLeaders(cluster);
  const hub = await leaderOf(cluster);
  await until('the leader serves', async () =>
    expect(await withKafka(hub.port('kafka'), fetchValues)).toEqual([]),
  );
  await withKafka(hub.port('kafka'), produce);
  for (const lose of [() => hub.wipe(), () => writeFileSync(firstSegment(hub.dataDirectory), '')]) {
    await hub.stop('SIGTERM');
    await lose();
    await settleLeaders(cluster);
    await until('the node leads with a compressed copy of every record', async () => {
      expect(await leaderOf(cluster)).toBe(hub);
      expect(await compressedBytes(hub)).toBeGreaterThan(150_000);
      expect(await withKafka(hub.port('kafka'), fetchValues)).toEqual(VALUES);
    });
  }
  for (const { dataDirectory } of cluster.hubs) expect(firstSegment(dataDirectory)).toMatch(/-0{20}\.log$/);
});
