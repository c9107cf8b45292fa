// Crashes and I/O errors during compaction must preserve the latest values and the log end offset.
import { describe, expect, it } from 'vitest';
import { deleteObsoleteFiles } from '../../../storage/compaction/segment-swap.ts';
import type { FileSystem } from '../../../storage/files/file-system.ts';
import { OpenFiles } from '../../../storage/files/open-files.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import { CompactedDisk, crashAfter } from './compaction-fixture.ts';

const HOUR_MS = 3_600_000;
/** Upper bound on the file system operations of one compaction. */
const STEPS_MAX = 400;

interface Scenario {
  readonly name: string;
  /** Whether the newest segment is compacted too. */
  readonly newest: boolean;
  /** Determines whether segments are merged. */
  readonly segmentBytes: number;
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'merged, excluding the newest segment', newest: false, segmentBytes: 1 << 20 },
  { name: 'unmerged, excluding the newest segment', newest: false, segmentBytes: 1 },
  { name: 'merged, including the newest segment', newest: true, segmentBytes: 1 << 20 },
  { name: 'unmerged, including the newest segment', newest: true, segmentBytes: 1 },
];

/** Writes two epochs with one batch per segment and some expired tombstones. The live keys are a=5, d=1 and e=1. */
async function prepared({ newest, segmentBytes }: Scenario): Promise<CompactedDisk> {
  const disk = new CompactedDisk({ tailCacheBytes: 0 });
  await disk.open({ segmentBytes: 1 });
  for (const batch of ['a=1 b=1', 'c=1', 'a=2 f=1', 'c', 'a=3']) await disk.write(batch);
  await disk.compact();
  await disk.reopen({ segmentBytes: 1 });
  for (const batch of ['d=1 a=4', 'b', 'e=1', 'f a=5']) await disk.write(batch);
  await disk.reopen({ segmentBytes: 1 });
  if (!newest) await disk.write('last=1');
  disk.log.setConfig({ ...disk.log.config, segmentBytes });
  disk.fixture.clock.jump(HOUR_MS);
  return disk;
}

/** Returns the latest value of each key that is not deleted. */
async function latest(disk: CompactedDisk): Promise<string> {
  const values = new Map<string, string>();
  for (const record of (await disk.records(0)).split(' ')) {
    const [, key = '', value] = /^\d+:(\w+)(?:=(\w+))?$/.exec(record) ?? [];
    if (value === undefined) values.delete(key);
    else values.set(key, value);
  }
  return [...values].sort().join(' ');
}

describe('a compaction that a crash interrupts', () => {
  for (const scenario of SCENARIOS) {
    it(`recovers after any step: ${scenario.name}`, async () => {
      const reference = await prepared(scenario);
      const expected = await latest(reference);
      const end = reference.log.logEndOffset;
      await reference.compact();
      const expectedBatches = await reference.batches();
      expect(await latest(reference)).toBe(expected);

      let finished = false;
      for (let step = 1; !finished; step += 4) {
        expect(step).toBeLessThan(STEPS_MAX);
        const disk = await prepared(scenario);
        finished = await crashAfter(disk, step);
        await disk.open({ segmentBytes: scenario.segmentBytes });
        expect(disk.fixture.log.events.filter(({ level }) => level === 'error')).toEqual([]);
        expect(disk.log.logEndOffset).toBe(end);
        expect(await latest(disk)).toBe(expected);
        expect(disk.names('.cleaned')).toEqual([]);
        if (step % 3 !== 0) continue;
        disk.fixture.clock.jump(HOUR_MS);
        await disk.compact();
        expect(await latest(disk)).toBe(expected);
        await disk.reopen({ segmentBytes: scenario.segmentBytes });
        expect(disk.log.logEndOffset).toBe(end);
        expect(await latest(disk)).toBe(expected);
        if (!scenario.newest) expect(await disk.batches()).toBe(expectedBatches);
      }
    }, 30_000);
  }

  it('syncs the directory after each rename and unlink', async () => {
    const disk = await prepared(SCENARIOS[0]!);
    const changes = recordDirectoryChanges(disk);
    await disk.compact();
    const text = changes.join(' ');
    expect(text).toContain('rename flush unlink flush unlink flush unlink flush');
    expect(text).not.toMatch(/(rename|unlink) (rename|unlink)/);
  });

  it('invalidates a checkpoint whose stale position would lower the log end', async () => {
    const disk = new CompactedDisk({ checkpointBytes: 1 });
    await disk.open({ segmentBytes: 1 << 20 });
    await disk.write('a=1');
    // Batches have equal sizes, so the compacted file ends exactly at the position checkpointed after the first.
    await disk.settle();
    for (const batch of ['a=2', 'a=3']) await disk.write(batch);
    disk.files.crash('everything', seededRandom(1));
    await disk.open();
    expect(disk.log.logEndOffset).toBe(3);
    await disk.compact();
    expect(await disk.batches()).toBe('2-2×1');
    disk.files.crash('nothing', seededRandom(1));
    await disk.open();
    expect(disk.log.logEndOffset).toBe(3);
    expect(await disk.records()).toBe('2:a=3');
  });
});

