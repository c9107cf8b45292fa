// Producer state of a log: deduplication, eviction, transactions and recovery.

import { describe, expect, it } from 'vitest';
import { readProducerSnapshot } from '../../../storage/producers/snapshot.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, record, write } from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { CHECKPOINT, PARTITION_DIRECTORY, ProducerLog, SNAPSHOT } from './producer-fixture.ts';

const DAY_MS = 24 * 3_600_000;

describe('a duplicate batch', () => {
  it('is not appended and returns the original offset and timestamp', async () => {
    const producers = await ProducerLog.open();
    expect(await producers.produce(7, 0, { count: 3 })).toBe(0);
    expect(await producers.produce(7, 3)).toBe(3);
    expect(await producers.produce(7, 0, { count: 3 })).toBe('again 0');
    expect(await producers.produce(7, 4)).toBe(4);
    expect(producers.send(7, 0, { count: 3 }).repeats).toMatchObject({
      maxTimestampMs: 1000,
      recordCount: 3,
    });
    expect(producers.log.logEndOffset).toBe(5);
    await producers.close();
  });

  it('waits for the flush of the original', async () => {
    const producers = await ProducerLog.open();
    await producers.produce(7, 0);
    producers.files.arm({ kind: 'datasync-hangs' });
    const first = producers.send(7, 1);
    // Let the first write start, so that the second joins another group.
    await turns(20);
    const second = producers.send(7, 2);
    const [firstAgain, secondAgain, oldAgain] = [
      producers.send(7, 1),
      producers.send(7, 2),
      producers.send(7, 0),
    ];
    const settled: string[] = [];
    for (const [name, item] of Object.entries({ first, second, firstAgain, secondAgain, oldAgain })) {
      item.committed.then(() => settled.push(name));
    }
    await turns(20);
    expect(settled).toEqual(['oldAgain']);
    producers.files.releaseHanging();
    await Promise.all([secondAgain.committed, secondAgain.flushed]);
    expect(settled.slice(0, 3).sort()).toEqual(['first', 'firstAgain', 'oldAgain']);
    await producers.close();
  });

  it('fails if the original fails', async () => {
    const producers = await ProducerLog.open();
    producers.files.arm({ kind: 'datasync-fails' });
    const first = producers.send(7, 0);
    const again = producers.send(7, 0);
    expect([(await first.flushed)?.code, (await again.committed)?.code]).toEqual(['io', 'io']);
    expect(await producers.produce(7, 0)).toBe('sticky');
    await producers.fixture.store.closePartition(producers.log);
    await producers.openPartition();
    expect(await producers.produce(7, 0)).toBe(0);
    await producers.close();
  });

  it('waits only for the write when flushing is deferred', async () => {
    const producers = await ProducerLog.open({}, { flushMessages: 1000, flushMs: Number.POSITIVE_INFINITY });
    const first = producers.send(7, 0);
    await first.committed;
    expect(producers.log.flushedOffset).toBe(0);
    expect(await producers.send(7, 0).committed).toBeUndefined();
    expect(await producers.send(7, 0).flushed).toBeUndefined();
    expect(producers.log.flushedOffset).toBe(1);
    await producers.close();
  });
});

describe('a rejected batch', () => {
  it('reports the reason and changes nothing', async () => {
    const producers = await ProducerLog.open();
    for (let sequence = 0; sequence < 7; sequence++) await producers.produce(7, sequence, { epoch: 3 });
    expect(await producers.produce(7, 8, { epoch: 3 })).toBe('sequence-gap');
    expect(await producers.produce(7, 1, { epoch: 3 })).toBe('old-duplicate');
    expect(await producers.produce(7, 7, { epoch: 2 })).toBe('fenced-producer');
    expect(await producers.produce(7, 7, { epoch: 4 })).toBe('sequence-gap');
    expect(() => producers.end(7, 2)).toThrow('fenced by producer epoch 3');
    expect(producers.log.logEndOffset).toBe(7);
    expect(await producers.produce(7, 7, { epoch: 3 })).toBe(7);
    await producers.close();
  });

  it('leaves producer state unchanged when encoding fails', async () => {
    const producers = await ProducerLog.open();
    const options = { producerId: 7, producerEpoch: 0, baseSequence: 0, recordCount: 1 };
    const fail = () => {
      throw new Error('no such record');
    };
    expect(() => producers.log.append(options, fail)).toThrow('no such record');
    const two = (writer: Parameters<typeof write>[0]) => {
      for (const item of [record('a'), record('b')]) write(writer, item);
    };
    expect(() => producers.log.append(options, two)).toThrow('options.recordCount records');
    expect(producers.log.logEndOffset).toBe(0);
    expect(await producers.produce(7, 5)).toBe(0);
    await producers.close();
  });
});

