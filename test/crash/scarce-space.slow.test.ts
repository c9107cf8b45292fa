// Maintenance on a small disk: it starts without the check interval, uses the reserve, and survives power cuts.
import { describe, expect, it } from 'vitest';
import type { LogConfig, LogStoreOptions } from '../../storage/index.ts';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { append, MemoryIndex, readAll } from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';
import { CompressingLog } from '../storage/compression/compressing-log.ts';

const KIB = 1024;
const COMPACTED = { compacts: true, deletes: false };

/** The proportions of the default reserve on a disk of 356 MiB. The check interval never passes. */
class SmallDisk extends CompressingLog {
  constructor(config: Partial<LogConfig>, options: Partial<LogStoreOptions> = {}) {
    super(config, {
      diskReserveBytes: 256 * KIB,
      checkIntervalMs: 86_400_000,
      compression: 'none',
      journalBytes: 0,
      ...options,
    });
    this.disk.capacityBytes = 356 * KIB;
  }

  async put(key: string, value: string | null): Promise<void> {
    const bytes = value === null ? null : Buffer.from(value.padEnd(4 * KIB));
    const record = { timestampMs: this.clock.now(), key: Buffer.from(key), value: bytes };
    expect(await append(this.log, [record]).committed).toBeUndefined();
  }

  /** Lets up to half a minute pass, which is less than any backoff. */
  async until(isDone: () => boolean): Promise<void> {
    for (let second = 0; second < 30 && !isDone(); second++) {
      this.clock.advance(1000);
      await turns(50);
    }
    await expect.poll(isDone).toBe(true);
  }

  untilWritable(): Promise<void> {
    return this.until(() => !this.store.isDiskSpaceLow);
  }

  async latest(): Promise<Map<string, string | undefined>> {
    await this.log.flush();
    const records = await readAll(this.log);
    return new Map(records.map(({ key, value }) => [String(key), value?.toString().trim()]));
  }
}

describe.each([
  ['strict', { flushMessages: 1 }],
  ['relaxed', { flushMessages: 1_000_000, flushMs: 10_000 }],
])('with %s flushing', (_, policy) => {
  it.each(['none', 'zstd'] as const)(
    'one key is rewritten without end, with compression %s',
    async (compression) => {
      const machine = await new SmallDisk({ ...COMPACTED, ...policy }, { compression }).open();
      for (let count = 0; count < 200; count++) {
        if (machine.store.isDiskSpaceLow) await machine.untilWritable();
        await machine.put('key', String(count));
      }
      expect(await machine.latest()).toEqual(new Map([['key', '199']]));
    },
  );

  it.each([1, 2, 3, 4])(
    'history %i of power cuts loses no flushed value, and writes resume',
    async (seed) => {
      const random = seededRandom(seed);
      const machine = await new SmallDisk({ ...COMPACTED, ...policy, segmentBytes: seed * 30 * KIB }).open();
      const flushed = new Map<string, number>();
      let version = 0;
      for (let round = 0; round < 8; round++) {
        const written: { key: string; version: number; endOffset: number }[] = [];
        while (!machine.store.isDiskSpaceLow) {
          const key = `key ${Math.floor(random() * 5)}`;
          await machine.put(key, String(++version));
          written.push({ key, version, endOffset: machine.log.logEndOffset });
        }
        let operationsLeft = 1 + Math.floor(random() * 70);
        machine.onOperation = () => {
          if (--operationsLeft === 0) machine.disk.kill();
        };
        await machine.until(() => operationsLeft <= 0 || !machine.store.isDiskSpaceLow);
        machine.onOperation = () => {};
        for (const { key, version, endOffset } of written)
          if (endOffset <= machine.log.flushedOffset) flushed.set(key, version);
        machine.disk.crash('anything', random);
        machine.index = new MemoryIndex();
        await machine.open();
        await machine.untilWritable();
        const latest = await machine.latest();
        for (const [key, version] of flushed) expect(Number(latest.get(key))).toBeGreaterThanOrEqual(version);
      }
    },
  );
});

it('compacts a segment that is larger than the free space', async () => {
  const machine = await new SmallDisk(COMPACTED, { diskReserveBytes: 64 * KIB }).open();
  while (!machine.store.isDiskSpaceLow) await machine.put('key', 'value');
  await machine.untilWritable();
  expect(await machine.values()).toHaveLength(1);
});

