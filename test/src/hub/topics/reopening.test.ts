// Behaviour on a full, slow or failing disk, and automatic recovery.

import { describe, expect, test, vi } from 'vitest';
import type { LocalHub } from '../../../../src/hub/hub.ts';
import type { HubPartition } from '../../../../src/hub/partition.ts';
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { type Fault, FaultyFileSystem } from '../../../helpers/faulty-file-system.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import {
  append,
  createPartition,
  createTopic,
  openTestHub,
  readTexts,
  type TestHub,
  temporaryDirectory,
  textsOf,
} from '../hub-fixture.ts';

const FIRST_BATCH = { offset: 0, maxBytes: 1, upTo: 'highWatermark' } as const;
/** The date of the records, so that they survive the retention checks that `until` reaches. */
const START_MS = 1000;
const MIB = 1024 * 1024;
const TEXT = 'x'.repeat(10_000);

interface Machine extends TestHub {
  readonly files: FaultyFileSystem;
  readonly clock: TestClock;
}

async function openMachine(
  options: { readonly diskReserveBytes?: number; readonly capacityBytes?: number } = {},
): Promise<Machine> {
  const directory = temporaryDirectory();
  const files = new FaultyFileSystem([directory]);
  files.capacityBytes = options.capacityBytes ?? Number.POSITIVE_INFINITY;
  const clock = new TestClock(START_MS);
  return {
    ...(await openTestHub(directory, { fileSystem: files.process(), clock, ...options })),
    files,
    clock,
  };
}

/** Advances the clock until the condition holds. */
async function until({ clock }: Machine, condition: () => boolean): Promise<void> {
  let step = 0;
  await untilTrue(() => {
    if (condition()) return true;
    if (++step % 100 === 0) clock.jump(1000);
    return false;
  });
}

/** Appends until one is rejected. Returns the number acknowledged and the rejection. */
async function fill(partition: HubPartition): Promise<{ readonly count: number; readonly refused: string }> {
  for (let count = 0; ; count++) {
    const result = await append(partition, `${count} ${TEXT}`);
    if (result.refused !== undefined) return { count, refused: result.refused };
  }
}

const numbersOf = (texts: readonly string[]) => texts.map((text) => Number.parseInt(text, 10));
const upTo = (count: number) => Array.from({ length: count }, (_, index) => index);

async function openTable(hub: LocalHub) {
  const applied = new Map<string, string>();
  const table = await hub.stateTable({
    topic: '__test',
    apply: (_partition, key, value) => applied.set(key.toString(), String(value)),
    onState: () => {},
  });
  const write = (key: string, value: string) =>
    table.write(0, [{ key: Buffer.from(key), value: Buffer.from(value) }]);
  return { table, applied, write };
}

describe('with a reserve', () => {
  test('rejects appends with disk-full but still accepts state writes', async () => {
    const machine = await openMachine({ diskReserveBytes: MIB, capacityBytes: 2 * MIB });
    const { hub, files } = machine;
    const { applied, write } = await openTable(hub);
    const partition = await createPartition(hub, 't');
    const { count, refused } = await fill(partition);
    expect([refused, partition.log?.failed]).toEqual(['disk-full', undefined]);
    expect(await write('group', 'offset')).toBeUndefined();
    expect(applied.get('group')).toBe('offset');
    expect(numbersOf(await readTexts(hub, partition))).toEqual(upTo(count));
    expect(hub.faults()).toEqual(['appends are rejected: free disk space is below the reserve']);
    expect(await hub.topics.ensure('new')).toMatchObject({ error: 'storage' });
    expect(hub.topics.get('new')).toBeUndefined();

    files.capacityBytes += MIB;
    await until(machine, () => hub.faults().length === 0);
    expect(await append(partition, 'again')).toMatchObject({ baseOffset: count });
    expect(partition.leaderEpoch).toBe(0);
  });

  test('deleting a topic frees space', async () => {
    const machine = await openMachine({ diskReserveBytes: MIB, capacityBytes: 3 * MIB });
    const { hub } = machine;
    const partition = await createPartition(hub, 't');
    const other = await createPartition(hub, 'other');
    const { refused } = await fill(partition);
    expect(refused).toBe('disk-full');
    expect(await append(other, 'refused')).toMatchObject({ refused: 'disk-full' });
    expect(await hub.topics.delete('t')).toBeUndefined();
    await until(machine, () => hub.faults().length === 0);
    expect(await append(other, 'taken')).toMatchObject({ baseOffset: 0 });
  });
});

