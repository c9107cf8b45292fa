import { describe, expect, it, vi } from 'vitest';
import { describeBatch, LogSlices } from '../../../storage/backup/log-slices.ts';
import { planMerges } from '../../../storage/compaction/merge-plan.ts';
import { truncateReplica } from '../../../storage/replica/index.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, logConfig, MemoryIndex, PARTITION, record } from '../../helpers/store-fixture.ts';
import { readings } from '../compression/compressing-log.ts';
import { takeOver } from '../volume/volume-fixture.ts';
import { AgedLog, agedLog, DAY_MS } from './aged-log.ts';

const REPLICA = { replica: { highWatermark: 1000 } };
/** Writing a shared volume's manifest takes more operations, so every manifest is still tried. */
const VOLUME_STEP_OPERATIONS = 7;

describe('merging', () => {
  it('changes no batch and no epoch boundary, also after a restart and without the epoch file', async () => {
    const aged = await agedLog(12);
    const state = async () => [await aged.batches(), aged.epochEnds(13), aged.problems, await aged.verify()];
    const expected = await state();
    await aged.store.maintain();
    expect([aged.files.length, aged.features]).toEqual([2, ['merged-epochs']]);
    expect(aged.store.counters).toMatchObject({ merges: { merged: 1, failed: 0 }, mergedSegments: 11 });
    expect(await state()).toEqual(expected);
    await aged.reopen();
    expect(await state()).toEqual(expected);
    const path = `${aged.log.directory}/leader-epochs.json`;
    for (const lose of [
      () => aged.disk.remove(path),
      () =>
        aged.disk.overwrite(path, Buffer.from(aged.disk.bytesOf(path).toString().replace('[5,4]', '[5,3]'))),
    ]) {
      await aged.store.close();
      lose();
      aged.index = new MemoryIndex();
      await aged.open();
      await aged.log.probeDevice();
      await aged.log.compacted.background.settled();
      expect(await state()).toEqual(expected);
    }
  });

  it('writes nothing when there is nothing to merge, and leaves short logs in the old format', async () => {
    const aged = await agedLog(7);
    await aged.store.maintain();
    expect([aged.files.length, aged.features]).toEqual([7, []]);
    await aged.day();
    await aged.store.maintain();
    await aged.log.compacted.background.settled();
    let operations = 0;
    aged.onOperation = () => operations++;
    await aged.store.maintain();
    expect([aged.files.length, operations]).toEqual([2, 0]);
  });

  it('opens no closed segment at a start', async () => {
    const aged = await agedLog(7);
    await aged.store.close();
    expect(await aged.openedSegments()).toEqual(aged.files.toSorted().slice(-1));
  });

  it('rewrites a byte at most eight times on its way from 16 KiB to 4 MiB', () => {
    const random = seededRandom(1);
    let segments: { byteSize: number; mergeClass: string; rewrites: number }[] = [];
    for (let count = 0; count < 2000; count++) {
      segments.push({ byteSize: Math.ceil(16_384 * 2 ** (4 * random())), mergeClass: '', rewrites: 0 });
      for (const group of planMerges(segments, 4 << 20)) {
        const byteSize = group.reduce((sum, segment) => sum + segment.byteSize, 0);
        const rewrites = 1 + Math.max(...group.map((segment) => segment.rewrites));
        segments = segments.toSpliced(segments.indexOf(group[0]!), group.length, {
          byteSize,
          mergeClass: '',
          rewrites,
        });
      }
    }
    expect(Math.max(...segments.map(({ rewrites }) => rewrites))).toBeLessThanOrEqual(8);
    expect(segments.length).toBeLessThan(200);
  });

  it('merges compressed segments into a compressed one', async () => {
    const aged = await new AgedLog({}, { compression: 'zstd' }).open();
    for (let day = 0; day < 8; day++)
      await (await (await aged.fill(readings(10, 10 * day))).compress()).reopen();
    expect([aged.forms, await aged.values(), aged.problems]).toEqual([['zstd', 'zstd'], readings(80), []]);
  });

  it('keeps aborted transactions hidden and producers known', async () => {
    const aged = await agedLog(0);
    for (let day = 0; day < 9; day++) {
      const producer = { producerId: 7, producerEpoch: 0 };
      append(aged.log, [record('a')], {
        ...producer,
        baseSequence: day,
        recordCount: 1,
        transactional: true,
      });
      await aged.log.endTransaction({ ...producer, aborts: day === 3, coordinatorEpoch: 0 }).flushed;
      await aged.reopen();
    }
    await aged.store.maintain();
    await aged.reopen();
    expect((await aged.log.read(0, 1 << 20, 18, 'committed')).aborted).toEqual([
      { producerId: 7, firstOffset: 6, lastOffset: 7 },
    ]);
    expect([aged.files.length, [...aged.log.producers!.all][0]!.lastSequence]).toEqual([2, 8]);
  });

  it('leaves a damaged segment as it is', async () => {
    const aged = await agedLog(12);
    const { path } = aged.log.segments[5]!;
    const bytes = aged.disk.bytesOf(path);
    bytes[100]! ^= 1;
    aged.disk.overwrite(path, bytes);
    await aged.store.maintain();
    await aged.store.maintain();
    expect(aged.log.segments.map(({ baseOffset }) => baseOffset)).toEqual([0, 5, 6, 11]);
    expect([aged.disk.bytesOf(path), (await aged.values()).length]).toEqual([bytes, 11]);
  });

  it('loses only the damaged batch of a merged segment', async () => {
    const aged = await agedLog(12);
    await aged.store.maintain();
    aged.change((bytes) => bytes.fill(1, 100, 101));
    expect((await aged.values()).length).toBe(11);
  });

  it('serves readers at every step', async () => {
    const aged = await agedLog(12);
    const expected = await aged.batches();
    let isDone = false;
    const merging = aged.store.maintain().then(() => (isDone = true));
    while (!isDone) {
      expect(await aged.batches()).toBe(expected);
      if (aged.files.length === 2) await merging;
    }
    expect(aged.problems).toEqual([]);
  });

  it('backs up a merged segment without reading its remainder for each epoch', async () => {
    const aged = await new AgedLog({}, {}, REPLICA).open();
    for (let day = 0; day < 30; day++) await aged.day('x'.repeat(3000));
    await aged.store.maintain();
    const { log } = aged;
    const expected = await aged.batches();
    const read = vi.spyOn(log, 'read');
    const slices = new LogSlices(aged.store.context);
    let copied = '';
    for (let offset = 0; offset < log.logEndOffset; offset++) {
      const { bytes, nextOffset } = await slices.read(log, offset, log.logEndOffset);
      expect(nextOffset).toBe(offset + 1);
      copied += bytes.toString('hex');
    }
    expect([aged.files.length, copied]).toEqual([2, expected]);
    const readBytes = read.mock.settledResults.reduce((sum, { value }) => sum + value.end - value.start, 0);
    expect(readBytes).toBeLessThan(8 * log.byteSize);
    read.mockClear();
    await slices.read(log, 3, 4);
    expect(read).toHaveBeenCalledOnce();
  });

  it('ends each backup slice with its epoch, if a single node has compacted the last batch away', async () => {
    const partition = {};
    const aged = await new AgedLog({}, {}, partition).open();
    for (let day = 0; day < 12; day++) {
      await append(aged.log, [{ ...record('x'.repeat(3000)), key: Buffer.from(`${day}`) }]).flushed;
      await aged.day('superseded', 'key');
    }
    await aged.store.maintain();
    aged.log.setConfig(logConfig({ compacts: true, deletes: false }));
    await aged.store.maintain();
    expect(await aged.values()).toHaveLength(13);
    Object.assign(partition, REPLICA);
    await aged.reopen();
    const slices = new LogSlices(aged.store.context);
    for (let offset = 0; offset < 24; offset += 2) {
      const whole = await slices.read(aged.log, offset, 24);
      // The previous read, or the previous restore point, can end just before the removed batch.
      const rest = await slices.read(aged.log, offset + 1, 24);
      expect([whole.nextOffset, rest.nextOffset]).toEqual([offset + 2, offset + 2]);
      expect(describeBatch(rest.bytes)).toEqual({ ...describeBatch(whole.bytes), baseOffset: offset + 1 });
    }
  });

  it('lets a replica truncate inside a merged segment', async () => {
    const aged = await (await new AgedLog({}, {}, REPLICA).open()).days(12);
    const expected = aged.epochEnds(6);
    await aged.store.maintain();
    await truncateReplica(aged.store, PARTITION, aged.log, 5);
    await aged.reopen();
    expect([aged.files.length, aged.log.logEndOffset, aged.log.replica!.lastEpoch]).toEqual([1, 5, 5]);
    await aged.day();
    expect([aged.epochEnds(6), aged.problems, await aged.verify()]).toEqual([expected, [], []]);
  });

  it('searches no segment for epochs after a replica has dropped an uncommitted tail', async () => {
    const aged = await (await new AgedLog({}, {}, REPLICA).open()).days(12);
    const expected = aged.epochEnds(13);
    await aged.store.maintain();
    await aged.day();
    await truncateReplica(aged.store, PARTITION, aged.log, 12);
    await aged.store.close();
    expect(await aged.openedSegments()).toEqual(aged.files.toSorted().slice(-1));
    expect([aged.epochEnds(13), aged.problems]).toEqual([expected, []]);
  });

  it('leaves the successor on a shared volume either the sources or the result', async () => {
    for (let step = 1, isFinished = false; !isFinished; step++) {
      const disk = new FaultyFileSystem(['/volume/logs']);
      const values = Array.from({ length: 8 }, (_, index) => `${index}`);
      let onOperation = () => {};
      const lead = async (epoch: number) => {
        const fileSystem = disk.process((operation) => {
          onOperation();
          queueMicrotask(operation);
        });
        const leader = await takeOver(fileSystem, epoch, epoch > 1 ? epoch - 1 : undefined);
        leader.log.setConfig(logConfig({}));
        return leader;
      };
      for (const [index, value] of values.entries()) await (await lead(index + 1)).put(value);
      const { store, log } = await lead(9);
      const { byteSize } = log;
      let operations = 0;
      const crashed = new Promise<boolean>((resolve) => {
        onOperation = () => {
          if (++operations !== step * VOLUME_STEP_OPERATIONS) return;
          disk.crash('anything', seededRandom(step));
          resolve(false);
        };
      });
      isFinished = await Promise.race([crashed, store.maintain().then(() => true)]);
      onOperation = () => {};
      const successor = await lead(10);
      expect([await successor.read(), successor.log.byteSize]).toEqual([values, byteSize]);
      expect(isFinished ? [2] : [2, 8]).toContain(successor.log.segmentCount);
      expect(successor.log.endOfEpoch(4)).toEqual({ leaderEpoch: 4, endOffset: 4 });
    }
  });
});

