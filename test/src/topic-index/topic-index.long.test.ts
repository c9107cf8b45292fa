import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { IndexFilter } from '../../../src/topic-index/filter.ts';
import { manifestName } from '../../../src/topic-index/partition-index.ts';
import { databaseOf, RowStore } from '../../../src/topic-index/row-store.ts';
import { QUIET_BUDGET_MS } from '../../../storage/base/work-scheduler.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { eventually } from '../../helpers/wait.ts';
import { mostPerTurn, useWorkClock } from '../../helpers/work-turns.ts';
import {
  copyAsIfKilled,
  createPartition,
  createTopic,
  openTestHub,
  temporaryDirectory,
} from '../hub/hub-fixture.ts';
import {
  candidates,
  fleet,
  indexMetric,
  type Message,
  matches,
  recordsOf,
  type Search,
  write,
} from './index-fixture.ts';

const DEVICE = ['site/d7/#'];
const RULE = {
  qos: 1,
  retain: 'store',
  direction: 'both',
  isolation: 'read_committed',
  replay: true,
} as const;

async function open(directory = temporaryDirectory(), config = {}) {
  // With real deadlines, a stop on a slow disk would discard the open spans.
  const clock = { ...SYSTEM_CLOCK, realTime: new TestClock() };
  const opened = await openTestHub(directory, {
    clock,
    topics: { config: { 'retention.ms': '-1', ...config } },
  });
  const { hub } = opened;
  const partition = hub.topics.partition('site', 0) ?? (await createPartition(hub, 'site'));
  return {
    ...opened,
    directory,
    partition,
    database: join(directory, 'topic-index'),
    find: (filters = DEVICE, search?: Search) => candidates(hub, partition, filters, search),
    metric: (name: string) => indexMetric(hub, name),
  };
}

/** A stopped hub whose index covers the messages. */
async function indexed(messages: Message[], directory?: string, config = {}) {
  const site = await open(directory, config);
  await write(site.partition, messages);
  await site.find();
  await site.close();
  return site;
}

async function indexWithoutSecondSegment(directory: string, config = {}) {
  const logs = join(directory, 'topics/site/0');
  const names = readdirSync(logs).filter((name) => name.endsWith('.log'));
  const segment = join(logs, names.sort()[1]!);
  renameSync(segment, join(directory, 'aside'));
  await indexed([], directory, config);
  renameSync(join(directory, 'aside'), segment);
}

async function withLevel<Result>(path: string, use: (level: ClassicLevel) => Promise<Result>) {
  const level = new ClassicLevel(path);
  return use(level).finally(() => level.close());
}

const keysOf = (path: string) => withLevel(path, (level) => level.keys().all());

it('finds the requests for receipts in open and stored spans', async () => {
  const messages = fleet(600, 10).map((message, at) => ({ ...message, asks: at % 7 === 0 }));
  let site = await open();
  await write(site.partition, messages, {}, 500);
  for (const isStored of [false, true]) {
    if (isStored) site = await site.close().then(() => open(site.directory));
    for (const filters of [DEVICE, ['site/#']])
      for (const search of [{}, { onlyRequests: true }])
        expect(await site.find(filters, search)).toEqual(matches(messages, filters, search));
  }
  expect(site.metric('read_bytes_total')).toBe(0);
});

it('keeps the spans of release 0.6.0, and takes their records for requests', async () => {
  const messages = [...'abbaab'].map((name, at) => ({ topic: `site/${name}`, qos: at === 0 ? 0 : 1 }));
  const first = await open();
  // The span of a small log is not stored.
  await write(first.partition, messages, {}, 50_000);
  await first.find();
  await first.hub.topicIndex.close();
  const rows = new RowStore(databaseOf(first.store), () => {});
  const name = manifestName(first.partition);
  const manifest = JSON.parse((await rows.find(name))!);
  const [{ marksRequests, ...span }] = manifest.spans;
  await rows.write([
    [name, Buffer.from(JSON.stringify({ ...manifest, version: 1, spans: [span] }))],
    [
      `${span.name}0`,
      Buffer.from('\x06site/a\x06\x00\x05\x03\x02\x21\x02\x06site/b\x06\x01\x05\x03\x01\x02\x20'),
    ],
  ]);
  await rows.close();
  await first.close();
  const site = await open(first.directory);
  for (const filters of [['site/a'], ['site/b']]) {
    expect(await site.find(filters, { onlyRequests: true })).toEqual(matches(messages, filters));
    expect(await site.find(filters, { selection: 'queued' })).toEqual(
      matches(messages, filters, { selection: 'queued' }),
    );
  }
  expect(site.metric('read_bytes_total')).toBe(0);
});

