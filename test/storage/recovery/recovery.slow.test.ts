// Recovery from torn tails, bad checkpoints, corruption and newer formats.

import { stat, utimes } from 'node:fs/promises';
import { describe, expect, it } from 'vitest';
import { encodeJsonFile } from '../../../storage/files/metadata-file.ts';
import { batchByteLengthAt, batchChecksum, viewOf } from '../../../storage/format/frame.ts';
import { CUT_ZEROS_MAX } from '../../../storage/limits.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  type StoreFixture,
  valuesOf,
  withDirectory,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';
import { untilTrue } from '../../helpers/wait.ts';

const LOG = '/data/topics/events/0';
const FIRST = `${LOG}/00000001-00000000000000000000.log`;
const CHECKPOINT = `${LOG}/recovery-checkpoint.json`;
const MANIFEST = `${LOG}/manifest.json`;

class Machine {
  readonly files = new FaultyFileSystem(['/']);
  index = new MemoryIndex();
  #epoch = 0;

  async open(segmentBytes = 1 << 20): Promise<StoreFixture & { readonly partition: PartitionLog }> {
    const fixture = await openStore({
      directory: '/data',
      fileSystem: this.files.process(),
      index: this.index,
      tailCacheBytes: 0,
    });
    this.#epoch++;
    const partition = await fixture.store.openPartition({
      ...PARTITION,
      leaderEpoch: this.#epoch,
      config: logConfig({ segmentBytes }),
    });
    return { ...fixture, partition };
  }

  /** Flushes batches a0 to a5, then kills the process. */
  async killedAfterSix(segmentBytes?: number): Promise<void> {
    const { partition } = await this.open(segmentBytes);
    for (let index = 0; index < 6; index++) await append(partition, [record(`a${index}`)]).flushed;
    this.files.kill();
  }

  async stoppedAfterSix(segmentBytes?: number): Promise<void> {
    const { partition, store } = await this.open(segmentBytes);
    for (let index = 0; index < 6; index++) await append(partition, [record(`a${index}`)]).flushed;
    partition.setHighWatermark(partition.flushedOffset);
    await store.close();
  }

  change(path: string, change: (bytes: Buffer) => Buffer): void {
    this.files.overwrite(path, change(Buffer.from(this.files.bytesOf(path))));
  }
}

const batchLength = (bytes: Buffer): number => batchByteLengthAt(viewOf(bytes), 0);
const ALL = ['a0', 'a1', 'a2', 'a3', 'a4', 'a5'];

/** Requires `stoppedAfterSix(300)`. Returns the segment's path. */
function corruptSecondSegment(machine: Machine): string {
  const path = `${LOG}/00000001-00000000000000000002.log`;
  machine.change(path, (bytes) => {
    bytes[bytes.length - 1]! ^= 1;
    return bytes;
  });
  return path;
}

const lastByteOf = (bytes: Buffer): number => bytes.findLastIndex((byte) => byte !== 0);

