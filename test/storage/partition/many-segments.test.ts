// Lookup cost and open descriptors must not grow with the number of segments.
import { describe, expect, it } from 'vitest';
import { OpenFiles } from '../../../storage/files/open-files.ts';
import type { IndexRow } from '../../../storage/indexes/database.ts';
import { DESCRIPTOR_SWEEP_MS } from '../../../storage/limits.ts';
import { DescriptorSweep } from '../../../storage/segments/descriptor-sweep.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  recordsOf,
} from '../../helpers/store-fixture.ts';

class CountingIndex extends MemoryIndex {
  queries = 0;

  override get(key: Buffer): Promise<Buffer | undefined> {
    this.queries++;
    return super.get(key);
  }
  override getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> {
    this.queries++;
    return super.getMany(keys);
  }
  override floor(low: Buffer, high: Buffer): Promise<IndexRow | undefined> {
    this.queries++;
    return super.floor(low, high);
  }
}

const SEGMENTS = 500;

describe('a log of many segments', () => {
  it('releases the descriptors of closed segments every hour, and reopens them even on a read-only disk', async () => {
    const disk = new FaultyFileSystem(['/']).process();
    const opened = new Map();
    let isReadOnly = false;
    const open: typeof disk.open = async (path, ...rest) => {
      if (isReadOnly && rest[0] !== 'read') throw Object.assign(new Error('read-only'), { code: 'EROFS' });
      const file = await disk.open(path, ...rest);
      const close = file.close.bind(file);
      if (path.endsWith('.log')) opened.set(file, path);
      file.close = () => {
        opened.delete(file);
        return close();
      };
      return file;
    };
    const clock = new TestClock();
    const options = { directory: '/data', index: new MemoryIndex(), clock, tailCacheBytes: 0 };
    const { store } = await openStore({ ...options, fileSystem: { ...disk, open } });
    const log = await store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes: 1 }) });
    for (let offset = 0; offset < 4; offset++) await append(log, [record('x', clock.now())]).flushed;
    for (let offset = 0; offset < 4; offset++) await log.read(offset, 1, 4);
    const paths = log.segments.map(({ path }) => path);
    await store.maintain();
    expect([...opened.values()].sort()).toEqual(paths);
    clock.jump(DESCRIPTOR_SWEEP_MS);
    await store.maintain();
    await expect.poll(() => [...opened.values()]).toEqual([paths[3]]);
    expect(recordsOf(await log.read(1, 1, 4)).map(({ offset }) => offset)).toEqual([1]);
    await store.maintain();
    expect([...opened.values()]).toEqual([paths[3], paths[1]]);
    isReadOnly = true;
    expect(recordsOf(await log.read(0, 1, 4)).map(({ offset }) => offset)).toEqual([0]);
    expect([...opened.values()]).toEqual([paths[3], paths[1], paths[0]]);
    isReadOnly = false;
    clock.jump(DESCRIPTOR_SWEEP_MS);
    await store.maintain();
    await expect.poll(() => [...opened.values()]).toEqual([paths[3]]);
    await store.close();
  });

  it('keeps the descriptor of a segment whose roll is still pending', () => {
    const [clock, dropped] = [new TestClock(), [] as string[]];
    const sweep = new DescriptorSweep({ dropIfIdle: (path) => dropped.push(path) }, clock);
    const segments = [100, 50, 0].map((flushedBytes, index) => ({ path: `${index}`, flushedBytes }));
    clock.jump(DESCRIPTOR_SWEEP_MS);
    sweep.runIfDue([{ segments }]);
    expect(dropped).toEqual(['0']);
  });

  it('needs a constant number of index queries per lookup', async () => {
    const fileSystem = new FaultyFileSystem(['/']).process();
    const index = new CountingIndex();
    const config = logConfig({ segmentBytes: 1 });
    const before = await openStore({ directory: '/data', fileSystem, index });
    const written = await before.store.openPartition({ ...PARTITION, config });
    for (let offset = 0; offset < SEGMENTS; offset++) {
      await append(written, [record('x', 1000 + offset)]).flushed;
    }
    await before.store.close();

    const { store } = await openStore({ directory: '/data', fileSystem, index });
    const log = await store.openPartition({ ...PARTITION, leaderEpoch: 2, config });
    expect(log.segmentCount).toBe(SEGMENTS);
    const countQueries = async (lookup: () => Promise<unknown>): Promise<number> => {
      const { queries } = index;
      await lookup();
      return index.queries - queries;
    };
    expect(await countQueries(() => log.offsetForTime(1400, SEGMENTS))).toBeLessThan(4);
    for (const timestampMs of [0, 1001, 1250, 1499]) {
      expect(await countQueries(() => log.offsetForTime(timestampMs, SEGMENTS))).toBeLessThan(3);
      expect((await log.offsetForTime(timestampMs, SEGMENTS))?.offset).toBe(Math.max(0, timestampMs - 1000));
    }
    expect(await countQueries(() => log.offsetForTime(1500, SEGMENTS))).toBe(0);
    expect(await countQueries(() => log.offsetOfMaxTimestamp(SEGMENTS))).toBeLessThan(3);
    expect(await countQueries(() => log.read(333, 1, SEGMENTS))).toBeLessThan(2);
    expect(recordsOf(await log.read(333, 1, SEGMENTS)).map(({ offset }) => offset)).toEqual([333]);
    expect(log.endOfEpoch(1)).toEqual({ leaderEpoch: 1, endOffset: SEGMENTS });
    await store.close();
  });
});

