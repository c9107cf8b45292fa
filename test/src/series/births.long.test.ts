// Sparkplug births outlive their records.

import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { BirthStore } from '../../../src/features/schemas/decoding/birth-store.ts';
import { BirthTable } from '../../../src/features/schemas/decoding/birth-table.ts';
import { DiskSpace } from '../../../storage/files/disk-space.ts';
import { LogStore } from '../../../storage/log-store.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { mqttJsOn } from '../../helpers/mqtt-clients.ts';
import { INT32, sparkplug } from '../../helpers/sparkplug.ts';
import { eventually } from '../../helpers/wait.ts';
import { succeed } from '../backup/points/fixture.ts';
import { appendReadings, HOUR, hubToml, openSeriesHub, T0 } from './fixture.ts';

const TOPIC = 'spBv1.0';
const birth = (hour, name = 'Temp') => ({
  topic: `${TOPIC}/g/NBIRTH/n`,
  timeMs: T0 + hour * HOUR,
  value: sparkplug({ name, alias: 1, type: INT32, value: hour }),
});
const data = (hour) => ({
  topic: `${TOPIC}/g/NDATA/n`,
  timeMs: T0 + hour * HOUR,
  value: sparkplug({ alias: 1, value: -18 }),
});

async function readings(url, prefix = '') {
  const { series, partialReason } = await (
    await fetch(`${url}/api/v1/series?filter=${prefix}${TOPIC}/g/NDATA/n&field=*&from=${T0}&step=1h`)
  ).json();
  return (
    partialReason ?? series.map(({ field, points }) => `${field}=${points.map(({ last }) => last)}`).join(' ')
  );
}

async function open(config = {}) {
  const directory = temporaryDirectory();
  const opens = vi.spyOn(LogStore.prototype, 'openPartition');
  const clock = new SkippingClock();
  let running = await openSeriesHub(hubToml(), clock, directory.path);
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await running.stop().then(directory.remove);
  });
  await running.createTopic(TOPIC, 1, config);
  return {
    path: directory.path,
    clock,
    hub: () => running.hub,
    problems: async () => (await running.call('/api/v1/problems')).text,
    url: () => running.url,
    mqttPort: () => running.port('mqtt'),
    topics: () => running.hub.topics,
    log: (partition = 0) => running.hub.topics.partition(TOPIC, partition),
    query: () => readings(running.url),
    disk: () => opens.mock.contexts.at(-1).context.disk,
    maintain: () => opens.mock.contexts.at(-1).maintain(),
    async restart(whileStopped = async () => {}, toml = hubToml()) {
      await running.stop().then(whileStopped);
      running = await openSeriesHub(toml, clock, directory.path);
    },
    async storedOffsets() {
      const lines = (await running.call('/api/v1/topics/__mqtt_births/records?from=earliest')).text
        .trim()
        .split('\n');
      const records = new Map(
        lines
          .slice(0, -1)
          .map((line) => JSON.parse(line))
          .map(({ key, value }) => [key, value]),
      );
      return [...records].flatMap(([key, value]) => (value && JSON.parse(key)[3]) ?? []);
    },
  };
}

it('names metrics after retention, added partitions, a restart and a restore', async () => {
  const { log, topics, query, restart, maintain, path, url } = await open();
  await appendReadings(log(), [birth(-1000)]);
  await restart();
  await topics().addPartitions(TOPIC, 7);
  await appendReadings(log(3), [data(1)]);
  await topics().alterConfig(TOPIC, [{ name: 'retention.bytes', operation: 'set', value: '1' }]);
  await appendReadings(log(), [{ ...data(0), topic: 'other' }]);
  await maintain();
  expect(log().logStartOffset).toBe(1);
  await topics().alterConfig(TOPIC, [], { others: 'reset' });
  await restart();
  expect(await query()).toBe('values.Temp=-18');
  await succeed(`backup ${join(path, 'archive')} --admin ${url()}`);
  await restart(() => succeed('restore archive restored', path), hubToml().replace('"data"', '"restored"'));
  expect(await query()).toBe('values.Temp=-18');
});

it('guards the births below a prefix from the first publish on, also after a restart', async () => {
  const { hub, url, mqttPort, topics, restart } = await open();
  const prefixed = ({ topic, ...rest }) => ({ ...rest, topic: `site/7/${topic}` });
  const device = await mqttJsOn(mqttPort(), 5);
  await device.publishAsync(prefixed(birth(0)).topic, birth(0).value, { qos: 1 });
  await device.endAsync();
  await eventually(() => expect(topics().partition('__mqtt_births', 0)?.highWatermark).toBe(1));
  await restart();
  for (const log of hub().topics.get('site').partitions) await log.deleteRecords(log.highWatermark);
  await appendReadings(topics().partition('site', 0), [{ ...prefixed(data(0)), timeMs: Date.now() }]);
  expect(await readings(url(), 'site/7/')).toBe('values.Temp=-18');
});