describe('a torn tail', () => {
  it.each([
    ['ending in the middle of a batch', (bytes: Buffer) => bytes.subarray(0, bytes.length - 5)],
    ['with only a part of a frame', (bytes: Buffer) => bytes.subarray(0, 5 * batchLength(bytes) + 30)],
    [
      'whose last batch has a wrong byte',
      (bytes: Buffer) => {
        bytes[bytes.length - 1]! ^= 1;
        return bytes;
      },
    ],
    [
      'whose last batch is partly zeroed and followed by preallocated space',
      (bytes: Buffer) =>
        Buffer.concat([bytes.fill(0, 5 * batchLength(bytes) + 12), Buffer.alloc(CUT_ZEROS_MAX + 70_000)]),
      CUT_ZEROS_MAX,
    ],
  ])('%s is truncated, backed up and logged', async (_title, change, zerosKept = 0) => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const before = machine.files.bytesOf(FIRST);
    const kept = 5 * batchLength(before);
    machine.change(FIRST, change);
    const all = machine.files.bytesOf(FIRST).subarray(kept);
    const torn = zerosKept === 0 ? all : all.subarray(0, lastByteOf(all) + 1 + zerosKept);
    const { partition, log, store } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL.slice(0, 5));
    expect(partition.failed).toBeUndefined();
    expect(machine.files.bytesOf(FIRST).length).toBe(kept);
    expect(machine.files.bytesOf(`${FIRST}.${kept}.cut`).equals(torn)).toBe(true);
    expect(log.named('log.tail-cut')).toMatchObject([
      { level: 'warn', fields: { position: kept, logEndOffset: 5 } },
    ]);
    expect(store.counters.cutBytes).toBe(torn.length);
  });

  it('is backed up durably', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    machine.change(FIRST, (bytes) => bytes.subarray(0, bytes.length - 5));
    const torn = machine.files.bytesOf(FIRST).subarray(5 * batchLength(machine.files.bytesOf(FIRST)));
    await machine.open();
    machine.files.crash('nothing', seededRandom(1));
    const [kept = ''] = machine.files.paths().filter((path) => path.endsWith('.cut'));
    expect(machine.files.bytesOf(kept).equals(torn)).toBe(true);
  });

  it.each([0, 1])('of only zeros is truncated without a backup (%i batches lost)', async (lost) => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const end = (6 - lost) * batchLength(machine.files.bytesOf(FIRST));
    machine.change(FIRST, (bytes) => Buffer.concat([bytes.subarray(0, end), Buffer.alloc(3_000_000)]));
    const { partition, log, store } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL.slice(0, 6 - lost));
    expect(machine.files.bytesOf(FIRST).length).toBe(end);
    expect([store.counters.cutBytes, log.named('log.tail-cut')]).toEqual([0, []]);
    expect(machine.files.paths().filter((path) => path.endsWith('.cut'))).toEqual([]);
  });

  it('of zeros over checkpointed batches is logged', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const bytes = machine.files.bytesOf(FIRST);
    const proven = { segmentBase: 0, bytePosition: bytes.length, logEndOffset: 6 };
    machine.files.overwrite(CHECKPOINT, Buffer.from(JSON.stringify(proven)));
    machine.change(FIRST, (all) => Buffer.concat([all.fill(0, 5 * batchLength(all)), Buffer.alloc(70_000)]));
    const { partition, log } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL.slice(0, 5));
    expect(log.named('log.tail-cut').length).toBe(1);
  });

  it('that spans the newest segment removes it, and its offsets are reused', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const again = await machine.open();
    await append(again.partition, [record('b6')]).flushed;
    machine.files.kill();
    const second = `${LOG}/00000002-00000000000000000006.log`;
    machine.change(second, (bytes) => bytes.subarray(0, 40));
    const { partition } = await machine.open();
    expect(machine.files.paths()).not.toContain(second);
    expect(append(partition, [record('c6')]).baseOffset).toBe(6);
    await append(partition, [record('c7')]).flushed;
    expect(valuesOf(await readAll(partition))).toEqual([...ALL, 'c6', 'c7']);
  });

  it('is truncated by the next open after a read error', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    machine.change(FIRST, (bytes) => bytes.subarray(0, bytes.length - 5));
    // The first read only checks whether the segment is compressed.
    machine.files.arm({ kind: 'read-fails', after: 1 });
    expect(await codeOf(machine.open())).toBe('io');
    expect((await machine.open()).partition.logEndOffset).toBe(5);
  });
});

describe('an empty segment', () => {
  it('does not determine the log end offset', async () => {
    const machine = new Machine();
    const { partition, store } = await machine.open(200);
    await append(partition, [record('kept')]).flushed;
    // Let the metadata writes finish.
    await turns(50);
    // One group creates two segments. The second stays empty and the first is rolled back.
    machine.files.arm({ kind: 'directory-sync-fails', files: /./, after: 1 });
    const lost = [append(partition, [record('lost')]), append(partition, [record('lost too')])];
    expect((await lost[1]!.flushed)?.code).toBe('io');
    await store.close();
    const again = await machine.open();
    expect(again.partition.logEndOffset).toBe(1);
    await append(again.partition, [record('anew')]).flushed;
    expect(valuesOf(await readAll(again.partition))).toEqual(['kept', 'anew']);
  });
});