it('agrees with a scan through restarts, crashes and merges', async () => {
  const random = seededRandom(Number(process.env.POLYLOG_PROPERTY_SEED ?? 1));
  const below = (bound: number) => Math.floor(random() * bound);
  const pick = <Item>(...items: Item[]) => items[below(items.length)]!;
  const topic = () => `site/${pick('a', 'ü', '')}/d${below(pick(3, 300))}${pick('', '/cmd', '/cmd/set')}`;
  const filter = () => {
    const levels = topic()
      .split('/')
      .map((level) => (below(3) === 0 ? '+' : level));
    return pick(levels, [...levels.slice(0, below(5)), '#']).join('/');
  };
  const messages: Message[] = [];
  let site = await open();
  for (let round = 0; round < 10; round++) {
    if (round % 3 === 2) site.hub.topicIndex.keepCurrent();
    const added = Array.from({ length: 600 }, () =>
      Array(pick(1, 1, 3)).fill({ topic: topic(), qos: pick(0, 1, 2, undefined) }),
    ).flat();
    messages.push(...added);
    await write(site.partition, added, {}, pick(40, 500));
    const check = async () => {
      const from = below(messages.length);
      const to = pick(messages.length, from + 1 + below(messages.length - from));
      const search = { from, to, selection: pick('all', 'queued'), isBackward: pick(true, false) };
      const filters = Array.from({ length: pick(1, 1, 4) }, filter);
      const found = await site.find(filters, search);
      const { offsets } = matches(messages, filters, search);
      const wanted = new Set(offsets);
      expect(found.offsets.filter((offset) => found.isExact || wanted.has(offset)).join(), `${filters}`).toBe(
        offsets.join(),
      );
      if (filters.length === 1 && /\/d\d/.test(filters[0])) expect(found.isExact).toBe(true);
    };
    await Promise.all(Array.from({ length: 25 }, check));
    const directory = round === 6 ? copyAsIfKilled(site.directory) : site.directory;
    await site.close();
    expect(site.metric('failures_total')).toBe(0);
    site = await open(directory);
  }
});

describe('building', () => {
  it('does nothing until a narrow filter needs it', async () => {
    const site = await open();
    await write(site.partition, fleet(2000, 100));
    for (const filter of ['#', 'site/#', '+/+/+'])
      expect((await site.find([filter])).offsets).toHaveLength(2000);
    await site.hub.topicIndex.sweep();
    await site.close();
    expect(site.metric('read_bytes_total')).toBe(0);
    expect(existsSync(site.database)).toBe(false);
  });

  it('is shared by readers with different cursors, and not repeated after a restart', async () => {
    const site = await open();
    const messages = fleet(20_000, 200);
    await write(site.partition, messages);
    const found = await Promise.all(
      Array.from({ length: 200 }, (_, at) => site.find(DEVICE, { from: 19_900 - 100 * at })),
    );
    expect(found.at(-1)).toEqual(matches(messages, DEVICE));
    expect(site.metric('read_bytes_total')).toBeLessThan(2 * site.partition.byteSize);
    await site.close();
    const restarted = await open(site.directory);
    expect(await restarted.find(['+/d8/cmd'])).toEqual(matches(messages, ['+/d8/cmd']));
    expect(restarted.metric('read_bytes_total')).toBeLessThan(64 * 1024);
  });

  it('follows new records and topics, and answers from memory', async () => {
    const { hub, metric } = await open();
    hub.topicIndex.keepCurrent();
    const partition = await createPartition(hub, 'later');
    await write(partition, fleet(12_000, 3000));
    await eventually(() => expect([metric('lag_records'), metric('stored_bytes') > 0]).toEqual([0, true]));
    expect(hub.topicIndex.query(['site/idle/#']).find(partition, 10, 5000).count(10, 5000)).toBe(0);
    expect(hub.topicIndex.firstLevelOf(partition, 0, 12_000)).toBe('site');
  });

  it('bounds the open spans of all partitions together', async () => {
    const { hub, metric } = await open();
    const { partitions } = await createTopic(hub, 'wide', 14);
    const messages = fleet(3000, 3000).map(({ topic }, at) => ({
      topic: topic + `/${at}`.repeat(9),
      qos: 1,
    }));
    for (const partition of partitions) {
      await write(partition, messages, {}, 0);
      expect((await candidates(hub, partition, DEVICE)).offsets).toEqual([7]);
      expect(metric('memory_bytes')).toBeLessThan(37 * 1024 ** 2);
    }
    expect(metric('stored_bytes')).toBeGreaterThan(0);
  });

  it('merges small spans, and deletes their rows', async () => {
    const directory = temporaryDirectory();
    for (let round = 0; round < 4; round++) await indexed(fleet(3000, 1, 7), directory);
    const site = await open(directory);
    await write(site.partition, fleet(10, 1));
    await site.hub.topicIndex.sweep();
    expect((await site.hub.topicIndex.query(DEVICE).find(site.partition, 0, 12_000)).to).toBe(12_000);
    await site.close();
    expect(await keysOf(site.database)).toHaveLength(2);
  });
});