describe('without a reserve', () => {
  test('a partition reopens under the next leader epoch with all acknowledged records', async () => {
    const machine = await openMachine();
    const { hub, files, log } = machine;
    const partition = await createPartition(hub, 't');
    files.capacityBytes = files.usedBytes + MIB;
    const { count, refused } = await fill(partition);
    expect(refused).toBe('disk-full');
    expect(await append(partition, 'refused')).toMatchObject({ refused: 'disk-full' });
    expect(numbersOf(await readTexts(hub, partition))).toEqual(upTo(count));

    // Not enough free space to reopen.
    files.capacityBytes += MIB;
    for (let step = 0; step < 3; step++) {
      machine.clock.jump(1000);
      await nextTurn();
    }
    expect(partition.leaderEpoch).toBe(0);
    files.capacityBytes += 16 * MIB;
    await until(machine, () => partition.leaderEpoch === 1);
    expect(await append(partition, `${count}`)).toMatchObject({ baseOffset: count });
    expect(numbersOf(await readTexts(hub, partition))).toEqual(upTo(count + 1));
    expect(hub.faults()).toEqual([]);
    expect(log.events('info').filter((event) => event === 'partition-reopened')).toHaveLength(1);
  });

  test('tailers resume at their position and see no torn batch', async () => {
    const machine = await openMachine();
    const { hub, files } = machine;
    const partition = await createPartition(hub, 't');
    const seen: string[] = [];
    hub.follow(partition, {
      fromOffset: 0,
      onRange: (range) => {
        seen.push(...textsOf(hub, range));
        range.release?.();
      },
    });
    files.capacityBytes = files.usedBytes + MIB;
    const { count } = await fill(partition);
    await until(machine, () => seen.length === count);
    files.capacityBytes += 16 * MIB;
    await until(machine, () => partition.leaderEpoch === 1);
    await append(partition, `${count}`);
    await until(machine, () => seen.length > count);
    expect(numbersOf(seen)).toEqual(upTo(count + 1));
  });

  test('a state table keeps exactly its acknowledged writes', async () => {
    const machine = await openMachine();
    const { hub, files } = machine;
    const { table, applied, write } = await openTable(hub);
    expect(await write('before', '1')).toBeUndefined();
    files.capacityBytes = files.usedBytes;
    expect(await write('lost', '1')).toMatchObject({ refused: 'disk-full' });
    expect(await write('refused', '1')).toMatchObject({ refused: 'disk-full' });
    files.capacityBytes += 16 * MIB;
    const { partitions } = hub.topics.get('__test')!;
    await until(machine, () => partitions[0]!.leaderEpoch === 1);
    expect(table.stateOf(0)).toBe('serving');
    expect(await write('after', '1')).toBeUndefined();
    expect([...applied.keys()]).toEqual(['before', 'after']);
    expect(partitions.slice(1).map(({ leaderEpoch }) => leaderEpoch)).toEqual([0, 0, 0]);
  });

  test('reopens all partitions of all topics', async () => {
    const machine = await openMachine();
    const { hub, files } = machine;
    const topics = [await createTopic(hub, 'a', 3), await createTopic(hub, 'b', 2)];
    const partitions = topics.flatMap((topic) => topic.partitions);
    files.capacityBytes = files.usedBytes;
    for (const partition of partitions) {
      expect(await append(partition, 'lost')).toMatchObject({ refused: 'disk-full' });
    }
    files.capacityBytes += 16 * MIB;
    await until(machine, () => hub.faults().length === 0);
    for (const partition of partitions) expect(await append(partition, 'x')).toMatchObject({ baseOffset: 0 });
    expect(partitions.map(({ leaderEpoch }) => leaderEpoch)).toEqual([1, 1, 1, 1, 1]);
  });

  test('a partition on a pool volume waits for the free space of that volume alone', async () => {
    const [directory, path] = [temporaryDirectory(), temporaryDirectory()];
    const files = new FaultyFileSystem([directory, path]);
    const free = { data: 100 * MIB, cold: 0 };
    let coldMeasurements = 0;
    const freeBytes = async (measured: string): Promise<number> => {
      if (measured !== path) return free.data;
      coldMeasurements++;
      return free.cold;
    };
    const fileSystem = { ...files.process(), freeBytes, totalBytes: async () => 100 * MIB };
    const clock = new TestClock(START_MS);
    const logDirs = [{ name: 'cold', path, isDefault: true, isCordoned: false, reserveBytes: 0 }];
    const opened = await openTestHub(directory, { fileSystem, clock, logDirs });
    const machine = { ...opened, files, clock };
    const partition = await createPartition(machine.hub, 't');
    expect(machine.hub.logDirs.nameOf(partition)).toBe('cold');
    await append(partition, 'kept');
    files.arm({ kind: 'write-fails', code: 'ENOSPC', afterBytes: 10 });
    expect(await append(partition, 'lost')).toMatchObject({ refused: 'disk-full' });

    coldMeasurements = 0;
    await until(machine, () => coldMeasurements >= 2 || partition.leaderEpoch > 0);
    expect(partition.leaderEpoch).toBe(0);
    Object.assign(free, { data: 0, cold: 100 * MIB });
    await until(machine, () => partition.leaderEpoch === 1);
    expect(await append(partition, 'again')).toMatchObject({ baseOffset: 1 });
  });

  test('does not reopen a deleted topic', async () => {
    const machine = await openMachine();
    const { hub, files } = machine;
    const partition = await createPartition(hub, 't');
    files.capacityBytes = files.usedBytes;
    await append(partition, 'lost');
    expect(await hub.topics.delete('t')).toBeUndefined();
    files.capacityBytes += 16 * MIB;
    for (let step = 0; step < 300; step++) {
      if (step % 100 === 0) machine.clock.jump(1000);
      await nextTurn();
    }
    expect(partition.deleted).toBe(true);
    expect(files.paths().filter((path) => path.includes('/topics/'))).toEqual([]);
    await createPartition(hub, 't');
  });

  test('retries a partition that fails to reopen', async () => {
    const machine = await openMachine();
    const { hub, files, log } = machine;
    const partition = await createPartition(hub, 't');
    await append(partition, 'kept');
    files.arm({ kind: 'write-fails', code: 'ENOSPC', afterBytes: 10 });
    await append(partition, 'lost');
    files.arm({ kind: 'open-fails', code: 'EIO', files: /\.log$/, after: 1 });
    await until(machine, () => log.events('error').includes('partition-not-opened'));
    expect(hub.faults()).toHaveLength(1);
    expect(await append(partition, 'refused')).toMatchObject({ refused: 'not-leader' });
    expect(await partition.read(FIRST_BATCH)).toMatchObject({ refused: 'not-leader', isTemporary: false });
    await until(machine, () => hub.faults().length === 0);
    expect(partition.leaderEpoch).toBe(2);
    expect(await readTexts(hub, partition)).toEqual(['kept']);
  });
});

