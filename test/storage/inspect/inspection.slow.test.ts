// Verify, dump and truncate on valid and corrupt logs. test/src/cli/log/log.slow.test.ts covers the command output.
import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fc, test } from '@fast-check/vitest';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { StorageError } from '../../../storage/errors.ts';
import type { FileSystem, OpenFile } from '../../../storage/files/file-system.ts';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import * as frame from '../../../storage/format/frame.ts';
import {
  indexKey,
  SPACE_OFFSETS,
  SPACE_SUMMARIES,
  SPACE_TIMES,
} from '../../../storage/indexes/offset-index.ts';
import { dumpFrames } from '../../../storage/inspect/dump.ts';
import { emptyInspectionTotals, type Finding, Findings } from '../../../storage/inspect/findings.ts';
import { findInspectionTarget, parseLogSelection } from '../../../storage/inspect/targets.ts';
import { planTruncation, truncateLog } from '../../../storage/inspect/truncate.ts';
import { verifyLog } from '../../../storage/inspect/verify.ts';
import type { InspectedIndex } from '../../../storage/inspect/verify-index.ts';
import { DEFAULT_LOG_CONFIG } from '../../../storage/log-config.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  valuesOf,
  withDirectory,
} from '../../helpers/store-fixture.ts';

const config = { ...DEFAULT_LOG_CONFIG, segmentBytes: 700 };
const logOf = (directory: string): string => join(directory, 'topics', PARTITION.topic, '0');

let template: string;
const templateIndex = new MemoryIndex();

/** Builds a cleanly closed log with two leader epochs, batches of one to three records, and 700-byte segments. */
beforeAll(async () => {
  template = mkdtempSync(join(tmpdir(), 'polylog-inspection-'));
  for (const leaderEpoch of [1, 2]) {
    const { store } = await openStore({ directory: template, index: templateIndex, indexIntervalBytes: 100 });
    const log = await store.openPartition({ ...PARTITION, leaderEpoch, config });
    for (let batch = 0; batch < 8; batch++) {
      const records = Array.from({ length: 1 + (batch % 3) }, (_, n) =>
        record(`epoch ${leaderEpoch} batch ${batch} record ${n}`, 1000 * leaderEpoch + batch * 10 - n),
      );
      await append(log, records).flushed;
    }
    await store.close();
  }
});
afterAll(() => rmSync(template, { recursive: true }));

/** Copies the template log and its index. */
async function copyTemplate(directory: string): Promise<MemoryIndex> {
  cpSync(template, directory, { recursive: true });
  const index = new MemoryIndex();
  await index.put(templateIndex.rows());
  return index;
}

/** Copies the log to an in-memory file system, where rewriting a file is cheap. */
function inMemory(directory: string): FaultyFileSystem {
  const log = logOf(directory);
  const files = new FaultyFileSystem([log]);
  for (const name of readdirSync(log)) files.overwrite(join(log, name), readFileSync(join(log, name)));
  return files;
}

async function verify(
  directory: string,
  database?: MemoryIndex,
  compacts = false,
  fileSystem = nodeFileSystem,
): Promise<Finding[]> {
  const found: Finding[] = [];
  const index: InspectedIndex | undefined = database && { database, logId: PARTITION.logId };
  const options = { fileSystem, directory: logOf(directory), index, compacts };
  await verifyLog(options, new Findings((finding) => found.push(finding)), emptyInspectionTotals());
  return found;
}

const codes = (found: readonly Finding[]): string[] => [...new Set(found.map(({ code }) => code))];
const errors = (found: readonly Finding[]): Finding[] => found.filter(({ severity }) => severity === 'error');

const segments = (directory: string): string[] =>
  readdirSync(logOf(directory))
    .filter((name) => name.endsWith('.log'))
    .sort((a, b) => a.slice(9).localeCompare(b.slice(9)))
    .map((name) => join(logOf(directory), name));