describe('producer state', () => {
  /** Two producers; the second wrote last. */
  async function writeLog(config = {}): Promise<ProducerLog> {
    const producers = await ProducerLog.open({}, config);
    for (let sequence = 0; sequence < 8; sequence++) {
      await producers.produce(7, sequence);
      await producers.produce(8, 2 * sequence, { count: 2, epoch: 1 });
    }
    return producers;
  }

  async function expectRestored(producers: ProducerLog): Promise<void> {
    expect(await producers.produce(7, 3)).toBe('again 9');
    expect(await producers.produce(7, 7)).toBe('again 21');
    expect(await producers.produce(7, 9)).toBe('sequence-gap');
    expect(await producers.produce(7, 2)).toBe('old-duplicate');
    expect(await producers.produce(8, 14, { count: 2, epoch: 1 })).toBe('again 22');
    expect(await producers.produce(8, 16, { count: 2, epoch: 0 })).toBe('fenced-producer');
    expect(await producers.produce(7, 8)).toBe(24);
    expect(await producers.produce(8, 16, { count: 2, epoch: 1 })).toBe(25);
  }

  it('is restored after a clean stop without reading the log', async () => {
    const producers = await writeLog();
    await producers.close();
    const before = producers.files.bytesRead;
    await producers.open();
    expect(producers.files.bytesRead - before).toBeLessThan(8192);
    await expectRestored(producers);
    await producers.close();
  });

  it.each(['nothing', 'anything', 'everything'] as const)(
    'is restored after a crash that keeps %s',
    async (keep) => {
      const producers = await writeLog();
      await producers.crash(keep);
      await expectRestored(producers);
      await producers.close();
    },
  );

  it('is restored after a crash that follows segment rolls', async () => {
    const producers = await writeLog({ segmentBytes: 600 });
    expect(producers.log.segmentCount).toBeGreaterThan(3);
    await producers.crash();
    await expectRestored(producers);
    await producers.close();
  });

  it.each([
    ['is missing', (files: ProducerLog['files']) => files.process().unlink(SNAPSHOT)],
    ['is empty', async (files: ProducerLog['files']) => files.overwrite(SNAPSHOT, Buffer.alloc(0))],
    [
      'has a changed byte',
      async (files: ProducerLog['files']) => {
        const bytes = Buffer.from(files.bytesOf(SNAPSHOT));
        bytes[40]! ^= 1;
        files.overwrite(SNAPSHOT, bytes);
      },
    ],
    [
      'is truncated',
      async (files: ProducerLog['files']) =>
        files.overwrite(SNAPSHOT, files.bytesOf(SNAPSHOT).subarray(0, 99)),
    ],
  ])('is restored when the snapshot %s', async (_title, corrupt) => {
    for (const config of [{}, { segmentBytes: 600 }]) {
      const producers = await writeLog(config);
      await producers.close();
      await corrupt(producers.files);
      await producers.open();
      await expectRestored(producers);
      // Closing writes a valid snapshot again.
      await producers.close();
      await producers.open();
      expect(await producers.produce(7, 9)).toBe(27);
      await producers.close();
    }
  });

  it('is restored when the checkpoint is outdated, missing or wrong', async () => {
    for (const change of ['old', 'missing', 'wrong']) {
      const producers = await writeLog();
      await producers.close();
      const { segmentBase, bytePosition, logEndOffset } = JSON.parse(
        producers.files.bytesOf(CHECKPOINT).toString(),
      ) as Record<string, number>;
      const old = { segmentBase, bytePosition, logEndOffset };
      await producers.files.process().unlink(CHECKPOINT);
      await producers.files.process().unlink(SNAPSHOT);
      if (change === 'old') producers.files.overwrite(CHECKPOINT, Buffer.from(JSON.stringify(old)));
      const wrong = { ...old, bytePosition: 77, logEndOffset: 3, producers: false };
      if (change === 'wrong') producers.files.overwrite(CHECKPOINT, Buffer.from(JSON.stringify(wrong)));
      await producers.open();
      await expectRestored(producers);
      await producers.close();
    }
  });

  it('ignores a snapshot that is ahead of the log or has diverged from it', async () => {
    const producers = await writeLog();
    await producers.close();
    const later = producers.files.bytesOf(SNAPSHOT);
    const path = producers.files.paths().find((item) => item.endsWith('.log'))!;
    const bytes = producers.files.bytesOf(path);
    // The log loses its last two batches, as by `log truncate`.
    const cutAt = bytes.lastIndexOf(Buffer.from('7/7+0')) - 78 - 16 - 13 - 8;
    producers.files.overwrite(path, bytes.subarray(0, cutAt));
    for (const file of [CHECKPOINT, `${PARTITION_DIRECTORY}/manifest.json`, '/data/log-ends.json'])
      await producers.files.process().unlink(file);
    await producers.open();
    expect(producers.log.logEndOffset).toBe(21);
    expect(await producers.produce(7, 7)).toBe(21);
    // Diverge from the snapshot and pass its end offset.
    for (let sequence = 0; sequence < 5; sequence++) await producers.produce(9, sequence);
    producers.files.overwrite(SNAPSHOT, later);
    await producers.crash();
    expect(producers.log.logEndOffset).toBe(27);
    expect(await producers.produce(7, 7)).toBe('again 21');
    expect(await producers.produce(8, 14, { count: 2, epoch: 1 })).toBe(27);
    expect(await producers.produce(9, 4)).toBe('again 26');
    await producers.close();
  });

  it('is not snapshotted before its batches are flushed', async () => {
    const producers = await ProducerLog.open({ checkpointBytes: 1 });
    await producers.produce(7, 0);
    await turns(50);
    const first = producers.send(7, 1);
    await turns(1);
    producers.files.arm({ kind: 'datasync-hangs', files: /\.log$/, after: 1 });
    // This batch's flush hangs while the previous checkpoint is due.
    producers.send(7, 2);
    await first.flushed;
    await turns(50);
    const snapshot = await readProducerSnapshot(producers.files.process(), PARTITION_DIRECTORY);
    expect(snapshot?.logEndOffset).toBe(1);
    await producers.crash();
    expect(producers.log.logEndOffset).toBe(2);
    expect(await producers.produce(7, 1)).toBe('again 1');
    expect(await producers.produce(7, 2)).toBe(2);
    await producers.close();
  });

  it('survives the deletion of its records', async () => {
    for (const shutdown of ['clean', 'crash']) {
      const producers = await writeLog({ segmentBytes: 600 });
      await producers.log.deleteRecords(24);
      if (shutdown === 'clean') await producers.reopen();
      else await producers.crash();
      expect(await producers.produce(7, 3)).toBe('again 9');
      expect(await producers.produce(7, 8)).toBe(24);
      await producers.close();
    }
  });

  it('survives a crash at any point of DeleteRecords', async () => {
    for (let ticks = 0; ticks < 30; ticks++) {
      const producers = await writeLog({ segmentBytes: 600 });
      producers.files.crash('nothing', seededRandom(1));
      // Leave the state only in the log, so that DeleteRecords has to snapshot it.
      await producers.files.process().unlink(SNAPSHOT);
      await producers.files.process().syncDirectory(PARTITION_DIRECTORY);
      await producers.open();
      void producers.log.deleteRecords(24);
      await turns(ticks);
      await producers.crash();
      expect(await producers.produce(7, 3), `${ticks} turns`).toBe('again 9');
      await producers.close();
    }
  });

  it('survives DeleteRecords with an append in flight', async () => {
    for (const isFlushed of [false, true]) {
      const producers = await writeLog();
      const { log, files } = producers;
      log.setConfig({ ...log.config, segmentBytes: log.byteSize });
      files.arm({ kind: 'datasync-hangs', files: /24\.log$/ });
      producers.send(9, 0);
      await untilTrue(() => files.isHanging);
      const deleting = log.deleteRecords(24);
      await turns(50);
      if (isFlushed) {
        files.releaseHanging();
        await deleting;
      }
      await producers.crash();
      expect(producers.log.logStartOffset).toBe(isFlushed ? 24 : 0);
      expect(await producers.produce(7, 3)).toBe('again 9');
      expect(await producers.produce(9, 0)).toBe(isFlushed ? 'again 24' : 24);
      await producers.close();
    }
  });

  it('needs no snapshot without producers', async () => {
    const producers = await ProducerLog.open({}, { segmentBytes: 600 });
    for (let count = 0; count < 20; count++) await append(producers.log, [record('plain')]).flushed;
    expect(producers.log.producers).toBeUndefined();
    await producers.reopen();
    expect(producers.log.producers).toBeUndefined();
    expect(producers.files.paths()).not.toContain(SNAPSHOT);
    expect(JSON.parse(producers.files.bytesOf(CHECKPOINT).toString())).toMatchObject({ producers: false });
    await append(producers.log, [record('plain')]).flushed;
    await producers.crash();
    const before = producers.files.bytesRead;
    await producers.reopen();
    expect(producers.files.bytesRead - before).toBeLessThan(3 * 4096 + 600);
    await producers.close();
  });

  it('is empty in a recreated topic', async () => {
    const producers = await writeLog();
    await producers.fixture.store.deleteTopic('events', 'incarnation-1');
    const log = await producers.fixture.store.openPartition({
      topic: 'events',
      topicId: 'incarnation-2',
      partition: 0,
      logId: 2,
      leaderEpoch: 1,
      config: producers.log.config,
    });
    producers.log = log;
    expect(await producers.produce(7, 3)).toBe(0);
    await producers.close();
  });
});