describe.each(['EMFILE', 'ENFILE'])('%s', (code) => {
  test('delays a write until its segment can be opened', async () => {
    const { hub, files } = await openMachine();
    const partition = await createPartition(hub, 't');
    const fault = { kind: 'open-fails', code, files: /\.log$/ } as const;
    files.arm(fault, fault);
    expect(await append(partition, 'kept')).toMatchObject({ baseOffset: 0 });
    expect([files.isArmed, partition.leaderEpoch]).toEqual([false, 0]);
  });

  test.each(['recovery', 'first write'])(
    "does not last beyond the fault at a partition's %s",
    async (step) => {
      const directory = temporaryDirectory();
      const files = new FaultyFileSystem([directory]);
      const fileSystem = files.process();
      let failuresLeft = 0;
      const failing =
        <Result>(call: (path: string) => Promise<Result>) =>
        (path: string) =>
          /\/topics\/.+\/\w*0$/.test(path) && failuresLeft-- > 0
            ? Promise.reject(Object.assign(new Error(code), { code }))
            : call(path);
      const clock = new TestClock(START_MS);
      const open = () =>
        openTestHub(directory, {
          fileSystem: {
            ...fileSystem,
            readdir: failing(fileSystem.readdir),
            syncDirectory: failing(fileSystem.syncDirectory),
          },
          clock,
        });
      let opened = await open();
      await createPartition(opened.hub, 't');
      if (step === 'recovery') await opened.close();
      failuresLeft = Infinity;
      if (step === 'recovery') opened = await open();
      const { hub } = opened;
      const partition = hub.topics.get('t')!.partitions[0]!;
      expect(await append(partition, 'refused')).toHaveProperty('refused');
      if (step === 'recovery')
        expect(await partition.read(FIRST_BATCH)).toMatchObject({ refused: 'storage', isTemporary: true });
      failuresLeft = 3;
      await until({ ...opened, files, clock }, () => hub.faults().length === 0);
      await append(partition, 'kept');
      expect(await readTexts(hub, partition)).toEqual(['kept']);
    },
  );
});

