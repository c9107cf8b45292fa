// Searches ranges of the log for one caller, within the memory budget.
import type { Hub, Partition, RecordCursor, TopicQuery } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import { RecordFilter } from '../records/filter.ts';
import { DIRECT_READER } from '../records/last-matches.ts';
import { type ReadBudget, RecordSource } from '../records/source.ts';

const READ_BYTES = 256 * 1024;
/** Sizes the reads of a short range. */
const RECORD_BYTES = 512;
/** A shorter range is read without the topic index, unless its records turn out to be large. */
export const SHORT_RANGE = 256;

export interface Search {
  /** Bytes that every wanted record contains. Reads without them are not decoded. */
  readonly needle: Buffer;
  /** The MQTT topics of the wanted records. */
  readonly query: TopicQuery | undefined;
  /** May also be called for unwanted records. Returning true ends the scan. */
  visit(cursor: RecordCursor): boolean;
}

class NeedleFilter extends RecordFilter {
  readonly #needle: Buffer;

  constructor(needle: Buffer, query: TopicQuery | undefined) {
    super(undefined, undefined, [], undefined, query && { query, test: () => true });
    this.#needle = needle;
  }

  override mayMatch(bytes: Buffer, start: number, end: number): boolean {
    return bytes.subarray(start, end).includes(this.#needle);
  }
}

export class LogScanner {
  readonly owner: string;
  readonly #hub: Hub;
  readonly #budget: ReadBudget = { bytesLeft: Number.POSITIVE_INFINITY, heldBytes: 0, isCancelled: false };

  /** @param owner the result of `resourceOwner` */
  constructor(hub: Hub, owner: string) {
    this.#hub = hub;
    this.owner = owner;
  }

  get isExhausted(): boolean {
    return this.#budget.bytesLeft <= 0 || this.#budget.isCancelled;
  }

  /** Sets the bytes that the following scans may read together. */
  allow(bytes: number): void {
    this.#budget.bytesLeft = bytes;
  }

  cancel(): void {
    this.#budget.isCancelled = true;
  }

  /**
   * Visits the committed records of `[from, to)`, and returns the offset at which a later scan continues.
   * @throws AdminError if the log cannot be read
   */
  async scan(partition: Partition, from: number, to: number, search: Search): Promise<number> {
    if (from >= to) return from;
    const budget = this.#budget;
    if (search.query === undefined || to - from > SHORT_RANGE)
      return (await this.#read(partition, from, to, search, budget)).offset;
    const bytes = Math.min(READ_BYTES, budget.bytesLeft);
    const trial = { ...budget, bytesLeft: bytes };
    const { offset, isDone } = await this.#read(partition, from, to, { ...search, query: undefined }, trial);
    budget.bytesLeft -= bytes - trial.bytesLeft;
    return isDone ? offset : (await this.#read(partition, offset, to, search, budget)).offset;
  }

  async #read(
    partition: Partition,
    from: number,
    to: number,
    search: Search,
    budget: ReadBudget,
  ): Promise<{ offset: number; isDone: boolean }> {
    const source = new RecordSource(
      partition,
      { from, to },
      {
        cursor: this.#hub.cursor(),
        upTo: 'highWatermark',
        filter: new NeedleFilter(search.needle, search.query),
        readBytes: Math.min(READ_BYTES, (to - from) * RECORD_BYTES),
        budget,
        reader: DIRECT_READER,
      },
    );
    const batchBytesMax = this.#hub.topics.get(partition.topic)?.config.maxMessageBytes ?? 0;
    const lease = await this.#hub.memory.work.reserve(this.owner, Math.max(READ_BYTES, batchBytesMax));
    try {
      while (!source.hasEnded && budget.bytesLeft > 0 && !budget.isCancelled) {
        await source.load();
        if (source.state !== 'record') continue;
        do
          if (!source.isRuledOut && search.visit(source.cursor))
            return { offset: source.offset + 1, isDone: true };
        while (source.next());
      }
      return { offset: source.offset, isDone: source.hasEnded };
    } finally {
      source.release();
      lease.release();
    }
  }
}

/** The offset of the first record from this time on, or else the end. @throws AdminError `not_ready` */
export async function offsetAt(partition: Partition, timeMs: number): Promise<number> {
  const end = partition.highWatermark;
  const first = await partition.offsetForTime(Math.max(0, timeMs), 'highWatermark').catch((cause) => {
    throw unreadable(partition, cause);
  });
  return first?.offset ?? end;
}

/** Makes the handles' offsets include every acknowledged write. @throws AdminError `not_ready` */
export async function requireCurrent({ cluster }: Hub, partitions: readonly Partition[]): Promise<void> {
  if (partitions.length === 0) return;
  const stale = await cluster.multiNode?.dataPlane.refreshScope({ partitions });
  const unavailable = stale?.[0] ?? partitions.find(({ openError }) => openError !== undefined);
  if (unavailable !== undefined) throw unreadable(unavailable);
}

function unreadable({ topic, partition }: Partition, cause?: unknown): AdminError {
  return new AdminError('not_ready', `partition ${topic}:${partition} cannot be read now`, {
    hint: 'retry',
    cause,
  });
}
