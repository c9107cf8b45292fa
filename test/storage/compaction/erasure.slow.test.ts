// An erasure removes the selected records, and nothing else, also across crashes.
import { describe, expect, it } from 'vitest';
import { type LogErasure, uncheckedSegments } from '../../../storage/compaction/erasure.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import { emptyInspectionTotals, Findings, verifyLog } from '../../../storage/inspect/index.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, codeOf, recordsOf, write } from '../../helpers/store-fixture.ts';
import { CompactedDisk, crashAfter, LOG_DIRECTORY, recordOf } from './compaction-fixture.ts';

const PLAIN = { compacts: false, deletes: true, compresses: false, segmentBytes: 400, retentionMs: Infinity };
const transactional = (producerId: number, baseSequence = 0) => ({
  producerId,
  producerEpoch: 0,
  baseSequence,
  transactional: true,
});

/** Selects the records whose value starts with SECRET. */
function erasureOf({ log }: CompactedDisk, endOffset = log.logEndOffset): LogErasure {
  return {
    log,
    endOffset,
    selects: ({ bytes, valueStart }) => bytes.toString('latin1', valueStart, valueStart + 6) === 'SECRET',
    cleanSegments: new WeakSet(),
    stopped: () => false,
  };
}

const erase = (disk: CompactedDisk, erasure = erasureOf(disk)) => disk.fixture.store.eraser.erase(erasure);
const withoutSecrets = (records: string) => records.replaceAll(/\d+:\w*=SECRET\w* ?/g, '').trim();
const filesWithSecrets = ({ files }: CompactedDisk) =>
  files.paths().filter((path) => files.bytesOf(path).includes('SECRET'));

/** Two epochs with superseded, keyless, committed and aborted records, and a tombstone. The last segment is active. */
async function prepared(): Promise<CompactedDisk> {
  const disk = new CompactedDisk();
  await disk.open(PLAIN);
  for (const batch of ['a=SECRET0 b=1 =2', 'a=SECRET1', 'b=3 b', 'b=4 =SECRET2 b=5']) await disk.write(batch);
  await disk.reopen(PLAIN);
  await disk.write('a=SECRET3', transactional(1));
  await disk.write('a=SECRET4 b=aborted', transactional(2));
  await disk.write('b=committed a=SECRET5', transactional(1, 1));
  await disk.endTransaction(2, 'abort');
  await disk.endTransaction(1, 'commit');
  await disk.write('a=SECRET6', { producerId: 3, producerEpoch: 0, baseSequence: 0 });
  return disk;
}

async function findings(disk: CompactedDisk): Promise<unknown[]> {
  const found: unknown[] = [];
  await verifyLog(
    { fileSystem: disk.files.process(), directory: LOG_DIRECTORY, index: undefined, compacts: false },
    new Findings((finding) => found.push(finding)),
    emptyInspectionTotals(),
  );
  return found;
}

async function committedValues({ log }: CompactedDisk): Promise<string> {
  const values: unknown[] = [];
  for (let offset = 0; offset < log.logEndOffset;) {
    const range = await log.read(offset, 1 << 20, log.logEndOffset, 'committed');
    values.push(...recordsOf({ ...range, committedOnly: true }, offset).map(({ value }) => value));
    offset = range.nextOffset;
  }
  return values.join(' ');
}

