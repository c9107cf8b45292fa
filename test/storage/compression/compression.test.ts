// Which segments are compressed, and that they read as before.
import { randomBytes } from 'node:crypto';
import { zstdDecompressSync } from 'node:zlib';
import { describe, expect, it, vi } from 'vitest';
import { freeBuffer } from '../../../storage/base/free-buffer.ts';
import { COMPACTION_BACK_OFF } from '../../../storage/limits.ts';
import { BlockCache } from '../../../storage/zstd-files/block-cache.ts';
import { compress, decompressSync } from '../../../storage/zstd-files/zstd.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, MemoryIndex, readAll, record } from '../../helpers/store-fixture.ts';
import { CompressingLog, filledLog, readings } from './compressing-log.ts';

const VALUES = readings(40);
const DAY_MS = 24 * 3_600_000;

describe('a compressed segment', () => {
  it('is a zstd file that holds the original bytes', async () => {
    const machine = await filledLog(VALUES);
    const original = machine.disk.bytesOf(machine.path);
    await machine.compress();
    const stored = machine.disk.bytesOf(machine.path);
    expect(zstdDecompressSync(stored).equals(original)).toBe(true);
    expect([machine.log.byteSize, machine.log.diskBytes]).toEqual([original.length, stored.length]);
    expect(stored.length).toBeLessThan(original.length / 3);
    expect(machine.features).toEqual(['compression']);
  });

  it('is read from any offset and time, also after its index is lost', async () => {
    const machine = await (await filledLog(VALUES)).compress();
    for (const loseIndex of [false, true]) {
      if (loseIndex) machine.index = new MemoryIndex();
      await machine.reopen();
      for (const offset of [39, 0, 17, 3, 4]) {
        expect(await machine.log.offsetForTime(offset, 40)).toMatchObject({ offset });
        expect(await machine.values(offset, offset * 100 + 1)).toEqual(VALUES.slice(offset));
      }
    }
    expect([machine.forms, machine.problems]).toEqual([['zstd'], []]);
  });

  it('withholds a batch above the reader’s limit', async () => {
    const large = 'x'.repeat(300_000);
    const machine = await (await filledLog([large], {}, { compressionBlockBytes: 65_536 })).compress();
    await machine.reopen();
    expect((await machine.log.read(0, 1, 1, 'all', 1000)).withheldBytes).toBe(machine.log.byteSize);
    expect([machine.forms, await machine.values()]).toEqual([['zstd'], [large]]);
  });

  it('ends the log and restores its producers without any metadata file', async () => {
    const machine = await new CompressingLog().open();
    const producer = { producerId: 7, producerEpoch: 0, recordCount: 1 };
    for (const [baseSequence, value] of VALUES.entries())
      append(machine.log, [record(value)], { ...producer, baseSequence, transactional: true });
    await (await machine.fill([])).compress();
    await machine.store.close();
    for (const path of machine.disk.paths().filter((path) => /\/0\/.*(json|snapshot)$|node\.json/.test(path)))
      await machine.disk.process().unlink(path);
    await machine.open();
    expect([machine.log.logEndOffset, machine.log.firstUnstableOffset, machine.features]).toEqual([
      40,
      0,
      ['compression'],
    ]);
    const retry = append(machine.log, [record('again')], {
      ...producer,
      baseSequence: 39,
      transactional: true,
    });
    expect(retry.baseOffset).toBe(39);
  });

  it('is compacted, and compressed again', async () => {
    const config = { compacts: true, minCleanableDirtyRatio: 0 };
    const machine = await new CompressingLog(config).open();
    for (const round of [0, 1]) {
      for (const [key, value] of readings(20, round * 20).entries())
        append(machine.log, [{ ...record(value), key: Buffer.of(key + round * 5) }]);
      await (await machine.fill([])).compress();
      expect(machine.forms).toEqual(['zstd']);
    }
    expect(await machine.values()).toEqual([...readings(5), ...readings(20, 20)]);
  });

  it('is compressed again before compaction rewrites the next one', async () => {
    const machine = await new CompressingLog({ segmentBytes: 7000, minCleanableDirtyRatio: 0 }).open();
    const values = readings(100);
    // Key 0 recurs in every segment, so compaction rewrites them all.
    for (const [index, value] of values.entries())
      append(machine.log, [{ ...record(value), key: Buffer.of(index % 20 === 0 ? 0 : index) }]);
    await (await machine.fill([])).compress();
    expect(machine.forms).toEqual(Array(5).fill('zstd'));
    let plainMax = 0;
    machine.onOperation = () => {
      plainMax = Math.max(plainMax, machine.forms.filter((form) => form === 'plain').length);
    };
    machine.log.setConfig({ ...machine.log.config, compacts: true });
    await machine.compress();
    expect([plainMax, machine.forms.includes('plain'), machine.problems]).toEqual([1, false, []]);
    expect(await machine.values()).toEqual(values.filter((_, index) => index % 20 > 0 || index === 80));
  });

  it('counts with its size on disk towards retention', async () => {
    const machine = await filledLog(VALUES, {}, { retentionBytes: 30_000 });
    for (const _ of [1, 2, 3]) await (await machine.compress()).fill(VALUES);
    await machine.compress();
    const { diskBytes, byteSize, config } = machine.log;
    expect([byteSize, machine.log.logStartOffset]).toEqual([48_000, 0]);
    machine.log.setConfig({ ...config, retentionBytes: diskBytes * 0.6 });
    await machine.compress();
    expect(machine.log.logStartOffset).toBe(40);
  });

  it('keeps its age when the index is lost', async () => {
    const machine = await new CompressingLog({ retentionMs: 3 * DAY_MS }).open();
    for (const value of VALUES) append(machine.log, [record(value, -1)]);
    await machine.fill([]);
    machine.clock.jump(2 * DAY_MS);
    await machine.compress();
    expect(machine.forms).toEqual(['zstd']);
    machine.index = new MemoryIndex();
    await machine.reopen();
    machine.clock.jump(2 * DAY_MS);
    await machine.compress();
    expect(machine.log.logStartOffset).toBe(40);
  });
});

