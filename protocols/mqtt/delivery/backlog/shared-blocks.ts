// The decoded blocks of all partitions. The first recipient to reach an offset decodes a block, and the others find it here.
import { assert } from '../../../../storage/base/assert.ts';
import { partitionPoint } from '../../../../storage/base/binary-search.ts';
import type { Clock, RecordRange, Timer } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import { detach, type OpenRange } from './open-ranges.ts';
import type { ReaderPool } from './reader-pool.ts';
import type { Selection } from './selection.ts';
import { SharedBlock } from './shared-block.ts';
import { SharedRuns } from './shared-runs.ts';

/** The oldest blocks are evicted beyond this size. */
export const SHARED_BYTES_MAX = 16 * 1024 * 1024;
/** All blocks are evicted when no reader has asked for one during such an interval. */
const IDLE_MS = 2000;
/** A block is decoded without a pause, so it ends after this many matching steps. */
const BLOCK_STEPS_MAX = 32_768;
/** A block of larger messages has fewer of them. */
const MESSAGE_BYTES = 128;
/** This many consecutive fragments are replaced by one block. */
const FRAGMENTS_MIN = 4;

interface Entry {
  readonly block: SharedBlock;
  /** The block ends where the dispatcher was, however small it is. */
  readonly isFragment: boolean;
  /** The undecoded rest of the block's range, until the next block takes it. */
  rest: OpenRange | undefined;
  /** A range counts towards its newest block, which is evicted last. */
  rangeBytes: number;
}

interface MatchedTree {
  readonly version: number;
  readonly steps: number;
}

export class SharedBlocks {
  readonly runs = new SharedRuns();
  readonly #readers: ReaderPool;
  readonly #tree: MatchedTree;
  readonly #clock: Clock;
  /** In the order of their offsets, without overlaps. */
  readonly #bySource = new Map<LogSource, Entry[]>();
  readonly #oldestFirst = new Set<Entry>();
  #bytes = 0;
  #idleTimer: Timer | undefined;
  #isUsed = false;

  constructor(readers: ReaderPool, tree: MatchedTree, clock: Clock) {
    this.#readers = readers;
    this.#tree = tree;
    this.#clock = clock;
  }

  find(source: LogSource, offset: number): SharedBlock | undefined {
    this.#isUsed = true;
    const entries = this.#bySource.get(source);
    const block = entries?.[countEndedBy(entries, offset)]?.block;
    return block !== undefined && block.from <= offset ? block : undefined;
  }

  /**
   * Evicts the fragments from an offset on, so that they are decoded again as one block. A reader at the end of a steady
   * feed leaves one for every few records, and each would cost the readers behind it as much as a full block.
   */
  evictFragments(source: LogSource, offset: number, recordsMax: number): void {
    const entries = this.#bySource.get(source) ?? [];
    const first = countEndedBy(entries, offset);
    let end = first;
    while (entries[end]?.isFragment && entries[end]!.block.to - offset <= recordsMax) end++;
    if (end - first < FRAGMENTS_MIN) return;
    const { from, to } = entries[first]!.block;
    // The first block at least doubles, so a record is decoded only a few times.
    if (entries[end - 1]!.block.to - to < to - from) return;
    for (const entry of entries.slice(first, end)) this.#evict(entry);
  }

  select(block: SharedBlock, session: Session): Selection | undefined {
    const earlierBytes = block.bytes;
    const selection = block.select(session);
    this.#bytes += block.bytes - earlierBytes;
    this.#trim(block);
    return selection;
  }

  /** Decodes the block at an offset that none covers. Returns undefined if that needs a read. */
  decodeRest(source: LogSource, offset: number, recordsMax: number): SharedBlock | undefined {
    const entries = this.#bySource.get(source);
    const previous = entries?.[countEndedBy(entries, offset) - 1];
    const rest = previous?.rest;
    if (previous === undefined || rest === undefined || offset >= rest.range.nextOffset) return undefined;
    this.#bytes -= previous.rangeBytes;
    previous.rangeBytes = 0;
    previous.rest = undefined;
    return this.#decode(source, offset, recordsMax, rest);
  }