/** Returns the dumped record values and the number of invalid ranges. */
async function dumpAll(
  files: readonly string[],
  fileSystem = nodeFileSystem,
): Promise<{ values: string[]; invalidRanges: number }> {
  const values: string[] = [];
  let invalidRanges = 0;
  for (const file of files) {
    for await (const item of dumpFrames(fileSystem, file, {
      fromOffset: 0,
      toOffset: Number.MAX_SAFE_INTEGER,
    })) {
      if (item.kind === 'invalid') invalidRanges++;
      if (item.kind === 'record') values.push(item.value?.toString() ?? '');
    }
  }
  return { values, invalidRanges };
}

describe('a valid log', () => {
  it('has no findings, with or without its index', () =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      expect(await verify(directory, index)).toEqual([]);
      expect(await verify(directory)).toEqual([]);
      expect(await verify(directory, new MemoryIndex())).toEqual([]);
    }));

  it('has no findings without its metadata files', () =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      for (const name of readdirSync(logOf(directory))) {
        if (!name.endsWith('.log')) rmSync(join(logOf(directory), name));
      }
      expect(await verify(directory, index)).toEqual([]);
    }));

  it('is dumped completely and in order', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const { store } = await openStore({ directory, index: new MemoryIndex() });
      const log = await store.openPartition({ ...PARTITION, leaderEpoch: 3, config });
      const expected = valuesOf(await readAll(log));
      await store.close();
      expect(await dumpAll(segments(directory))).toEqual({ values: expected, invalidRanges: 0 });
    }));

  it.each([
    [0, 3],
    [4, 5],
    [5, 20],
    [31, 32],
  ])('is dumped from offset %i to %i', (fromOffset, toOffset) =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const offsets: number[] = [];
      for (const file of segments(directory)) {
        for await (const item of dumpFrames(nodeFileSystem, file, { fromOffset, toOffset })) {
          if (item.kind === 'record') offsets.push(Number(item.offset));
        }
      }
      const expected = Array.from({ length: Math.min(toOffset, 30) - fromOffset }, (_, n) => fromOffset + n);
      expect(offsets).toEqual(fromOffset < 30 ? expected : []);
    }),
  );
});

/** Marks everything below `highWatermark` as flushed. */
function writeManifest(directory: string, highWatermark: number): void {
  const manifest = { formatVersion: 1, leaderEpoch: 2, highWatermark, logStartOffset: 0 };
  rmSync(join(logOf(directory), 'recovery-checkpoint.json'));
  writeFileSync(join(logOf(directory), 'manifest.json'), JSON.stringify(manifest));
}

describe('corruption', () => {
  it('is detected at every byte, and its records are not dumped', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const [file = '', ...others] = segments(directory);
      for (const other of others) rmSync(other);
      const allValues = (await dumpAll([file])).values;
      writeManifest(directory, allValues.length);
      const original = readFileSync(file);
      const files = inMemory(directory);
      for (let at = 0; at < original.length; at++) {
        const changed = Buffer.from(original);
        changed[at]! ^= 1 << (at % 8);
        files.overwrite(file, changed);
        const found = await verify(directory, undefined, false, files.process());
        expect(codes(errors(found)), `byte ${at}`).toContain('damaged');
        const { values, invalidRanges } = await dumpAll([file], files.process());
        expect(invalidRanges, `byte ${at}`).toBe(1);
        expect(values.length, `byte ${at}`).toBeLessThan(allValues.length);
        expect(allValues, `byte ${at}`).toEqual(expect.arrayContaining(values));
      }
    }));

  it('at the log end is a torn write only if the data was not known to be flushed', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const newest = segments(directory).at(-1) ?? '';
      writeFileSync(newest, Buffer.concat([readFileSync(newest), Buffer.alloc(90, 1)]));
      const [torn, ...more] = await verify(directory);
      expect([torn?.severity, torn?.code, torn?.offset, more]).toEqual(['warning', 'torn-end', 30, []]);
      truncateSync(newest, readFileSync(newest).length - 100);
      expect(codes(errors(await verify(directory))).sort()).toEqual(['damaged', 'records-missing']);
      for (const name of ['manifest.json', 'recovery-checkpoint.json']) rmSync(join(logOf(directory), name));
      expect(errors(await verify(directory))).toEqual([]);
    }));

  it.each([
    ['the oldest', 0, ['records-missing']],
    ['a middle one', 1, ['hole']],
    ['the newest', -1, ['records-missing']],
  ])('reports a missing segment: %s', (_name, index, expected) =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      rmSync(segments(directory).at(index) ?? '');
      expect(codes(errors(await verify(directory)))).toEqual(expect.arrayContaining(expected));
    }),
  );

  it('reports duplicate base offsets and decreasing leader epochs', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const [first = '', second = ''] = segments(directory);
      cpSync(first, first.replace('00000001-', '00000002-'));
      expect(codes(errors(await verify(directory)))).toEqual(
        expect.arrayContaining(['order', 'leader-epoch']),
      );
      rmSync(first.replace('00000001-', '00000002-'));
      renameSync(first, first.replace('00000001-', '00000009-'));
      expect(codes(errors(await verify(directory)))).toEqual(
        expect.arrayContaining(['order', 'leader-epoch']),
      );
      expect(basename(second)).toMatch(/^00000001-/);
    }));

  it('limits repeated findings to twenty per file', () => {
    const found: Finding[] = [];
    const findings = new Findings((finding) => found.push(finding));
    for (let n = 0; n < 1000; n++) findings.error('index', { path: 'a', offset: n }, 'x');
    findings.error('index', { path: 'b' }, 'x');
    expect([findings.errors, found.length]).toEqual([1001, 22]);
  });
});