it('compacts behind a segment whose copy does not fit, and keeps the tombstones for it', async () => {
  const machine = await new SmallDisk(
    { ...COMPACTED, deleteRetentionMs: 0 },
    { diskReserveBytes: 64 * KIB },
  ).open();
  for (let count = 0; count < 50; count++) await machine.put(`key ${count}`, 'value');
  await machine.log.sealActiveSegment();
  await machine.put('key 0', null);
  for (let round = 0; round < 3; round++) {
    while (!machine.store.isDiskSpaceLow) await machine.put('key 1', 'new');
    await machine.untilWritable();
  }
  expect([...(await machine.latest())].slice(0, 2)).toEqual([
    ['key 0', undefined],
    ['key 1', 'new'],
  ]);
  expect(machine.fixture.log.named('compaction.failed')).not.toEqual([]);
});

it('does not expand a log into the reserve after compression is turned off', async () => {
  const machine = await new SmallDisk(
    { segmentBytes: 30 * KIB },
    { compression: 'zstd', checkIntervalMs: 0 },
  ).open();
  for (let segment = 0; segment < 9; segment++) {
    for (const key of 'aabcde') await machine.put(`${key} ${segment}`, 'value');
    await machine.log.sealActiveSegment();
    await machine.store.maintain();
    machine.clock.advance(1000);
    await turns(50);
  }
  await machine.reopen({ compression: 'none' });
  machine.log.setConfig({ ...machine.log.config, ...COMPACTED, segmentBytes: 1024 * KIB });
  await machine.store.maintain();
  expect(machine.disk.capacityBytes - machine.disk.usedBytes).toBeGreaterThan(256 * KIB);
  expect(machine.store.compactionFailures).toMatchObject([{ reason: expect.stringContaining('disk space') }]);
  machine.disk.capacityBytes *= 4;
  machine.clock.advance(60_000);
  await machine.store.maintain();
  expect([machine.store.compactionFailures, (await machine.latest()).size]).toEqual([[], 45]);
});

it('stops reporting a compaction that lacked space as soon as space is ample', async () => {
  const machine = await new SmallDisk(COMPACTED, { checkIntervalMs: 0 }).open();
  for (const key of 'aab') await machine.put(key, 'value');
  await machine.log.sealActiveSegment();
  machine.disk.capacityBytes = machine.disk.usedBytes + 8 * KIB;
  await machine.store.context.disk.checkWhileIdle();
  await machine.until(() => machine.store.isDiskSpaceLow);
  await machine.store.maintain();
  expect(machine.store.compactionFailures).toHaveLength(1);
  machine.disk.capacityBytes = 2 ** 30;
  await machine.untilWritable();
  expect(machine.store.compactionFailures).toEqual([]);
});

it('does not refuse appends because a temporary copy uses the reserve', async () => {
  const machine = await new SmallDisk(COMPACTED).open();
  for (let count = 0; count < 20; count++) await machine.put(`key ${count % 15}`, 'value');
  await machine.log.sealActiveSegment();
  await machine.until(() => machine.store.counters.compactions > 0);
  expect(machine.problems).toEqual([]);
});

it('does not rewrite a log for every record while space is scarce', async () => {
  const machine = await new SmallDisk(COMPACTED).open();
  for (let count = 0; count < 10; count++) {
    await machine.put('key', 'value');
    await machine.store.maintain();
  }
  expect(machine.store.counters.compactions).toBe(0);
});

it('applies retention as soon as it can end a shortage', async () => {
  const machine = await new SmallDisk({ retentionMs: 5000 }).open();
  while (!machine.store.isDiskSpaceLow) await machine.put('key', 'value');
  await machine.untilWritable();
  expect(machine.log.logStartOffset).toBe(machine.log.logEndOffset);
});

describe('with enough space', () => {
  it('applies a shorter retention at once', async () => {
    const machine = await new SmallDisk({}, { diskReserveBytes: 0 }).open();
    await machine.put('key', 'value');
    machine.clock.advance(2000);
    machine.log.setConfig({ ...machine.log.config, retentionMs: 1000 });
    machine.clock.advance(0);
    await expect.poll(() => machine.log.logStartOffset).toBe(1);
  });

  it.each(['at the start', 'later'])('honours a short max.compaction.lag.ms that is set %s', async (when) => {
    const lag = { maxCompactionLagMs: 5000 };
    const config = { ...COMPACTED, minCleanableDirtyRatio: 1, ...(when !== 'later' && lag) };
    const machine = await new SmallDisk(config, { diskReserveBytes: 0 }).open();
    machine.log.setConfig({ ...machine.log.config, ...lag });
    for (const round of [1, 2]) {
      for (const value of ['old', 'new']) await machine.put('key', value);
      await machine.until(() => machine.store.counters.compactions === round);
      expect(await machine.values()).toHaveLength(1);
    }
  });
});