describe('the open file limit', () => {
  const names = Array.from({ length: 20 }, (_, index) => `/file-${index}`);

  async function createFiles(max: number): Promise<{ files: OpenFiles; peak: () => number }> {
    const fileSystem = new FaultyFileSystem(['/']).process();
    for (const name of names) await (await fileSystem.open(name, 'create')).close();
    let open = 0;
    let peak = 0;
    const files = new OpenFiles(
      {
        ...fileSystem,
        open: async (path, mode) => {
          peak = Math.max(peak, ++open);
          try {
            const file = await fileSystem.open(path, mode);
            return {
              read: (...args) => file.read(...args),
              write: (...args) => file.write(...args),
              datasync: () => file.datasync(),
              truncate: (size) => file.truncate(size),
              close: async () => {
                await file.close();
                open--;
              },
            };
          } catch (error) {
            open--;
            throw error;
          }
        },
      },
      max,
    );
    return { files, peak: () => peak };
  }

  it('keeps a leased descriptor available under its path', async () => {
    const { files } = await createFiles(3);
    await files.with('/file-0', async (leased) => {
      files.dropIfIdle('/file-0');
      await files.with('/file-0', async (file) => expect(file).toBe(leased));
    });
  });

  it('is never exceeded, and every caller is served', async () => {
    const { files, peak } = await createFiles(3);
    const used: string[] = [];
    await Promise.all(
      [...names, ...names].map((name) =>
        files.with(name, async (file) => {
          await file.read(Buffer.alloc(1), 0, 1, 0);
          used.push(name);
        }),
      ),
    );
    expect(used.sort()).toEqual([...names, ...names].sort());
    expect(peak()).toBe(3);
    await Promise.all(Array.from({ length: 9 }, (_, index) => files.create(`/new-${index}`)));
    expect(peak()).toBe(3);
    await files.close();
  });

  it('releases the slot of a failed open', async () => {
    const { files, peak } = await createFiles(2);
    const missing = Array.from({ length: 9 }, (_, index) => files.with(`/missing-${index}`, async () => {}));
    expect(await Promise.all(missing.map((attempt) => codeOf(attempt)))).toEqual(missing.map(() => 'ENOENT'));
    await files.with(names[0]!, async () => {});
    expect(peak()).toBeLessThanOrEqual(2);
    await files.close();
  });
});
