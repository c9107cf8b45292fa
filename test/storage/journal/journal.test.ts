import { describe, expect, it, vi } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import {
  emptyJournal,
  planTruncation,
  truncateLog,
  viewWithJournal,
} from '../../../storage/inspect/index.ts';
import { JournalFile } from '../../../storage/journal/journal-file.ts';
import { decodeJournalFile } from '../../../storage/journal/journal-format.ts';
import { readJournal } from '../../../storage/journal/replay.ts';
import {
  JOURNAL_CHECKPOINT_INTERVAL_MS,
  JOURNAL_WRITE_BACK_WAIT_MS,
  MAINTENANCE_STOP_WAIT_MS,
} from '../../../storage/limits.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import type { LogStoreOptions } from '../../../storage/store-options.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  type StoreFixture,
  valuesOf,
} from '../../helpers/store-fixture.ts';

const FIRST_DIRECTORY = '/data/topics/events/0';
const FIRST_SEGMENTS = /events\/0\/.*\.log$/;
/** The header of a 16 KiB block. */
const IMITATED_HEADER = 'PLJ1....\x00\x00\x40\x00';
const SUCCESS = [undefined, undefined, undefined];

/** A store with three partitions on a simulated disk. */
class Machine {
  readonly files = new FaultyFileSystem(['/']);
  fixture!: StoreFixture;
  logs: PartitionLog[] = [];
  topicId = PARTITION.topicId;
  #uuids = 0;

  /** Each partition holds "a" in its segment and "b" in the journal. */
  static async start(options: Partial<LogStoreOptions> = {}): Promise<Machine> {
    const machine = new Machine();
    await machine.openStore(options);
    await machine.openLogs();
    await machine.commit('a');
    await machine.commit('b');
    return machine;
  }

  get store() {
    return this.fixture.store;
  }

  get journalFiles(): string[] {
    return this.files.paths().filter((path) => path.endsWith('.journal'));
  }

  async openStore(options: Partial<LogStoreOptions> = {}): Promise<void> {
    const random = { uuid: () => `uuid-${++this.#uuids}` };
    const fileSystem = this.files.process();
    this.fixture = await openStore({
      directory: '/data',
      fileSystem,
      index: new MemoryIndex(),
      random,
      ...options,
    });
  }

  open(partition: number): Promise<PartitionLog> {
    return this.store.openPartition({ ...PARTITION, topicId: this.topicId, partition, logId: partition });
  }

  async openLogs(): Promise<void> {
    this.logs = await Promise.all([0, 1, 2].map((partition) => this.open(partition)));
  }

  commit(value: string, logs = this.logs): Promise<(string | undefined)[]> {
    return Promise.all(logs.map(async (log) => (await append(log, [record(value)]).committed)?.code));
  }

  contents(): Promise<string[]> {
    return Promise.all(this.logs.map(async (log) => valuesOf(await readAll(log)).join('')));
  }

  losePower(): void {
    this.files.crash('nothing', seededRandom(1));
  }

  async recover(options: Partial<LogStoreOptions> = {}): Promise<string[]> {
    this.losePower();
    await this.openStore(options);
    await this.openLogs();
    return this.contents();
  }

  async settle(): Promise<void> {
    do await nextTurn();
    while (!this.files.isIdle);
  }

  async checkpoint(): Promise<void> {
    await this.settle();
    this.fixture.clock.jump(JOURNAL_CHECKPOINT_INTERVAL_MS);
    await this.settle();
  }
}

