// Reference model of one log: every appended record by offset, with bounds on which records must survive and which may
// have been deleted.

import { throws } from 'node:assert/strict';
import type { LogConfig } from '../../storage/log-config.ts';
import type { PartitionLog } from '../../storage/partition/partition-log.ts';
import type { Append, WriteProgress } from '../../storage/write/write-group.ts';
import type { RandomSource } from '../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  type ReadRecord,
  recordsOf,
  type TestRecord,
  write,
} from '../helpers/store-fixture.ts';
import {
  type AppendedBatch,
  DEDUPLICATION_WINDOW,
  firstUnstableOffset,
  outcomesOf,
  producersOf,
  randomProduceAttempt,
} from './producers-model.ts';

/** Asserts a condition. The message is built lazily because checks are frequent. */
export function check(condition: boolean, message: () => string): asserts condition {
  if (!condition) throw new Error(message());
}

/** More than a batch of one record takes besides its key and value. */
const RECORD_OVERHEAD_BYTES_MAX = 160;

interface AppendedRecord extends TestRecord {
  readonly appendedAtMs: number;
  /** Base offset of the record's batch, if it is transactional. */
  readonly transaction?: number;
  readonly control?: boolean;
  /** Stands for an offset that the log skipped after a possible loss of its tail. */
  readonly isSkipped?: boolean;
}

const SKIPPED: AppendedRecord = { timestampMs: -1, key: null, value: null, appendedAtMs: 0, isSkipped: true };

interface Environment {
  /** The true time. */
  now(): number;
  /** How much too old the store may consider a record. */
  readonly clockSlackMs: number;
  /** The time that the store would give a record. */
  storeNow(): number;
  /** Whether the store has reported low disk space, and must therefore reject appends. */
  isDiskLow(): boolean;
}

export class TrackedLog {
  readonly topic: string;
  readonly topicId: string;
  readonly logId: number;
  config: LogConfig;
  /** Leader epoch the log was last opened with. In production the hub persists it. */
  epoch = 0;
  /** Indexed by offset. */
  records: AppendedRecord[] = [];
  /** Start offset of each leader epoch that has records. */
  epochStarts: { readonly leaderEpoch: number; readonly offset: number }[] = [];
  /** Records below this offset were acknowledged as flushed, or were read below the flushed offset. */
  durableOffset = 0;
  /** Records below this offset were acknowledged. Only a power failure or a failed flush may lose them. */
  writtenOffset = 0;
  /** The highest `writtenOffset` that any recovery has found. */
  usedOffset = 0;
  /** Lower bound on the log start offset: the last value acknowledged or seen after recovery. */
  startOffsetMin = 0;
  /** Upper bound on the log start offset. */
  startOffsetMax = 0;
  /** Highest offset passed to deleteRecords. */
  deletedBefore = 0;
  /** All batches that have a producer ID, including deleted ones. */
  batches: AppendedBatch[] = [];
  /** Whether compaction has ever run on this log. */
  isCompacted = false;
  minDeleteRetentionMs = Number.POSITIVE_INFINITY;
  /** The offsets whose batches were damaged or removed. */
  lostRanges: { readonly offset: number; readonly endOffset: number }[] = [];
  log: PartitionLog | undefined;

  /** Returns the highest log start offset that the latest maintenance run may choose, until that run has ended. */
  #retentionLimit: (() => number) | undefined;
  readonly #now: () => number;
  readonly #storeNow: () => number;
  readonly #clockSlackMs: number;
  readonly #isDiskLow: () => boolean;

  constructor(topic: string, topicId: string, logId: number, config: LogConfig, environment: Environment) {
    this.#now = environment.now;
    this.#storeNow = environment.storeNow;
    this.#clockSlackMs = environment.clockSlackMs;
    this.#isDiskLow = environment.isDiskLow;
    this.topic = topic;
    this.topicId = topicId;
    this.logId = logId;
    this.config = config;
  }