describe('a flush that times out', () => {
  async function passMinutes({ clock }: Machine): Promise<void> {
    for (let step = 0; step < 300; step++) {
      if (step % 100 === 50) clock.jump(60_000);
      await nextTurn();
    }
  }

  async function timeOut() {
    const machine = await openMachine();
    const partition = await createPartition(machine.hub, 't');
    await append(partition, 'kept');
    machine.files.arm({ kind: 'datasync-hangs' });
    const late = append(partition, 'late');
    await passMinutes(machine);
    expect(await late).toMatchObject({ refused: 'storage' });
    return { machine, partition };
  }

  test('rejects appends while it hangs, and reopens the partition once it succeeds', async () => {
    const { machine, partition } = await timeOut();
    await passMinutes(machine);
    expect(await append(partition, 'refused')).toMatchObject({ refused: 'storage' });
    expect(await readTexts(machine.hub, partition)).toEqual(['kept']);
    machine.files.releaseHanging();
    await until(machine, () => partition.leaderEpoch === 1);
    await append(partition, 'taken');
    expect(await readTexts(machine.hub, partition)).toEqual(['kept', 'taken']);
    expect(machine.hub.faults()).toEqual([]);
  });

  test.each(['datasync-fails', 'truncate-fails'] as const)('reopens after %s', async (kind) => {
    const { machine, partition } = await timeOut();
    machine.files.arm({ kind });
    machine.files.releaseHanging();
    await until(machine, () => partition.leaderEpoch === 1);
    expect(await readTexts(machine.hub, partition)).toEqual(['kept']);
  });

  test('lets a state table accept writes again', async () => {
    const machine = await openMachine();
    const { write, applied } = await openTable(machine.hub);
    await write('a', 'kept');
    machine.files.arm({ kind: 'datasync-hangs' });
    const late = write('a', 'late');
    await passMinutes(machine);
    expect(await late).toBeDefined();
    machine.files.releaseHanging();
    await until(machine, () => machine.hub.faults().length === 0);
    expect(await write('b', 'taken')).toBeUndefined();
    expect([...applied.values()]).toEqual(['kept', 'taken']);
  });
});