it('omits aborted records and markers, and does not index an open transaction', async () => {
  const { partition, find } = await open();
  const producer = (producerId: number) => ({ producerId, producerEpoch: 0, coordinatorEpoch: 0 });
  for (const id of [1, 2])
    await write(partition, fleet(2, 10, 7), {
      ...producer(id),
      baseSequence: 0,
      recordCount: 2,
      transactional: true,
    });
  expect(await find()).toEqual({ offsets: [0, 1, 2, 3], isExact: false });
  await partition.endTransaction({ ...producer(1), outcome: 'abort' });
  await partition.endTransaction({ ...producer(2), outcome: 'commit' });
  expect(await find()).toEqual({ offsets: [2], isExact: true });
  expect(await find(DEVICE, { withAborted: true })).toEqual({ offsets: [0, 2], isExact: true });
});

describe('a transaction whose outcome changes after it was indexed', () => {
  const producer = { producerId: 1, producerEpoch: 0, coordinatorEpoch: 0 };

  /** The transaction has offsets 0 to 49. The 1.5 MB after them put its marker in another span and segment. */
  async function withOpenTransaction() {
    const site = await open(undefined, { 'segment.bytes': '1048576' });
    const options = { ...producer, baseSequence: 0, recordCount: 50, transactional: true };
    await write(site.partition, fleet(50, 50), options, 600);
    await write(site.partition, fleet(1500, 1), {}, 1000);
    return site;
  }

  it.each([
    ['abort', 'commit'],
    ['commit', 'abort'],
  ])('from %s to %s, in an older copy of the log', async (before, after) => {
    const original = await withOpenTransaction();
    const directory = copyAsIfKilled(original.directory);
    await original.partition.endTransaction({ ...producer, outcome: before });
    await original.find(DEVICE, { to: 50 });
    await original.close();
    cpSync(original.database, join(directory, 'topic-index'), { recursive: true });
    const { hub, partition, find } = await open(directory);
    await partition.endTransaction({ ...producer, outcome: after });
    expect((await find(DEVICE, { to: 50 })).offsets).toEqual([7]);
    expect((await hub.topicIndex.readExcerpt(partition, 7)) !== undefined).toBe(after === 'commit');
  });

  it('when the segment with its commit marker returns', async () => {
    const site = await withOpenTransaction();
    await site.partition.endTransaction({ ...producer, outcome: 'commit' });
    await write(site.partition, fleet(1500, 1), {}, 1000);
    await site.close();
    rmSync(join(site.directory, 'index'), { recursive: true });
    await indexWithoutSecondSegment(site.directory);
    rmSync(join(site.directory, 'index'), { recursive: true });
    expect((await (await open(site.directory)).find()).offsets).toContain(7);
  });
});