describe('a process that was killed', () => {
  it('has its unflushed writes made durable by recovery', async () => {
    const machine = new Machine();
    const { partition } = await machine.open();
    await append(partition, [record('a')]).flushed;
    machine.files.arm({ kind: 'datasync-hangs' });
    append(partition, [record('b')]);
    await untilTrue(() => machine.files.isHanging);
    machine.files.kill();
    expect((await machine.open()).partition.flushedOffset).toBe(2);
    machine.files.crash('nothing', seededRandom(1));
    expect(valuesOf(await readAll((await machine.open()).partition))).toEqual(['a', 'b']);
  });
});

describe('a process killed after a failed flush', () => {
  it.each(['datasync-fails', 'truncate-fails'] as const)(
    'has its tail rewritten by recovery (%s)',
    async (kind) => {
      const machine = new Machine();
      const { partition } = await machine.open();
      await append(partition, [record('a')]).flushed;
      machine.files.arm({ kind: 'datasync-fails' }, { kind });
      expect((await append(partition, [record('b')]).flushed)?.code).toBe('io');
      machine.files.kill();
      const seen = valuesOf(await readAll((await machine.open()).partition));
      machine.files.crash('nothing', seededRandom(1));
      expect(valuesOf(await readAll((await machine.open()).partition))).toEqual(seen);
    },
  );
});

describe('a rollback whose flush failed', () => {
  it.each(['reopening', 'a kill', 'a stop'] as const)(
    'is durable before the segment gets a successor, after %s',
    async (restart) => {
      const machine = new Machine();
      machine.files.hasSynchronousFiles = false;
      const { partition, store } = await machine.open(300);
      await append(partition, [record('kept')]).flushed;
      // Let the metadata writes finish.
      await turns(50);
      const kept = machine.files.bytesOf(FIRST);
      // The roll flushes the first batch of the group, and then cannot create a segment for the second.
      machine.files.arm(
        { kind: 'open-fails', code: 'EIO', files: /2\.log$/ },
        { kind: 'datasync-fails', after: 1 },
      );
      append(partition, [record('lost')]);
      expect((await append(partition, [record('x'.repeat(300))]).flushed)?.code).toBe('io');
      await untilTrue(() => partition.failure!.isSettled());
      expect(machine.files.bytesOf(FIRST)).toEqual(kept);
      expect(machine.files.durableImage().get(FIRST)!.length).toBeGreaterThan(kept.length);

      if (restart === 'reopening') await store.closePartition(partition);
      else if (restart === 'a kill') machine.files.kill();
      else await store.close();
      const reopened =
        restart === 'reopening'
          ? await store.openPartition({ ...PARTITION, leaderEpoch: 2 })
          : (await machine.open()).partition;
      expect(await append(reopened, [record('anew')]).flushed).toBeUndefined();
      machine.files.crash('nothing', seededRandom(1));
      expect(valuesOf(await readAll((await machine.open()).partition))).toEqual(['kept', 'anew']);
      expect(machine.files.bytesOf(FIRST)).toEqual(kept);
    },
  );
});