/** Modifies the example batch in docs/internals/storage-format.md and recomputes its checksum. */
function batchWith(change: (bytes: Buffer) => void): Buffer {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/internals/storage-format.md'), 'utf8');
  const hex = /```hex\n([\s\S]*?)```/.exec(page)?.[1]?.replace(/;.*$/gm, '').replace(/\s/g, '') ?? '';
  const bytes = Buffer.from(hex, 'hex');
  change(bytes);
  const view = frame.viewOf(bytes);
  const length = frame.batchByteLengthAt(view, 0);
  view.setUint32(frame.BATCH_CHECKSUM_AT, frame.batchChecksum(bytes, view, 0, length));
  return bytes;
}

/** Record frames of the example. */
const FIRST = frame.BATCH_FRAME_BYTES;
const SECOND = FIRST + 24 + 26;
const THIRD = SECOND + 24 + 30;

describe('a malformed batch with a valid checksum', () => {
  it.each<[string, string, (bytes: Buffer) => void]>([
    ['a wrong leader epoch', 'leader-epoch', (bytes) => bytes.writeUInt32BE(3, frame.BATCH_LEADER_EPOCH_AT)],
    ['an unknown attribute', 'batch', (bytes) => bytes.writeUInt16BE(9, frame.BATCH_ATTRIBUTES_AT)],
    [
      'a producer ID without an epoch',
      'batch',
      (bytes) => bytes.writeInt16BE(-1, frame.BATCH_PRODUCER_EPOCH_AT),
    ],
    ['more records than declared', 'batch', (bytes) => bytes.writeUInt32BE(2, frame.BATCH_RECORD_COUNT_AT)],
    ['fewer records than declared', 'batch', (bytes) => bytes.writeUInt32BE(4, frame.BATCH_RECORD_COUNT_AT)],
    ['a wrong max timestamp', 'batch', (bytes) => bytes.writeUInt8(6, frame.BATCH_MAX_TIMESTAMP_AT + 7)],
    ['a wrong first timestamp', 'batch', (bytes) => bytes.writeUInt8(6, frame.BATCH_FIRST_TIMESTAMP_AT + 7)],
    ['a record out of order', 'order', (bytes) => bytes.writeUInt8(7, SECOND + 7)],
    ['a base offset above its file', 'hole', () => {}],
    ['metadata longer than its frame', 'frame', (bytes) => bytes.writeUInt32BE(99, FIRST + 12)],
    ['a frame longer than the batch', 'frame', (bytes) => bytes.writeUInt32BE(999, THIRD + 8)],
    ['an inconsistent total length', 'frame', (bytes) => bytes.writeUInt8(5, FIRST + 11)],
    ['unknown flags', 'frame', (bytes) => bytes.writeUInt8(2, FIRST + 17)],
    ['a null value with bytes', 'frame', (bytes) => bytes.writeUInt8(1, FIRST + 17)],
    ['a wrong metadata array', 'frame', (bytes) => bytes.writeUInt8(0x93, FIRST + 16)],
    ['a timestamp of another type', 'frame', (bytes) => bytes.writeUInt8(0xcf, FIRST + 18)],
    ['a key of another type', 'frame', (bytes) => bytes.writeUInt8(0xa2, FIRST + 27)],
    ['a key longer than its frame', 'frame', (bytes) => bytes.writeUInt8(0xff, FIRST + 28)],
    ['a name without a value', 'frame', (bytes) => bytes.writeUInt8(0x91, FIRST + 31)],
    ['more headers than announced', 'frame', (bytes) => bytes.writeUInt8(0x90, FIRST + 31)],
    ['fewer headers than announced', 'frame', (bytes) => bytes.writeUInt8(0x94, FIRST + 31)],
    ['a non-canonical length', 'frame', (bytes) => Buffer.from('d900c0', 'hex').copy(bytes, THIRD + 30)],
    ['truncated source attributes', 'frame', (bytes) => bytes.writeUInt8(0x94, SECOND + 16 + 13 + 4)],
  ])('%s', (_title, code, change) =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory, index: new MemoryIndex() });
      await store.openPartition({ ...PARTITION, config });
      await store.close();
      const base = code === 'hole' ? '5' : '7';
      const file = join(logOf(directory), `00000002-${base.padStart(20, '0')}.log`);
      writeFileSync(file, batchWith(change));
      rmSync(join(logOf(directory), 'manifest.json'));
      expect(codes(errors(await verify(directory)))).toContain(code);
      expect(errors(await verify(directory, undefined, true)).length > 0).toBe(code !== 'hole');
      // The dump must not throw.
      await dumpAll([file]);
    }),
  );

  it('random byte changes never throw', async () => {
    await withDirectory(async (directory) => {
      const { store } = await openStore({ directory, index: new MemoryIndex() });
      await store.openPartition({ ...PARTITION, config });
      await store.close();
      const file = join(logOf(directory), `00000002-${'7'.padStart(20, '0')}.log`);
      rmSync(join(logOf(directory), 'manifest.json'));
      await fc.assert(
        fc.asyncProperty(fc.array(fc.tuple(fc.nat(226), fc.nat(255)), { maxLength: 6 }), async (changes) => {
          const bytes = batchWith((all) => {
            for (const [at, byte] of changes) if (at < 28 || at >= 32) all[at] = byte;
          });
          writeFileSync(file, bytes);
          await verify(directory);
          await dumpAll([file]);
        }),
        { numRuns: 200 },
      );
    });
  });
});

