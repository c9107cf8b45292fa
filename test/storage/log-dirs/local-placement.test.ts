// Data safety of a store while a pool volume, or a partition's directory on it, is missing.
import { expect, it } from 'vitest';
import type { FileSystem, LogStore } from '../../../storage/index.ts';
import { emptyJournal } from '../../../storage/inspect/index.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  valuesOf,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

const ON_COLD = { ...PARTITION, config: logConfig({ volumes: ['cold'] }) };
const IDENTITY = '/cold/pool-volume.json';
const WAIT = { timeout: 20_000, interval: 1 };

function pool() {
  const files = new FaultyFileSystem(['/cold']);
  const index = new MemoryIndex();
  const start = (names = ['cold'], fileSystem: FileSystem = files.process()) =>
    openStore({
      directory: '/data',
      fileSystem,
      index,
      logDirs: names.map((name) => ({
        name,
        path: '/cold',
        isDefault: false,
        isCordoned: false,
        reserveBytes: 1,
      })),
      diskReserveBytes: 1,
      checkIntervalMs: 0,
      journalPartitionsMin: 1,
    });
  /** Returns the function that puts it back. The topics go with the identity, which they would otherwise restore. */
  const takeAway = async (path: string) => {
    const paths = path === IDENTITY ? [path, '/cold/topics'] : [path];
    for (const [at, taken] of paths.entries()) await files.process().rename(taken, `/cold/away-${at}`);
    return async () => {
      for (const [at, taken] of paths.entries()) await files.process().rename(`/cold/away-${at}`, taken);
    };
  };
  return { files, start, takeAway };
}

async function write(store: LogStore, options: typeof PARTITION, values: string[]) {
  const log = await store.openPartition(options);
  log.onCommitted = (offset) => log.setHighWatermark(offset);
  for (const value of values) expect(await append(log, [record(value)]).committed).toBeUndefined();
  return log;
}

it('keeps the journal entries of a partition whose directory is missing, until it is restored', async () => {
  const { files, start, takeAway } = pool();
  const first = await start();
  await write(first.store, ON_COLD, ['a', 'b', 'c']);
  expect(first.store.context.journal.byteSize).toBeGreaterThan(0);
  files.crash('nothing', seededRandom(1));
  const restore = await takeAway('/cold/topics/events/0');

  await expect(emptyJournal(files.process(), '/data')).rejects.toThrow('/cold/topics/events/0 is missing');
  const second = await start();
  await expect(second.store.openPartition({ ...ON_COLD, leaderEpoch: 2 })).rejects.toThrow('is missing');
  await second.store.close();

  await restore();
  const { store } = await start();
  expect(valuesOf(await readAll(await store.openPartition({ ...ON_COLD, leaderEpoch: 3 })))).toEqual([
    'a',
    'b',
    'c',
  ]);
  await store.close();
});

it.each([IDENTITY, '/cold/topics/events/0'])(
  'keeps the source of a move while %s is missing',
  async (path) => {
    const { files, start, takeAway } = pool();
    const source = '/data/topics/events/0';
    const busy = await start(['cold'], {
      ...files.process(),
      removeTree: () => Promise.reject(new Error('busy')),
    });
    const log = await write(busy.store, PARTITION, ['a']);
    busy.store.mover.start({ whileClosed: (_name, work) => busy.store.closePartition(log).then(work) });
    await busy.store.mover.request(PARTITION, 'cold');
    await expect.poll(() => busy.log.named('volume.copy-not-removed'), WAIT).not.toEqual([]);
    await busy.store.close();

    const restore = await takeAway(path);
    // Closing waits for the deletion that a start begins.
    await (await start()).store.close();
    expect(files.has(source)).toBe(true);
    await restore();
    await (await start()).store.close();
    expect(files.has(source)).toBe(false);
  },
);

it('does not close before the commit of a move is written', async () => {
  const { files, start } = pool();
  const inner = files.process();
  let closing: Promise<void> | undefined;
  let isWriting = false;
  const rename = async (from: string, to: string): Promise<void> => {
    if (closing === undefined && to.endsWith('volumes.json') && isMoved()) {
      isWriting = true;
      closing = store.close().then(() => expect(isWriting).toBe(false));
      await turns(1000);
    }
    await inner.rename(from, to);
    if (to.endsWith('volumes.json')) isWriting = false;
  };
  let isMoved = (): boolean => false;
  const { store } = await start(['cold'], { ...inner, rename });
  isMoved = () => store.placement.file.volumeOf(PARTITION) === 'cold';
  const log = await write(store, PARTITION, ['a']);
  store.mover.start({ whileClosed: (_name, work) => store.closePartition(log).then(work) });
  await store.mover.request(PARTITION, 'cold');
  await expect.poll(() => closing !== undefined, WAIT).toBe(true);
  await closing;
});

it('unlists the feature once the topics of a lost disk are deleted', async () => {
  const { files, start, takeAway } = pool();
  const features = (): string[] => JSON.parse(`${files.bytesOf('/data/node.json')}`).features;
  const first = await start();
  await write(first.store, ON_COLD, ['a']);
  await first.store.close();
  expect(features()).toEqual(['volumes']);

  await takeAway(IDENTITY);
  const { store } = await start([]);
  await store.deleteTopic(PARTITION.topic, PARTITION.topicId);
  await store.close();
  expect(features()).toEqual([]);
});

it('names the cause when a volume is renamed', async () => {
  const { start } = pool();
  await (await start()).store.close();
  const { store } = await start(['hdd']);
  expect(store.logDirs.get('hdd')?.problem).toContain('is this node\'s volume "cold"');
  await store.close();
});
