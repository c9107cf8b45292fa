// storage.flush_linger: which flushes wait, and what ends the wait.
import { expect, it, vi } from 'vitest';
import { FlushLinger, PAUSE_LINGERS_MIN, SAMPLE_RECORDS } from '../../../storage/write/flush-linger.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { holdTimersOf } from '../../helpers/held-timers.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  write,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

const LINGER_MS = 10;
const PAUSE_MS = PAUSE_LINGERS_MIN * LINGER_MS;

function sample(linger, clock, intervalMs, pauseMs = PAUSE_MS) {
  for (let count = 0; count < 2 * SAMPLE_RECORDS; count++) {
    clock.advance(intervalMs);
    linger.admits(pauseMs);
  }
}

it.each([
  ['one record per linger', LINGER_MS, LINGER_MS, PAUSE_MS, true],
  ['fewer records', LINGER_MS, LINGER_MS + 1, PAUSE_MS, false],
  ['a saturating load', LINGER_MS, 0.05, PAUSE_MS, false],
  ['clients that send in quick succession', LINGER_MS, 1, PAUSE_MS - 1, false],
  ['a clock that stepped back', LINGER_MS, 1, -PAUSE_MS, false],
  ['a long linger, and devices that publish every second', 250, 5, 1000, true],
  ['a long linger, and clients that wait for it', 250, 5, 260, false],
  ['a linger of 0', 0, 1, PAUSE_MS, false],
])('decides whether to linger with %s', (_, lingerMs, intervalMs, pauseMs, lingers) => {
  const clock = new TestClock();
  const linger = new FlushLinger(clock, lingerMs);
  sample(linger, clock, intervalMs, pauseMs);
  expect(linger.admits(pauseMs)).toBe(lingers);
});

it('measures the rate of forwarded batches in records', () => {
  const clock = new TestClock();
  const linger = new FlushLinger(clock, LINGER_MS);
  for (let count = 0; count < SAMPLE_RECORDS; count++) {
    clock.advance(4 * LINGER_MS);
    linger.admits(PAUSE_MS, 5);
  }
  expect(linger.admits(PAUSE_MS)).toBe(true);
});

/** Two logs with one record each, in a store that lingers until the test ends the wait. */
async function openLingering(...configs) {
  const fileSystem = new FaultyFileSystem(['/']).process();
  const { store, clock } = await openStore({
    directory: '/data',
    fileSystem,
    index: new MemoryIndex(),
    flushLingerMs: LINGER_MS,
    journalBytes: 1 << 20,
  });
  const logs = await Promise.all(
    [0, 1].map((partition) =>
      store.openPartition({ ...PARTITION, partition, leaderEpoch: 1, config: logConfig(configs[partition]) }),
    ),
  );
  for (const log of logs) await append(log, [record('first')]).committed;
  sample(store.context.linger, clock, 1);
  const setTimeout = holdTimersOf('storage/write/flush-linger.ts');
  return { store, clock, logs, setTimeout, endLinger: () => setTimeout.mock.lastCall[0]() };
}

const publish = (log, pauseMs = PAUSE_MS) =>
  log.join((writer) => {
    if (pauseMs > 0) writer.clientPauseMs = pauseMs;
    write(writer, record('reading'));
  }).committed;

it('flushes the records of one linger together, and acknowledges none before', async () => {
  const { store, logs, setTimeout, endLinger } = await openLingering();
  const acknowledged = vi.fn();
  const writes = [];
  for (const log of [...logs, ...logs]) {
    writes.push(publish(log).then(acknowledged));
    await turns(10);
  }
  expect(acknowledged).not.toHaveBeenCalled();
  expect(setTimeout).toHaveBeenCalledExactlyOnceWith(expect.any(Function), LINGER_MS);
  endLinger();
  await Promise.all(writes);
  expect(logs.map((log) => log.flushedOffset)).toEqual([3, 3]);
  expect(store.context.counters.journalFlushes).toBe(1);
});