describe('retention of merged segments', () => {
  it('deletes by time never earlier, and at most a twentieth of the period later', async () => {
    const aged = await agedLog(0, { retentionMs: 100 * DAY_MS });
    for (let day = 1; day <= 130; day++) {
      await aged.day();
      await aged.store.maintain();
      const lateDays = Math.max(0, day - 100) - aged.log.logStartOffset;
      expect(lateDays).toBeGreaterThanOrEqual(0);
      expect(lateDays).toBeLessThanOrEqual(5);
      expect(aged.files.length).toBeLessThanOrEqual(23);
    }
  });

  it('keeps a record without a timestamp beside backdated ones', async () => {
    const aged = await agedLog(0);
    for (let index = 0; index < 10; index++) {
      await append(aged.log, [record('a', index === 4 ? -1 : 1000)]).flushed;
      await aged.reopen();
    }
    await aged.store.maintain();
    aged.log.setConfig({ ...aged.log.config, retentionMs: DAY_MS });
    await aged.store.maintain();
    expect([aged.store.counters.merges.merged, aged.log.logStartOffset]).toEqual([2, 4]);
  });

  it('keeps between the size limit and a twentieth more', async () => {
    const aged = await agedLog(0, { retentionBytes: 24_000 });
    for (let count = 1; count <= 120; count++) {
      await (await aged.fill(readings(1))).store.maintain();
      expect(aged.log.diskBytes).toBeGreaterThanOrEqual(Math.min(300 * count, 24_000));
      expect(aged.log.diskBytes).toBeLessThanOrEqual(25_200);
    }
    expect(aged.files.length).toBeLessThanOrEqual(23);
  });
});

