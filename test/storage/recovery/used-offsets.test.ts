// A log never gives a new record an offset that a reader may have seen.
import { expect, it } from 'vitest';
import { emptyBatch } from '../../../storage/format/empty-batch.ts';
import { GAP_REPORT_MS, UNKNOWN_END_MARGIN } from '../../../storage/limits.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, logConfig, PARTITION, readAll, record } from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';
import { CompressingLog, readings } from '../compression/compressing-log.ts';
import { ProducerLog } from '../producers/producer-fixture.ts';

const RELAXED = { flushMessages: 1_000_000, flushMs: Number.POSITIVE_INFINITY };

/** Returns the end offset. */
async function acknowledge({ log }: CompressingLog, count: number): Promise<number> {
  const records = Array.from({ length: count }, () => record('x'));
  expect(await append(log, records).committed).toBeUndefined();
  return log.highWatermark;
}

function cutPower(machine: CompressingLog): Promise<CompressingLog> {
  machine.disk.crash('nothing', seededRandom(1));
  return machine.open();
}

it.each([3, 5000])(
  'skips the offsets of %i lost records, through further power cuts and stops',
  async (count) => {
    const machine = await new CompressingLog(RELAXED).open();
    await acknowledge(machine, 1);
    await machine.log.flush();
    const seenOffset = await acknowledge(machine, count);
    await (await cutPower(machine)).reopen();
    expect((await cutPower(machine)).log.logEndOffset).toBe(1);
    await machine.fill(['new']);
    const offsets = (await readAll(machine.log)).map(({ offset }) => offset);
    expect(offsets).toEqual([0, 1 + Math.max(1000, 2 * count)]);
    expect(offsets[1]).toBeGreaterThanOrEqual(seenOffset);
    expect(machine.store.scrubStatus.damaged).toEqual([]);
  },
);

it('skips the same distance after each power cut', async () => {
  const machine = await new CompressingLog(RELAXED).open();
  for (const expected of [1, 1001, 2001, 3001]) {
    expect(await acknowledge(machine, 1)).toBe(expected);
    await cutPower(machine);
    machine.log.skipUsedOffsets();
    await machine.log.flush();
  }
});

it('skips nothing after a clean stop, without writes, or with strict flushing', async () => {
  const relaxed = await new CompressingLog(RELAXED).open();
  await acknowledge(relaxed, 1);
  await (await relaxed.reopen()).reopen();
  expect(await acknowledge(await cutPower(relaxed), 1)).toBe(2);
  const strict = await new CompressingLog().open();
  await acknowledge(strict, 1);
  expect(await acknowledge(await cutPower(strict), 1)).toBe(2);
});

async function killedAfter(values: readonly string[], config = {}): Promise<CompressingLog> {
  const machine = await new CompressingLog(config).open();
  for (const value of values) await append(machine.log, [record(value)]).committed;
  await turns(1);
  machine.disk.kill();
  return machine;
}

it.each([{}, RELAXED])('keeps 299 of 300 records after a kill and a flipped bit, with %o', async (config) => {
  const machine = await killedAfter(readings(300), config);
  machine.change((bytes) => bytes.fill(bytes[3200]! ^ 1, 3200, 3201));
  await machine.open();
  await expect.poll(() => machine.store.scrubStatus.gaps).toMatchObject([{ offset: 10, endOffset: 11 }]);
  expect(await machine.values()).toEqual(readings(300).toSpliced(10, 1));
  expect(await (await machine.reopen()).values()).toHaveLength(299);
});

it.each([
  ['a zeroed sector, which may be a torn write', 0, 512, 1024, 1],
  ['damage to the last batch', 1, 1400, 1401, 4],
])('reports and skips the offsets that it cuts off at %s', async (_, byte, start, end, offset) => {
  const machine = await killedAfter(readings(5));
  machine.change((bytes) => bytes.fill(byte, start, end));
  await (await machine.open()).reopen();
  await machine.fill(['new']);
  expect((await readAll(machine.log, offset)).map((read) => read.offset)).toEqual([5]);
  expect((await machine.reopen()).store.scrubStatus.lost).toMatchObject([{ offset, endOffset: 5 }]);
  machine.clock.skewMs = GAP_REPORT_MS;
  expect(machine.store.scrubStatus.lost).toEqual([]);
});

