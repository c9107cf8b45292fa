// Repeatedly kills a real process (appenders.mjs) during appends, segment rolls, compaction and record deletion.
import { join } from 'node:path';
import { beforeAll, expect, inject, it } from 'vitest';
import type { PartitionLog } from '../../storage/partition/partition-log.ts';
import { Child } from '../helpers/child.ts';
import { logConfig, openStore, type ReadRecord, withDirectory } from '../helpers/store-fixture.ts';
import { testRandom } from '../helpers/test-random.ts';
import { readTo } from './tracked-log.ts';

const ROUNDS = Number(process.env['POLYLOG_STORE_KILLS'] ?? 8);
const APPENDERS = join(import.meta.dirname, 'appenders.mjs');

beforeAll(() => expect(inject('buildError')).toBe(''));

interface Acknowledged {
  readonly value: string;
  readonly key: string;
}

/** Acknowledgements reported by the killed processes. */
class AckHistory {
  /** Flushed records by log and offset. */
  readonly records = { plain: new Map<number, Acknowledged>(), compacted: new Map<number, Acknowledged>() };
  /** Bounds on the start offset of the plain log. */
  startOffsetMin = 0;
  startOffsetMax = 0;

  parseOutput(output: string): void {
    // The last line may be incomplete.
    for (const line of output.split('\n').slice(0, -1)) {
      const [kind, first = '', offset = '', value = '', key = ''] = line.split(' ');
      if (kind === 'a') this.records[first as 'plain' | 'compacted'].set(Number(offset), { value, key });
      else if (kind === 'D') this.startOffsetMax = Math.max(this.startOffsetMax, Number(first));
      else if (kind === 'd') this.startOffsetMin = Math.max(this.startOffsetMin, Number(first));
      else expect(line).toBe('open');
    }
  }
}

it(`every flushed record survives ${ROUNDS} kills under load`, { timeout: 180_000 }, () =>
  withDirectory(async (parent) => {
    const random = testRandom();
    const directory = join(parent, 'data');
    const history = new AckHistory();
    for (let round = 0; round < ROUNDS; round++) {
      const child = new Child(process.execPath, [APPENDERS, directory, `${round}`, random.uuid()]);
      // Kill at a random point.
      const lines = 20 + random.below(250);
      await child.waitForLines(lines);
      // At least one deletion must complete, however few rounds there are.
      if (round === ROUNDS - 1) await child.waitFor(/^d [1-9]\d*\n/m);
      child.kill('SIGKILL');
      const { stdout, stderr } = await child.finished;
      expect(`${stderr}`).toBe('');
      history.parseOutput(`${stdout}`);
      // Compare on alternate rounds, so that half of the child processes run crash recovery themselves.
      if (round % 2 === 1) await compare(directory, history);
    }
    await compare(directory, history);
    expect(history.records.plain.size).toBeGreaterThan(ROUNDS * 10);
    expect(history.startOffsetMin).toBeGreaterThan(0);
  }),
);

async function compare(directory: string, history: AckHistory): Promise<void> {
  const { store, log } = await openStore({ directory, checkIntervalMs: 0 });
  const open = async (topic: string, logId: number): Promise<PartitionLog> => {
    const leaderEpoch = (await store.diskLeaderEpoch(topic, topic, 0)) + 1;
    const config = logConfig({ segmentBytes: 8192, deletes: false });
    return store.openPartition({ topic, topicId: topic, partition: 0, logId, leaderEpoch, config });
  };
  const plain = await open('plain', 1);
  const compacted = await open('compacted', 2);
  expect([plain.failed, compacted.failed, log.named('log.damaged')]).toEqual([undefined, undefined, []]);
  await comparePlain(plain, history);
  await compareCompacted(compacted, history.records.compacted);
  await store.close();
}

/** Checks that offsets are contiguous and that acknowledged records are intact. */
async function comparePlain(log: PartitionLog, history: AckHistory): Promise<void> {
  const { logStartOffset: start, logEndOffset: end } = log;
  expect(start).toBeGreaterThanOrEqual(history.startOffsetMin);
  expect(start).toBeLessThanOrEqual(history.startOffsetMax);
  const read = await readTo(log, start, end, 1 << 20);
  // A single assertion, because one matcher per record would dominate the run time.
  expect(read.findIndex(({ offset }, index) => offset !== start + index)).toBe(-1);
  const lost: number[] = [];
  for (const [offset, { value }] of history.records.plain) {
    const found = read[offset - start];
    if (offset >= start && (found === undefined || textOf(found) !== value)) lost.push(offset);
  }
  expect(lost).toEqual([]);
  // Each appender's records must be in order, without duplicates.
  const last = new Map<string, number>();
  const outOfOrder: string[] = [];
  for (const record of read) {
    const [, appender = '', sequence = ''] = /^(\d+-\d+)-(\d+)$/.exec(textOf(record)) ?? [];
    if (!(Number(sequence) > (last.get(appender) ?? -1))) outOfOrder.push(textOf(record));
    last.set(appender, Number(sequence));
  }
  expect(outOfOrder).toEqual([]);
}

/** Checks that each acknowledged record is either intact or superseded by a later record with the same key. */
async function compareCompacted(log: PartitionLog, records: Map<number, Acknowledged>): Promise<void> {
  const read = await readTo(log, log.logStartOffset, log.logEndOffset, 1 << 20);
  const byOffset = new Map(read.map((record) => [record.offset, record]));
  const newest = new Map(read.map((record) => [`${record.key}`, record.offset]));
  const lost: number[] = [];
  for (const [offset, { value, key }] of records) {
    const found = byOffset.get(offset);
    if (found === undefined ? (newest.get(key) ?? -1) <= offset : textOf(found) !== value) lost.push(offset);
  }
  expect(lost).toEqual([]);
}

const textOf = ({ value }: ReadRecord): string => `${value}`.replace(/\.*$/, '');
