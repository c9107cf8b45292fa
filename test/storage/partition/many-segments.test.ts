// Lookup cost and open descriptors must not grow with the number of segments.
import { describe, expect, it } from 'vitest';
import { OpenFiles } from '../../../storage/files/open-files.ts';
import type { IndexRow } from '../../../storage/indexes/database.ts';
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