describe('the producer budget', () => {
  it('evicts the least recently used producer', async () => {
    const producers = await ProducerLog.open({ producersMax: 3 });
    for (const producerId of [1, 2, 3]) await producers.produce(producerId, 0);
    await producers.produce(1, 1);
    await producers.produce(4, 0);
    expect(producers.fixture.store.counters.evictedProducers).toBe(1);
    expect(await producers.produce(1, 1)).toBe('again 3');
    expect(await producers.produce(3, 0)).toBe('again 2');
    expect(await producers.produce(2, 41)).toBe(5);
    expect(producers.log.producers?.size).toBe(3);
    await producers.close();
  });

  it('pins producers with open transactions and rejects new ones when full', async () => {
    const producers = await ProducerLog.open({ producersMax: 2 });
    for (const producerId of [1, 2]) await producers.produce(producerId, 0, { transactional: true });
    expect(await producers.produce(3, 0)).toBe('busy');
    await producers.end(1).flushed;
    expect(await producers.produce(3, 0)).toBe(3);
    expect(await producers.produce(2, 0, { transactional: true })).toBe('again 1');
    expect(await producers.produce(1, 7)).toBe(4);
    await producers.close();
  });

  it('is released when a log closes', async () => {
    const producers = await ProducerLog.open({ producersMax: 3 });
    for (const producerId of [1, 2, 3]) await producers.produce(producerId, 0);
    await producers.fixture.store.closePartition(producers.log);
    await producers.openPartition();
    for (const producerId of [1, 2, 3]) expect(await producers.produce(producerId, 0)).toContain('again');
    expect(producers.fixture.store.counters.evictedProducers).toBe(0);
    await producers.close();
  });

  it('expires idle producers after a day, during maintenance and on restart', async () => {
    const producers = await ProducerLog.open({ checkIntervalMs: 0 });
    await producers.produce(1, 0);
    await producers.produce(2, 0, { transactional: true });
    producers.clock.jump(DAY_MS / 2);
    await producers.produce(3, 0);
    await producers.reopen();
    producers.clock.jump(DAY_MS / 2);
    await producers.fixture.store.maintain();
    expect(await producers.produce(1, 9)).toBe(3);
    expect(await producers.produce(3, 1)).toBe(4);
    producers.clock.jump(DAY_MS);
    await producers.fixture.store.maintain();
    expect([...(producers.log.producers?.all ?? [])].map(({ producerId }) => producerId)).toEqual([2]);
    expect(await producers.produce(2, 0, { transactional: true })).toBe('again 1');
    await producers.produce(3, 70);
    await producers.close();
    producers.clock.jump(DAY_MS);
    await producers.open();
    expect([...(producers.log.producers?.all ?? [])].map(({ producerId }) => producerId)).toEqual([2]);
    await producers.close();
  });
});