describe('invalid metadata files', () => {
  const put = (directory: string, name: string, content: unknown): void =>
    writeFileSync(
      join(logOf(directory), name),
      typeof content === 'string' ? content : JSON.stringify(content),
    );

  it.each<[string, string, unknown]>([
    ['manifest.json', 'small-file', 'not JSON'],
    ['manifest.json', 'small-file', { formatVersion: 1, leaderEpoch: 'two' }],
    ['manifest.json', 'format', { formatVersion: 2, leaderEpoch: 2, highWatermark: 30, logStartOffset: 0 }],
    [
      'manifest.json',
      'records-missing',
      { formatVersion: 1, leaderEpoch: 2, highWatermark: 31, logStartOffset: 0 },
    ],
    [
      'manifest.json',
      'small-file',
      { formatVersion: 1, leaderEpoch: 2, highWatermark: 30, logStartOffset: 31 },
    ],
    ['recovery-checkpoint.json', 'records-missing', { segmentBase: 15, bytePosition: 0, logEndOffset: 31 }],
    ['recovery-checkpoint.json', 'small-file', { segmentBase: -1, bytePosition: 0, logEndOffset: 30 }],
    ['leader-epochs.json', 'small-file', [[1, 0, 0]]],
    [
      'leader-epochs.json',
      'small-file',
      [
        [2, 15],
        [1, 0],
      ],
    ],
    [
      'leader-epochs.json',
      'small-file',
      [
        [1, 0],
        [2, 14],
      ],
    ],
  ])('%s: %s, %j', (name, code, content) =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      put(directory, name, content);
      const found = await verify(directory);
      expect(codes(found)).toContain(code);
      expect(found.find((item) => item.code === code)?.path).toBe(join(logOf(directory), name));
    }),
  );

  it('a checkpoint that is not at a batch boundary', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const path = join(logOf(directory), 'recovery-checkpoint.json');
      const checkpoint = JSON.parse(readFileSync(path, 'utf8')) as { bytePosition: number };
      put(directory, 'recovery-checkpoint.json', {
        ...checkpoint,
        bytePosition: checkpoint.bytePosition - 1,
      });
      expect(codes(errors(await verify(directory)))).toEqual(['small-file']);
    }));

  it('accepts an epoch whose segments were removed', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      put(directory, 'leader-epochs.json', [
        [1, 0],
        [2, 15],
        [3, 30],
      ]);
      expect(await verify(directory)).toEqual([]);
    }));
});