describe('erasing records', () => {
  it('keeps every other record, marker and batch frame', async () => {
    const disk = await prepared();
    const [records, batches] = [await disk.records(), await disk.batches()];
    const erasure = erasureOf(disk);
    await erase(disk, erasure);
    expect(uncheckedSegments(erasure)).toEqual([]);
    expect(disk.fixture.store.counters.erasedRecords).toBe(7);
    expect(disk.fixture.store.context.features.listed).toContain('erasure');
    for (let opening = 0; opening < 2; opening++) {
      expect(await disk.records()).toBe(withoutSecrets(records));
      expect((await disk.batches()).replaceAll(/×\d/g, '')).toBe(batches.replaceAll(/×\d/g, ''));
      expect(await committedValues(disk)).toBe('1 2 3  4 5 committed');
      expect(filesWithSecrets(disk)).toEqual([]);
      await disk.reopen(PLAIN);
    }
    await disk.fixture.store.close();
    expect(await findings(disk)).toEqual([]);
  });

  it('lets producers continue, even if their state is rebuilt from the emptied batches', async () => {
    const disk = await prepared();
    await erase(disk);
    const end = disk.log.logEndOffset;
    await disk.fixture.store.close();
    for (const name of ['producer-state.snapshot', 'recovery-checkpoint.json'])
      await disk.files.process().unlink(`${LOG_DIRECTORY}/${name}`);
    await disk.open(PLAIN);
    expect(disk.log.firstUnstableOffset).toBe(Infinity);
    await disk.write('a=SECRET6', { producerId: 3, producerEpoch: 0, baseSequence: 0 });
    await disk.write('a=next', { producerId: 3, producerEpoch: 0, baseSequence: 1 });
    expect(await disk.records(end)).toBe(`${end}:a=next`);
  });

  it('spares the records from the end offset on, and rewrites no segment without a selected record', async () => {
    const disk = new CompactedDisk();
    await disk.open({ ...PLAIN, segmentBytes: 1 });
    for (const batch of ['b=1', 'a=SECRET0 a=SECRET1', 'a=SECRET2']) await disk.write(batch);
    const [first] = disk.log.segments;
    await erase(disk, erasureOf(disk, 2));
    expect(await disk.records()).toBe('0:b=1 2:a=SECRET1 3:a=SECRET2');
    expect(disk.log.segments[0]).toBe(first);
  });

  it('keeps the arrival stamp of the records that follow an erased one', async () => {
    const disk = new CompactedDisk();
    const log = await disk.open(PLAIN);
    await log.append({}, (writer) => ['a=SECRET', 'b=1'].map((text) => write(writer, recordOf(text, 1))), 77)
      .flushed;
    await erase(disk);
    const cursor = new BatchCursor();
    cursor.reset(await log.read(0, 1000, 2));
    expect([cursor.nextBatch(), cursor.nextRecord(), cursor.offset]).toEqual([true, true, 1]);
    expect(cursor.arrivalStamp).toBe(77);
  });

  it('compresses a compressed segment again', async () => {
    const disk = new CompactedDisk({ compression: 'zstd' });
    const log = await disk.open({ ...PLAIN, compresses: true, segmentBytes: 1 << 20 });
    const texts = Array.from({ length: 2000 }, (_, index) => (index % 2 ? `b=${index}` : 'a=SECRET'));
    await append(
      log,
      texts.map((text) => recordOf(text, Date.now())),
    ).flushed;
    await log.sealActiveSegment();
    await disk.compact();
    expect(log.segments[0]!.compressed).toBeDefined();
    const records = await disk.records();
    await erase(disk);
    expect(log.segments[0]!.compressed).toBeDefined();
    expect(await disk.records()).toBe(withoutSecrets(records));
  });

  it('waits for an open transaction, and erases the earlier segments meanwhile', async () => {
    const disk = new CompactedDisk();
    await disk.open({ ...PLAIN, segmentBytes: 1 });
    await disk.write('a=SECRET0');
    await disk.write('a=SECRET1 b=1', transactional(1));
    const erasure = erasureOf(disk);
    expect(await codeOf(erase(disk, erasure))).toBe('busy');
    expect(await disk.records()).toBe('1:a=SECRET1 2:b=1');
    await disk.endTransaction(1, 'commit');
    await erase(disk, erasure);
    expect(await disk.records()).toBe('2:b=1 3:commit');
  });

  it('leaves a damaged segment as it is, and reports it', async () => {
    const disk = new CompactedDisk({ tailCacheBytes: 0 });
    await disk.open({ ...PLAIN, segmentBytes: 1 });
    for (const batch of ['a=SECRET0 b=1', 'a=SECRET1 b=2', 'b=3']) await disk.write(batch);
    const { path, byteSize } = disk.log.segments[0]!;
    const file = await disk.files.process().open(path, 'write');
    await file.write(Buffer.from('?'), 0, 1, byteSize - 1);
    const erasure = erasureOf(disk);
    expect(await codeOf(erase(disk, erasure))).toBe('corrupt');
    expect(uncheckedSegments(erasure).map((segment) => segment.path)).toEqual([path]);
    expect(filesWithSecrets(disk)).toEqual([path]);
  });

  it('changes nothing without space for a copy, and continues when there is some', async () => {
    const disk = await prepared();
    await disk.reopen(PLAIN);
    await disk.fixture.store.context.features.require('erasure');
    await disk.settle();
    const records = await disk.records();
    disk.files.capacityBytes = disk.files.usedBytes + 10;
    expect(await codeOf(erase(disk))).toBe('disk-full');
    expect(await disk.records()).toBe(records);
    disk.files.capacityBytes = Infinity;
    disk.fixture.clock.jump(60_000);
    await erase(disk);
    expect(await disk.records()).toBe(withoutSecrets(records));
  });

  it('loses no other record in a power failure at any step, and finishes afterwards', async () => {
    let steps = 0;
    for (let isFinished = false; !isFinished;) {
      const disk = await prepared();
      const [expected, end] = [withoutSecrets(await disk.records()), disk.log.logEndOffset];
      isFinished = await crashAfter(disk, ++steps, () => erase(disk));
      await disk.open(PLAIN);
      expect(disk.fixture.log.events.filter(({ level }) => level === 'error')).toEqual([]);
      expect(disk.log.logEndOffset).toBe(end);
      expect(withoutSecrets(await disk.records())).toBe(expected);
      if (!isFinished) await erase(disk);
      disk.files.crash('anything', seededRandom(steps));
      await disk.open(PLAIN);
      expect(await disk.records()).toBe(expected);
      expect(await committedValues(disk)).toBe('1 2 3  4 5 committed');
      expect(filesWithSecrets(disk)).toEqual([]);
      await disk.fixture.store.close();
      expect(await findings(disk)).toEqual([]);
    }
    expect(steps).toBeGreaterThan(30);
  }, 120_000);
});