describe('compression', () => {
  it.each<[string, ConstructorParameters<typeof CompressingLog>]>([
    ['the store has it off', [{}, { compression: 'none' }]],
    ['the topic has it off', [{ compresses: false }]],
    ['the log is internal', [{}, {}, { internal: true }]],
  ])('changes neither files nor segment sizes if %s', async (_, settings) => {
    const { forms, features, log } = await (
      await filledLog(VALUES, { segmentBytes: 2 ** 30, ...settings[0] }, settings[1], settings[2])
    ).compress();
    expect([forms, features, log.segmentBytes()]).toEqual([['plain'], [], 2 ** 30]);
  });

  it('closes a segment at 64 MiB or after a day', async () => {
    const machine = await new CompressingLog({ segmentBytes: 2 ** 30 }).open();
    expect(machine.log.segmentBytes()).toBe(64 * 2 ** 20);
    await append(
      machine.log,
      VALUES.map((value) => record(value)),
    ).flushed;
    machine.clock.jump(DAY_MS - 1);
    expect((await machine.compress()).forms).toEqual(['plain']);
    machine.clock.jump(1);
    expect((await machine.compress()).forms).toEqual(['zstd']);
  });

  it('skips data that does not shrink, once, and lists no feature', async () => {
    const machine = await new CompressingLog().open();
    append(machine.log, [{ ...record(''), value: randomBytes(20_000) }]);
    await (await (await machine.fill([])).compress()).compress();
    expect([machine.forms, machine.features, machine.store.counters.compressions.unsuitable]).toEqual([
      ['plain'],
      [],
      1,
    ]);
  });

  it('waits for a replica’s records to be committed', async () => {
    const machine = await filledLog(VALUES, {}, {}, { replica: { highWatermark: 0 } });
    await machine.store.close();
    await machine.open();
    machine.log.onCommitted = undefined;
    await (await machine.fill(VALUES)).compress();
    expect(machine.forms).toEqual(['zstd', 'plain']);
  });

  it('waits while it would use more than half of the disk reserve', async () => {
    const machine = await filledLog(VALUES, {}, { diskReserveBytes: 10_000 });
    machine.disk.capacityBytes = machine.disk.usedBytes + 5_100;
    expect((await machine.compress()).forms).toEqual(['plain']);
    expect(machine.store.counters.compressions['no-space']).toBe(1);
    machine.disk.capacityBytes = Number.POSITIVE_INFINITY;
    expect([(await machine.compress()).forms, machine.problems]).toEqual([['zstd'], []]);
  });

  it('keeps the original if the new file does not read back, and retries later', async () => {
    const machine = await filledLog(VALUES);
    const { files } = machine.store.context;
    const lend = files.with.bind(files);
    const spy = vi.spyOn(files, 'with').mockImplementation((path, use) =>
      lend(path, (file) =>
        use({
          ...file,
          write: (bytes, ...range) =>
            file.write(range[2] > 0 ? Buffer.from(bytes).fill(7, 30, 31) : bytes, ...range),
        }),
      ),
    );
    await machine.compress();
    spy.mockRestore();
    expect(machine.problems).toMatchObject([{ event: 'compression.failed' }]);
    expect((await machine.compress()).forms).toEqual(['plain']);
    machine.clock.jump(COMPACTION_BACK_OFF.minMs);
    expect([(await machine.compress()).forms, await machine.values()]).toEqual([['zstd'], VALUES]);
  });

  it('reports a damaged segment, leaves it as it is, and continues with the next', async () => {
    const machine = await (await filledLog(VALUES)).fill(VALUES);
    machine.change((bytes) => bytes.fill(0, 5000, 5001).fill(1, 5001, 5002));
    await machine.compress();
    expect([machine.forms, machine.log.damagedSegments.length]).toEqual([['plain', 'zstd'], 1]);
    expect(await readAll(machine.log)).toHaveLength(2 * VALUES.length - 1);
  });

  it('first removes the journal entries that replay would write into the new file', async () => {
    const machine = await new CompressingLog({}, { journalPartitionsMin: 1, tailCacheBytes: 1 << 20 }).open();
    for (const value of VALUES) await append(machine.log, [record(value)]).flushed;
    expect(machine.store.counters.journalCommits).toBeGreaterThan(0);
    await (await machine.fill([])).compress();
    machine.disk.crash('everything', seededRandom(1));
    await machine.open();
    expect([machine.forms, await machine.values()]).toEqual([['zstd'], VALUES]);
  });
});

it('the block cache evicts the least recently used blocks to stay within its limit', () => {
  const cache = new BlockCache(100_000);
  for (let block = 0; block < 100; block++) {
    cache.blocks.set(String(block), Buffer.alloc(10_000), 10_000);
    expect(cache.blocks.get('0')).toBeDefined();
  }
  expect(cache.bytes).toBeLessThanOrEqual(50_000);
  expect([cache.blocks.get('1'), cache.blocks.get('99')?.length]).toEqual([undefined, 10_000]);
});

it('freeing a buffer releases its own memory, but never memory that it shares', async () => {
  const content = Buffer.alloc(65_536, 'a');
  const decompressed = decompressSync(await compress(content), content.length)!;
  freeBuffer(decompressed.subarray(1));
  expect(decompressed.equals(content)).toBe(true);
  freeBuffer(decompressed);
  expect(decompressed.length).toBe(0);
});