it('reports no damage after a power cut during a durable write that follows unflushed records', async () => {
  const values = ['first', 'second', 'durable'];
  for (let seed = 1; seed <= 30; seed++) {
    const machine = await new CompressingLog(RELAXED, { tailCacheBytes: 1 << 20 }).open();
    for (const value of values.slice(0, 2)) await append(machine.log, [record(value)]).committed;
    await turns(1);
    expect(machine.log.flushedOffset).toBe(0);
    machine.log.setConfig(logConfig({ flushMessages: 1 }));
    await new Promise<void>((resolve) => {
      machine.onOperation = () => {
        if (!machine.disk.bytesOf(machine.path).includes('durable')) return;
        machine.onOperation = () => {};
        machine.disk.crash('anything', seededRandom(seed));
        resolve();
      };
      append(machine.log, [record('durable')]);
    });
    const { log } = await machine.open();
    expect(await machine.values(), `seed ${seed}`).toEqual(values.slice(0, log.logEndOffset));
    expect(log.damagedSegments).toEqual([]);
  }
});

it('takes no batch from the value of a torn record', async () => {
  const machine = await new CompressingLog().open();
  await acknowledge(machine, 1);
  const value = Buffer.concat([emptyBatch(2, 1), Buffer.alloc(100, 1)]);
  await append(machine.log, [{ ...record(''), value }]).committed;
  machine.disk.kill();
  machine.change((bytes) => bytes.subarray(0, -50));
  expect((await machine.open()).log.logEndOffset).toBe(1);
});

it.each([
  ['a clean stop', 100],
  ['a kill', 1 + UNKNOWN_END_MARGIN],
])('reuses no offset of a directory that is lost after %s', async (stop, endOffset) => {
  const machine = await killedAfter(readings(100));
  if (stop === 'a clean stop') await (await machine.open()).store.close();
  await machine.disk.process().removeTree('/data/topics/events');
  await (await cutPower(await machine.open())).reopen();
  await machine.fill(readings(150));
  await machine.reopen();
  expect(await machine.values(100)).toEqual(readings(150));
  expect(await machine.values(0)).toEqual(readings(150));
  expect(machine.store.scrubStatus.gaps).toMatchObject([{ offset: 0, endOffset }]);
});

it('does not lengthen an emptied replica, which a survey would take for the longest log', async () => {
  const machine = await new CompressingLog().open();
  await acknowledge(machine, 100);
  await machine.store.closePartition(machine.log);
  await machine.disk.process().removeTree(machine.log.directory);
  const log = await machine.store.openPartition({ ...PARTITION, replica: { highWatermark: 100 } });
  expect(log.logEndOffset).toBe(0);
});

it('skips more offsets than one batch can cover', async () => {
  const machine = await new CompressingLog().open();
  machine.log.losses.loseTail(5e9);
  await (await machine.fill(['new'])).reopen();
  expect(await readAll(machine.log)).toMatchObject([{ offset: 5e9 }]);
});

it('lets an idempotent producer continue once behind its lost records, also after a restart', async () => {
  const machine = await ProducerLog.open({}, RELAXED);
  machine.send(7, 0);
  machine.send(8, 0, { transactional: true });
  await machine.log.flush();
  await machine.send(7, 1).committed;
  await machine.crash();
  machine.send(9, 0);
  await machine.reopen();
  expect(await machine.produce(7, 0)).toBe('again 0');
  expect(machine.send(7, 2).baseOffset).toBe(1003);
  expect(await machine.produce(7, 4)).toBe('sequence-gap');
  expect(await machine.produce(8, 2, { transactional: true })).toBe('sequence-gap');
});

it('acknowledges nothing unflushed while the manifest cannot record it', async () => {
  const machine = await new CompressingLog(RELAXED).open();
  await acknowledge(machine, 1);
  machine.disk.arm({ kind: 'write-fails', code: 'EIO', afterBytes: 0, files: /manifest/ });
  const records = Array.from({ length: 1001 }, () => record('x'));
  expect(await append(machine.log, records).committed).toMatchObject({ code: 'io' });
  expect(machine.log.highWatermark).toBe(1);
});