describe('a clean stop', () => {
  it("keeps the newest segment's modification time when it gets a successor", () =>
    withDirectory(async (directory) => {
      const appendInEpoch = async (leaderEpoch: number): Promise<string> => {
        const { store } = await openStore({ directory });
        const partition = await store.openPartition({ ...PARTITION, leaderEpoch });
        expect(await append(partition, [record('a')]).flushed).toBeUndefined();
        await store.close();
        return partition.segments[0]!.path;
      };
      const path = await appendInEpoch(1);
      await utimes(path, 1000, 1000);
      await appendInEpoch(2);
      expect((await stat(path)).mtimeMs).toBe(1_000_000);
    }));

  it('needs no recovery scan', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix(300);
    machine.files.bytesRead = 0;
    const { partition, store } = await machine.open();
    expect(partition.logEndOffset).toBe(6);
    expect(machine.files.bytesRead).toBeLessThan(2000);
    expect(store.counters).toMatchObject({ recoveredBytes: 0, cutBytes: 0 });
    expect(valuesOf(await readAll(partition))).toEqual(ALL);
  });

  it.each(['nothing', 'everything', 'anything'] as const)(
    'loses no records in a power failure that keeps %s of the unflushed data',
    async (keep) => {
      const machine = new Machine();
      await machine.stoppedAfterSix(300);
      machine.files.crash(keep, seededRandom(1));
      const { partition, store } = await machine.open();
      expect([partition.failed, store.counters.cutBytes]).toEqual([undefined, 0]);
      expect(valuesOf(await readAll(partition))).toEqual(ALL);
    },
  );

  it('is distinguished from an unclean one', async () => {
    const machine = new Machine();
    const first = await machine.open();
    expect(first.store.identity).toMatchObject({
      previousStopWasClean: true,
      nodeId: 1,
      clusterId: 'uuid-1',
    });
    machine.files.kill();
    const second = await machine.open();
    expect(second.store.identity).toMatchObject({ ...first.store.identity, previousStopWasClean: false });
    await second.store.close();
    expect((await machine.open()).store.identity.previousStopWasClean).toBe(true);
  });
});

describe('a checkpoint', () => {
  const checkpoint = (fields: unknown) => () => Buffer.from(JSON.stringify(fields));

  it.each([
    ['ahead of the log', checkpoint({ segmentBase: 0, bytePosition: 1e6, logEndOffset: 5000 })],
    ['for another segment', checkpoint({ segmentBase: 4, bytePosition: 10, logEndOffset: 4 })],
    ['with invalid fields', checkpoint({ segmentBase: '0', bytePosition: 10, logEndOffset: 4 })],
    ['that is an array', checkpoint([1, 2, 3])],
    ['that is empty', () => Buffer.alloc(0)],
    ['that is invalid JSON', () => Buffer.from('{"segmentBase":0,"byte')],
    ['of zeros', () => Buffer.alloc(60)],
  ])('%s is ignored', async (_title, change) => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    machine.change(CHECKPOINT, change);
    const { partition, store } = await machine.open();
    expect(partition.failed).toBeUndefined();
    expect(valuesOf(await readAll(partition))).toEqual(ALL);
    expect(store.counters.recoveredBytes).toBe(machine.files.bytesOf(FIRST).length);
  });

  it.each([
    ['in the middle of a batch', { segmentBase: 0, bytePosition: 300, logEndOffset: 2 }],
    ['with a mismatched offset', { segmentBase: 0, bytePosition: 0, logEndOffset: 3 }],
    ['at position 0 with a later offset', { segmentBase: 0, bytePosition: -1, logEndOffset: 3 }],
  ])('%s does not cause truncation', async (_title, fields) => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const bytes = machine.files.bytesOf(FIRST);
    const position = fields.bytePosition === 0 ? batchLength(bytes) : fields.bytePosition;
    const bytePosition = Math.max(position, 0);
    expect(bytePosition).toBeLessThan(bytes.length);
    machine.files.overwrite(CHECKPOINT, checkpoint({ ...fields, bytePosition })());
    const { partition, store } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL);
    expect(store.counters.cutBytes).toBe(0);
  });

  it('followed only by torn data marks the log end', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    machine.change(FIRST, (bytes) => Buffer.concat([bytes, Buffer.alloc(50, 1)]));
    const { partition, store } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL);
    expect([partition.failed, store.counters.cutBytes]).toEqual([undefined, 50]);
  });

  it('is written periodically and limits the recovery scan', async () => {
    const machine = new Machine();
    const fixture = await openStore({
      directory: '/data',
      fileSystem: machine.files.process(),
      index: machine.index,
      checkpointBytes: 10_000,
    });
    const partition = await fixture.store.openPartition(PARTITION);
    while (!machine.files.paths().includes(CHECKPOINT)) {
      await append(partition, [record('x'.repeat(1000))]).flushed;
    }
    await append(partition, [record('last')]).flushed;
    machine.files.kill();
    const { bytePosition } = JSON.parse(machine.files.bytesOf(CHECKPOINT).toString());
    expect(bytePosition).toBeGreaterThan(10_000);
    const again = await machine.open();
    expect(again.store.counters.recoveredBytes).toBe(machine.files.bytesOf(FIRST).length - bytePosition);
    expect(again.partition.logEndOffset).toBe(partition.logEndOffset);
  });
});

