import { describe, expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { readCheckpoint } from '../../../storage/files/manifest.ts';
import type { LogConfig, PartitionLog } from '../../../storage/index.ts';
import { emptyInspectionTotals, Findings, verifyLog } from '../../../storage/inspect/index.ts';
import { REPLICA_CUT_AGE_MAX_MS, REPLICA_CUTS_MAX } from '../../../storage/limits.ts';
import { resetReplica, truncateReplica } from '../../../storage/replica/index.ts';
import { TestClock } from '../../helpers/clocks.ts';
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
  valuesOf,
} from '../../helpers/store-fixture.ts';

const producer = (baseSequence: number) => ({
  producerId: 7,
  producerEpoch: 0,
  baseSequence,
  recordCount: 1,
});
const ABORT = { producerId: 7, producerEpoch: 0, aborts: true, coordinatorEpoch: 0 };

class Machine {
  readonly disk = new FaultyFileSystem(['/data']);
  readonly index = new MemoryIndex();
  readonly clock = new TestClock();

  async open(leaderEpoch: number, config: Partial<LogConfig> = {}) {
    const files = {
      directory: '/data',
      fileSystem: this.disk.process(),
      index: this.index,
      clock: this.clock,
    };
    const journal = { journalBytes: 8192, journalPartitionsMin: 1 };
    const { store } = await openStore({ ...files, ...journal, checkpointBytes: 1, indexIntervalBytes: 1 });
    const options = { ...PARTITION, leaderEpoch, config: logConfig(config), replica: { highWatermark: 0 } };
    return { store, log: await store.openPartition(options) };
  }
}

async function batchesOf(log: PartitionLog, offset = 0): Promise<Buffer> {
  if (offset === log.logEndOffset) return Buffer.alloc(0);
  const { bytes, start, end, nextOffset } = await log.read(offset, 1 << 20, log.logEndOffset);
  return Buffer.concat([bytes.subarray(start, end), await batchesOf(log, nextOffset)]);
}

describe('appending copied batches', () => {
  it('reproduces the bytes, epochs, producer state and aborted transactions', async () => {
    const { log: leader } = await new Machine().open(1);
    append(leader, [{ ...record('a'), headers: [['mqtt.retain', null]] }], {
      ...producer(0),
      transactional: true,
    });
    leader.replica!.setRole(3, true);
    await leader.endTransaction(ABORT).flushed;
    const { log } = await new Machine().open(3);
    log.replica!.append(await batchesOf(leader), leader.markedEnd);
    await log.flush();
    expect(await batchesOf(log)).toEqual(await batchesOf(leader));
    expect(log.endOfEpoch(2)).toEqual({ leaderEpoch: 1, endOffset: 1 });
    expect([log.markedEnd, log.firstUnstableOffset]).toEqual([1, 0]);
    log.setHighWatermark(2);
    expect((await log.read(0, 1000, 2, 'committed')).aborted).toEqual([
      { producerId: 7, firstOffset: 0, lastOffset: 1 },
    ]);
    expect(await codeOf(() => append(log, [record('a')], producer(0)))).toBe('reused-sequence');
  });

  it('keeps compaction gaps readable, from the cache and after recovery', async () => {
    const { log: leader } = await new Machine().open(1);
    const machine = new Machine();
    const { log } = await machine.open(1, { segmentBytes: 300 });
    for (let offset = 0; offset < 8; offset++) {
      append(leader, [record(`${offset}`)]);
      if (offset % 2 === 1) log.replica!.append(await batchesOf(leader, offset), 0);
    }
    await log.flush();
    expect(valuesOf(await readAll(log, 2, 1))).toEqual(['3', '5', '7']);
    machine.disk.crash('nothing', seededRandom(1));
    expect(valuesOf(await readAll((await machine.open(1)).log))).toEqual(['1', '3', '5', '7']);
  });

  it('passes verification with copied gaps, unless the topic is known not to compact', async () => {
    const { log: leader } = await new Machine().open(1);
    const machine = new Machine();
    const { store, log } = await machine.open(1);
    for (const value of ['superseded', 'latest']) append(leader, [record(value)]);
    log.replica!.append(await batchesOf(leader, 1), 0);
    await store.close();
    const verify = async (compacts: boolean | undefined) => {
      const codes: string[] = [];
      const directory = `/data/topics/${PARTITION.topic}/0`;
      const options = { fileSystem: machine.disk.process(), directory, index: undefined, compacts };
      await verifyLog(options, new Findings(({ code }) => codes.push(code)), emptyInspectionTotals());
      return codes;
    };
    expect(await verify(undefined)).toEqual([]);
    expect(await verify(false)).toEqual(['hole']);
  });

  it('appends nothing if any batch is damaged, repeated or from a later epoch', async () => {
    const { log: leader } = await new Machine().open(1);
    for (const value of ['a', 'b']) append(leader, [record(value)]);
    const valid = await batchesOf(leader);
    leader.replica!.setRole(2, true);
    append(leader, [record('c')]);
    const { log } = await new Machine().open(1);
    const short = valid.subarray(0, -1);
    for (const batches of [
      short,
      Buffer.concat([short, Buffer.of(0)]),
      Buffer.concat([valid, valid]),
      await batchesOf(leader),
    ]) {
      expect(await codeOf(() => log.replica!.append(batches, 0))).toBe('corrupt');
    }
    expect(log.logEndOffset).toBe(0);
  });
});