describe('a compacted log that is restarted every day', () => {
  it('keeps few files, bytes and epochs', async () => {
    const aged = await agedLog(0, { compacts: true, deletes: false });
    for (let day = 0; day < 60; day++) {
      await aged.day(`day ${day}`, 'key');
      await aged.store.maintain();
      expect(aged.files.length).toBeLessThan(8);
      expect(aged.log.diskBytes).toBeLessThan(2000);
    }
    const { starts } = JSON.parse(aged.disk.bytesOf(`${aged.log.directory}/leader-epochs.json`).toString());
    expect(starts.length).toBeLessThan(16);
    // No consumer may conclude that the log was truncated.
    for (let epoch = 1; epoch <= 60; epoch++)
      expect(aged.log.endOfEpoch(epoch)!.endOffset).toBeGreaterThanOrEqual(epoch);
    expect([(await aged.values()).at(-1), aged.problems, await aged.verify()]).toEqual(['day 59', [], []]);
  });

  it('compacts a replica as promptly after many epochs as after a few', async () => {
    const config = { compacts: true, deletes: false, minCleanableDirtyRatio: 0.5 };
    const aged = await new AgedLog(config, {}, REPLICA).open();
    const recordCounts = [];
    for (let day = 0; day < 60; day++) {
      await aged.day('value', 'key');
      await aged.store.maintain();
      recordCounts.push((await aged.values()).length);
    }
    expect(Math.max(...recordCounts.slice(-20))).toBeLessThanOrEqual(Math.max(...recordCounts.slice(0, 20)));
  });

  it('keeps every epoch boundary of a replica', async () => {
    const aged = await new AgedLog({ compacts: true, deletes: false }, {}, REPLICA).open();
    for (let day = 0; day < 30; day++) {
      await aged.day(`day ${day}`, 'key');
      await aged.store.maintain();
    }
    await aged.store.close();
    aged.disk.remove(`${aged.log.directory}/leader-epochs.json`);
    await aged.open();
    const ends = Array.from({ length: 30 }, (_, day) => ({ leaderEpoch: day + 1, endOffset: day + 1 }));
    expect(aged.epochEnds(31).slice(1)).toEqual(ends);
    expect(aged.files.length).toBeLessThan(8);
  });
});

