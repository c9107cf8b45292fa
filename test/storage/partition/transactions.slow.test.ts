// Model-based test of read_committed under crashes, index loss and, for half of the seeds, compaction.
// POLYLOG_TRANSACTION_RUNS sets the number of seeds, and POLYLOG_TRANSACTION_SEED runs a single one.
import { describe, expect, it } from 'vitest';
import type { RecordRange } from '../../../storage/base/log-types.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem, type RandomSource, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  type StoreFixture,
} from '../../helpers/store-fixture.ts';

const RUNS = Number(process.env['POLYLOG_TRANSACTION_RUNS'] ?? 60);
const ONE_SEED = process.env['POLYLOG_TRANSACTION_SEED'];
const PRODUCERS = 5;
const KEYS = 6;

interface Batch {
  readonly offset: number;
  readonly records: readonly { readonly key: string; readonly value: string }[];
  /** −1 for a batch without a producer. */
  readonly producerId: number;
  readonly epoch: number;
  readonly ends?: 'commit' | 'abort';
}

type Outcome = 'open' | 'commit' | 'abort';

class Program {
  readonly #random: RandomSource;
  readonly #files = new FaultyFileSystem(['/']);
  readonly #clock = new TestClock();
  readonly #index = new MemoryIndex();
  readonly #compacts: boolean;
  readonly #segmentBytes: number;
  readonly trace: string[] = [];
  #fixture!: StoreFixture;
  #log!: PartitionLog;
  #epoch = 0;
  #batches: Batch[] = [];
  #end = 0;
  #values = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.#compacts = seed % 2 === 0;
    this.#segmentBytes = 400 + this.#randomBelow(4000);
    this.#files.now = () => this.#clock.now();
  }

  async run(): Promise<void> {
    await this.#open();
    for (let step = 30 + this.#randomBelow(80); step > 0; step--) await this.#step();
    await this.#check();
    await this.#fixture.store.close();
  }

  async #open(): Promise<void> {
    this.#fixture = await openStore({
      directory: '/data',
      fileSystem: this.#files.process(),
      index: this.#index,
      clock: this.#clock,
      indexIntervalBytes: 200,
      checkpointBytes: 300 + this.#randomBelow(3000),
      checkIntervalMs: 0,
      compactionBytesPerSecond: Number.POSITIVE_INFINITY,
    });
    this.#log = await this.#fixture.store.openPartition({
      ...PARTITION,
      leaderEpoch: ++this.#epoch,
      config: logConfig({
        segmentBytes: this.#segmentBytes,
        deletes: false,
        compacts: this.#compacts,
        minCleanableDirtyRatio: 0,
        deleteRetentionMs: 3_600_000,
      }),
    });
    const log = this.#log;
    log.onCommitted = (offset) => log.setHighWatermark(offset);
  }

  async #step(): Promise<void> {
    const choice = this.#randomBelow(100);
    if (choice < 55) await this.#send();
    else if (choice < 77) await this.#endTransaction();
    else if (choice < 83) await this.#restart();
    else if (choice < 86) this.#truncateIndex();
    else if (choice < 90) await this.#maintain();
    else if (choice < 91) await this.#deleteRecords();
    else await this.#check();
  }

  async #send(): Promise<void> {
    const producerId = this.#randomBelow(PRODUCERS + 1) - 1;
    const records = Array.from({ length: 1 + this.#randomBelow(3) }, () => ({
      key: `k${this.#randomBelow(KEYS)}`,
      value: `v${++this.#values}`,
    }));
    const history = this.#batches.filter((item) => item.producerId === producerId);
    const epoch = history.at(-1)?.epoch ?? 0;
    const sent = history.filter((item) => item.epoch === epoch && item.ends === undefined);
    // Also valid if the log has lost the producer's sequence, since it then accepts any.
    const baseSequence = sent.reduce((sum, item) => sum + item.records.length, 0);
    const options =
      producerId < 0
        ? {}
        : {
            producerId,
            producerEpoch: epoch,
            baseSequence,
            recordCount: records.length,
            transactional: true,
          };
    const timestampMs = this.#clock.now();
    const { baseOffset, flushed } = append(
      this.#log,
      records.map(({ key, value }) => ({ timestampMs, key: Buffer.from(key), value: Buffer.from(value) })),
      options,
    );
    expect(baseOffset).toBe(this.#end);
    this.trace.push(`${producerId} e${epoch} s${baseSequence} at ${baseOffset} +${records.length}`);
    this.#batches.push({ offset: baseOffset, records, producerId, epoch });
    this.#end += records.length;
    if (this.#randomBelow(4) > 0) await flushed;
  }

  async #endTransaction(): Promise<void> {
    const producerId = this.#randomBelow(PRODUCERS);
    const last = this.#batches.findLast((item) => item.producerId === producerId);
    if (last === undefined) return;
    const epoch = last.epoch + (this.#randomBelow(3) === 0 ? 1 : 0);
    const ends = this.#randomBelow(2) === 0 ? 'commit' : 'abort';
    const aborts = ends === 'abort';
    const { baseOffset, flushed } = this.#log.endTransaction({
      producerId,
      producerEpoch: epoch,
      aborts,
      coordinatorEpoch: 3,
    });
    this.trace.push(`${producerId} e${epoch} ${ends} at ${baseOffset}`);
    this.#batches.push({ offset: baseOffset, records: [], producerId, epoch, ends });
    this.#end++;
    if (this.#randomBelow(4) > 0) await flushed;
  }

  async #restart(): Promise<void> {
    const shutdown = this.#randomBelow(3);
    if (shutdown === 0) await this.#fixture.store.close();
    else if (shutdown === 1) this.#files.kill();
    else {
      this.#files.crash(this.#randomBelow(2) === 0 ? 'nothing' : 'anything', this.#random);
      if (this.#randomBelow(2) === 0) this.#index.truncateTo(this.#randomBelow(40));
    }
    await this.#open();
    const { logEndOffset } = this.#log;
    this.#batches = this.#batches.filter(({ offset }) => offset < logEndOffset);
    this.#end = logEndOffset;
    this.trace.push(`${['stop', 'kill', 'crash'][shutdown]}, end ${logEndOffset}`);
    await this.#check();
  }

  #truncateIndex(): void {
    this.trace.push('index truncated');
    this.#index.truncateTo(this.#randomBelow(40));
  }

  async #maintain(): Promise<void> {
    await this.#log.flush();
    if (this.#randomBelow(2) === 0) this.#clock.jump(3_600_000);
    await this.#fixture.store.maintain();
    this.trace.push('maintained');
  }

  async #deleteRecords(): Promise<void> {
    const { logStartOffset, highWatermark } = this.#log;
    const offset = logStartOffset + this.#randomBelow((highWatermark - logStartOffset) / 4 + 1);
    await this.#log.deleteRecords(offset);
    this.trace.push(`deleted before ${offset}`);
  }

  /** The transaction outcome of each batch, in offset order. */
  #outcomes(): Map<Batch, Outcome> {
    const outcomes = new Map<Batch, Outcome>();
    const open = new Map<number, Batch[]>();
    for (const batch of this.#batches) {
      if (batch.ends !== undefined) {
        for (const item of open.get(batch.producerId) ?? []) outcomes.set(item, batch.ends);
        open.delete(batch.producerId);
      } else if (batch.producerId < 0) {
        outcomes.set(batch, 'commit');
      } else {
        outcomes.set(batch, 'open');
        open.set(batch.producerId, [...(open.get(batch.producerId) ?? []), batch]);
      }
    }
    return outcomes;
  }

  async #check(): Promise<void> {
    const log = this.#log;
    await log.flush();
    log.setHighWatermark(log.flushedOffset);
    const outcomes = this.#outcomes();
    const firstOpen = [...outcomes].find(([, outcome]) => outcome === 'open')?.[0].offset;
    const unstable = firstOpen ?? Number.POSITIVE_INFINITY;
    expect(log.firstUnstableOffset).toBe(unstable);
    const stable = Math.max(log.logStartOffset, Math.min(log.highWatermark, unstable));
    const from = log.logStartOffset + this.#randomBelow(stable - log.logStartOffset + 1);
    const expected: string[] = [];
    for (const [{ offset, records }, outcome] of outcomes) {
      if (outcome !== 'commit') continue;
      for (const [index, { key, value }] of records.entries()) {
        if (offset + index >= from && offset + index < stable)
          expected.push(`${offset + index}:${key}=${value}`);
      }
    }
    const read = await this.#read(from, stable);
    this.trace.push(`checked ${from} to ${stable}`);
    if (!this.#compacts) {
      expect(read).toEqual(expected);
      return;
    }
    const allowed = new Set(expected);
    expect(read.filter((item) => !allowed.has(item))).toEqual([]);
    const latest = new Map(
      expected.map((item) => [item.slice(item.indexOf(':') + 1, item.indexOf('=')), item]),
    );
    const found = new Set(read);
    expect([...latest.values()].filter((item) => !found.has(item))).toEqual([]);
  }

  async #read(from: number, stable: number): Promise<string[]> {
    const cursor = new BatchCursor();
    const read: string[] = [];
    const maxBytes = 1 + this.#randomBelow(2000);
    for (let offset = from; offset < stable;) {
      const range = await this.#log.read(offset, maxBytes, stable, 'committed');
      this.#checkAborted(range);
      cursor.reset({ ...range, bytes: range.bytes, committedOnly: true, aborted: range.aborted });
      while (cursor.nextBatch()) {
        while (cursor.nextRecord()) {
          const text = (start: number, end: number): string => cursor.bytes.toString('latin1', start, end);
          const { keyStart, keyEnd, valueStart, valueEnd } = cursor;
          if (cursor.offset < offset) continue;
          read.push(`${cursor.offset}:${text(keyStart, keyEnd)}=${text(valueStart, valueEnd)}`);
        }
      }
      if (range.nextOffset === offset) break;
      offset = range.nextOffset;
    }
    return read;
  }

  /** Reported transactions must be aborted, sorted and overlap the range. */
  #checkAborted({ aborted = [], start, end, bytes, nextOffset }: RecordRange): void {
    const cursor = new BatchCursor();
    cursor.reset({ bytes, start, end, nextOffset });
    const firstOffset = cursor.nextBatch() ? cursor.batchBaseOffset : nextOffset;
    expect([...aborted].sort((a, b) => a.firstOffset - b.firstOffset)).toEqual(aborted);
    for (const { producerId, firstOffset: began, lastOffset } of aborted) {
      expect(began).toBeLessThan(nextOffset);
      expect(lastOffset).toBeGreaterThanOrEqual(firstOffset);
      const ended = this.#batches.find(({ offset }) => offset === lastOffset);
      expect(ended).toMatchObject({ producerId, ends: 'abort' });
    }
  }

  #randomBelow(bound: number): number {
    return Math.floor(this.#random() * bound);
  }
}

describe('random transaction workloads', () => {
  const seeds =
    ONE_SEED === undefined ? Array.from({ length: RUNS }, (_, index) => index + 1) : [Number(ONE_SEED)];
  it(`expose only committed records (${seeds.length} seeds)`, async () => {
    for (const seed of seeds) {
      const program = new Program(seed);
      await program.run().catch((error: unknown) => {
        const message = error instanceof Error ? error.message : String(error);
        throw new Error(`seed ${seed}: ${message}\n${program.trace.join('\n')}`, { cause: error });
      });
    }
  }, 120_000);
});