describe('excerpts of large batches', () => {
  it('limit the read of one command among 50 small ones to about 4 KiB', async () => {
    const { hub, partition, find } = await open();
    await write(partition, fleet(50, 50), {}, 150);
    await find();
    expect((await hub.topicIndex.readExcerpt(partition, 7)).end).toBeLessThan(4500);
  });

  it('have the same records and arrival stamps, from memory and from the files', async () => {
    let site = await open();
    await write(site.partition, fleet(1500, 100), {}, 600);
    await write(site.partition, fleet(50, 100));
    for (let round = 0; round < 2; round++) {
      const { hub, partition } = site;
      await site.find(DEVICE, { from: 777 });
      await site.find();
      for (let offset = 0; offset < 1500; offset += 7) {
        const excerpt = await hub.topicIndex.readExcerpt(partition, offset);
        const records = recordsOf(hub, excerpt);
        const first = excerpt.nextOffset - records.length;
        const batch = recordsOf(hub, await partition.read({ offset, maxBytes: 1, upTo: 'lastStable' }));
        expect([first <= offset, offset < excerpt.nextOffset, excerpt.end < 5000]).toEqual([
          true,
          true,
          true,
        ]);
        expect(records).toEqual(batch.slice(first % 50).slice(0, records.length));
      }
      expect(await hub.topicIndex.readExcerpt(partition, 1507)).toBeUndefined();
      expect((await site.find(['#'])).offsets).toHaveLength(1550);
      await site.close();
      site = await open(site.directory);
    }
  });

  it('are not returned for aborted, deleted or damaged records', async () => {
    const first = await open();
    const producer = { producerId: 1, producerEpoch: 0, coordinatorEpoch: 0 };
    await write(first.partition, fleet(150, 100), {}, 600);
    await write(
      first.partition,
      fleet(50, 100),
      { ...producer, baseSequence: 0, recordCount: 50, transactional: true },
      600,
    );
    await first.partition.endTransaction({ ...producer, outcome: 'abort' });
    await first.find();
    await first.close();
    const { hub, partition, find, directory } = await open(first.directory);
    await find();
    await partition.deleteRecords(10);
    const logs = join(directory, 'topics/site/0');
    const segment = join(
      logs,
      readdirSync(logs)
        .filter((name) => name.endsWith('.log'))
        .sort()[0]!,
    );
    writeFileSync(segment, readFileSync(segment, 'latin1').replace('d77', 'dXX'), 'latin1');
    const found = await Promise.all(
      [7, 77, 107, 157].map((offset) => hub.topicIndex.readExcerpt(partition, offset)),
    );
    expect(found.map(Boolean)).toEqual([false, false, true, false]);
  });
});

describe('a change of the mapping', () => {
  const rules = [{ ...RULE, match: 'rooms/{id}', topic: 'site', key: '{id}', qos: 0 }];

  it('gives Kafka records their new topics and QoS', async () => {
    const { directory } = await indexed(
      Array.from({ length: 2000 }, (_, at) => ({ topic: `k${at % 1000}` })),
    );
    const { hub, find } = await open(directory);
    expect((await find(['rooms/k7'])).offsets).toEqual([]);
    hub.mapping.mappings.configure({ rules });
    expect((await find(['rooms/k7'])).offsets).toEqual([7, 1007]);
    expect((await find(['rooms/k7'], { selection: 'queued' })).offsets).toEqual([]);
  });

  it('keeps the spans of MQTT publishes', async () => {
    const { hub, find, metric } = await open((await indexed(fleet(2000, 1000))).directory);
    hub.mapping.mappings.configure({ rules });
    expect((await find()).offsets).toEqual([7, 1007]);
    expect(metric('read_bytes_total')).toBe(0);
  });
});

describe('an index that does not belong to the log', () => {
  it.each([500, 1000, 2000])(
    'is dropped where a copy of the log has continued with %i other records',
    async (count) => {
      const [common, other] = [fleet(1000, 100), fleet(count, 100, 33)];
      const original = await indexed(common);
      const copy = await open(copyAsIfKilled(original.directory));
      await indexed(fleet(1000, 100), original.directory);
      await write(copy.partition, other);
      await copy.close();
      rmSync(copy.database, { recursive: true });
      cpSync(original.database, copy.database, { recursive: true });
      expect(await (await open(copy.directory)).find()).toEqual(matches([...common, ...other], DEVICE));
    },
  );

  it('is not used for a re-created topic', async () => {
    const site = await open((await indexed(fleet(1000, 100))).directory);
    await site.find();
    await site.hub.topics.delete('site');
    const partition = await createPartition(site.hub, 'site');
    await write(partition, fleet(100, 100, 5));
    expect((await candidates(site.hub, partition, DEVICE)).offsets).toEqual([2]);
    await site.close();
    expect(await keysOf(site.database)).toEqual([]);
  });

  it('is swept if its topic does not exist', async () => {
    const site = await open();
    cpSync((await indexed(fleet(1000, 100))).database, site.database, { recursive: true });
    await site.hub.topicIndex.sweep();
    await site.close();
    expect(await keysOf(site.database)).toEqual([]);
  });
});