it('scans again where 0.11.0 has skipped the births below a prefix', async () => {
  const { hub, url, log, restart } = await open();
  const records = [birth(0), data(1)].map((record) => ({ ...record, topic: `${TOPIC}/x/${record.topic}` }));
  await appendReadings(log(), records);
  const progress = { offset: 2, leaderEpoch: log().leaderEpoch };
  const table = new BirthTable(hub(), { onBirth() {}, onProgress() {} });
  await table.write([[['progress', log().topicId, 0], progress]]);
  await restart();
  expect(await readings(url(), `${TOPIC}/x/`)).toBe('values.Temp=0,-18');
});

it('finds a birth behind 70 MiB of other messages', async () => {
  const { log, query } = await open();
  const filler = { topic: 'other', timeMs: T0, value: Buffer.alloc(1_000_000) };
  await Promise.all(
    [birth(-24), ...Array(74).fill(filler), data(1)].map((record) => appendReadings(log(), [record])),
  );
  expect(await query()).toBe('values.Temp=-18');
});

it('stores a repeated birth once, and for as long as its data', async () => {
  const { log, topics, query, storedOffsets } = await open();
  await appendReadings(log(), [birth(0), birth(1), data(2), birth(3, 'Level'), data(4)]);
  await log().deleteRecords(2);
  expect([await query(), await storedOffsets()]).toEqual(['values.Level=3,-18 values.Temp=-18', [0, 3]]);
  for (const offset of [4, 5]) await log().deleteRecords(offset);
  await appendReadings(log(), [data(5)]);
  expect([await query(), await storedOffsets()]).toEqual(['values.Level=-18', [3]]);
  await topics().delete(TOPIC);
  await topics().ensure(TOPIC);
  await appendReadings(log(), [data(6)]);
  expect(await query()).toBe('birth');
  await eventually(async () => expect(await storedOffsets()).toEqual([]));
});

it('keeps the records until their births are stored', async () => {
  const { log, query } = await open();
  await appendReadings(log(), [birth(0), data(1)]);
  vi.spyOn(BirthTable.prototype, 'append').mockResolvedValueOnce('disk full');
  expect(await log().deleteRecords(1)).toMatchObject({ refused: 'storage' });
  expect(await log().deleteRecords(1)).toEqual({ logStartOffset: 1 });
  expect(await query()).toBe('values.Temp=-18');
});

it('lets records be removed below the disk reserve, and without new births on a full disk', async () => {
  const { log, query, disk } = await open();
  for (const record of [birth(0), data(1), data(2)]) await appendReadings(log(), [record]);
  const measure = vi.spyOn(DiskSpace.prototype, 'measure').mockResolvedValue(disk().reserveBytes * 0.9);
  await disk().open();
  expect(await log().deleteRecords(1)).toEqual({ logStartOffset: 1 });
  measure.mockRestore();
  await disk().open();
  await appendReadings(log(), [data(3), data(4)]);
  vi.spyOn(BirthTable.prototype, 'append').mockResolvedValue('disk full');
  expect(await log().deleteRecords(4)).toEqual({ logStartOffset: 4 });
  expect(await query()).toBe('values.Temp=-18');
});

it.each([
  ['writes fail', HOUR, [0, 1]],
  ['reads fail', HOUR, []],
  ['the disk is full', 60_000, [0, 1]],
])('delays a removal for a limited time if %s, and then flags the data', async (cause, holdMs, offsets) => {
  const { log, query, clock, problems, storedOffsets, restart } = await open();
  await appendReadings(log(), [birth(0)]);
  await log().deleteRecords(1);
  for (const record of [birth(1, 'Level'), data(2)]) await appendReadings(log(), [record]);
  if (cause === 'reads fail')
    vi.spyOn(log(), 'read').mockResolvedValue({ refused: 'storage', message: 'EIO' });
  else vi.spyOn(BirthTable.prototype, 'append').mockResolvedValue('failed');
  if (cause === 'the disk is full') vi.spyOn(DiskSpace.prototype, 'isScarce', 'get').mockReturnValue(true);
  for (let half = 0; half < 2; half++) {
    expect(await log().deleteRecords(2)).toMatchObject({ refused: 'storage' });
    expect(await problems()).toContain('sparkplug-births-failing');
    clock.skip(holdMs / 2);
  }
  expect(await log().deleteRecords(2)).toEqual({ logStartOffset: 2 });
  vi.restoreAllMocks();
  await eventually(async () => {
    clock.skip(30_000);
    expect(await problems()).not.toContain('sparkplug-births-failing');
    expect(await storedOffsets()).toEqual(offsets);
  });
  expect(await problems()).toContain('sparkplug-births-lost');
  await restart();
  expect(await query()).toBe('birth');
});

