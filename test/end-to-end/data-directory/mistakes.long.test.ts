// Operators copy, mount, move and remove the files of a hub.
import {
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import fs from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { lagFrom } from '../../../protocols/records/lag.ts';
import * as writers from '../../../src/features/sinks/create-writer.ts';
import { TargetOutage } from '../../../src/features/sinks/writer.ts';
import { DAMAGE_KEPT_MS, GAP_REPORT_MS, UNKNOWN_END_MARGIN } from '../../../storage/limits.ts';
import { FileWatch } from '../../../storage/log-dirs/file-watch.ts';
import { inspect } from '../../helpers/inspect.ts';
import { Bytes, RawKafka } from '../../helpers/raw-kafka.ts';
import { readAll } from '../../helpers/store-fixture.ts';
import { polylog, WAIT } from '../../helpers/volume-pool.ts';
import {
  backupToml,
  MemoryTarget,
  newDirectory,
  run,
  spyOn,
  succeed,
  URL,
} from '../../src/backup/points/fixture.ts';
import { sinkToml } from '../../src/features/sinks/sink-hub.ts';
import { trackPathCalls } from './path-calls.ts';
import { contentsOf, filesOf, PARTITIONS, Site } from './site.ts';

const OFFSET_COMMIT = 8;
const DAY_MS = 24 * 3_600_000;

/** A running hub with 300 records, most of them only in the journal. */
async function busySite(toml = ''): Promise<Site> {
  const site = await (await new Site(toml).start()).create('orders');
  await site.write('orders', 10, 10);
  expect(site.store.counters.journalBacklogBytes).toBeGreaterThan(0);
  return site;
}

const countOf = ({ hub }: Site) => lagFrom(hub.broker.hub.topics.partition('orders', 0)!, 0);

/** Saves the wait for the hub's own timer. */
async function checkFiles(site: Site): Promise<void> {
  const watch = new FileWatch(site.store.context, () => PARTITIONS.map((at) => site.log('orders', at)));
  watch.stop();
  await watch.check();
}

it('does not replay a stale journal into segments that were compressed since', async () => {
  const site = await busySite();
  const copy = await site.image('orders');
  await (await site.write('orders', 2, 500)).roll('orders');
  await site.store.maintain();
  expect(site.log('orders').segments[0]!.compressed).toBeDefined();
  await site.stop();
  expect(await inspect(copy.copyFrom(site).data)).toMatchObject({ errors: [], warnings: [] });
  expect(await (await copy.start()).read('orders')).toHaveLength(3300);
  expect(await copy.problems()).toEqual([]);
});

it('sets aside a stale journal of compacted segments, as log verify announces, until the topic is deleted', async () => {
  const site = await (await new Site().start()).create('state', { 'cleanup.policy': 'compact' });
  const copy = await (await site.write('state', 4)).image('state');
  await (await site.write('state', 10)).roll('state');
  await site.store.maintain();
  const compacted = await site.read('state');
  expect(compacted).toHaveLength(15);
  await site.stop();
  const { errors, warnings } = await inspect(copy.copyFrom(site).data);
  expect([errors, warnings.map(({ message }) => message)]).toEqual([
    [],
    PARTITIONS.map(() => expect.stringMatching(/offsets 1 to 3 .* the next start sets them aside/)),
  ]);
  expect(await (await (await copy.start()).restart()).read('state')).toEqual(compacted);
  expect(filesOf(join(copy.data, 'set-aside'))).toHaveLength(3);
  await polylog(copy.hub, 'topics delete state');
  expect(filesOf(join(copy.data, 'set-aside'))).toEqual([]);
});

it('refuses to start while topics/ is not mounted, and keeps the journal', async () => {
  const site = await (await busySite()).image('orders');
  const mount = site.hide('topics');
  mkdirSync(join(site.data, 'topics'));
  expect((await inspect(site.data)).errors[0]!.message).toContain('the hub will not start');
  await expect(site.start()).rejects.toThrow("topics has none of the hub's topics; mount or restore it");
  const abandoned = new Site().copyFrom(site);
  mount();
  expect(await (await site.start()).read('orders')).toHaveLength(300);
  expect(await site.problems()).toEqual([]);

  mkdirSync(join(abandoned.data, 'topics/orders'));
  expect(await (await abandoned.start()).read('orders')).toEqual([]);
});

it.for(['a stop', 'a new topic', 'a new segment'])(
  'leaves a disk untouched that is mounted under it before %s',
  async (event) => {
    const disk = await busySite();
    await disk.stop();
    const contents = contentsOf(disk.data);
    const betweenCalls = trackPathCalls();
    const site = await (await new Site().start()).create('orders');
    await betweenCalls(() => {
      renameSync(site.data, `${site.data}-covered`);
      renameSync(disk.data, site.data);
    });
    if (event === 'a new topic') await expect(site.create('other')).rejects.toThrow();
    if (event === 'a new segment') {
      await expect(site.write('orders', 1)).rejects.toThrow();
      expect(await site.problems()).toEqual([expect.stringMatching(/^not-ready: .* restart the hub/)]);
    }
    await site.stop();
    expect(contentsOf(site.data)).toEqual(contents);
  },
);

it('notices removed segments by itself, and keeps the writes that follow', async () => {
  const site = await busySite();
  for (const partition of PARTITIONS) rmSync(site.log('orders', partition).segments[0]!.path);
  await expect
    .poll(async () => (await site.problems()).filter((text) => text.includes('offsets 0 to 99')), WAIT)
    .toHaveLength(3);
  const restarted = await (await (await site.write('orders', 1, 100)).image('orders')).start();
  expect(await restarted.read('orders')).toHaveLength(300);
  expect(restarted.log('orders').logEndOffset).toBe(200);
});

it.for(['topics/orders/0', 'topics', 'meta'])(
  'refuses writes once %s is moved away, and loses none',
  async (name) => {
    const site = await busySite();
    const [path, away] = [join(site.data, name), join(site.directory, 'away')];
    renameSync(path, away);
    await checkFiles(site);
    expect(await site.problems()).toEqual([expect.stringContaining(`${path} was removed`)]);
    await expect(site.write('orders', 1)).rejects.toThrow('was removed');
    await site.stop();
    renameSync(away, path);
    expect(await (await site.start()).read('orders')).toHaveLength(300);
    expect(await site.problems()).toEqual([]);
  },
);

it('refuses writes once its active segment is replaced by a copy', async () => {
  const site = await busySite();
  const { path } = site.log('orders').segments[0]!;
  copyFileSync(path, `${path}.copy`);
  renameSync(`${path}.copy`, path);
  await checkFiles(site);
  expect(await site.problems()).toEqual([expect.stringContaining(`${path} was replaced`)]);
  expect(await (await site.restart()).read('orders')).toHaveLength(300);
});

it.for(['moved', 'copied'])(
  "serves old and new records after a topic's directory is %s back",
  async (how) => {
    const site = await (await busySite()).image('orders');
    const putBack = site.hide('topics/orders');
    await (await site.start()).write('orders', 1);
    const readerOffset = site.log('orders').highWatermark;
    expect(readerOffset).toBeGreaterThan(UNKNOWN_END_MARGIN);
    await expect.poll(() => countOf(site), WAIT).toBe(1);
    await site.stop();
    putBack(how);
    expect((await inspect(site.data)).errors[0]!.message).toContain('missing');
    await (await site.start()).write('orders', 1, 50);
    await site.restart();
    const count = how === 'moved' ? 150 : 151;
    await expect.poll(() => countOf(site), WAIT).toBe(count);
    expect(await readAll(site.log('orders'), readerOffset)).toHaveLength(50);
    expect(await site.read('orders')).toHaveLength(3 * count);
    expect(filesOf(join(site.data, 'set-aside'))).toEqual([]);
  },
);

it("refuses to write as root into another user's directory", async () => {
  new MemoryTarget();
  const site = await busySite(backupToml());
  await site.point();
  await site.stop();
  const home = newDirectory();
  if (process.geteuid!() === 0)
    for (const path of [home, join(site.data, 'node.json')]) chownSync(path, 4321, 4321);
  else {
    spyOn(process, 'geteuid').mockReturnValue(0);
    spyOn(fs, 'lstat').mockResolvedValue({ uid: 0 });
  }
  const contents = contentsOf(site.data);
  const commands = [
    'verify data',
    'repair data',
    'rebuild-meta data',
    'decompress data',
    'truncate data orders:0 --at 10',
  ];
  for (const command of [
    ...commands.map((text) => `log ${text}`),
    `restore ${URL} ${home}`,
    `restore ${URL} ${home}/data`,
  ])
    expect(await run(command, site.directory), command).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('sudo -u'),
    });
  await succeed('log verify data --no-index', site.directory);
  expect([contentsOf(site.data), filesOf(home), existsSync(`${home}/data`)]).toEqual([contents, [], false]);

  // As on NFS with root_squash.
  spyOn(fs, 'lstat').mockResolvedValue(await fs.stat(home));
  await succeed('log verify data', site.directory);
});