it.each([
  ['a record of a busy client', (log) => publish(log, 0)],
  ['a batch', (log) => append(log, [record('batch')]).committed],
  ['a requested flush', (log) => log.flush()],
  ['a shutdown', (_, store) => store.close()],
])('ends the wait in every log for %s', async (_, act) => {
  const { store, logs } = await openLingering();
  const waiting = Promise.all([publish(logs[1]), publish(logs[0])]);
  await turns(10);
  expect(logs[0].flushedOffset).toBe(1);
  await act(logs[0], store);
  expect(await waiting).toEqual([undefined, undefined]);
});

it('ends the wait in every log when a sporadic record joins a flush that does not wait', async () => {
  const { logs } = await openLingering();
  void publish(logs[1]);
  append(logs[0], [record('batch')]);
  await publish(logs[0]);
  expect(logs[1].flushedOffset).toBe(2);
});

it('keeps waiting during a batch for a log without sporadic records', async () => {
  const { logs } = await openLingering();
  void publish(logs[1]);
  await append(logs[0], [record('batch')]).committed;
  expect(logs[1].flushedOffset).toBe(1);
});

it.each([1, 2])('lingers again for a record that arrives during a flush of %i logs', async (count) => {
  const { logs, setTimeout, endLinger } = await openLingering();
  const first = logs.slice(0, count).map((log) => publish(log));
  endLinger();
  await turns(1);
  const second = publish(logs[0]);
  await Promise.all(first);
  await turns(10);
  expect([logs[0].flushedOffset, setTimeout.mock.calls.length]).toEqual([2, 2]);
  endLinger();
  expect(await second).toBeUndefined();
});

it.each([1, 2])('does not linger again after a flush of %i logs that took a whole linger', async (count) => {
  const { clock, logs, setTimeout, endLinger } = await openLingering();
  for (const log of logs.slice(0, count)) void publish(log);
  endLinger();
  await turns(1);
  const second = publish(logs[0]);
  clock.advance(LINGER_MS);
  expect([await second, setTimeout.mock.calls.length]).toEqual([undefined, 1]);
});

it('flushes earlier records of other logs together with the record of a busy client', async () => {
  const { logs } = await openLingering();
  const order = [];
  for (const log of logs) log.onCommitted = () => order.push(log.partition);
  void publish(logs[1]);
  await turns(10);
  await publish(logs[0], 0);
  expect(order).toEqual([1, 0]);
});

it('keeps that order if the earlier record arrived during a flush', async () => {
  const { logs, endLinger } = await openLingering();
  for (const log of logs) void publish(log);
  endLinger();
  await turns(1);
  expect(logs[1].flushedOffset).toBe(1);
  void publish(logs[1]);
  await publish(logs[0], 0);
  expect(logs[1].flushedOffset).toBe(3);
});

it('ends the wait for a journal checkpoint', async () => {
  const { store, logs, endLinger } = await openLingering();
  const journaled = logs.map((log) => publish(log));
  endLinger();
  await Promise.all(journaled);
  const waiting = logs.map((log) => publish(log));
  await [...store.context.journal.dirtyLogs][0].writeBack();
  expect(await Promise.all(waiting)).toEqual([undefined, undefined]);
});

it('ends the wait for a record of a log with a relaxed flush policy', async () => {
  const { logs } = await openLingering({ flushMessages: 100 });
  const waiting = publish(logs[1]);
  await publish(logs[0]);
  expect(await waiting).toBeUndefined();
});

it('stops lingering when the traffic has ended', async () => {
  const { clock, logs, setTimeout, endLinger } = await openLingering();
  clock.advance(SAMPLE_RECORDS * LINGER_MS + 1);
  const last = publish(logs[0]);
  endLinger();
  await last;
  await publish(logs[0]);
  expect(setTimeout).toHaveBeenCalledOnce();
});

it('does not linger with a relaxed flush policy', async () => {
  const { logs, setTimeout } = await openLingering({ flushMessages: 100 });
  await publish(logs[0]);
  expect(setTimeout).not.toHaveBeenCalled();
});