it('limits the size of the stored births, and keeps those of other devices', async () => {
  const { log, hub, query, problems, restart } = await open();
  await appendReadings(log(), [birth(0)]);
  for (const name of ['small', 'x'.repeat(1_000_000)])
    for (const device of [1, 2, 3]) {
      await appendReadings(log(), [{ ...birth(0, name), topic: `${TOPIC}/g/DBIRTH/n/${device}` }]);
      if (device === 3) await restart();
      const budget = vi.spyOn(hub().memory.buffers, 'bytesMax', 'get').mockReturnValue(1_000_000);
      expect((await log().deleteRecords(log().highWatermark)).refused).toBeUndefined();
      budget.mockRestore();
    }
  expect(Math.floor(hub().topics.partition('__mqtt_births', 0).byteSize / 1_333_333)).toBe(1);
  expect(await problems()).toContain('sparkplug-births-lost');
  await appendReadings(log(), [data(1)]);
  expect(await query()).toBe('values.Temp=-18');
});

it('removes the records of other topics without reading them or the births', async () => {
  const { topics } = await open();
  const [log] = (await topics().ensure('plant')).partitions;
  await appendReadings(log, [{ topic: 'plant/1', timeMs: T0, value: '1' }]);
  const spies = [vi.spyOn(log, 'read'), vi.spyOn(BirthTable.prototype, 'sync')];
  expect(await log.deleteRecords(1)).toEqual({ logStartOffset: 1 });
  for (const spy of spies) expect(spy).not.toHaveBeenCalled();
});

it('keeps a birth that compaction removes, and the history within the compaction lag', async () => {
  const config = {
    'cleanup.policy': 'compact',
    'min.cleanable.dirty.ratio': '0',
    'min.compaction.lag.ms': `${168 * HOUR}`,
  };
  const { log, topics, query, restart, maintain } = await open(config);
  await appendReadings(log(), [birth(0), data(1), data(2), birth(3, 'Level')]);
  await restart();
  await appendReadings(log(), [birth(4, 'Level')]);
  await maintain();
  expect(await query()).toBe('values.Level=3,4 values.Temp=0,-18,-18');
  await topics().alterConfig(TOPIC, [{ name: 'min.compaction.lag.ms', operation: 'set', value: '0' }]);
  await maintain();
  await restart();
  expect(await query()).toBe('values.Level=3,4 values.Temp=-18');
});

it('forgets a stored birth that a truncation has removed', async () => {
  const { log, query, restart, path } = await open();
  for (const record of [birth(0), data(1), birth(2, 'Lost'), data(3)]) await appendReadings(log(), [record]);
  await log().deleteRecords(1);
  await restart(() => succeed(`log truncate data ${TOPIC}:0 --at 2`, path));
  await appendReadings(log(), [data(4), birth(5, 'New'), data(6)]);
  expect(await query()).toBe('values.New=5,-18 values.Temp=-18,-18');
});

it('names metrics on every node of a cluster, whichever node removed the birth', async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());
  await cluster
    .node(1)
    .broker.hub.topics.create({ name: TOPIC, partitions: 3, replicationFactor: 3, config: {} });
  await cluster.settled();
  for (const index of [0, 1, 2]) {
    const log = cluster.leaderOf(TOPIC, index).broker.hub.topics.partition(TOPIC, index);
    await appendReadings(log, [birth(2 * index, `m${index}`), data(2 * index + 1)]);
    expect(await log.deleteRecords(1)).toEqual({ logStartOffset: 1 });
  }
  await cluster.leaderOf('__mqtt_births').stop();
  for (const { adminUrl } of cluster.nodes)
    await eventually(async () =>
      expect(await readings(adminUrl)).toBe('values.m0=-18 values.m1=-18 values.m2=-18'),
    );
});

it('lets followers remove what their leader has removed while the births are unavailable', async () => {
  const cluster = await startCluster();
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await cluster.stop();
  });
  await cluster
    .node(1)
    .broker.hub.topics.create({ name: TOPIC, partitions: 1, replicationFactor: 3, config: {} });
  await cluster.settled();
  const log = cluster.leaderOf(TOPIC).broker.hub.topics.partition(TOPIC, 0);
  await appendReadings(log, [birth(0), data(1)]);
  const { load } = BirthStore.prototype;
  const loads = vi.spyOn(BirthStore.prototype, 'load').mockImplementation(function () {
    // The leader's guard runs first.
    return this === loads.mock.contexts[0] ? load.call(this) : Promise.reject(new Error('unavailable'));
  });
  const guards = vi.spyOn(BirthStore.prototype, 'beforeRemoval');
  expect(await log.deleteRecords(1)).toEqual({ logStartOffset: 1 });
  await eventually(async () =>
    expect(guards.mock.settledResults.map(({ value }) => value)).toEqual([1, 1, 1]),
  );
  loads.mockRestore();
  for (const { adminUrl } of cluster.nodes) expect(await readings(adminUrl)).toBe('values.Temp=-18');
});