describe('the journal', () => {
  it('commits partitions with one flush, in one tick, in order of first append', async () => {
    const machine = await Machine.start();
    const events: (number | string)[] = [];
    for (const log of machine.logs) {
      log.onCommitted = () => {
        if (events.push(log.partition) === 1) queueMicrotask(() => events.push('next tick'));
      };
    }
    await machine.commit(
      'c',
      [2, 0, 2, 1].map((partition) => machine.logs[partition]!),
    );
    expect(events).toEqual([2, 0, 1, 'next tick']);
    expect(machine.store.counters).toMatchObject({ journalFlushes: 2, journalCommits: 6 });
    expect(await machine.recover()).toEqual(['abc', 'abc', 'abcc']);
  });

  it('is bypassed by large commits and by a lone partition', async () => {
    const machine = await Machine.start();
    const large = 'x'.repeat(140_000);
    await machine.commit(large);
    await machine.commit('c', machine.logs.slice(2));
    expect(machine.store.counters).toMatchObject({
      journalFlushes: 1,
      journalBacklogBytes: 0,
      unflushedBytes: 0,
    });
    expect(await machine.recover()).toEqual([`ab${large}`, `ab${large}`, `ab${large}c`]);
  });

  it('is bypassed after a deferred flush, which the next durable commit includes', async () => {
    const machine = await Machine.start();
    await machine.checkpoint();
    const defer = (value: string) =>
      Promise.all(machine.logs.map((log) => append(log, [record(value)], { defersFlush: true }).committed));
    await defer('c');
    await Promise.all([defer('d'), machine.commit('e', machine.logs.slice(1))]);
    expect(await machine.recover()).toEqual(['ab', 'abcde', 'abcde']);
  });

  it('is emptied by a clean stop', async () => {
    const machine = await Machine.start();
    expect(machine.journalFiles).toHaveLength(1);
    await machine.store.close();
    machine.losePower();
    expect(machine.journalFiles).toEqual([]);
    expect(await machine.recover()).toEqual(['ab', 'ab', 'ab']);
  });

  it('is replayed but not written when switched off', async () => {
    const machine = await Machine.start();
    expect(await machine.recover({ journalBytes: 0 })).toEqual(['ab', 'ab', 'ab']);
    await machine.commit('c');
    await machine.commit('d');
    expect(machine.journalFiles).toEqual([]);
  });

  it('overwrites a checkpointed file, whose old blocks are neither replayed nor reported', async () => {
    const machine = await Machine.start();
    for (const value of 'cd') await machine.commit(value);
    const oldBytes = Buffer.from(machine.files.bytesOf(machine.journalFiles[0]!));
    await machine.checkpoint();
    const recycled = machine.journalFiles;
    expect(recycled.map((path) => machine.files.bytesOf(path))).toEqual([oldBytes]);
    expect((await readJournal(machine.files.process(), '/data'))!.patches).toEqual([]);
    await machine.commit('e');
    expect(machine.journalFiles).toEqual(recycled);
    expect(machine.files.bytesOf(recycled[0]!).length).toBe(oldBytes.length);
    expect(await machine.recover()).toEqual(['abcde', 'abcde', 'abcde']);
    expect(machine.fixture.log.named('journal.damaged')).toEqual([]);
  });

  it('frees the unused part of a recycled file, and all of it when idle', async () => {
    const machine = await Machine.start();
    const sizes = () => machine.journalFiles.map((path) => machine.files.bytesOf(path).length);
    const blockSizes = sizes();
    await machine.commit('c');
    await machine.checkpoint();
    await machine.commit('d');
    await machine.checkpoint();
    expect(sizes()).toEqual(blockSizes);
    await machine.checkpoint();
    expect(sizes()).toEqual([]);
  });

  it('does not recycle a file whose write in flight fails during the checkpoint', async () => {
    const machine = await Machine.start({ flushTimeoutMs: 2 * JOURNAL_CHECKPOINT_INTERVAL_MS });
    machine.files.arm({ kind: 'write-hangs', files: /\.journal$/ });
    const committed = machine.commit('c');
    await machine.checkpoint();
    const { counters } = machine.store;
    const renames = vi.spyOn(JournalFile.prototype, 'recycleAs');
    await machine.checkpoint();
    expect(await committed).toEqual(SUCCESS);
    expect([counters.journalCheckpoints > 0, renames.mock.calls.length]).toEqual([true, 0]);
    renames.mockRestore();
  });

  it('stays within its size while a partition hangs, and the others continue', async () => {
    const machine = await Machine.start({ journalBytes: 4096 });
    machine.files.arm({ kind: 'write-hangs', files: FIRST_SEGMENTS });
    for (let round = 0; round < 40; round++) await machine.commit('c', machine.logs.slice(1));
    const journal = Buffer.concat(machine.journalFiles.map((path) => machine.files.bytesOf(path)));
    expect(journal.length).toBeGreaterThan(3800);
    expect(journal.length).toBeLessThanOrEqual(4096);
    const expected = `ab${'c'.repeat(40)}`;
    expect(await machine.recover()).toEqual(['ab', expected, expected]);
  });

  it.each(['stays hung', 'resumes'])(
    'ends a checkpoint without a hung partition, which then %s',
    async (event) => {
      const machine = await Machine.start();
      const [original] = machine.journalFiles;
      machine.files.arm({ kind: 'write-hangs', files: FIRST_SEGMENTS });
      const closed = machine.store.closePartition(machine.logs[1]!);
      await machine.settle();
      machine.fixture.clock.jump(JOURNAL_WRITE_BACK_WAIT_MS);
      await machine.settle();
      expect(machine.journalFiles).not.toContain(original);
      await closed;
      expect([machine.files.isHanging, machine.logs[0]!.failed]).toEqual([true, undefined]);
      if (event === 'resumes') {
        machine.files.releaseHanging();
        await machine.checkpoint();
        expect(machine.journalFiles).toEqual([]);
      }
      expect(await machine.recover()).toEqual(['ab', 'ab', 'ab']);
    },
  );

  it.each(['ends', 'fails', 'is cut by a power loss'])(
    "takes a partition's commits during its own write-back, which then %s",
    async (event) => {
      const machine = await Machine.start({ flushTimeoutMs: 2 * JOURNAL_CHECKPOINT_INTERVAL_MS });
      const { counters } = machine.store;
      machine.files.arm({ kind: 'write-hangs', files: FIRST_SEGMENTS });
      await machine.checkpoint();
      expect([await machine.commit('c'), machine.files.isHanging]).toEqual([SUCCESS, true]);
      if (event === 'fails') machine.fixture.clock.advance(2 * JOURNAL_CHECKPOINT_INTERVAL_MS);
      if (event !== 'is cut by a power loss') {
        machine.files.releaseHanging();
        await machine.checkpoint();
        expect(machine.logs[0]!.failed?.code).toBe(event === 'fails' ? 'sticky' : undefined);
        expect(counters).toMatchObject({ journalBacklogBytes: 0, unflushedBytes: 0 });
      }
      expect(await machine.recover()).toEqual(['abc', 'abc', 'abc']);
    },
  );

  it('writes a large commit only after the write-back that precedes it', async () => {
    const machine = await Machine.start();
    const large = 'x'.repeat(140_000);
    machine.files.arm({ kind: 'write-hangs', files: FIRST_SEGMENTS });
    await machine.checkpoint();
    const committed = machine.commit(large);
    await machine.settle();
    expect(machine.logs.map((log) => log.flushedOffset)).toEqual([2, 3, 3]);
    machine.files.releaseHanging();
    expect(await committed).toEqual(SUCCESS);
    expect(await machine.recover()).toEqual([`ab${large}`, `ab${large}`, `ab${large}`]);
  });

  it('takes commits while three hung partitions delay a checkpoint until the flush timeout', async () => {
    const flushTimeoutMs = 10 * JOURNAL_WRITE_BACK_WAIT_MS;
    const machine = await Machine.start({ flushTimeoutMs });
    const healthyLogs = [await machine.open(3), await machine.open(4)];
    for (const value of 'ab') await machine.commit(value, healthyLogs);
    const fault = { kind: 'write-hangs', files: /events\/[012]\/.*\.log$/ } as const;
    machine.files.arm(fault, fault, fault);
    await machine.checkpoint();
    const { counters } = machine.store;
    const { journalCommits } = counters;
    expect(await machine.commit('c', healthyLogs)).toEqual([undefined, undefined]);
    expect(counters).toMatchObject({ journalCommits: journalCommits + 2, journalCheckpoints: 0 });
    machine.fixture.clock.jump(flushTimeoutMs);
    await machine.settle();
    expect(counters.journalCheckpoints).toBe(1);
    expect(await machine.recover()).toEqual(['ab', 'ab', 'ab']);
    expect(valuesOf(await readAll(await machine.open(3)))).toEqual(['a', 'b', 'c']);
  });

  it.each(['maintenance', 'opening'])(
    'is written back by the other logs at a stop while one hangs in %s',
    async (activity) => {
      const machine = await Machine.start({ retentionBytes: 1 });
      const { store, files } = machine;
      // The size limit starts with the largest log.
      await machine.commit('c', machine.logs.slice(0, 1));
      await machine.commit('d');
      const isOpening = activity === 'opening';
      files.arm({ kind: 'write-hangs', files: isOpening ? /topic\.json/ : FIRST_SEGMENTS });
      const hung = isOpening
        ? store.openPartition({ ...PARTITION, topic: 'other', topicId: 'other', logId: 3 })
        : store.maintain();
      await machine.settle();
      let closedLogs = 0;
      store.onLogClosed = () => closedLogs++;
      const closed = store.close();
      await machine.settle();
      machine.fixture.clock.jump(MAINTENANCE_STOP_WAIT_MS);
      await machine.settle();
      expect([files.isHanging, closedLogs]).toEqual([true, isOpening ? 3 : 2]);
      files.releaseHanging();
      await Promise.all([hung, closed]);
      expect(JSON.parse(files.bytesOf('/data/node.json').toString()).cleanStop).toBe(true);
      expect(machine.journalFiles).toEqual([]);
      expect(await machine.recover()).toEqual(['abcd', 'abd', 'abd']);
    },
  );

  it('acknowledges nothing after a failed flush, except what the segments then flush', async () => {
    const machine = await Machine.start();
    machine.files.arm(
      { kind: 'datasync-fails', files: /\.journal$/ },
      { kind: 'datasync-fails', files: FIRST_SEGMENTS },
    );
    expect(await machine.commit('c')).toEqual(['io', undefined, undefined]);
    expect(await machine.recover()).toEqual(['ab', 'abc', 'abc']);
  });

  it('resumes after a failure', async () => {
    const machine = await Machine.start();
    machine.files.arm({ kind: 'datasync-fails', files: /\.journal$/ });
    expect(await machine.commit('c')).toEqual(SUCCESS);
    await machine.checkpoint();
    await machine.commit('d');
    expect(machine.store.counters.journalFlushes).toBe(2);
    expect(await machine.recover()).toEqual(['abcd', 'abcd', 'abcd']);
  });

  it.each(['a power loss', 'a stop', 'reopening'])(
    'keeps the records of a failed write-back across checkpoints and %s',
    async (event) => {
      const machine = await Machine.start();
      const [original] = machine.journalFiles;
      machine.files.arm({ kind: 'datasync-fails', files: FIRST_SEGMENTS });
      await machine.checkpoint();
      expect(machine.logs.map((log) => log.failed?.code)).toEqual(['sticky', undefined, undefined]);
      expect(machine.journalFiles).not.toContain(original);
      await machine.commit('c', machine.logs.slice(1));
      await machine.checkpoint();
      expect(await machine.contents()).toEqual(['ab', 'abc', 'abc']);
      if (event === 'a stop') await machine.store.close();
      if (event === 'reopening') {
        await machine.store.closePartition(machine.logs[0]!);
        expect(valuesOf(await readAll(await machine.open(0)))).toEqual(['a', 'b']);
      }
      expect(await machine.recover()).toEqual(['ab', 'abc', 'abc']);
    },
  );

  it('keeps a partition closed until its entries can be replayed', async () => {
    const machine = await Machine.start();
    machine.losePower();
    const fault = { kind: 'open-fails', code: 'EIO', files: FIRST_SEGMENTS } as const;
    machine.files.arm(fault, fault);
    await machine.openStore();
    expect([await codeOf(machine.open(0)), await codeOf(machine.open(1))]).toEqual(['io', undefined]);
    expect(await machine.recover()).toEqual(['ab', 'ab', 'ab']);
  });

  it('does not replay a deleted topic into its successor', async () => {
    const machine = await Machine.start();
    machine.files.arm({ kind: 'unlink-fails', files: /\.journal$/ });
    await machine.store.deleteTopic(PARTITION.topic, machine.topicId);
    machine.topicId = 'incarnation-2';
    await machine.openLogs();
    await machine.commit('z');
    expect(machine.journalFiles).toHaveLength(1);
    expect(await machine.recover()).toEqual(['z', 'z', 'z']);
  });

  it('reports a corrupt block and replays the later ones', async () => {
    const machine = await Machine.start();
    const path = machine.journalFiles[0]!;
    const position = machine.files.bytesOf(path).length;
    await machine.commit('c', machine.logs.slice(0, 2));
    await machine.commit('d');
    machine.files.overwrite(path, machine.files.bytesOf(path).fill(0xff, position + 8, position + 12));
    expect(await machine.recover()).toEqual(['ab', 'ab', 'abd']);
    expect(machine.fixture.log.named('journal.damaged')).toMatchObject([{ fields: { path, position } }]);
  });

  it('finds the blocks after a corrupt one whose payload imitates block headers', async () => {
    const machine = await Machine.start();
    const path = machine.journalFiles[0]!;
    const position = machine.files.bytesOf(path).length;
    await machine.commit(IMITATED_HEADER.repeat(2000), machine.logs.slice(0, 2));
    await machine.commit('d');
    machine.files.overwrite(path, machine.files.bytesOf(path).fill(0xff, position + 4, position + 8));
    expect(await machine.recover()).toEqual(['ab', 'ab', 'abd']);
    expect(machine.fixture.log.named('journal.damaged')).toMatchObject([{ fields: { path, position } }]);
  });

  it.each(['a torn write', 'a recycled file'])('does not report imitated headers in %s', async (place) => {
    const machine = await Machine.start();
    const path = machine.journalFiles[0]!;
    await machine.commit(IMITATED_HEADER.repeat(2000));
    if (place === 'a torn write') machine.files.overwrite(path, machine.files.bytesOf(path).subarray(0, -1));
    else await machine.checkpoint();
    expect(machine.files.bytesOf(machine.journalFiles[0]!).includes(IMITATED_HEADER)).toBe(true);
    await machine.recover();
    expect(machine.fixture.log.named('journal.damaged')).toEqual([]);
  });

  it('bounds the search through old payloads that imitate block headers', () => {
    const header = Buffer.from('PLJ1........');
    header.writeUInt32BE(2 ** 15, 8);
    const bytes = Buffer.alloc(2 ** 16, header);
    // Each checksum of a long block takes one view.
    const views = vi.spyOn(bytes, 'subarray');
    expect(decodeJournalFile('recycled.journal', bytes, new Map())).toBeUndefined();
    expect(views.mock.calls.length).toBeLessThan(100);
  });

  it('does not report a block that was overwritten during the read', async () => {
    const machine = await Machine.start();
    await machine.commit('c');
    const path = machine.journalFiles[0]!;
    const written = Buffer.from(machine.files.bytesOf(path));
    machine.files.overwrite(path, Buffer.from(written).fill(0xff, 4, 8));
    const fileSystem = machine.files.process();
    const open: typeof fileSystem.open = async (...parameters) => {
      const file = await fileSystem.open(...parameters);
      return { ...file, close: () => file.close().then(() => machine.files.overwrite(path, written)) };
    };
    expect((await readJournal({ ...fileSystem, open }, '/data'))!.corruptBlocks).toEqual([]);
  });

  it('is read by offline tools without changes, and emptied before a truncation', async () => {
    const machine = await Machine.start();
    await machine.commit('c');
    machine.losePower();
    const before = machine.files.image();
    const fileSystem = machine.files.process();
    const view = await viewWithJournal(fileSystem, '/data');
    const plan = await planTruncation(view.fileSystem, FIRST_DIRECTORY, 2);
    expect(machine.files.image()).toEqual(before);
    await emptyJournal(fileSystem, '/data');
    await truncateLog(fileSystem, plan, undefined);
    expect(await machine.recover()).toEqual(['ab', 'abc', 'abc']);
  });
});