describe('a checkpoint followed by a torn batch', () => {
  const TORN_BYTES = 50;

  /** Writes enough for several index runs, then a checkpoint and a torn batch. */
  async function tornAfterCheckpoint(): Promise<{ readonly machine: Machine; readonly position: number }> {
    const machine = new Machine();
    const { store } = await openStore({
      directory: '/data',
      fileSystem: machine.files.process(),
      index: machine.index,
      checkpointBytes: 400_000,
      indexIntervalBytes: 1,
    });
    const partition = await store.openPartition(PARTITION);
    const appendOne = (): Promise<unknown> => append(partition, [record('x'.repeat(1000))]).flushed;
    while (!machine.files.paths().includes(CHECKPOINT)) await appendOne();
    await appendOne();
    machine.files.kill();
    const { bytePosition } = JSON.parse(machine.files.bytesOf(CHECKPOINT).toString());
    machine.change(FIRST, (bytes) => bytes.subarray(0, bytePosition + TORN_BYTES));
    return { machine, position: bytePosition };
  }

  it('is confirmed by scanning from the last index entry', async () => {
    const { machine, position } = await tornAfterCheckpoint();
    const before = Buffer.from(machine.files.bytesOf(FIRST));
    machine.files.bytesRead = 0;
    const { partition, store } = await machine.open();
    expect(machine.files.bytesRead).toBeLessThan(position / 2);
    expect(store.counters).toMatchObject({ recoveredBytes: 0, cutBytes: TORN_BYTES });
    expect(machine.files.bytesOf(FIRST).equals(before.subarray(0, position))).toBe(true);
    expect(partition.failed).toBeUndefined();
    expect((await readAll(partition)).length).toBe(partition.logEndOffset);
  });

  it('is confirmed by a full scan when the index is missing', async () => {
    const { machine, position } = await tornAfterCheckpoint();
    machine.index = new MemoryIndex();
    const { partition, store } = await machine.open();
    expect(store.counters).toMatchObject({ recoveredBytes: 0, cutBytes: TORN_BYTES });
    expect(machine.files.bytesOf(FIRST).length).toBe(position);
    expect((await readAll(partition)).length).toBe(partition.logEndOffset);
  });

  it('does not hide earlier corruption', async () => {
    const { machine, position } = await tornAfterCheckpoint();
    machine.change(FIRST, (bytes) => {
      bytes[position - 2500]! ^= 1;
      return bytes;
    });
    const { partition } = await machine.open();
    expect([partition.failed, partition.damagedSegments.length]).toEqual([undefined, 1]);
    expect(await readAll(partition)).toHaveLength(partition.logEndOffset - 1);
  });
});

describe('corruption', () => {
  it('in the flushed part of the newest segment costs one batch, and truncates nothing', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    machine.change(CHECKPOINT, () => Buffer.alloc(0));
    machine.change(FIRST, (bytes) => {
      bytes[2 * batchLength(bytes) + 100]! ^= 0x10;
      return bytes;
    });
    const size = machine.files.bytesOf(FIRST).length;
    const { partition, log, store } = await machine.open();
    expect(await append(partition, [record('x')]).flushed).toBeUndefined();
    const expected = ['a0', 'a1', 'a3', 'a4', 'a5', 'x'];
    expect(valuesOf(await readAll(partition))).toEqual(expected);
    expect(log.named('log.damaged')).toHaveLength(1);
    await store.close();
    expect(machine.files.bytesOf(FIRST).length).toBe(size);
    expect(valuesOf(await readAll((await machine.open()).partition))).toEqual(expected);
  });

  it('in a closed segment is reported until its records are deleted', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix(300);
    const corruptPath = corruptSecondSegment(machine);
    const { partition, log, store } = await machine.open();
    expect(await readAll(partition)).toHaveLength(5);
    expect([partition.failed, store.scrubStatus.gaps.length]).toEqual([undefined, 1]);
    expect(log.named('log.damaged').length).toBe(1);
    expect(await partition.deleteRecords(4)).toBe(4);
    expect(machine.files.paths()).not.toContain(corruptPath);
    expect(store.scrubStatus).toMatchObject({ damaged: [], gaps: [] });
  });

  it('of any single byte costs exactly its batch', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix(400);
    const segments = machine.files.paths().filter((path) => path.endsWith('.log'));
    const originals = segments.map((path) => Buffer.from(machine.files.bytesOf(path)));
    for (const [target, path] of segments.entries()) {
      const original = originals[target]!;
      for (let at = 0; at < original.length; at++) {
        for (const [index, bytes] of originals.entries()) machine.files.overwrite(segments[index]!, bytes);
        machine.change(path, (bytes) => {
          bytes[at]! ^= 1 << (at % 8);
          return bytes;
        });
        const { partition } = await machine.open();
        const lost = partition.segments[target]!.baseOffset + Math.floor(at / batchLength(original));
        expect(valuesOf(await readAll(partition)), `byte ${at} of ${path}`).toEqual(ALL.toSpliced(lost, 1));
        machine.files.kill();
      }
    }
  });
});