describe('the index', () => {
  const EMPTY = Buffer.alloc(0);
  const put = (index: MemoryIndex, space: number, base: number, offset: number, value: Buffer) =>
    index.put([{ key: indexKey(space, PARTITION.logId, base, 0, offset), value }]);
  const entry = (delta: number, position: number, timestampMs: number): Buffer => {
    const bytes = Buffer.alloc(16);
    bytes.writeUInt32BE(delta, 0);
    bytes.writeUInt32BE(position, 4);
    bytes.writeBigInt64BE(BigInt(timestampMs), 8);
    return bytes;
  };

  it.each<[string, (index: MemoryIndex) => Promise<void>]>([
    ['an entry inside a batch', (index) => put(index, SPACE_OFFSETS, 0, 3, entry(0, 5, 1010))],
    ['an entry past the end', (index) => put(index, SPACE_OFFSETS, 0, 9, entry(0, 5000, 1010))],
    ['an entry at position 0', (index) => put(index, SPACE_OFFSETS, 0, 1, entry(0, 0, 1010))],
    ['an entry with a wrong offset', (index) => put(index, SPACE_OFFSETS, 0, 2, entry(0, 130, 1000))],
    ['a truncated row', (index) => put(index, SPACE_OFFSETS, 0, 2, Buffer.alloc(8))],
    ['a dangling time row', (index) => put(index, SPACE_TIMES, 0, 77, EMPTY)],
  ])('%s is reported', (_title, corrupt) =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      await corrupt(index);
      expect(codes(errors(await verify(directory, index)))).toEqual(['index']);
    }),
  );

  it('a changed byte in an entry or summary is reported unless it is harmless', () =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      const segmentBase = 0;
      for (const space of [SPACE_OFFSETS, SPACE_SUMMARIES]) {
        const row = await index.floor(
          indexKey(space, PARTITION.logId, segmentBase, 0, 0),
          indexKey(space, PARTITION.logId, segmentBase, 0xffffffff, 0xffffffff),
        );
        expect(row).toBeDefined();
        for (let at = 0; at < row!.value.length; at++) {
          const value = Buffer.from(row!.value);
          value[at]! ^= 1;
          await index.put([{ key: row!.key, value }]);
          const found = await verify(directory, index);
          // A summary with a different size or end offset is ignored as stale. Bytes from 32 on are not verified.
          if (space === SPACE_SUMMARIES && (at < 16 || at >= 32)) expect(found, `byte ${at}`).toEqual([]);
          else expect(codes(errors(found)), `byte ${at}`).toEqual(['index']);
        }
        await index.put([row!]);
      }
    }));

  it('rows of a deleted segment cause one warning', () =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      for (const space of [SPACE_OFFSETS, SPACE_TIMES, SPACE_SUMMARIES])
        await put(index, space, 4000, 4001, entry(0, 5, 1010));
      const [found, ...more] = await verify(directory, index);
      expect([found?.severity, found?.code, found?.offset, more]).toEqual(['warning', 'left-over', 4000, []]);
    }));
});