describe('the recovery checkpoint', () => {
  it('moves from a compacted segment to the newest one', async () => {
    const disk = new CompactedDisk({ checkpointBytes: 1 });
    await disk.open({ segmentBytes: 1 << 20 });
    for (const batch of ['a=1', 'a=2', 'a=3']) await disk.write(batch);
    await disk.settle();
    disk.files.crash('everything', seededRandom(1));
    const reopened = new CompactedDisk({ checkpointBytes: 1 << 20 }, disk);
    await reopened.open();
    await reopened.write('b=1');
    expect(reopened.checkpoint()).toMatchObject({ segmentBase: 0 });
    await reopened.compact();
    expect(await reopened.batches()).toBe('2-2×1 3-3×1');
    expect(reopened.checkpoint()).toMatchObject({ segmentBase: 3, bytePosition: 0, logEndOffset: 3 });
    reopened.files.crash('nothing', seededRandom(1));
    await reopened.open();
    expect(await reopened.records()).toBe('2:a=3 3:b=1');
  });
});

/** Records segment renames, unlinks and directory syncs in order. */
function recordDirectoryChanges(disk: CompactedDisk): string[] {
  const changes: string[] = [];
  const { process } = disk;
  for (const [name, label] of [
    ['rename', 'rename'],
    ['unlink', 'unlink'],
    ['syncDirectory', 'flush'],
  ] as const) {
    const real = process[name].bind(process) as (path: string, to?: string) => Promise<void>;
    process[name] = (path: string, to?: string) => {
      if (label === 'flush' || /\.log$/.test(to ?? path)) changes.push(label);
      return real(path, to);
    };
  }
  return changes;
}

describe('a compaction in which an operation fails', () => {
  const cleaned = /\.cleaned$/;
  const faults: readonly (Fault & { readonly title: string })[] = [
    { title: 'the disk is full', kind: 'write-fails', code: 'ENOSPC', afterBytes: 10, files: cleaned },
    { title: 'the file cannot be created', kind: 'open-fails', code: 'EACCES', files: cleaned },
    { title: 'its flush fails', kind: 'datasync-fails', files: cleaned },
    { title: 'it cannot be renamed', kind: 'rename-fails', files: cleaned },
    { title: 'the directory cannot be flushed', kind: 'directory-sync-fails', files: /./ },
    { title: 'a replaced file cannot be removed', kind: 'unlink-fails', files: /\.log$/ },
    { title: 'a segment cannot be read', kind: 'read-fails', files: /\.log$/ },
    {
      title: 'its checkpoint cannot be written',
      kind: 'write-fails',
      code: 'EIO',
      afterBytes: 3,
      files: /compaction/,
    },
  ];
  for (const { title, ...fault } of faults) {
    it(`keeps the log intact and retries when ${title}`, async () => {
      for (const scenario of [SCENARIOS[0]!, SCENARIOS[2]!]) {
        for (const after of [0, 2]) {
          const disk = await prepared(scenario);
          const expected = await latest(disk);
          const end = disk.log.logEndOffset;
          await disk.log.maintain(); // refreshes the manifest, which would otherwise take the fault
          disk.files.arm({ ...(fault as Fault), after });
          await disk.compact();
          const didFail = !disk.files.isArmed;
          disk.files.arm();
          expect(disk.fixture.log.named('compaction.failed').length).toBe(didFail ? 1 : 0);
          expect(await latest(disk)).toBe(expected);
          expect(disk.log.failed).toBeUndefined();
          const { compactions } = disk.fixture.store.counters;
          await disk.compact();
          if (didFail) expect(disk.fixture.store.counters.compactions).toBe(compactions);
          disk.fixture.clock.jump(HOUR_MS);
          await disk.compact();
          expect(await latest(disk)).toBe(expected);
          expect(disk.names('.cleaned')).toEqual([]);
          disk.files.crash('nothing', seededRandom(1));
          await disk.open();
          expect(disk.log.logEndOffset).toBe(end);
          expect(await latest(disk)).toBe(expected);
        }
      }
    });
  }

  it('logs corruption once and does not retry', async () => {
    const disk = await prepared(SCENARIOS[0]!);
    const path = disk.files.paths().find((file) => file.endsWith('.log'))!;
    const bytes = disk.files.bytesOf(path);
    bytes[100]! ^= 1;
    disk.files.overwrite(path, bytes);
    await disk.compact();
    expect(disk.fixture.log.named('compaction.damaged').length).toBe(1);
    disk.fixture.clock.jump(24 * HOUR_MS);
    await disk.compact();
    expect(disk.fixture.log.named('compaction.damaged').length).toBe(1);
    expect(disk.names('.cleaned')).toEqual([]);
  });
});

describe('a replaced segment', () => {
  it('is closed even if a reader reopens it just before deletion', async () => {
    const disk = new FaultyFileSystem(['/']);
    const process = disk.process();
    let open = 0;
    const fileSystem: FileSystem = {
      ...process,
      open: async (path, mode) => {
        const file = await process.open(path, mode);
        open++;
        return {
          read: (...args) => file.read(...args),
          write: (...args) => file.write(...args),
          truncate: (length) => file.truncate(length),
          datasync: () => file.datasync(),
          close: () => {
            open--;
            return file.close();
          },
        };
      },
      unlink: async (path) => {
        await files.with(path, async () => {});
        return process.unlink(path);
      },
    };
    const files = new OpenFiles(fileSystem, 10);
    await files.create('/0.log');
    files.drop('/0.log');
    const obsoleteFiles = ['/0.log'];
    await deleteObsoleteFiles({ fileSystem, files }, '/', obsoleteFiles);
    expect([obsoleteFiles, disk.paths()]).toEqual([[], []]);
    await new Promise((resolve) => setImmediate(resolve));
    expect(open).toBe(0);
  });
});