  /** Appends the records as one batch, or individually to the shared batch, and waits for the result. */
  async append(records: readonly TestRecord[], shared: boolean): Promise<void> {
    const log = this.log!;
    const model = this.records;
    const appends: WriteProgress[] = [];
    this.#skipUsedOffsets();
    check(log.logEndOffset === model.length, () => `append at unexpected offset ${log.logEndOffset}`);
    for (const batch of shared ? records.map((record) => [record]) : [records]) {
      const send = () => (shared ? log.join((writer) => write(writer, batch[0]!)) : append(log, batch));
      if (this.#isDiskLow()) {
        this.#expectDiskFull(send);
        break;
      }
      appends.push(send());
      this.#noteEpoch();
      for (const record of batch) model.push({ ...record, appendedAtMs: this.#now() });
    }
    check(
      log.logEndOffset === model.length,
      () => `${this.topic}: unexpected log end offset ${log.logEndOffset}`,
    );
    if (appends.length > 0) await this.#trackAcks(appends, model.length);
  }

  /** Sends a random valid, duplicate or invalid producer batch and checks the result. */
  async produce(makeRecord: () => TestRecord, random: RandomSource): Promise<void> {
    const log = this.log!;
    const model = this.records;
    this.#skipUsedOffsets();
    const hasFullHistory = log.logStartOffset === 0 && !this.#hasGaps;
    const attempt = randomProduceAttempt(producersOf(this.batches), hasFullHistory, random);
    const { producer } = attempt;
    const newest = this.batches.findLast((batch) => batch.producer.producerId === producer.producerId);
    const mayJump =
      !producer.transactional && (newest?.baseOffset ?? 0) < (log.losses.stored.lossOffset ?? 0);
    const expected = mayJump && attempt.expected === 'sequence-gap' ? 'appended' : attempt.expected;
    const { recordCount, control, aborts, ...options } = producer;
    const records = Array.from({ length: recordCount }, makeRecord);
    const send = (): Append =>
      control
        ? log.endTransaction({ ...options, aborts, coordinatorEpoch: 0 })
        : append(log, records, { ...options, recordCount });
    if (this.#isDiskLow()) return this.#expectDiskFull(send);
    const label = () => `${this.topic} ${JSON.stringify(producer)}, expected ${JSON.stringify(expected)}`;
    if (typeof expected === 'string' && expected !== 'appended') {
      const code = await codeOf(send);
      return check(code === expected, () => `${label()}: ${code}`);
    }
    const sent = send();
    if (typeof expected === 'object') {
      const repeated = sent.repeats?.baseOffset;
      check(repeated === expected.baseOffset, () => `${label()}: duplicate of ${repeated}`);
      check(log.logEndOffset === model.length, () => `${label()}: appended at ${sent.baseOffset}`);
      return this.#trackAcks([sent], expected.baseOffset + recordCount);
    }
    check(sent.repeats === undefined, () => `${label()}: duplicate of ${sent.repeats?.baseOffset}`);
    check(sent.baseOffset === model.length, () => `${label()}: appended at ${sent.baseOffset}`);
    this.#noteEpoch();
    this.batches.push({ baseOffset: sent.baseOffset, producer });
    for (const record of records) {
      const nowMs = this.#now();
      // The log assigns the timestamp of a control batch.
      const timestampMs = control ? this.#storeNow() : record.timestampMs;
      model.push({
        ...record,
        timestampMs,
        appendedAtMs: nowMs,
        control,
        ...(producer.transactional ? { transaction: sent.baseOffset } : {}),
      });
    }
    const end = model.length;
    await this.#trackAcks([sent], end);
    // Under any flush policy, the coordinator may now store the transaction's outcome.
    if (producer.transactional && this.records === model && this.writtenOffset >= end) this.markDurable(end);
  }

  /** Checks that an append is rejected and adds nothing to the log. */
  #expectDiskFull(send: () => unknown): void {
    throws(send, { code: 'disk-full' });
    const { logEndOffset } = this.log!;
    check(logEndOffset === this.records.length, () => `a rejected append moved the end to ${logEndOffset}`);
  }

  /** Checks that the next record gets no offset that was acknowledged before. */
  #skipUsedOffsets(): void {
    if (this.#isDiskLow()) return;
    const log = this.log!;
    if (log.skipUsedOffsets()) {
      this.#noteEpoch();
      while (this.records.length < log.logEndOffset)
        this.records.push({ ...SKIPPED, appendedAtMs: this.#now() });
    }
    check(log.logEndOffset >= this.usedOffset, () => `${this.topic}: offset ${log.logEndOffset} is reused`);
  }

  #noteEpoch(): void {
    if (this.epochStarts.at(-1)?.leaderEpoch === this.epoch) return;
    this.epochStarts.push({ leaderEpoch: this.epoch, offset: this.records.length });
  }

  /** @param end the offset after the last appended record */
  async #trackAcks(appends: readonly WriteProgress[], end: number): Promise<void> {
    const { log, records } = this;
    const allSucceed = async (promises: readonly Promise<unknown>[]): Promise<boolean> =>
      (await Promise.all(promises)).every((error) => error === undefined);
    // Ignore acknowledgements after a crash, since no client could have received them.
    const isCurrent = (): boolean => this.records === records && this.log === log;
    const written = allSucceed(appends.map((pending) => pending.committed)).then((succeeded) => {
      if (succeeded && isCurrent()) this.writtenOffset = Math.max(this.writtenOffset, end);
    });
    // Not awaited, because the flush policy may defer the flush.
    void allSucceed(appends.map((pending) => pending.flushed)).then((succeeded) => {
      if (succeeded && isCurrent()) this.markDurable(end);
    });
    await written;
    if (this.config.flushMessages === 1 && isCurrent())
      await allSucceed(appends.map((pending) => pending.flushed));
  }

  markDurable(end: number): void {
    this.durableOffset = Math.max(this.durableOffset, end);
  }

  /** Checks a reopened log and truncates the model to match. Only a `crash` may lose unflushed records. */
  async verifyRecovery(log: PartitionLog, after: 'kill' | 'crash'): Promise<void> {
    const { logStartOffset: start, logEndOffset: end } = log;
    const withContext = (message: string) => () =>
      `${this.topic} recovered offsets ${start} to ${end}: ${message}`;
    this.#endMaintenance();
    check(log.failed === undefined, withContext(`the log has failed: ${log.failed?.message}`));
    check(end >= this.durableOffset, withContext(`expected flushed records up to ${this.durableOffset}`));
    check(
      after === 'crash' || end >= this.writtenOffset,
      withContext(`expected written records up to ${this.writtenOffset}`),
    );
    check(end <= this.records.length, withContext(`only ${this.records.length} were appended`));
    check(
      start >= this.startOffsetMin,
      withContext(`expected a start offset of at least ${this.startOffsetMin}`),
    );
    check(
      start <= this.startOffsetMax,
      withContext(`expected a start offset of at most ${this.startOffsetMax}`),
    );
    check(
      end >= this.writtenOffset || (log.losses.stored.lossOffset ?? 0) === end,
      withContext('producers cannot continue behind their lost records'),
    );
    this.log = log;
    this.records = this.records.slice(0, end);
    this.epochStarts = this.epochStarts.filter(({ offset }) => offset < end);
    this.batches = this.batches.filter(({ baseOffset }) => baseOffset < end);
    this.startOffsetMin = start;
    this.startOffsetMax = start;
    const read = await readTo(log, start, end, 1 << 16);
    this.compare(read, start, end);
    this.#compareGaps(read);
    this.durableOffset = end;
    this.usedOffset = Math.max(this.usedOffset, this.writtenOffset);
    this.writtenOffset = end;
    this.compareEpochs();
    this.compareProducers();
    this.compareTransactions();
  }

  /** Checks that the log reports every record that damage has cost, and takes no torn write for damage. */
  #compareGaps(read: readonly ReadRecord[]): void {
    const { damagedSegments, logStartOffset, logEndOffset } = this.log!;
    check(
      this.lostRanges.length > 0 || damagedSegments.length === 0,
      () => `${this.topic}: ${damagedSegments[0]?.path} is reported as damaged`,
    );
    const gaps = damagedSegments.flatMap(({ damage }) => damage?.ranges ?? []);
    const present = new Set(read.map(({ offset }) => offset));
    for (const lost of this.lostRanges) {
      for (
        let at = Math.max(lost.offset, logStartOffset);
        at < Math.min(lost.endOffset, logEndOffset);
        at++
      ) {
        if (present.has(at) || this.records[at]!.isSkipped) continue;
        check(
          gaps.some(({ offset, endOffset }) => offset <= at && at < endOffset),
          () => `${this.topic}: the loss of offset ${at} is not reported`,
        );
      }
    }
  }

  /** Records the loss of a closed log's directory, which also held its start offset. */
  loseDirectory(usedEndOffset: number): void {
    while (this.records.length < usedEndOffset) this.records.push(SKIPPED);
    this.lostRanges.push({ offset: 0, endOffset: this.records.length });
    this.startOffsetMin = 0;
    this.deletedBefore = 0;
  }

  /** Checks the recovered producer state against the model. */
  compareProducers(): void {
    const log = this.log!;
    if (log.logStartOffset > 0 || this.#hasGaps) return;
    const known = new Map([...(log.producers?.all ?? [])].map((state) => [state.producerId, state]));
    for (const [producerId, { epoch, batches }] of producersOf(this.batches)) {
      const state = known.get(producerId);
      const found = [state?.epoch, ...(state?.batches ?? []).map(({ baseOffset }) => baseOffset)];
      const expected = [epoch, ...batches.slice(-DEDUPLICATION_WINDOW).map(({ baseOffset }) => baseOffset)];
      const isSame = `${found}` === `${expected}`;
      check(isSame, () => `${this.topic}: producer ${producerId} has ${found}, expected ${expected}`);
    }
  }

  /** Checks the first unstable offset. */
  compareTransactions(): void {
    const log = this.log!;
    // A marker takes effect only once it is below the high watermark.
    if (log.logStartOffset > 0 || this.#hasGaps || log.highWatermark < this.records.length) return;
    const expected = firstUnstableOffset(producersOf(this.batches));
    const found = log.firstUnstableOffset;
    check(found === expected, () => `${this.topic}: first unstable offset is ${found}, expected ${expected}`);
  }

  /** Checks the end offset of every leader epoch that is fully retained. */
  compareEpochs(): void {
    // A missing file takes its leader epoch with it.
    if (this.lostRanges.length > 0) return;
    const log = this.log!;
    const ends = this.epochStarts.slice(1).map(({ offset }) => offset);
    for (const [index, { leaderEpoch, offset }] of this.epochStarts.entries()) {
      // Records in the open shared batch are not in a segment yet.
      if (offset < log.logStartOffset || offset >= log.flushedOffset) continue;
      const found = log.endOfEpoch(leaderEpoch);
      // The latest epoch ends at the log end offset, excluding the open shared batch.
      const end = ends[index] ?? Math.max(log.flushedOffset, found?.endOffset ?? 0);
      // Compaction adds the offsets of an epoch without records to the epoch before it. An earlier end would look like a truncation.
      const isExact = found?.leaderEpoch === leaderEpoch && found.endOffset === end;
      const matches =
        isExact ||
        (this.isCompacted &&
          found !== undefined &&
          found.endOffset >= end &&
          this.#mayAllBeAbsent(found.leaderEpoch === leaderEpoch ? end : offset, found.endOffset));
      check(matches, () => `epoch ${leaderEpoch} ends at ${JSON.stringify(found)}, expected ${end}`);
    }
  }

  /**
   * Records how much data the next maintenance run is allowed to remove.
   * @param segmentOffsets base offsets of the segment files, ascending
   */
  beforeMaintenance(segmentOffsets: readonly number[]): void {
    this.#endMaintenance();
    const { config } = this;
    if (config.compacts) {
      this.isCompacted = true;
      this.minDeleteRetentionMs = Math.min(this.minDeleteRetentionMs, config.deleteRetentionMs);
    }
    const log = this.log!;
    const { logStartOffset } = log;
    // Evaluated later, because appends and DeleteRecords continue during the run.
    const limit = (): number => {
      const from = Math.max(logStartOffset, this.deletedBefore, this.#excessEnd(config.retentionBytes));
      return Math.min(this.#expiredEnd(from, config.retentionMs, segmentOffsets), log.highWatermark);
    };
    this.#retentionLimit = config.deletes ? limit : undefined;
  }

  /** Checks that a maintenance run deleted no record that must be kept. */
  afterMaintenance(): void {
    const { logStartOffset } = this.log!;
    this.#endMaintenance();
    check(
      logStartOffset <= this.startOffsetMax,
      () =>
        `${this.topic} starts at ${logStartOffset}, but only records below ${this.startOffsetMax} may be deleted`,
    );
  }

  #endMaintenance(): void {
    this.startOffsetMax = Math.max(this.startOffsetMax, this.#retentionLimit?.() ?? 0);
    this.#retentionLimit = undefined;
  }

  /** The highest offset from which the uncompressed records could still fill the limit. */
  #excessEnd(retentionBytes: number): number {
    let offset = this.records.length;
    for (let bytes = 0; bytes < retentionBytes && offset > 0;) {
      const { key, value } = this.records[--offset]!;
      bytes += RECORD_OVERHEAD_BYTES_MAX + (key?.length ?? 0) + (value?.length ?? 0);
    }
    return offset;
  }

  /** The first offset from `from` that time retention must keep. */
  #expiredEnd(from: number, retentionMs: number, segmentOffsets: readonly number[]): number {
    if (retentionMs === Number.POSITIVE_INFINITY) return from;
    const nowMs = this.#now() + this.#clockSlackMs;
    const hasExpiredTimestamp = ({ timestampMs }: AppendedRecord): boolean =>
      timestampMs >= 0 && nowMs - timestampMs > retentionMs;
    // A record that compaction has removed no longer keeps its segment from expiring.
    const outcomes = this.isCompacted ? outcomesOf(this.batches) : new Map();
    const isRetained = (record: AppendedRecord, offset: number): boolean => {
      if (nowMs - record.appendedAtMs > retentionMs || this.#mayBeAbsent(offset, outcomes)) return false;
      if (record.timestampMs >= 0) return !hasExpiredTimestamp(record);
      // A segment ages by its largest timestamp, so a record without one expires with the rest of its segment.
      const start = segmentOffsets.findLast((baseOffset) => baseOffset <= offset) ?? offset;
      const end = segmentOffsets.find((baseOffset) => baseOffset > offset) ?? this.records.length;
      const segment = this.records.slice(start, end);
      const keepsSegment = (other: AppendedRecord, index: number): boolean =>
        other.timestampMs >= 0 && !hasExpiredTimestamp(other) && !this.#mayBeAbsent(start + index, outcomes);
      return !segment.some(hasExpiredTimestamp) || segment.some(keepsSegment);
    };
    const firstRetained = this.records.findIndex(
      (entry, offset) => offset >= from && isRetained(entry, offset),
    );
    return firstRetained < 0 ? this.records.length : firstRetained;
  }

  get #hasGaps(): boolean {
    return this.isCompacted || this.lostRanges.length > 0;
  }

  /** Records that the log start offset has advanced durably. */
  startMoved(offset: number): void {
    this.startOffsetMin = Math.max(this.startOffsetMin, offset);
    this.startOffsetMax = Math.max(this.startOffsetMax, offset);
    this.markDurable(offset);
  }

  /** Checks records against the model, allowing for compaction. */
  compare(read: readonly ReadRecord[], from: number, upTo: number): void {
    const outcomes = this.isCompacted ? outcomesOf(this.batches) : new Map();
    let next = 0;
    for (let offset = from; offset < upTo; offset++) {
      const found = read[next];
      const appended = this.records[offset];
      const withContext = (message: string) => () =>
        `${this.topic} from ${from} to ${upTo}, offset ${offset}: ${message}`;
      if (found?.offset !== offset && this.#mayBeAbsent(offset, outcomes)) continue;
      check(found !== undefined && found.offset === offset, withContext(`missing; ${found?.offset} is next`));
      check(
        appended !== undefined && (appended.control || isSame(found, appended)),
        withContext(`got ${show(found)}, expected ${show(appended)}`),
      );
      next++;
    }
    check(
      next === read.length,
      () => `${this.topic} from ${from} to ${upTo}: unexpected offset ${read[next]?.offset}`,
    );
  }

  #mayAllBeAbsent(from: number, upTo: number): boolean {
    const outcomes = outcomesOf(this.batches);
    return this.records.slice(from, upTo).every((_, index) => this.#mayBeAbsent(from + index, outcomes));
  }

  #mayBeAbsent(offset: number, outcomes: ReadonlyMap<number, 'commit' | 'abort'>): boolean {
    const record = this.records[offset];
    if (record?.isSkipped) return true;
    if (this.lostRanges.some((lost) => lost.offset <= offset && offset < lost.endOffset)) return true;
    if (!this.isCompacted || record === undefined) return false;
    const { key, value, appendedAtMs, control, transaction } = record;
    const isOld = this.#now() + this.#clockSlackMs - appendedAtMs >= this.minDeleteRetentionMs;
    if (control === true) return isOld;
    if (transaction !== undefined && outcomes.get(transaction) === 'abort') return true;
    if (key === null || (value === null && isOld)) return true;
    const replaces = (entry: AppendedRecord): boolean =>
      entry.control !== true &&
      (entry.transaction === undefined || outcomes.get(entry.transaction) === 'commit') &&
      entry.key?.equals(key) === true;
    return this.records.slice(offset + 1).some(replaces);
  }

  /** Returns the records by offset, with undefined for deleted and compacted ones. */
  async present(upTo: number): Promise<(TestRecord | undefined)[]> {
    const log = this.log!;
    const start = log.logStartOffset;
    const present: (TestRecord | undefined)[] = this.records
      .slice(0, upTo)
      .map((record) => (record.isSkipped ? undefined : record))
      .fill(undefined as never, 0, start);
    if (!this.#hasGaps) return present;
    present.fill(undefined);
    for (const entry of await readTo(log, start, upTo, 1 << 16)) present[entry.offset] = entry;
    return present;
  }
}

/** Reads an offset range in chunks of at most `maxBytes`. */
export async function readTo(
  log: PartitionLog,
  from: number,
  upTo: number,
  maxBytes: number,
): Promise<ReadRecord[]> {
  const records: ReadRecord[] = [];
  for (let offset = from; offset < upTo;) {
    const range = await log.read(offset, maxBytes, upTo);
    // Compaction may have removed the rest of the range.
    if (range.end === range.start && range.nextOffset === offset) return records;
    records.push(...recordsOf(range, offset));
    range.release?.();
    offset = range.nextOffset;
  }
  return records;
}

function isSame(read: ReadRecord, appended: TestRecord): boolean {
  return (
    read.timestampMs === appended.timestampMs &&
    sameBytes(read.key, appended.key) &&
    sameBytes(read.value, appended.value)
  );
}

function sameBytes(a: Buffer | null, b: Buffer | null): boolean {
  return a === null || b === null ? a === b : a.equals(b);
}

function show(record: TestRecord | undefined): string {
  if (record === undefined) return 'nothing';
  return `${record.timestampMs} ${record.key} ${record.value?.subarray(0, 20)}`;
}