describe('transactions', () => {
  it('hold the first unstable offset until their marker is visible', async () => {
    const producers = await ProducerLog.open();
    const { log } = producers;
    expect(log.firstUnstableOffset).toBe(Number.POSITIVE_INFINITY);
    await producers.produce(9, 0);
    await producers.produce(1, 0, { transactional: true });
    await producers.produce(2, 0, { transactional: true });
    expect(log.firstUnstableOffset).toBe(1);
    const ended = producers.end(1);
    expect(log.firstUnstableOffset).toBe(1);
    await ended.flushed;
    expect(log.firstUnstableOffset).toBe(2);
    await producers.produce(1, 1, { transactional: true });
    await producers.end(2).flushed;
    expect(log.firstUnstableOffset).toBe(4);
    await producers.close();
  });

  it.each(['clean', 'crash', 'no snapshot', 'no snapshot, days later'])(
    'stay open across a restart: %s',
    async (scenario) => {
      const producers = await ProducerLog.open({}, { segmentBytes: 400 });
      await producers.produce(1, 0);
      await producers.produce(2, 0, { transactional: true });
      await producers.produce(1, 1, { transactional: true });
      await producers.end(2).flushed;
      await producers.produce(2, 1, { transactional: true });
      if (scenario === 'crash') await producers.crash();
      else {
        await producers.close();
        if (scenario !== 'clean') await producers.files.process().unlink(SNAPSHOT);
        if (scenario.endsWith('days later')) producers.clock.jump(7 * 24 * 3_600_000);
        await producers.open();
      }
      expect(producers.log.firstUnstableOffset).toBe(2);
      expect(await producers.produce(2, 1, { transactional: true })).toBe('again 4');
      await producers.end(1).flushed;
      expect(producers.log.firstUnstableOffset).toBe(4);
      await producers.close();
    },
  );

  describe('a transaction open for longer than the producer expiry', () => {
    /** Producer 2 has been in a transaction since offset 1, days ago. Producer 3 has expired. */
    async function openForDays(): Promise<ProducerLog> {
      const producers = await ProducerLog.open({}, { segmentBytes: 600 });
      await producers.produce(3, 0);
      await producers.produce(2, 0, { transactional: true });
      for (let day = 0; day < 6; day++) {
        for (let count = 0; count < 6; count++) await append(producers.log, [record('plain')]).flushed;
        producers.clock.jump(DAY_MS);
        await producers.fixture.store.maintain();
      }
      return producers;
    }

    it.each([
      ['the snapshot', [SNAPSHOT]],
      ['the snapshot and the checkpoint', [SNAPSHOT, CHECKPOINT]],
      ['nothing', []],
    ])('stays open after a crash that loses %s', async (_title, lost) => {
      const producers = await openForDays();
      producers.files.crash('nothing', seededRandom(1));
      for (const path of lost) await producers.files.process().unlink(path);
      await producers.open();
      expect(producers.log.firstUnstableOffset).toBe(1);
      expect(producers.log.producers?.size).toBe(1);
      expect(await producers.produce(2, 0, { transactional: true })).toBe('again 1');
      await producers.end(2).flushed;
      expect(producers.log.firstUnstableOffset).toBe(Number.POSITIVE_INFINITY);
      await producers.close();
    });

    it('no longer causes old segments to be replayed once it has ended', async () => {
      const producers = await openForDays();
      await producers.end(2).flushed;
      await producers.reopen();
      for (const [lost, isCheap] of [
        [[], true],
        [[SNAPSHOT], true],
        [[SNAPSHOT, CHECKPOINT], false],
      ] as const) {
        await producers.close();
        for (const path of lost) await producers.files.process().unlink(path);
        const before = producers.files.bytesRead;
        await producers.open();
        const segmentBytes = producers.files.bytesRead - before;
        expect(segmentBytes < producers.log.byteSize / 2, `without ${lost}`).toBe(isCheap);
      }
      await producers.close();
    });
  });

  it('a marker that bumps the epoch fences the old one', async () => {
    const producers = await ProducerLog.open();
    await producers.produce(1, 0, { transactional: true });
    await producers.end(1, 1).flushed;
    await producers.reopen();
    expect(await producers.produce(1, 1, { transactional: true })).toBe('fenced-producer');
    expect(await producers.produce(1, 1, { transactional: true, epoch: 1 })).toBe('sequence-gap');
    expect(await producers.produce(1, 0, { transactional: true, epoch: 1 })).toBe(2);
    await producers.close();
  });
});

it('a batch without a producer creates no state', async () => {
  const producers = await ProducerLog.open();
  await append(producers.log, [record('plain')]).flushed;
  await append(producers.log, [record('plain')], { producerId: -1, producerEpoch: -1, baseSequence: -1 })
    .flushed;
  expect(producers.log.producers).toBeUndefined();
  expect(producers.files.paths().filter((path) => path.startsWith(PARTITION_DIRECTORY))).not.toContain(
    SNAPSHOT,
  );
  await producers.close();
});