describe('damage', () => {
  const eachPage = (change) => (path: string) =>
    withLevel(path, async (level) => {
      for (const key of await level.keys().all()) if (/ \d+$/.test(key)) await change(level, key);
    });
  const eachTable = (change) => async (path: string) => {
    await keysOf(path);
    for (const name of readdirSync(path)) if (name.endsWith('.ldb')) change(join(path, name));
  };

  it.each([
    ['missing rows', eachPage((level, key) => level.del(key))],
    ['wrong rows', eachPage((level, key) => level.put(key, 'garbage'))],
    ['a missing table', eachTable(rmSync)],
    [
      'an overwritten table',
      eachTable((path) => writeFileSync(path, readFileSync(path).fill(0x55, 50, 6000))),
    ],
  ])('hides no offset, and is repaired: %s', async (_, damage) => {
    const { directory, database } = await indexed(fleet(2000, 1000));
    await damage(database);
    const { find, log } = await open(directory);
    expect((await find()).offsets).toEqual(expect.arrayContaining([7, 1007]));
    expect(await find()).toEqual({ offsets: [7, 1007], isExact: true });
    expect(log.events('warn')).toContain('mqtt-backlog-not-indexed');
  });

  it.each(['delete', 'compact'])('finds the records of a returned segment: %s', async (policy) => {
    const config = { 'segment.bytes': '1048576', 'cleanup.policy': policy };
    const site = await open(undefined, config);
    const messages = fleet(3000, 100).map(({ topic }, at) => ({ topic: `${topic}/${at}`, qos: 1 }));
    await write(site.partition, messages, {}, 1000);
    await site.close();
    await indexWithoutSecondSegment(site.directory, config);
    const { offsets } = await (await open(site.directory, config)).find();
    expect(offsets).toEqual(expect.arrayContaining(matches(messages, DEVICE).offsets));
  });
});

it('creates no database in a directory that has replaced the data directory', async () => {
  const site = await open(join(temporaryDirectory(), 'data'));
  await write(site.partition, fleet(2000, 100));
  await site.find();
  renameSync(site.directory, `${site.directory}-hidden`);
  mkdirSync(site.directory);
  await site.hub.topicIndex.close();
  expect(site.metric('failures_total')).toBe(1);
  expect(existsSync(site.database)).toBe(false);
});

describe('deleted records', () => {
  it('can be counted while sessions are stored, and then lose their entries', async () => {
    const site = await open((await indexed(fleet(2000, 1000))).directory);
    const release = site.hub.topicIndex.keepCurrent();
    await site.partition.deleteRecords(2000);
    await site.hub.topicIndex.sweep();
    expect(await site.find()).toEqual({ offsets: [7, 1007], isExact: true });
    release();
    await site.hub.topicIndex.sweep();
    expect((await site.find()).isExact).toBe(false);
    await site.close();
    expect(await keysOf(site.database)).toHaveLength(1);
  });

  it('lose their entries after compaction', async () => {
    const site = await open(undefined, { 'cleanup.policy': 'compact', 'segment.bytes': '1048576' });
    await write(site.partition, fleet(8000, 100), {}, 1000);
    expect((await site.find()).offsets).toHaveLength(80);
    await eventually(async () => {
      await site.store.maintain();
      await site.hub.topicIndex.sweep();
      expect(site.metric('stored_bytes')).toBe(0);
    });
    const { offsets } = await site.find();
    expect(offsets).toContain(7907);
    expect(offsets).not.toContain(7);
  });
});