it('deletes nothing by retention until a trial has ended', async () => {
  new MemoryTarget();
  await (await busySite(`${backupToml()}[topics.config]\n"retention.ms" = "365d"\n`)).point();
  const trial = new Site();
  await succeed(`restore ${URL} data --trial`, trial.directory);
  const countAfterMonth = async () => {
    await trial.start();
    trial.clock.skip(30 * DAY_MS);
    await trial.store.maintain();
    return (await trial.read('orders').finally(() => trial.stop())).length;
  };
  expect(await countAfterMonth()).toBe(300);
  await succeed('backups end-trial data', trial.directory);
  expect(await countAfterMonth()).toBe(0);
});

it('leaves skipped offsets out of the counts, also after a restart and another restore', async () => {
  new MemoryTarget();
  const site = await busySite(backupToml());
  await site.point();
  await site.stop();
  const [first, second] = [new Site(backupToml()), new Site()];
  await succeed(`restore ${URL} data --skip-offsets 1000000000`, first.directory);
  await (await first.start()).write('orders', 1);
  expect([countOf(first), countOf(await first.restart())]).toEqual([101, 101]);
  await succeed(`restore ${URL} data --from ${await first.point()}`, second.directory);
  expect([countOf(await second.start()), await second.problems()]).toEqual([101, []]);
});