describe('an interrupted merge', () => {
  for (const failure of ['kill', 'power failure']) {
    it(`recovers from a ${failure} at every step`, async () => {
      const reference = await agedLog(8);
      const expected = [await reference.batches(), reference.epochEnds(9), reference.log.diskBytes, []];
      for (let step = 1, isFinished = false; !isFinished; step++) {
        const aged = await agedLog(8);
        const random = seededRandom(step);
        const fail = () => {
          if (failure === 'kill') return aged.disk.kill();
          aged.disk.crash('anything', random);
          aged.index.crash(random);
        };
        let operations = 0;
        const failed = new Promise<boolean>((resolve) => {
          aged.onOperation = () => {
            if (++operations !== step) return;
            fail();
            resolve(false);
          };
        });
        isFinished = await Promise.race([failed, aged.store.maintain().then(() => true)]);
        aged.onOperation = () => {};
        if (isFinished) fail();
        expect(await aged.verify()).toEqual([]);
        await aged.open();
        expect([await aged.batches(), aged.epochEnds(9), aged.log.diskBytes, aged.problems]).toEqual(
          expected,
        );
        await aged.store.maintain();
        expect(aged.files.length).toBe(2);
      }
    });
  }

  it('deletes no source before the rename is durable, when a retry follows a failed flush', async () => {
    for (let seed = 1; seed <= 12; seed++) {
      const aged = await agedLog(9);
      const expected = await aged.batches();
      const firstBytes = aged.log.segments[0]!.byteSize;
      const { path } = aged;
      aged.onOperation = () => {
        if (aged.disk.bytesOf(path).length === firstBytes) return;
        aged.disk.arm({ kind: 'directory-sync-fails', files: /./ });
        aged.onOperation = () => {};
      };
      await aged.store.maintain();
      expect([aged.store.mergeFailures.length, aged.files.length]).toEqual([1, 9]);
      aged.clock.advance(60_000);
      await new Promise<void>((resolve) => {
        aged.onOperation = () => {
          if (aged.files.length === 9) return;
          aged.onOperation = () => {};
          aged.disk.crash('anything', seededRandom(seed));
          resolve();
        };
        void aged.store.maintain();
      });
      expect(await (await aged.open()).batches()).toBe(expected);
    }
  });

  it('deletes the remaining sources at a start, although the result has been compressed', async () => {
    const aged = await new AgedLog().open();
    for (const value of readings(9)) await aged.day(value);
    await aged.store.close();
    await aged.open({ compression: 'zstd' });
    aged.disk.arm({ kind: 'unlink-fails', files: /\.log$/, after: 2 });
    await aged.store.maintain();
    expect([aged.forms[0], aged.files.length]).toEqual(['zstd', 7]);
    await aged.reopen();
    expect([aged.files.length, await aged.values(), await aged.verify()]).toEqual([2, readings(9), []]);
  });

  it.each<Fault>([
    { kind: 'write-fails', code: 'ENOSPC', afterBytes: 10, files: /\.cleaned$/ },
    { kind: 'datasync-fails', files: /\.cleaned$/ },
    { kind: 'rename-fails', files: /\.log$/ },
    { kind: 'rename-fails', files: /leader-epochs/ },
    { kind: 'unlink-fails', files: /\.log$/, after: 2 },
    { kind: 'read-fails', files: /\.log$/, after: 2 },
  ])('reports $kind in $files until a retry succeeds', async (fault) => {
    const aged = await agedLog(9);
    const expected = await aged.batches();
    aged.disk.arm(fault);
    await aged.store.maintain();
    expect(aged.store.mergeFailures).toMatchObject([{ topic: 'events', partition: 0 }]);
    expect(await aged.batches()).toBe(expected);
    aged.clock.advance(60_000);
    await aged.store.maintain();
    expect([aged.store.mergeFailures, aged.files.length]).toEqual([[], 2]);
    await aged.reopen();
    expect([await aged.batches(), aged.problems]).toEqual([expected, []]);
  });
});