describe('a reopened replica', () => {
  it('has a committed batch that asked to defer its flush', async () => {
    const machine = new Machine();
    await append((await machine.open(1)).log, [record('a')], { defersFlush: true }).committed;
    machine.disk.crash('nothing', seededRandom(1));
    expect((await machine.open(1)).log.logEndOffset).toBe(1);
  });

  it('keeps a transaction unstable until its marker is committed', async () => {
    const machine = new Machine();
    const { store, log } = await machine.open(1);
    await append(log, [record('a')], { ...producer(0), transactional: true }).flushed;
    log.setHighWatermark(1);
    log.endTransaction(ABORT);
    await store.close();
    expect((await machine.open(1)).log).toMatchObject({
      highWatermark: 1,
      logEndOffset: 2,
      firstUnstableOffset: 0,
    });
  });

  it('does not regain the index rows of truncated batches in a power failure', async () => {
    const machine = new Machine();
    const { store, log } = await machine.open(1);
    for (const value of ['a', 'b', 'c']) await append(log, [record(value)]).flushed;
    await store.closePartition(log);
    await machine.index.sync();
    const sizeBefore = machine.index.size;
    await truncateReplica(store, PARTITION, log, 1);
    const rows = machine.index.rows();
    expect(rows.length).toBeLessThan(sizeBefore);
    machine.index.crash(() => 0);
    expect(machine.index.rows()).toEqual(rows);
  });

  it('keeps the removed batches of the latest truncations, for a limited time', async () => {
    const machine = new Machine();
    const cutFiles = () => machine.disk.paths().filter((path) => path.endsWith('.cut'));
    let { store, log } = await machine.open(1);
    await append(log, [record('kept')]).flushed;
    for (let epoch = 2; epoch < REPLICA_CUTS_MAX + 4; epoch++) {
      // The first of these batches shares its segment with the remaining one only in the first round.
      await append(log, [record('first')]).flushed;
      log.replica!.setRole(epoch, true);
      await append(log, [record('second')]).flushed;
      const removed = await batchesOf(log, 1);
      const names = await truncateReplica(store, PARTITION, log, 1);
      expect(Buffer.concat(names.map((name) => machine.disk.bytesOf(`${log.directory}/${name}`)))).toEqual(
        removed,
      );
      await store.close();
      machine.clock.jump(1);
      ({ store, log } = await machine.open(epoch));
    }
    expect(cutFiles()).toHaveLength(2 * REPLICA_CUTS_MAX);
    await store.close();
    machine.clock.jump(REPLICA_CUT_AGE_MAX_MS);
    await machine.open(99);
    expect(cutFiles()).toEqual([]);
  });

  it('keeps the producer state of deleted records through a truncation', async () => {
    const machine = new Machine();
    const { store, log } = await machine.open(1);
    await append(log, [record('a')], producer(0)).flushed;
    log.setHighWatermark(1);
    await log.deleteRecords(1);
    await append(log, [record('b')], producer(1)).flushed;
    await truncateReplica(store, PARTITION, log, 1);
    await store.close();
    const reopened = (await machine.open(2)).log;
    expect(append(reopened, [record('a')], producer(0)).repeats?.baseOffset).toBe(0);
    expect(append(reopened, [record('b')], producer(1)).repeats).toBeUndefined();
  });
});