describe('long work', () => {
  it.each([
    ['an open span', 500, 1000],
    ['an open span', 200, 100],
    ['a stored span', 200, 10],
  ])('is spread over turns in %s with %i long topics and %i deep filters', async (span, topics, count) => {
    const levels = `${'x'.repeat(88)}/`.repeat(11);
    const messages = Array.from({ length: topics }, (_, at) => ({ topic: `site/${levels}t${at}`, qos: 1 }));
    const filters = Array.from({ length: count }, (_, at) => `${'+/'.repeat(12)}t${at === 0 ? 7 : -at}`);
    const site = await open(
      span === 'a stored span' ? (await indexed([...messages, ...fleet(10_000, 1)])).directory : undefined,
    );
    // A partition's first span is stored early, so the long topics go into the second.
    if (span === 'an open span') await write(site.partition, fleet(300, 1), {}, 4096);
    await site.find();
    const from = span === 'an open span' ? site.partition.highWatermark : 0;
    if (from > 0) await write(site.partition, messages);
    await site.find();
    let characters = 0;
    const { matches: original } = IndexFilter.prototype;
    onTestFinished(() => void Object.assign(IndexFilter.prototype, { matches: original }));
    IndexFilter.prototype.matches = function (source, start, end) {
      characters += end - start;
      return original.call(this, source, start, end);
    };
    useWorkClock(() => characters / 1000);
    const most = await mostPerTurn(
      () => characters,
      async () => expect((await site.find(filters, { from })).offsets).toContain(from + 7),
    );
    expect(most).toBeLessThan(characters / 10);
    expect(characters).toBeLessThan(100_000_000);
  });

  it('reads the many pages of a wide search in few requests to the database', async () => {
    const topicOf = (at: number) => `site/${'x'.repeat(60)}${at}/cmd`;
    const messages = Array.from({ length: 16_000 }, (_, at) => ({ topic: topicOf(at), qos: 1 }));
    const site = await open((await indexed(messages)).directory);
    const read = vi.spyOn(RowStore.prototype, 'read');
    onTestFinished(() => read.mockRestore());
    expect(await site.find(['site/+/cmd'])).toEqual(matches(messages, ['site/+/cmd']));
    const rowCounts = read.mock.calls.map(([names]) => names.length);
    expect(rowCounts.reduce((total, count) => total + count)).toBeGreaterThan(300);
    expect(Math.max(...rowCounts)).toBe(256);
    expect(rowCounts.length).toBeLessThanOrEqual(7);
  });

  it("does not make a user wait for another user's many searches", async () => {
    const levels = `${'x'.repeat(88)}/`.repeat(11);
    const messages = Array.from({ length: 200 }, (_, at) => ({ topic: `site/${levels}t${at}`, qos: 1 }));
    const filters = Array.from({ length: 10 }, (_, at) => `${'+/'.repeat(12)}t${at}`);
    const site = await open((await indexed([...messages, ...fleet(10_000, 1)])).directory);
    await site.find(filters);
    let readings = 0;
    useWorkClock(() => ++readings * QUIET_BUDGET_MS);
    const finished: string[] = [];
    const owners = [...Array(20).fill('greedy'), 'ordinary'];
    await Promise.all(owners.map((owner) => site.find(filters, { owner }).then(() => finished.push(owner))));
    expect(finished.indexOf('ordinary')).toBeLessThan(10);
  });

  it('gives exact results to lookups that start while a batch is partly indexed', async () => {
    const site = await open();
    const messages = fleet(30_000, 20);
    await write(site.partition, messages);
    let readings = 0;
    useWorkClock(() => ++readings * QUIET_BUDGET_MS);
    const searches = [{ from: 0 }, { from: 25_013 }, { from: 1111 }, { isBackward: true }];
    const found = await Promise.all(searches.map((search) => site.find(DEVICE, search)));
    expect(found).toEqual(searches.map((search) => matches(messages, DEVICE, search)));
    expect(readings).toBeGreaterThan(100);
  });
});

it('abridges long topics, misses none of their records, and stays exact for other filters', async () => {
  const wide = `site/a${'ü'.repeat(20_000)}`;
  const deep = `site/${'deep-level/'.repeat(120)}end`;
  const topics = [deep, `${deep}/x`, wide, ...Array.from({ length: 20 }, (_, at) => `${wide}/${at}`)];
  const messages = [...fleet(100, 10), ...topics.map((topic) => ({ topic, qos: 1 }))];
  const filters = [
    wide,
    `${wide}/#`,
    'site/+/7',
    deep,
    `${deep}/+`,
    `${deep}/#`,
    ...[11, 12, 13].map((depth) => `${'+/'.repeat(depth)}#`),
  ];
  const { directory, database } = await indexed(messages);
  const rows = (await withLevel(database, (level) => level.values().all())).join();
  expect(rows.length).toBeLessThan(10_000);
  expect(rows).toContain('"version":2');
  const site = await open(directory);
  for (const filter of filters) {
    const { offsets } = matches(messages, [filter]);
    expect(await site.find([filter])).toEqual({ offsets: expect.arrayContaining(offsets), isExact: false });
  }
  expect((await site.find(['site/+/7'])).offsets).toHaveLength(1);
  expect(await site.find()).toEqual(matches(messages, DEVICE));
});