describe('conflicting segment names', () => {
  it.each([
    ['a decreasing leader epoch', '00000000-00000000000000000004.log', 4, ['a0', 'a1', 'a2', 'a3']],
    ['a duplicate base offset', '00000002-00000000000000000002.log', 2, ['a0', 'a1']],
    ['a duplicate first base offset', '00000002-00000000000000000000.log', 0, []],
  ])(
    'leave the log unmodified and readable up to the conflict: %s',
    async (_title, name, endOffset, values) => {
      const machine = new Machine();
      await machine.stoppedAfterSix(300);
      machine.files.overwrite(`${LOG}/${name}`, Buffer.from(machine.files.bytesOf(FIRST)));
      if (endOffset === 4) await machine.files.process().unlink(`${LOG}/00000001-00000000000000000004.log`);
      await machine.open().then(
        ({ store }) => store.close(),
        () => {},
      );
      const names = (): string[] =>
        machine.files.paths().filter((path) => path.startsWith(LOG) && path.endsWith('.log'));
      const before = names();
      const { partition, log, store } = await machine.open();
      expect(partition.failed).toMatchObject({
        code: 'corrupt',
        message: expect.stringContaining('conflicts with'),
      });
      expect(partition.logEndOffset).toBe(endOffset);
      expect(valuesOf(await readAll(partition))).toEqual(values);
      expect(await codeOf(() => append(partition, [record('x')]))).toBe('corrupt');
      expect(log.named('log.damaged').length).toBe(1);
      const other = await store.openPartition({ ...PARTITION, partition: 1, logId: 2 });
      expect(await append(other, [record('fine')]).flushed).toBeUndefined();
      await store.closePartition(other);
      await store.close();
      expect(names()).toEqual(before);
    },
  );
});

describe('corruption after the checkpoint', () => {
  it('of any single byte costs only that batch', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    const original = Buffer.from(machine.files.bytesOf(FIRST));
    const length = batchLength(original);
    for (let at = 0; at < original.length; at++) {
      const bytes = Buffer.from(original);
      bytes[at]! ^= 1 << (at % 8);
      machine.files.overwrite(FIRST, bytes);
      for (const path of machine.files.paths())
        if (path.endsWith('manifest.json')) machine.files.remove(path);
      const { partition } = await machine.open();
      expect(valuesOf(await readAll(partition)), `byte ${at}`).toEqual(
        ALL.toSpliced(Math.floor(at / length), 1),
      );
      machine.files.kill();
    }
  });
});