it("sinks every new record after a copy is put back while the sink's database is away for one run", async () => {
  const database = { rows: 0, isDown: false, offsets: new Map<number, number>() };
  const open = async ({ partition }) => {
    if (database.isDown) throw new TargetOutage('down');
    const store = async (offset: number) => void database.offsets.set(partition, offset);
    const write = ({ records, nextOffset }) => {
      database.rows += records.length;
      return store(nextOffset);
    };
    return { cursor: { offset: database.offsets.get(partition), store }, write };
  };
  spyOn(writers, 'createWriter').mockResolvedValue({
    open,
    cursors: { read: async () => new Map() },
    close: async () => {},
  });
  const untilOffset = (offset: number) =>
    expect.poll(() => [...database.offsets.values()], WAIT).toEqual(PARTITIONS.map(() => offset));
  const site = await busySite(sinkToml('rows', 'http://127.0.0.1:1/', '["orders"]'));
  await untilOffset(100);
  await site.stop();
  const copy = new Site(site.toml).copyFrom(site);
  await (await site.start()).write('orders', 1, 50);
  await untilOffset(150);
  await site.stop();

  Object.assign(database, { rows: 0, isDown: true });
  await (await (await copy.start()).write('orders', 1, 80)).stop();
  database.isDown = false;
  await copy.start();
  await untilOffset(180);
  await (await copy.restart()).write('orders', 1);
  await untilOffset(181);
  expect(database.rows).toBe(3 * 81);
});

it('ends the problem of a flipped bit in a superseded offset commit, across restarts', async () => {
  const site = await (await new Site().start()).create('orders');
  const kafka = await RawKafka.connect(site.hub.kafkaPort);
  for (const offset of [1, 2]) {
    const header = new Bytes().string('billing').i32(-1).string('').i64(-1);
    await kafka.request(
      OFFSET_COMMIT,
      2,
      header.i32(1).string('orders').i32(1).i32(0).i64(offset).string('').done(),
    );
  }
  kafka.close();
  const { log } = site.hub.broker.hub.topics
    .get('__consumer_offsets')!
    .partitions.find(({ highWatermark }) => highWatermark > 0)!;
  await site.stop();
  const { path } = log.segments[0]!;
  const bytes = readFileSync(path);
  bytes[bytes.indexOf('billing')]! ^= 1;
  writeFileSync(path, bytes);
  const problemsAfter = async (ms: number) => {
    await site.restart();
    site.clock.skip(ms);
    await site.store.maintain();
    return (await site.problems()).join('\n');
  };
  expect(await problemsAfter(0)).toContain('the hub gives them up seven days after');
  expect(await problemsAfter(DAMAGE_KEPT_MS - DAY_MS)).toContain('records-unreadable');
  expect(await problemsAfter(DAY_MS)).toMatch(/^records-lost: partition __consumer_offsets.*$/);
  expect(await problemsAfter(GAP_REPORT_MS)).toBe('');
  await site.stop();
  expect((await inspect(site.data)).errors).toEqual([]);
  expect(filesOf(log.directory).filter((name) => name.endsWith('.damaged'))).toHaveLength(1);
});

it('gives up the lost directory of a compacted topic, which is then compacted again', async () => {
  const original = await (await new Site().start()).create('state', { 'cleanup.policy': 'compact' });
  const site = await (await original.write('state', 3)).image('state');
  site.hide('topics/state');
  await site.start();
  for (const ms of [0, DAMAGE_KEPT_MS, GAP_REPORT_MS]) {
    site.clock.skip(ms);
    await site.store.maintain();
  }
  await (await (await site.restart()).write('state', 1, 20)).roll('state');
  await site.store.maintain();
  expect([(await site.read('state')).length, await site.problems()]).toEqual([15, []]);
});