  /** Like {@link decodeRest}, from a range that was read at the offset. */
  decodeRange(source: LogSource, offset: number, recordsMax: number, stored: RecordRange): SharedBlock {
    const range = detach(stored);
    return this.#decode(source, offset, recordsMax, { range, reader: this.#readers.open(range) });
  }

  /** Call when offsets may stand for other records, or records for other messages. */
  clear(): void {
    for (const { block } of this.#oldestFirst) block.evict();
    this.#oldestFirst.clear();
    this.#bySource.clear();
    this.runs.clear();
    this.#bytes = 0;
    this.#idleTimer?.cancel();
    this.#idleTimer = undefined;
  }

  /** The block is empty if its first record is damaged. */
  #decode(source: LogSource, offset: number, recordsMax: number, open: OpenRange): SharedBlock {
    const entries = this.#bySource.get(source) ?? [];
    const index = countEndedBy(entries, offset);
    const end = Math.min(
      source.position,
      open.range.nextOffset,
      entries[index]?.block.from ?? source.position,
    );
    assert(offset < end, 'a new block has dispatched records that no other block has');
    const block = new SharedBlock(source, offset, this.#tree.version, this.#clock);
    const hasRest = this.#fill(block, open, end, recordsMax);
    if (!hasRest) this.#readers.close(open.reader, open.range);
    if (block.to === offset) return block;
    const entry = {
      block,
      isFragment: block.to === source.position,
      rest: hasRest ? open : undefined,
      rangeBytes: open.range.bytes.length,
    };
    entries.splice(index, 0, entry);
    this.#bySource.set(source, entries);
    this.#bytes += block.bytes + entry.rangeBytes;
    this.#oldestFirst.add(entry);
    this.#trim(block);
    if (this.#idleTimer === undefined) this.#clearWhenIdle();
    return block;
  }

  /** Returns whether the range has further records. */
  #fill(block: SharedBlock, { reader }: OpenRange, end: number, recordsMax: number): boolean {
    const stepsMax = this.#tree.steps + BLOCK_STEPS_MAX;
    try {
      for (let count = 0; reader.next(block.to); count++) {
        const isFull = count === recordsMax || block.messageBytes >= recordsMax * MESSAGE_BYTES;
        if (reader.offset >= end || isFull || this.#tree.steps > stepsMax) {
          block.to = Math.min(reader.offset, end);
          reader.unread();
          return true;
        }
        block.add(reader);
      }
      block.to = end;
    } catch {
      // The block ends before the damage. Each recipient reads that itself, and reports its loss.
    }
    return false;
  }

  #trim(spared: SharedBlock): void {
    if (this.#bytes <= SHARED_BYTES_MAX) return;
    for (const oldest of this.#oldestFirst) {
      if (oldest.block !== spared) this.#evict(oldest);
      if (this.#bytes <= SHARED_BYTES_MAX) return;
    }
  }

  #evict(entry: Entry): void {
    const { block } = entry;
    const entries = this.#bySource.get(block.source)!;
    entries.splice(countEndedBy(entries, block.from), 1);
    if (entries.length === 0) this.#bySource.delete(block.source);
    this.#oldestFirst.delete(entry);
    this.#bytes -= block.bytes + entry.rangeBytes;
    block.evict();
  }

  #clearWhenIdle(): void {
    this.#isUsed = false;
    this.#idleTimer = this.#clock.setTimer(IDLE_MS, () =>
      this.#isUsed ? this.#clearWhenIdle() : this.clear(),
    );
  }
}

/** The number of blocks that lie wholly below the offset. */
function countEndedBy(entries: readonly Entry[], offset: number): number {
  return partitionPoint(entries.length, (index) => entries[index]!.block.to <= offset);
}