describe('truncation', () => {
  /** Ends of batches: 1, 3, 6, 7, 9, 12, 13, 15 and so on. */
  const boundary = (offset: number): number => {
    const ends = [0];
    for (let batch = 0; ends.at(-1)! < 30; batch++) ends.push(ends.at(-1)! + 1 + ((batch % 8) % 3));
    return ends.filter((end) => end <= offset).at(-1) ?? 0;
  };

  const reopen = async (directory: string, index: MemoryIndex) => {
    const { store, log: events } = await openStore({ directory, index, indexIntervalBytes: 100 });
    const log = await store.openPartition({ ...PARTITION, leaderEpoch: 3, config });
    return { store, log, events };
  };

  it.each([0, 1, 2, 3, 8, 12, 13, 14, 15, 16, 25, 28, 29, 30])(
    'at offset %i keeps the earlier batches',
    (offset) =>
      withDirectory(async (directory) => {
        const index = await copyTemplate(directory);
        const before = Buffer.concat(segments(directory).map((file) => readFileSync(file)));
        const expected = (await dumpAll(segments(directory))).values.slice(0, boundary(offset));
        const plan = await planTruncation(nodeFileSystem, logOf(directory), offset);
        expect(plan.endOffset).toBe(boundary(offset));
        expect(plan.cutBytes === 0).toBe(offset === 30);
        await truncateLog(nodeFileSystem, plan, { database: index, logId: PARTITION.logId });
        expect(await verify(directory, index)).toEqual([]);
        const kept = segments(directory).map((file) => readFileSync(file));
        const cut = readdirSync(logOf(directory))
          .filter((name) => name.endsWith('.cut'))
          .sort((a, b) => a.slice(9).localeCompare(b.slice(9)))
          .map((name) => readFileSync(join(logOf(directory), name)));
        expect(Buffer.concat([...kept, ...cut]).equals(before)).toBe(true);

        const { store, log, events } = await reopen(directory, index);
        expect([log.logEndOffset, log.failed]).toEqual([boundary(offset), undefined]);
        expect(valuesOf(await readAll(log))).toEqual(expected);
        expect(events.events.filter(({ level }) => level !== 'info' && level !== 'debug')).toEqual([]);
        expect(await append(log, [record('goes on')]).flushed).toBeUndefined();
        expect(valuesOf(await readAll(log))).toEqual([...expected, 'goes on']);
        await store.close();
        expect(await verify(directory, index)).toEqual([]);
      }),
  );

  it('succeeds at a corrupt batch, and names that offset when attempted after it', () =>
    withDirectory(async (directory) => {
      const index = await copyTemplate(directory);
      const newest = segments(directory).at(-1) ?? '';
      const base = Number(/-0*(\d+)\.log$/.exec(newest)?.[1]);
      const bytes = readFileSync(newest);
      const at = frame.batchByteLengthAt(frame.viewOf(bytes), 0) + 90;
      bytes[at]! ^= 1;
      writeFileSync(newest, bytes);
      const corruptOffset = frame.batchLastOffsetAt(frame.viewOf(bytes), 0) + 1;
      expect(corruptOffset).toBeGreaterThan(base);
      await expect(planTruncation(nodeFileSystem, logOf(directory), corruptOffset + 1)).rejects.toThrow(
        `--at ${corruptOffset}`,
      );
      await truncateLog(
        nodeFileSystem,
        await planTruncation(nodeFileSystem, logOf(directory), corruptOffset),
        {
          database: index,
          logId: PARTITION.logId,
        },
      );
      expect(await verify(directory, index)).toEqual([]);
      const { store, log } = await reopen(directory, index);
      expect([log.failed, log.logEndOffset]).toEqual([undefined, corruptOffset]);
      await store.close();
    }));

  it('outside the log is refused', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      expect(await codeOf(planTruncation(nodeFileSystem, logOf(directory), 31))).toBe('offset-out-of-range');
      rmSync(segments(directory)[0] ?? '');
      rmSync(join(logOf(directory), 'manifest.json'));
      expect(await codeOf(planTruncation(nodeFileSystem, logOf(directory), 0))).toBe('offset-out-of-range');
      expect(await codeOf(planTruncation(nodeFileSystem, directory, 0))).toBe('offset-out-of-range');
    }));

  it('leaves a log that opens after a failure at any step, and can be retried', () =>
    withDirectory(async (parent) => {
      let stepsDone = false;
      for (let steps = 0; !stepsDone; steps++) {
        const directory = join(parent, String(steps));
        const index = await copyTemplate(directory);
        const plan = await planTruncation(nodeFileSystem, logOf(directory), 8);
        const rows = { database: index, logId: PARTITION.logId };
        const all = (await dumpAll(segments(directory))).values;
        const failed = await codeOf(truncateLog(failingAfter(steps), plan, rows));
        stepsDone = failed === undefined;
        const { store, log } = await reopen(directory, index);
        const remaining = valuesOf(await readAll(log));
        expect(log.failed, `${steps} steps`).toBeUndefined();
        expect(all.slice(0, remaining.length), `${steps} steps`).toEqual(remaining);
        expect(remaining.length, `${steps} steps`).toBeGreaterThanOrEqual(7);
        await store.close();
        await truncateLog(nodeFileSystem, await planTruncation(nodeFileSystem, logOf(directory), 7), rows);
        expect(await verify(directory, index), `${steps} steps`).toEqual([]);
      }
    }));
});

