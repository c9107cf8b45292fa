// Partitions reopen by themselves after I/O errors in segments and the journal, and then the power fails. The simulated
// page cache keeps showing the bytes of a failed flush, which never reach the disk.
import { expect, test } from 'vitest';
import { TestClock } from '../helpers/clocks.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../helpers/faulty-file-system.ts';
import { untilTrue } from '../helpers/wait.ts';
import { append, openTestHub, readTexts, temporaryDirectory } from '../src/hub/hub-fixture.ts';

const FLUSH: Fault = { kind: 'datasync-fails' };
const JOURNAL: Fault = { kind: 'datasync-fails', files: /\.journal$/ };
const TRUNCATION: Fault = { kind: 'truncate-fails' };
const PARTITIONS = 8;
const times = (count: number, fault: Fault) => Array<Fault>(count).fill(fault);

const CASES: [string, Fault[]][] = [
  ['a flush', [FLUSH]],
  ['a partial write', [{ kind: 'write-fails', code: 'EIO', afterBytes: 700 }]],
  ['a flush and its rollback', [FLUSH, TRUNCATION]],
  ['a flush, its rollback and the first recovery', [FLUSH, TRUNCATION, TRUNCATION]],
  ['a flush and the removal of the journal', [FLUSH, { kind: 'unlink-fails', files: /\.journal$/ }]],
  ['all flushes for a while', times(3 * PARTITIONS, FLUSH)],
];

test.each(CASES)(
  'keeps exactly the acknowledged records after errors in the journal and %s',
  async (title, faults) => {
    const directory = temporaryDirectory();
    const files = new FaultyFileSystem([directory]);
    files.random = seededRandom(title.length);
    // The flush timeout must not expire when the test skips a back-off.
    const clock = Object.assign(new TestClock(), { realTime: new TestClock() });
    const { hub, store, log, close } = await openTestHub(directory, { fileSystem: files.process(), clock });
    // The records are dated 1970, and the skipped back-offs can reach a retention check.
    await hub.topics.create({
      name: 't',
      partitions: PARTITIONS,
      replicationFactor: -1,
      config: { 'retention.ms': '-1' },
    });
    const { partitions } = hub.topics.get('t')!;
    const acknowledged = partitions.map((): string[] => []);
    let count = 0;
    const appendToAll = () =>
      Promise.all(
        partitions.map(async (partition, index) => {
          const text = `${count++}`.padEnd(900, '.');
          if ((await append(partition, text)).refused === undefined) acknowledged[index]!.push(text);
        }),
      );
    const powerLoss = () => ({ image: files.durableImage(), expected: structuredClone(acknowledged) });

    for (let round = 0; round < 3; round++) await appendToAll();
    expect(store.counters.journalBacklogBytes).toBeGreaterThan(0);
    files.arm(JOURNAL, ...faults);
    await appendToAll();
    expect(log.events('error')).toEqual(expect.arrayContaining(['journal.failed', 'log.failed']));
    const whileFailed = powerLoss();
    await untilTrue(() => {
      if (files.isIdle) clock.jump(100);
      return hub.faults().length === 0;
    });
    expect(files.isArmed).toBe(false);
    const afterReopening = powerLoss();
    await appendToAll();
    expect(hub.faults()).toEqual([]);
    const afterAppends = powerLoss();
    expect(await Promise.all(partitions.map((partition) => readTexts(hub, partition)))).toEqual(acknowledged);
    await close();

    for (const moment of [whileFailed, afterReopening, afterAppends]) {
      const next = await openTestHub(directory, { fileSystem: FaultyFileSystem.of(moment.image).process() });
      for (const [index, expected] of moment.expected.entries()) {
        const texts = await readTexts(next.hub, next.hub.topics.get('t')!.partitions[index]!);
        // Until the reopen, a refused record may be on the disk.
        expect(moment === whileFailed ? texts.slice(0, expected.length) : texts).toEqual(expected);
      }
      await next.close();
    }
  },
);
