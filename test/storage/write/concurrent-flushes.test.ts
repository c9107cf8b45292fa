// Sequential and overlapping flushes of one log.

import { describe, expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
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
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';
import { untilTrue } from '../../helpers/wait.ts';

it('a log cannot be reopened while a queued flush hangs', async () => {
  const files = new FaultyFileSystem(['/']);
  const { store, clock } = await openStore({
    directory: '/data',
    fileSystem: files.process(),
    index: new MemoryIndex(),
  });
  const log = await store.openPartition(PARTITION);
  await append(log, [record('a')]).flushed;
  files.arm({ kind: 'datasync-hangs', after: 1 });
  const first = append(log, [record('b')]);
  await nextTurn();
  const second = append(log, [record('c')]);
  expect(await first.flushed).toBeUndefined();
  await untilTrue(() => !files.isArmed);
  clock.jump(30_000);
  expect((await second.flushed)?.code).toBe('io');
  await store.closePartition(log);
  expect(await codeOf(store.openPartition({ ...PARTITION, leaderEpoch: 2 }))).toBe('sticky');
  files.releaseHanging();
  await turns(20);
  const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
  expect(valuesOf(await readAll(again))).toEqual(['a', 'b']);
});

const FIRST = '/data/topics/events/0/00000001-00000000000000000000.log';

const openOn = (files: FaultyFileSystem, concurrentFlushBytes = 1): Promise<StoreFixture> =>
  openStore({
    directory: '/data',
    fileSystem: files.process(),
    index: new MemoryIndex(),
    concurrentFlushBytes,
  });

/** A log with `a` flushed and the flush of `b` hanging. */
async function hanging(
  segmentBytes = 1 << 20,
  concurrentFlushBytes = 1,
): Promise<{
  readonly files: FaultyFileSystem;
  readonly fixture: StoreFixture;
  readonly log: PartitionLog;
  readonly flushed: Promise<unknown>;
}> {
  const files = new FaultyFileSystem(['/']);
  const fixture = await openOn(files, concurrentFlushBytes);
  const log = await fixture.store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes }) });
  await append(log, [record('a')]).flushed;
  files.arm({ kind: 'datasync-hangs' });
  const { flushed } = append(log, [record('b')]);
  await untilTrue(() => files.isHanging);
  return { files, fixture, log, flushed };
}

async function untilWritten(files: FaultyFileSystem, text: string): Promise<void> {
  await untilTrue(() => files.bytesOf(FIRST).includes(text));
  await turns(5);
}

async function reopened({ store }: StoreFixture, log: PartitionLog): Promise<(string | null)[]> {
  await store.closePartition(log);
  return valuesOf(await readAll(await store.openPartition({ ...PARTITION, leaderEpoch: 2 })));
}