/** A file system whose mutating operations fail after `steps` calls. */
function failingAfter(steps: number): FileSystem {
  let remaining = steps;
  const step = async (change: () => Promise<void>): Promise<void> => {
    if (remaining-- <= 0) throw new StorageError('io', 'injected failure');
    await change();
  };
  return {
    ...nodeFileSystem,
    async open(path, mode): Promise<OpenFile> {
      if (mode === 'create') await step(async () => {});
      const file = await nodeFileSystem.open(path, mode);
      return {
        read: (into, at, length, position) => file.read(into, at, length, position),
        close: () => file.close(),
        datasync: () => step(() => file.datasync()),
        truncate: (size) => step(() => file.truncate(size)),
        write: (bytes, at, length, position) => step(() => file.write(bytes, at, length, position)),
      };
    },
    rename: (from, to) => step(() => nodeFileSystem.rename(from, to)),
    unlink: (path) => step(() => nodeFileSystem.unlink(path)),
    syncDirectory: (path) => step(() => nodeFileSystem.syncDirectory(path)),
  };
}

describe('target resolution', () => {
  test.prop([fc.string()])('parses or rejects any selection string', (text) => {
    const parsed = parseLogSelection(text);
    if (parsed === undefined) return;
    const { topic, partition } = parsed;
    expect(partition === undefined ? topic : `${topic}:${partition}`.length <= text.length).toBeTruthy();
  });

  it('resolves a data directory, topic, partition, file or selection', () =>
    withDirectory(async (directory) => {
      await copyTemplate(directory);
      const found = async (path: string, selection?: string) => {
        const target = await findInspectionTarget(
          nodeFileSystem,
          path,
          selection === undefined ? undefined : parseLogSelection(selection),
        );
        return [
          target.kind,
          target.dataDirectory,
          target.logs.map(({ topic, partition }) => `${topic}:${partition}`),
        ];
      };
      expect(await found(directory)).toEqual(['data', directory, ['events:0']]);
      expect(await found(join(directory, 'topics/events'))).toEqual(['topic', directory, ['events:0']]);
      expect(await found(logOf(directory))).toEqual(['partition', directory, ['events:0']]);
      expect(await found(segments(directory)[0] ?? '')).toEqual(['file', directory, []]);
      expect(await found(directory, 'events')).toEqual(['topic', directory, ['events:0']]);
      expect(await found(directory, 'events:0')).toEqual(['partition', directory, ['events:0']]);
      for (const [path, selection] of [
        [join(directory, 'nothing'), undefined],
        [join(directory, 'topics'), undefined],
        [directory, 'event'],
        [directory, 'events:1'],
        [logOf(directory), 'events:0'],
      ] as const) {
        expect(await codeOf(found(path, selection)), `${path} ${selection}`).toBe('data-directory');
      }
    }));

  it('a partition that was copied out has no data directory', () =>
    withDirectory(async (directory) => {
      await copyTemplate(join(directory, 'hub'));
      cpSync(logOf(join(directory, 'hub')), join(directory, 'copy/3'), { recursive: true });
      const target = await findInspectionTarget(nodeFileSystem, join(directory, 'copy/3'));
      expect([target.kind, target.dataDirectory, target.logs[0]?.partition]).toEqual([
        'partition',
        undefined,
        3,
      ]);
    }));
});