describe('a power failure at any step', () => {
  const VALUES = ['0', '1', '2', '3', '4', '5'];

  it.each([
    { name: 'a truncation inside a segment', offset: 1, hasProducer: true },
    { name: 'a truncation below the recovery checkpoint', offset: 5, hasProducer: false },
    { name: 'a truncation between segments', offset: 2, hasProducer: false },
    { name: 'a reset', offset: 100, hasProducer: true },
  ])('of $name leaves a consistent prefix', async ({ offset, hasProducer }) => {
    const isReset = offset > VALUES.length;
    for (let steps = 0, isDone = false; !isDone; steps++) {
      const machine = new Machine();
      const { store, log } = await machine.open(1);
      for (const [at, value] of VALUES.entries()) {
        log.replica!.setRole(1 + (at >> 1), true);
        await append(log, [record(value)], hasProducer ? producer(at) : {}).flushed;
        log.setHighWatermark(1);
      }
      const start = { leaderEpoch: 3, logStartOffset: offset, purgedOffset: 0 };
      const work = isReset
        ? store.closePartition(log).then(() => resetReplica(store, PARTITION, start))
        : truncateReplica(store, PARTITION, log, offset);
      void work.then(() => {
        isDone = true;
      });
      for (let step = 0; step < steps; step++) await nextTurn();
      const random = seededRandom(steps);
      machine.disk.crash(isDone ? 'nothing' : 'anything', random);
      machine.index.crash(random);

      const directory = store.placement.directoryOf(PARTITION);
      const checkpoint = await readCheckpoint(machine.disk.process(), directory);
      const recovered = (await machine.open(4)).log;
      expect(checkpoint?.logEndOffset ?? 0).toBeLessThanOrEqual(recovered.logEndOffset);
      const kept = recovered.logEndOffset - recovered.logStartOffset;
      expect(valuesOf(await readAll(recovered))).toEqual(VALUES.slice(0, kept));
      if (isDone) expect(recovered.logEndOffset).toBe(offset);
      if (!isReset) expect(kept).toBeGreaterThanOrEqual(offset);
      const sequences = Array.from(recovered.producers?.all ?? [], ({ lastSequence }) => lastSequence);
      expect(sequences).toEqual(hasProducer && kept > 0 ? [kept - 1] : []);
      expect(await append(recovered, [record('next')]).flushed).toBeUndefined();
    }
  });
});

it('makes a truncation whose flush failed durable before the segment gets a successor', async () => {
  const machine = new Machine();
  const { store, log } = await machine.open(1);
  await append(log, [record('kept')]).flushed;
  const { path, byteSize } = log.segments[0]!;
  await append(log, [record('diverged')]).flushed;
  await log.flushSegments();
  machine.disk.arm({ kind: 'datasync-fails' });
  expect(await codeOf(truncateReplica(store, PARTITION, log, 1))).toBe('EIO');
  // The checkpoint is at the end of the file, so recovery has nothing to scan.
  const reopened = await store.openPartition({ ...PARTITION, leaderEpoch: 2, replica: { highWatermark: 0 } });
  expect([reopened.logEndOffset, store.counters.recoveredBytes]).toEqual([1, 0]);
  expect(await append(reopened, [record('anew')]).flushed).toBeUndefined();
  machine.disk.crash('nothing', seededRandom(1));
  expect(valuesOf(await readAll((await machine.open(2)).log))).toEqual(['kept', 'anew']);
  expect(machine.disk.bytesOf(path).length).toBe(byteSize);
});