describe('an I/O error', () => {
  test.each<[string, Fault]>([
    ['a failed write', { kind: 'write-fails', code: 'EIO', afterBytes: 10 }],
    ['a failed flush', { kind: 'datasync-fails' }],
  ])('%s ends with a reopen', async (_title, fault) => {
    const machine = await openMachine();
    const { hub, files } = machine;
    const partition = await createPartition(hub, 't');
    await append(partition, 'kept');
    files.arm(fault);
    await append(partition, 'lost');
    expect(await append(partition, 'refused')).toMatchObject({ refused: 'storage' });
    expect(hub.faults()).toHaveLength(1);
    await until(machine, () => hub.faults().length === 0);
    expect(await append(partition, 'taken')).toMatchObject({ baseOffset: 1 });
    expect(await readTexts(hub, partition)).toEqual(['kept', 'taken']);
    expect([hub.faults(), partition.leaderEpoch]).toEqual([[], 1]);
  });

  test('a disk that keeps failing stays failed and readable, and delays no other topic', async () => {
    const machine = await openMachine();
    const { hub, files, clock } = machine;
    const [bad, good] = [await createPartition(hub, 'bad'), await createPartition(hub, 'good')];
    await append(bad, 'kept');
    const faults = Array<Fault>(100).fill({ kind: 'datasync-fails', files: /bad.*\.log$/ });
    files.arm(...faults);
    await append(bad, 'lost');
    const probes = vi.spyOn(bad.log!, 'mayRecover');
    const failedAtMs = clock.monotonic();
    await until(machine, () => probes.mock.calls.length === 6);
    expect(clock.monotonic() - failedAtMs).toBeGreaterThanOrEqual(15_000);
    expect([bad.leaderEpoch, await readTexts(hub, bad)]).toEqual([0, ['kept']]);

    files.arm(...faults, { kind: 'datasync-fails', files: /good.*\.log$/ });
    await append(good, 'lost');
    await untilTrue(() => good.log!.failure!.isSettled());
    clock.jump(1000);
    await untilTrue(() => good.leaderEpoch === 1);
    files.arm();
    await until(machine, () => hub.faults().length === 0);
  });

  test('a full thin pool leaves the log readable, and writes resume 3 s after a long fault', async () => {
    const machine = await openMachine();
    const { hub, files, clock } = machine;
    const partition = await createPartition(hub, 't');
    await append(partition, 'kept');
    files.isPoolFull = true;
    expect(await append(partition, 'lost')).toMatchObject({ refused: 'storage' });
    const probes = vi.spyOn(partition.log!, 'mayRecover');
    for (let attempt = 0; attempt < 8; attempt++) {
      await until(machine, () => probes.mock.calls.length > attempt);
      expect(await probes.mock.results[attempt]!.value).toBe(false);
      expect(await readTexts(hub, partition)).toEqual(['kept']);
    }
    await nextTurn();
    files.isPoolFull = false;
    clock.jump(3000);
    await untilTrue(() => partition.leaderEpoch === 1);
    expect(await append(partition, 'taken')).toMatchObject({ baseOffset: 1 });
    expect((await files.process().readdir(partition.log!.directory)).join()).not.toContain('probe');
  });

  test('backs off if every reopen succeeds and the next write fails', async () => {
    const { hub, files, clock } = await openMachine();
    const partition = await createPartition(hub, 't');
    for (const [epoch, delayMs] of [1000, 2000, 3000, 3000].entries()) {
      files.arm({ kind: 'datasync-fails' });
      await append(partition, 'lost');
      await untilTrue(() => partition.log!.failure!.isSettled());
      const probes = vi.spyOn(partition.log!, 'mayRecover');
      clock.jump(delayMs - 1);
      for (let turn = 0; turn < 20; turn++) await nextTurn();
      expect(probes).not.toHaveBeenCalled();
      clock.jump(1);
      await untilTrue(() => partition.leaderEpoch === epoch + 1);
    }
  });

  test('reports the records that were acknowledged before the failed flush, and skips their offsets', async () => {
    const machine = await openMachine();
    const { hub, files } = machine;
    await hub.topics.create({
      name: 't',
      partitions: 1,
      replicationFactor: -1,
      config: { 'flush.messages': '100' },
    });
    const partition = hub.topics.get('t')!.partitions[0]!;
    await append(partition, 'kept');
    await partition.log!.flush();
    await append(partition, 'lost');
    files.arm({ kind: 'datasync-fails' });
    await partition.log!.flush();
    await until(machine, () => partition.leaderEpoch === 1);
    expect(partition.log!.losses.reported).toMatchObject([{ offset: 1, endOffset: 2 }]);
    expect(await append(partition, 'new')).not.toMatchObject({ baseOffset: 1 });
    expect(await readTexts(hub, partition)).toEqual(['kept', 'new']);
  });

  test('a state table that cannot discard its state gets no record twice', async () => {
    const machine = await openMachine();
    const applied: string[] = [];
    const table = await machine.hub.stateTable({
      topic: '__test',
      apply: (_, key) => applied.push(`${key}`),
    });
    const records = (key: string) => [{ key: Buffer.from(key), value: null }];
    await table.write(0, records('flushed'));
    await table.writeDeferred!(0, records('deferred'));
    machine.files.arm({ kind: 'datasync-fails' });
    expect(await table.write(0, records('refused'))).toBeDefined();
    await until(machine, () => machine.hub.faults().length === 0);
    await table.write(0, records('new'));
    expect(applied).toEqual(['flushed', 'deferred', 'new']);
  });

  test('reopening a healthy partition does nothing', async () => {
    const { hub } = await openMachine();
    const partition = await createPartition(hub, 't');
    expect(await hub.reopen(partition)).toBe(true);
    expect(partition.leaderEpoch).toBe(0);
  });
});