describe('a newer format version', () => {
  it('is rejected in a batch', async () => {
    const machine = new Machine();
    await machine.killedAfterSix();
    machine.change(FIRST, (bytes) => {
      const view = viewOf(bytes);
      bytes[17] = 9;
      view.setUint32(18, batchChecksum(bytes, view, 0, batchLength(bytes)));
      return bytes;
    });
    await expect(machine.open()).rejects.toMatchObject({
      code: 'format',
      message: expect.stringMatching(/newer format/),
    });
  });

  it.each([MANIFEST, '/data/node.json', '/data/topics/events/topic.json'])(
    'is rejected in %s',
    async (path) => {
      const machine = new Machine();
      await machine.stoppedAfterSix();
      machine.change(path, (bytes) => {
        const { checksum: _, ...fields } = JSON.parse(bytes.toString());
        return Buffer.from(encodeJsonFile({ ...fields, formatVersion: 99 }));
      });
      await expect(machine.open()).rejects.toMatchObject({
        code: 'format',
        message: expect.stringMatching(/format version 99/),
      });
    },
  );
});

describe('a manifest', () => {
  it.each([
    ['that is missing', undefined],
    ['that is empty', Buffer.alloc(0)],
    ['that is invalid', Buffer.from('[]')],
  ])('%s is recreated', async (_title, bytes) => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    if (bytes === undefined) await machine.files.process().unlink(MANIFEST);
    else machine.change(MANIFEST, () => bytes);
    const { partition, store } = await machine.open();
    expect(valuesOf(await readAll(partition))).toEqual(ALL);
    await store.close();
    expect(JSON.parse(machine.files.bytesOf(MANIFEST).toString())).toMatchObject({
      formatVersion: 1,
      leaderEpoch: 2,
      highWatermark: 6,
      logStartOffset: 0,
    });
  });

  it('that is ahead of the log keeps its end offset, and an error is logged', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    machine.change(CHECKPOINT, () => Buffer.alloc(0));
    machine.change(FIRST, (bytes) => bytes.subarray(0, 4 * batchLength(bytes)));
    const { partition, log } = await machine.open();
    expect(partition.logEndOffset).toBe(6);
    expect(log.named('log.records-missing')).toMatchObject([{ level: 'error' }]);
  });
});

describe('segments', () => {
  it('hold one leader epoch each and are created on the first append', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    const names = (): string[] =>
      machine.files
        .paths()
        .filter((path) => path.endsWith('.log'))
        .map((path) => path.slice(LOG.length + 1));
    await (await machine.open()).store.close();
    expect(names()).toEqual(['00000001-00000000000000000000.log']);
    const { partition, store } = await machine.open();
    await append(partition, [record('b')]).flushed;
    expect(names()).toEqual(['00000001-00000000000000000000.log', '00000003-00000000000000000006.log']);
    expect(partition.endOfEpoch(0)).toBeUndefined();
    expect(partition.endOfEpoch(1)).toEqual({ leaderEpoch: 1, endOffset: 6 });
    expect(partition.endOfEpoch(2)).toEqual({ leaderEpoch: 1, endOffset: 6 });
    expect(partition.endOfEpoch(3)).toEqual({ leaderEpoch: 3, endOffset: 7 });
    await store.close();
    expect(JSON.parse(machine.files.bytesOf(`${LOG}/leader-epochs.json`).toString())).toEqual([
      [1, 0],
      [3, 6],
    ]);
    expect(await store.diskLeaderEpoch('events', PARTITION.topicId, 0)).toBe(3);
  });

  it('fence an open with a lower leader epoch', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    const { store } = await openStore({
      directory: '/data',
      fileSystem: machine.files.process(),
      index: machine.index,
    });
    expect(await codeOf(store.openPartition({ ...PARTITION, leaderEpoch: 0 }))).toBe('fenced-epoch');
  });

  it('end where the next one begins, ignoring overlapping batches', async () => {
    const machine = new Machine();
    await machine.stoppedAfterSix();
    const again = await machine.open();
    await append(again.partition, [record('b6')]).flushed;
    await again.store.close();
    const second = machine.files.bytesOf(`${LOG}/00000002-00000000000000000006.log`);
    machine.change(FIRST, (bytes) => Buffer.concat([bytes, second, second]));
    const { partition } = await machine.open();
    expect(valuesOf(await readAll(partition, 0, 1 << 20))).toEqual([...ALL, 'b6']);
    expect(valuesOf(await readAll(partition, 0, 1))).toEqual([...ALL, 'b6']);
  });
});