describe('a second concurrent flush', () => {
  it('is written immediately but acknowledged after the first', async () => {
    const { files, log, flushed } = await hanging();
    const events: string[] = [];
    log.onCommitted = (offset) => events.push(`committed ${offset}`);
    const second = append(log, [record('second')]);
    await untilWritten(files, 'second');
    const waiting = [
      flushed.then(() => events.push('first')),
      second.written.then(() => events.push('second written')),
      second.flushed.then(() => events.push('second')),
      log.flush().then(() => events.push('all')),
    ];
    await turns(5);
    expect([events, log.flushedOffset]).toEqual([[], 1]);
    files.releaseHanging();
    await Promise.all(waiting);
    expect(events).toEqual(['committed 2', 'first', 'second written', 'committed 3', 'second', 'all']);
    expect(valuesOf(await readAll(log))).toEqual(['a', 'b', 'second']);
  });

  it('uses its own descriptor, so that both see write errors', async () => {
    const files = new FaultyFileSystem(['/']);
    const fileSystem = files.process();
    const writers: number[] = [];
    let descriptors = 0;
    const { store } = await openStore({
      directory: '/data',
      index: new MemoryIndex(),
      concurrentFlushBytes: 1,
      fileSystem: {
        ...fileSystem,
        async open(path, mode, synchronous) {
          const file = await fileSystem.open(path, mode, synchronous);
          if (path !== FIRST) return file;
          const descriptor = descriptors++;
          const write: typeof file.write = (...range) => {
            writers.push(descriptor);
            return file.write(...range);
          };
          return { ...file, write };
        },
      },
    });
    const log = await store.openPartition(PARTITION);
    await append(log, [record('a')]).flushed;
    files.arm({ kind: 'datasync-hangs' });
    const first = append(log, [record('b')]);
    await untilTrue(() => files.isHanging);
    const second = append(log, [record('second')]);
    await untilWritten(files, 'second');
    files.releaseHanging();
    await Promise.all([first.flushed, second.flushed]);
    await append(log, [record('c')]).flushed;
    expect(writers).toEqual([0, 0, 1, 0]);
    await store.close();
  });

  it('starts only when enough bytes are pending', async () => {
    const { files, log } = await hanging(1 << 20, 10_000);
    append(log, [record('small')]);
    await turns(20);
    expect(files.bytesOf(FIRST).includes('small')).toBe(false);
    const { flushed } = append(log, [record('large'.repeat(3000))]);
    await untilWritten(files, 'large');
    files.releaseHanging();
    expect(await flushed).toBeUndefined();
    expect(log.flushedOffset).toBe(4);
  });

  it('does not start without O_DSYNC', async () => {
    const files = new FaultyFileSystem(['/']);
    files.hasSynchronousFiles = false;
    const { store } = await openOn(files);
    const log = await store.openPartition(PARTITION);
    await append(log, [record('a')]).flushed;
    files.arm({ kind: 'datasync-hangs' });
    append(log, [record('b')]);
    await untilTrue(() => files.isHanging);
    const { flushed } = append(log, [record('second')]);
    await turns(20);
    expect(files.bytesOf(FIRST).includes('second')).toBe(false);
    files.releaseHanging();
    expect(await flushed).toBeUndefined();
  });

  it('waits for the first before rolling the segment', async () => {
    const { files, log, flushed } = await hanging(300);
    const second = append(log, [record('x'.repeat(200))]);
    await turns(20);
    expect(files.paths().filter((path) => path.endsWith('.log'))).toEqual([FIRST]);
    files.releaseHanging();
    expect([await flushed, await second.flushed]).toEqual([undefined, undefined]);
    expect(files.paths().filter((path) => path.endsWith('.log')).length).toBe(2);
  });

  it('fails and is rolled back with the first', async () => {
    const { files, fixture, log, flushed } = await hanging();
    const second = append(log, [record('second')]);
    await untilWritten(files, 'second');
    files.arm({ kind: 'datasync-fails' });
    files.releaseHanging();
    expect([await flushed, await second.flushed]).toMatchObject([{ code: 'io' }, { code: 'io' }]);
    expect(log.flushedOffset).toBe(1);
    await turns(10);
    expect(await reopened(fixture, log)).toEqual(['a']);
  });

  it('that fails also fails the first, and is rolled back after it returns', async () => {
    const { files, fixture, log, flushed } = await hanging();
    files.arm({ kind: 'datasync-fails' });
    const second = append(log, [record('second')]);
    expect([await flushed, await second.flushed]).toMatchObject([{ code: 'io' }, { code: 'io' }]);
    await turns(10);
    expect(files.bytesOf(FIRST).includes('second')).toBe(true);
    await fixture.store.closePartition(log);
    expect(await codeOf(fixture.store.openPartition({ ...PARTITION, leaderEpoch: 2 }))).toBe('sticky');
    files.releaseHanging();
    await turns(10);
    expect(await reopened(fixture, log)).toEqual(['a']);
  });

  it('is truncated by recovery if the first did not reach the disk', async () => {
    const { files, log } = await hanging();
    append(log, [record('second')]);
    await untilWritten(files, 'second');
    files.crash('nothing', seededRandom(1));
    expect(files.bytesOf(FIRST).includes('second')).toBe(true);
    const { store } = await openOn(files);
    const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect(valuesOf(await readAll(again))).toEqual(['a']);
    expect([again.failed, store.counters.cutBytes > 0]).toEqual([undefined, true]);
  });

  it('acknowledges duplicates of its batches without waiting for later writes', async () => {
    const { files, log } = await hanging();
    const batch = (baseSequence: number) => ({
      producerId: 7,
      producerEpoch: 0,
      baseSequence,
      recordCount: 1,
    });
    append(log, [record('second')], batch(0));
    await untilWritten(files, 'second');
    const later = append(log, [record('third')], batch(1));
    const repeated = append(log, [record('second')], batch(0));
    expect(repeated.repeats?.baseOffset).toBe(2);
    expect(repeated.committed).not.toBe(later.committed);
    files.releaseHanging();
    expect(await repeated.committed).toBeUndefined();
    expect(log.flushedOffset).toBe(3);
    expect(await later.committed).toBeUndefined();
  });
});
