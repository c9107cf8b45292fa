// Reads one subscriber's queue from the log. It merges the partitions by arrival stamp, reads only the offsets that the
// topic index reports, and hands each matching message to a consumer with its verdict. It works in bounded passes, so a
// queue that is not being read soon holds only offsets.

import { assert } from '../../../../storage/base/assert.ts';
import { mayRun, nextSlice, yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { Semaphore } from '../../../../storage/base/semaphore.ts';
import { recordCutoffMs } from '../../../../storage/base/wall-time.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import { type Predecessor, predecessorOf } from '../../../mapping/own-history.ts';
import type { CandidateSelection, Hub, ReadResult } from '../../../port/index.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import { arrivalMs } from '../../wire/records/arrival-time.ts';
import { StampHeap } from '../order/stamp-heap.ts';
import type { DecodedRecord } from './decoded-record.ts';
import { readCommitted } from './log-reads.ts';
import { type Loss, lossIn } from './losses.ts';
import { Matcher, type MatcherOptions, type QueueOwner } from './matcher.ts';
import { type KeptRangesBudget, type OpenRange, OpenRanges } from './open-ranges.ts';
import type { BlockPlace, QueueCursor } from './queue-cursor.ts';
import { QueueSearch, type SearchWindow } from './queue-search.ts';
import { isForOthers } from './readable-filters.ts';
import type { ReaderPool } from './reader-pool.ts';
import type { DeliveryReader } from './record-reader.ts';
import { type Verdict, verdictOf } from './rule.ts';
import { SHARED_BYTES_MAX } from './shared-blocks.ts';
import type { SharedReading } from './shared-reading.ts';

/** A pass ends after reading this much. */
const PASS_BYTES = 4 * 1024 * 1024;
/** While other readers wait, a pass ends after this many steps. A step is a record, or {@link STEP_BYTES} of its payload. */
const TURN_STEPS = 512;
const STEP_BYTES = 256;
/** The reads of such a pass share this size. */
const TURN_READ_BYTES = 128 * 1024;
/** A turn enters at most a quarter of the shared blocks, so that the next reader still finds them. */
const BLOCK_BYTES_PER_STEP = SHARED_BYTES_MAX / 4 / TURN_STEPS;
/** Bounds the passes that run at once, and with them their memory. */
export const PASSES_MAX = 16;
/** A read has this size for each candidate among the next {@link NEARBY_OFFSETS}, so an isolated one costs one batch. */
const READ_BYTES_MIN = 2048;
const NEARBY_OFFSETS = 256;
/** With more candidates nearby, a large batch is read whole. */
const EXCERPT_CANDIDATES_MAX = 8;
/** Records are scanned without the index if at least one in this many is known to match. */
const SCANNED_RECORDS_PER_MATCH = 16;
const RECORDS_PER_CHECK = 128;

export interface QueueReaderOptions extends MatcherOptions {
  readonly hub: Hub;
  readonly mappings: Mappings;
  readonly order: { readonly lowestPendingStamp: number };
  readonly readers: ReaderPool;
  readonly keptRanges: KeptRangesBudget;
  readonly followBytesMax: number;
}

export interface QueueConsumer {
  /** 0 = no limit. */
  readonly ageMaxMs: number;
  /** With `queued`, the reader may skip the QoS 0 messages at the cursor without reading them. */
  selectionAt(cursor: QueueCursor): CandidateSelection;
  /** Takes the record's decoded message, which is valid until the result is known. False keeps it and ends the pass. */
  take(
    cursor: QueueCursor,
    record: DecodedRecord,
    delivery: Delivery<unknown>,
    verdict: Verdict,
  ): boolean | Promise<boolean>;
  /** The cursor is about to skip this many QoS 0 messages. */
  onUnselected?(cursor: QueueCursor, count: number): void;
  /** The cursor is about to skip deleted records that held messages, or may have. */
  onDeleted?(cursor: QueueCursor, toOffset: number, loss: Loss | 'unknown'): void;
  /** The cursor has reached its end, and has been removed. */
  onEnd?(cursor: QueueCursor): void;
  /** Whether to leave the partition out until {@link QueueReader.retryUnreadable}, although it may be readable. */
  isHeld?(source: LogSource): boolean;
  /** A partition cannot be read, and is left out until {@link QueueReader.retryUnreadable}. */
  onUnreadable(): void;
  /** A record or the rest of a range is skipped, because decoding it again would fail the same way. */
  onFault(source: LogSource, offset: number, error: unknown): void;
}

/** `preceded`: another partition may have an earlier message. `costly`: matching must wait for the user's turn. */
type Stop = 'paused' | 'preceded' | 'refused' | 'costly' | Promise<boolean>;
type Offer = Stop | 'taken' | 'unrelated';

export class QueueReader {
  /** Set if other sessions lag on the same records. */
  sharing: SharedReading | undefined;
  readonly #subscriber: QueueOwner;
  readonly #consumer: QueueConsumer;
  readonly #options: QueueReaderOptions;
  readonly #matcher: Matcher;
  readonly #predecessor: Predecessor | undefined;
  readonly #cursors = new Map<LogSource, QueueCursor>();
  /** All cursors except those of unreadable partitions. */
  readonly #merged = new StampHeap<QueueCursor>();
  readonly #ranges: OpenRanges;
  readonly #wait = { wasOffline: false, isTooOld: false, isDisplaced: false };
  #search: QueueSearch | undefined;
  /** Messages that arrived before this time exceed the age limit; 0 if none does. */
  #oldestMs = 0;
  /** Whether the last matching record had an arrival stamp. */
  #isStamped = true;
  #isInPass = false;
  #offerCount = 0;
  /** The work of the present pass; see {@link TURN_STEPS}. */
  #steps = 0;
  /** The version of the subscription tree when the subscriptions last changed. */
  #changedAtVersion = 0;

  constructor(subscriber: QueueOwner, consumer: QueueConsumer, options: QueueReaderOptions) {
    this.#subscriber = subscriber;
    this.#consumer = consumer;
    this.#options = options;
    this.#matcher = new Matcher(subscriber, options);
    this.#predecessor = predecessorOf(options.hub, subscriber.owner);
    this.#ranges = new OpenRanges(options.readers, options.keptRanges, options.hub.clock);
  }

  get cursors(): ReadonlyMap<LogSource, QueueCursor> {
    return this.#cursors;
  }

  /** Whether a readable partition has a cursor. */
  get hasWork(): boolean {
    return this.#merged.size > 0;
  }

  /** Replaces any cursor of the same partition, so that a read in flight for it is ignored. */
  add(cursor: QueueCursor): void {
    const previous = this.#cursors.get(cursor.source);
    if (previous !== undefined) this.#merged.delete(previous);
    this.#cursors.set(cursor.source, cursor);
    this.#merged.set(cursor);
  }

  /** Like {@link add}, unless the index knows at once that the cursor's range has no match. Returns whether it did. */
  addUnlessEmpty(cursor: QueueCursor): boolean {
    const { offset, end } = cursor;
    if (offset < end && this.#windowOf(cursor)?.next(offset, 'all') === end) return false;
    this.add(cursor);
    return true;
  }

  retryUnreadable(): void {
    for (const cursor of this.#cursors.values()) if (cursor.heapIndex < 0) this.#merged.set(cursor);
  }

  subscriptionsChanged(): void {
    this.#resetSearch();
    this.#matcher.begin();
    this.#changedAtVersion = this.#options.tree.version;
    for (const cursor of this.#cursors.values()) cursor.place = undefined;
  }

  /** Discards the answers of the index. */
  #resetSearch(): void {
    this.#search = undefined;
    for (const cursor of this.#cursors.values()) cursor.window = undefined;
  }

  /** Ends the cursors that are known to have no messages, and starts the lookups of the others. */
  seekAll(): void {
    if (!this.#isInPass) for (const cursor of this.#cursors.values()) this.#seek(cursor);
  }

  close(): void {
    for (const cursor of this.#cursors.values()) this.#merged.delete(cursor);
    this.#cursors.clear();
    if (!this.#isInPass) this.#ranges.closeAll();
  }

  /** Reads a bounded part of the queue. Returns false if the consumer has refused a message. */
  async pass(passes: Semaphore): Promise<boolean> {
    assert(!this.#isInPass, 'a queue has one pass at a time');
    this.#isInPass = true;
    this.#ranges.beginPass();
    await passes.acquire(this.#subscriber.owner);
    let stop: 'refused' | 'costly' | undefined;
    try {
      const { ageMaxMs } = this.#consumer;
      this.#oldestMs = ageMaxMs === 0 ? 0 : recordCutoffMs(this.#options.hub.clock, ageMaxMs);
      stop = await this.#merge(passes);
    } finally {
      if (this.hasWork) this.#ranges.endPass();
      else this.#ranges.closeAll();
      passes.release();
      this.#isInPass = false;
    }
    if (stop === 'refused') return false;
    // Waits outside the pass, which another subscriber can use meanwhile.
    await (stop === 'costly' ? this.#matcher.waitForTurn() : this.#merged.first?.lookup);
    return true;
  }

  async #merge(passes: Semaphore): Promise<'refused' | 'costly' | undefined> {
    let bytesRead = 0;
    this.#steps = 0;
    for (let cursor = this.#merged.first; cursor !== undefined; cursor = this.#merged.first) {
      const open = this.#ranges.get(cursor);
      if (open === undefined && cursor.offset < cursor.end && this.#isTurnOver(passes, bytesRead)) break;
      if (open !== undefined || cursor.validPlace() !== undefined) {
        const stop = open === undefined ? this.#consumeShared() : this.#consume(cursor, open);
        if (stop === 'refused' || stop === 'costly') return stop;
        if (stop instanceof Promise && !(await this.#finishTake(cursor, stop))) return 'refused';
        if (stop === 'paused') await nextSlice('backlog', this.#subscriber.owner);
      } else if (bytesRead >= PASS_BYTES) break;
      else if (this.#consumer.isHeld?.(cursor.source)) this.#merged.delete(cursor);
      else {
        const way = this.sharing?.enter(cursor, this.#merged.size, this.#changedAtVersion) ?? 'own';
        if (way === 'entered') this.#steps += Math.ceil(cursor.place!.block.bytes / BLOCK_BYTES_PER_STEP);
        else if (way === 'unread') await this.#readShared(cursor);
        else if (this.#seek(cursor)) bytesRead += await this.#read(cursor, passes.hasWaiters);
        else if (cursor.heapIndex >= 0) break;
      }
    }
    return undefined;
  }

  /** The next pass may have to read the open ranges again, so a turn first does work in proportion to their size. */
  #isTurnOver(passes: Semaphore, bytesRead: number): boolean {
    if (this.sharing !== undefined && this.#steps >= PASS_BYTES / STEP_BYTES) return true;
    return passes.hasWaiters && this.#steps >= Math.max(TURN_STEPS, bytesRead / STEP_BYTES / 2);
  }

  async #finishTake(cursor: QueueCursor, taken: Promise<boolean>): Promise<boolean> {
    if (!(await taken)) return false;
    cursor.offset++;
    return true;
  }

  /** Advances the cursor to its next candidate. Returns false if it has ended, or waits for the index. */
  #seek(cursor: QueueCursor): boolean {
    const { source } = cursor;
    cursor.place = undefined;
    while (!source.closed && cursor.offset < cursor.end) {
      const window = this.#windowOf(cursor);
      if (window === undefined) return false;
      if (cursor.offset < source.partition.logStartOffset) this.#skipDeleted(cursor, window);
      this.#skipUnrelated(cursor);
      if (cursor.offset < Math.min(window.to, cursor.end)) return true;
    }
    this.#end(cursor);
    return false;
  }

  #end(cursor: QueueCursor): void {
    assert(this.#cursors.get(cursor.source) === cursor, 'only the current cursor of a partition ends');
    this.#cursors.delete(cursor.source);
    this.#merged.delete(cursor);
    this.#ranges.close(cursor);
    this.#consumer.onEnd?.(cursor);
  }

  /** Returns the window at the cursor's offset, or undefined until `cursor.lookup` has resolved. */
  #windowOf(cursor: QueueCursor): SearchWindow | undefined {
    const { source, offset, end, liveStart, liveCount, isReplay } = cursor;
    if (this.#search?.isCurrent === false) this.#resetSearch();
    // Only the index can tell which of the deleted records were messages.
    const isDeleted = offset < source.partition.logStartOffset;
    if (cursor.window?.covers(offset) && !(isDeleted && cursor.window.isScan)) return cursor.window;
    if (cursor.lookup !== undefined) return undefined;
    this.#search ??= new QueueSearch(this.#options.hub, this.#subscriber);
    const search = this.#search;
    const isLive = offset >= liveStart;
    const isDense = isLive
      ? end - offset <= liveCount * SCANNED_RECORDS_PER_MATCH
      : isReplay && this.#subscriber.subscriptions.has('#');
    // A window ends with the offline records, so that one selection applies to all of it.
    const to = isLive ? end : Math.min(end, liveStart);
    // The dispatcher's count includes the messages that only other devices may read.
    const mayBeSparse = to - offset > NEARBY_OFFSETS && search.isNarrowed(source.partition);
    const scans = isDense && !isDeleted && !mayBeSparse;
    const found = scans ? search.scan(offset, to) : search.find(source, offset, to);
    if (found instanceof Promise) {
      cursor.lookup = found.then((window) => {
        cursor.lookup = undefined;
        if (search === this.#search) cursor.window = window;
      });
      return undefined;
    }
    assert(found.covers(offset) && found.to <= to, 'the index answers within the requested range');
    cursor.window = found;
    return found;
  }

  #skipDeleted(cursor: QueueCursor, window: SearchWindow): void {
    const { source, offset, liveStart } = cursor;
    const to = Math.min(window.to, source.partition.logStartOffset);
    const loss = lossIn(this.#search!, window, cursor, offset, to);
    if (loss === 'unknown' || loss.count > 0) this.#consumer.onDeleted?.(cursor, to, loss);
    if (offset >= liveStart && loss !== 'unknown') cursor.liveCount -= loss.count;
    cursor.offset = to;
  }

  #skipUnrelated(cursor: QueueCursor): void {
    const { window, offset } = cursor;
    if (!window?.covers(offset)) return;
    const selection = this.#selectionIn(window, cursor);
    const next = Math.min(window.next(offset, selection), cursor.nextStop);
    assert(next >= offset, 'the index never moves a cursor back');
    if (next > offset && selection === 'queued')
      this.#consumer.onUnselected?.(cursor, window.count(offset, next, 'all'));
    cursor.offset = next;
  }

  /** Messages that the consumer must count are skipped only if the index knows their number. */
  #selectionIn({ isExact }: SearchWindow, cursor: QueueCursor): CandidateSelection {
    return isExact || this.#consumer.onUnselected === undefined ? this.#consumer.selectionAt(cursor) : 'all';
  }

  /** Opens the range at the cursor's candidate. Returns the number of bytes to charge to the pass. */
  async #read(cursor: QueueCursor, takesTurns: boolean): Promise<number> {
    const { hub, mappings } = this.#options;
    const { source, offset, window } = cursor;
    const { partition } = source;
    const nearby = window!.countStops(offset, offset + NEARBY_OFFSETS, this.#selectionIn(window!, cursor));
    const share = this.#shareOf(takesTurns ? TURN_READ_BYTES : PASS_BYTES / 2);
    const maxBytes = Math.min(share, Math.max(1, nearby) * READ_BYTES_MIN);
    const excerpt =
      nearby <= EXCERPT_CANDIDATES_MAX ? hub.topicIndex.readExcerpt(partition, offset) : undefined;
    const range: ReadResult =
      (excerpt && (await excerpt)) ?? (await readCommitted(partition, offset, maxBytes, mappings));
    let bytes = READ_BYTES_MIN;
    if (range.refused === undefined && range.nextOffset > offset) {
      bytes = Math.max(bytes, range.end - range.start);
      this.#ranges.open(cursor, range, this.#merged.size > 1);
    } else this.#onFailedRead(cursor, range);
    const turn = yieldIfDue('backlog', this.#subscriber.owner);
    if (turn !== undefined) await turn;
    return bytes;
  }

  async #readShared(cursor: QueueCursor): Promise<void> {
    const { source, offset } = cursor;
    const range = await readCommitted(
      source.partition,
      offset,
      this.#shareOf(PASS_BYTES / 2),
      this.#options.mappings,
    );
    await yieldIfDue('backlog', this.#subscriber.owner);
    if (range.refused === undefined && range.nextOffset > offset && cursor.heapIndex >= 0) {
      this.#steps += Math.ceil((range.end - range.start) / BLOCK_BYTES_PER_STEP);
      this.sharing!.addRange(cursor, this.#merged.size, range);
    } else this.#onFailedRead(cursor, range);
  }

  /** One partition's part of the bytes that all may read. */
  #shareOf(bytes: number): number {
    return Math.min(
      this.#options.followBytesMax,
      Math.max(READ_BYTES_MIN, Math.floor(bytes / this.#merged.size)),
    );
  }

  #onFailedRead(cursor: QueueCursor, result: ReadResult): void {
    const { source, offset } = cursor;
    if (result.refused === undefined) result.release?.();
    if (cursor.heapIndex < 0 || source.closed || offset < source.partition.logStartOffset) return;
    // Continue without this partition, so that it does not stall the others.
    this.#merged.delete(cursor);
    this.#consumer.onUnreadable();
  }

  /** Takes one run, or up to {@link RECORDS_PER_CHECK} steps of single messages, from shared blocks. */
  #consumeShared(): 'paused' | 'refused' | undefined {
    if (!mayRun('backlog', this.#subscriber.owner)) return 'paused';
    const merged = this.#merged;
    const runBytes = this.sharing!.sendRun(merged);
    this.#steps += Math.ceil(runBytes / STEP_BYTES);
    if (runBytes > 0) return undefined;
    const nowMs = this.#options.hub.clock.now();
    const stepsMax = this.#steps + RECORDS_PER_CHECK;
    for (let cursor = merged.first; cursor !== undefined && this.#steps < stepsMax; cursor = merged.first) {
      const place = cursor.validPlace();
      if (place === undefined) break;
      this.#isStamped = true;
      const isRefused = !this.#offerBlock(cursor, place, nowMs, stepsMax);
      if (cursor.heapIndex >= 0) this.#reposition(cursor);
      if (isRefused) return 'refused';
    }
    return undefined;
  }

  /** Like `#offerRange`. Returns false if the consumer has refused a message. */
  #offerBlock(cursor: QueueCursor, place: BlockPlace, nowMs: number, stepsMax: number): boolean {
    const { records } = place.selection;
    const sharing = this.sharing!;
    const stampMax = this.#merged.lowestStampExcept(cursor);
    while (place.next < records.length) {
      const record = records[place.next]!;
      cursor.offset = record.offset;
      this.#isStamped = record.stamp > 0;
      if (isPreceded(cursor, record.stamp, stampMax) || this.#steps++ >= stepsMax) return true;
      let result: Offer = 'taken';
      try {
        record.advanceTo(nowMs);
        result = this.#present(cursor, record, record.topic, sharing.deliveryOf(record));
      } catch (error) {
        this.#consumer.onFault(cursor.source, cursor.offset, error);
      }
      if (result === 'refused') return false;
      assert(typeof result === 'string', 'a consumer that shares its reads answers at once');
      sharing.denials = result === 'taken' ? 0 : sharing.denials + 1;
      if (cursor.liveCount > 0) cursor.liveCount--;
      cursor.offset++;
      place.next++;
      // A delivery can close the session or change its subscriptions.
      if (cursor.place !== place || place.block.isEvicted) return true;
    }
    cursor.advanceIn(place, records.length);
    return true;
  }

  /** Offers the range's messages until another partition may have an earlier one, and repositions the cursor. */
  #consume(cursor: QueueCursor, open: OpenRange): Stop | undefined {
    if (this.#search?.isCurrent === false) this.#resetSearch();
    this.#matcher.begin();
    this.#isStamped = true;
    const stop = this.#offerRange(cursor, open, this.#merged.lowestStampExcept(cursor));
    // The consumer may have closed the reader.
    if (cursor.heapIndex < 0) return stop;
    this.#reposition(cursor);
    if (stop !== undefined) return stop;
    if (cursor.offset >= cursor.end) this.#end(cursor);
    else this.#ranges.close(cursor);
    return undefined;
  }

  #reposition(cursor: QueueCursor): void {
    if (!this.#isStamped && cursor.offset >= cursor.horizonOffset) {
      // Records without stamps must not starve the other partitions.
      cursor.stamp = Math.max(cursor.stamp, cursor.horizonStamp);
      cursor.horizonOffset = cursor.end;
      cursor.horizonStamp = this.#options.order.lowestPendingStamp;
    }
    this.#merged.set(cursor);
  }

  #offerRange(cursor: QueueCursor, { range, reader: record }: OpenRange, stampMax: number): Stop | undefined {
    const end = Math.min(cursor.end, range.nextOffset);
    let followsMatch = false;
    try {
      while (cursor.offset < end && record.next(cursor.offset) && record.offset < end) {
        cursor.offset = record.offset;
        if (++this.#offerCount % RECORDS_PER_CHECK === 0 && !mayRun('backlog', this.#subscriber.owner)) {
          record.unread();
          return 'paused';
        }
        this.#steps++;
        // Where partitions alternate, asking first saves matching each record twice.
        const result: Offer =
          followsMatch && isPreceded(cursor, record.stamp, stampMax)
            ? 'preceded'
            : this.#offer(cursor, record, stampMax);
        followsMatch = result === 'taken';
        if (result === 'unrelated') {
          cursor.offset++;
          // One batch can hold the commands of a whole fleet.
          this.#skipUnrelated(cursor);
        } else if (result === 'taken') {
          if (cursor.offset++ >= cursor.liveStart && cursor.liveCount > 0) cursor.liveCount--;
        } else {
          record.unread();
          return result;
        }
      }
    } catch (error) {
      this.#consumer.onFault(cursor.source, cursor.offset, error);
    }
    cursor.offset = Math.max(cursor.offset, end);
    return undefined;
  }

  #offer(cursor: QueueCursor, record: DeliveryReader, stampMax: number): Offer {
    const { source, offset } = cursor;
    try {
      const match = this.#matcher.topicOf(record, source, offset < cursor.offlineEnd);
      const delivery = this.#matcher.deliveryOf(match, source, offset);
      if (delivery === undefined) return 'unrelated';
      if (delivery === 'costly') return delivery;
      const { stamp } = record;
      this.#isStamped = stamp > 0;
      if (isPreceded(cursor, stamp, stampMax)) return 'preceded';
      record.read(match);
      record.message.topicName = match.topic;
      record.isReplay = offset < cursor.replayEnd;
      record.wasOffline = offset < cursor.offlineEnd;
      return this.#present(cursor, record, match.topic, delivery);
    } catch (error) {
      this.#consumer.onFault(source, offset, error);
      return 'taken';
    }
  }

  /** Gives the consumer a matching message and its verdict. */
  #present(cursor: QueueCursor, record: DecodedRecord, topic: string, delivery: Delivery<unknown>): Offer {
    const { source, offset } = cursor;
    const { message } = record;
    const predecessor = this.#predecessor;
    if (
      predecessor?.hasTime({ stamp: record.stamp, timestampMs: message.receivedAtMs }) &&
      predecessor.hasTopic(topic)
    )
      return 'unrelated';
    this.#steps += ((message.payloadEnd - message.payloadStart) / STEP_BYTES) | 0;
    const wait = this.#wait;
    wait.wasOffline = offset < cursor.offlineEnd;
    wait.isDisplaced = offset < cursor.displacedEnd;
    wait.isTooOld =
      this.#oldestMs > 0 && !cursor.isReplay && arrivalMs(this.#options.hub, record) < this.#oldestMs;
    const mayRead = this.#subscriber.mayRead(topic, source.partition.topic, record.stamp);
    if (!mayRead && isForOthers(this.#subscriber, topic, source.partition.topic)) return 'unrelated';
    const verdict = verdictOf(this.#subscriber, delivery, message, mayRead, wait);
    const taken = verdict === 'own' || this.#consumer.take(cursor, record, delivery, verdict);
    return taken === true ? 'taken' : taken || 'refused';
  }
}

/** Also makes the stamp of the cursor's record, if it has one, the cursor's lower bound. */
function isPreceded(cursor: QueueCursor, stamp: number, stampMax: number): boolean {
  if (stamp > 0) cursor.stamp = stamp;
  return stamp > stampMax;
}
