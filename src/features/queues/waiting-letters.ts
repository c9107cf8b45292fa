// Counts the dead letters of a queue that were neither redriven nor dismissed. Other queues can share their topic, so
// it is read: once, and again only after the queue's position in it has moved.
import type {
  DeadLetterPage,
  DeadLetterQuery,
  DeadLetterRange,
  FailedRecord,
  Partition,
} from '../../../protocols/port/index.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { sum } from '../../../storage/base/sum.ts';
import { advance, type Letter, parseLetter, pickedIn, positionIn, recordOf } from './dead-letter-reads.ts';
import { FAILED_RECORDS_LISTED_MAX } from './limits.ts';
import { visitRecords } from './log-reads.ts';
import type { Queue } from './queue.ts';

const READ_BYTES = 64 * 1024;
const READS_PER_REFRESH_MAX = 64;

interface Tally {
  readonly startOffset: number;
  readonly pickedCount: number;
  endOffset: number;
  count: number;
  readonly first: Letter[];
}

export class WaitingLetters {
  readonly #queue: Queue;
  readonly #tallies = new WeakMap<Partition, Tally>();

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  get count(): number {
    return sum(this.#logs, (log) => this.#tallyOf(log).count);
  }

  get first(): Letter[] {
    return this.#logs.flatMap((log) => this.#tallyOf(log).first).slice(0, FAILED_RECORDS_LISTED_MAX);
  }

  /** The dead letters that {@link count} includes. */
  get range(): DeadLetterRange | undefined {
    const logs = this.#logs;
    return logs[0] && { topic: logs[0].topic, endOffsets: logs.map((log) => this.#tallyOf(log).endOffset) };
  }

  async refresh(): Promise<void> {
    const { cluster } = this.#queue.hub;
    const logs = this.#logs;
    // A node without a replica knows the end of a log only by asking.
    if (logs.some((log) => !log.isLeader)) await cluster.multiNode?.dataPlane.refreshOffsets(logs[0]!.topic);
    let reads = 0;
    for (const log of logs) {
      if (cluster.leaderOf(log.topic, log.partition) < 0) continue;
      const tally = this.#tallyOf(log);
      while (tally.endOffset < log.highWatermark && reads++ < READS_PER_REFRESH_MAX)
        if (!(await this.#extend(tally, log, log.highWatermark))) break;
    }
  }

  /** Lists the records of the letters in the order of their topic. A page can end early. Returns the reason if a read fails. */
  async list({ from, countMax }: DeadLetterQuery): Promise<DeadLetterPage | string> {
    const queue = this.#queue;
    const records: FailedRecord[] = [];
    let reads = 0;
    await this.refresh();
    for (const log of this.#logs.slice(from.partition)) {
      const { partition } = log;
      let offset = Math.max(positionIn(queue, log), partition === from.partition ? from.offset : 0);
      while (offset < log.highWatermark) {
        if (reads++ === READS_PER_REFRESH_MAX) return { records, next: { partition, offset } };
        let next: DeadLetterPage['next'] = null;
        const readEnd = await visitRecords(queue.cursor, log, { offset, maxBytes: READ_BYTES }, (record) => {
          const letter = parseLetter(queue, log, record);
          if (letter === undefined) return true;
          if (records.length < countMax) records.push(...recordOf(letter));
          else next = { partition, offset: letter.offset };
          return next === null;
        });
        if (typeof readEnd === 'string') return `Cannot read ${log.topic}-${partition}: ${readEnd}`;
        if (next !== null) return { records, next };
        if (readEnd <= offset) break;
        offset = readEnd;
        await nextSlice('queues');
      }
    }
    return { records, next: null };
  }

  /** Moves the queue's positions past the counted dead letters in the range, and returns their number. */
  async dismiss({ topic, endOffsets }: DeadLetterRange): Promise<number | string> {
    const dismissed = new Map<Partition, Tally>();
    await this.refresh();
    for (const log of this.#logs.filter((log) => log.topic === topic)) {
      const endOffset = Math.min(endOffsets[log.partition] ?? 0, log.highWatermark);
      const counted = this.#tallyOf(log);
      const tally = counted.endOffset <= endOffset ? { ...counted, first: [] } : emptyTally(counted);
      while (tally.endOffset < endOffset)
        if (!(await this.#extend(tally, log, endOffset))) return `Cannot read ${topic}-${log.partition}.`;
      if (tally.count > 0) dismissed.set(log, tally);
    }
    for (const [log, { endOffset }] of dismissed) advance(this.#queue, log, endOffset);
    return sum([...dismissed.values()], ({ count }) => count);
  }

  /** Counts the letters of one read. False if it made no progress. */
  async #extend(tally: Tally, log: Partition, endOffset: number): Promise<boolean> {
    const queue = this.#queue;
    const offset = tally.endOffset;
    const letters: Letter[] = [];
    const readEnd = await visitRecords(queue.cursor, log, { offset, maxBytes: READ_BYTES }, (record) => {
      if (record.offset >= endOffset) return false;
      const letter = parseLetter(queue, log, record);
      if (letter !== undefined) letters.push(letter);
      return true;
    });
    if (typeof readEnd === 'string' || readEnd <= offset) return false;
    // Another refresh may have counted them meanwhile.
    if (tally.endOffset === offset) {
      tally.endOffset = Math.min(readEnd, endOffset);
      tally.count += letters.length;
      tally.first.push(...letters.slice(0, FAILED_RECORDS_LISTED_MAX - tally.first.length));
    }
    await nextSlice('queues');
    return true;
  }

  get #logs(): readonly Partition[] {
    const { hub, settings } = this.#queue;
    return (settings.deadLetterTopic && hub.topics.get(settings.deadLetterTopic)?.partitions) || [];
  }

  #tallyOf(log: Partition): Tally {
    const startOffset = positionIn(this.#queue, log);
    const pickedCount = pickedIn(this.#queue, log).length;
    const tally = this.#tallies.get(log);
    if (tally?.startOffset !== startOffset || tally.pickedCount !== pickedCount)
      this.#tallies.set(log, emptyTally({ startOffset, pickedCount }));
    return this.#tallies.get(log)!;
  }
}

const emptyTally = ({ startOffset, pickedCount }: Pick<Tally, 'startOffset' | 'pickedCount'>): Tally => ({
  startOffset,
  pickedCount,
  endOffset: startOffset,
  count: 0,
  first: [],
});
