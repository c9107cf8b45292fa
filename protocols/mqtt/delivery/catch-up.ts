// Delivery to a lagging session. It merges the lagging partitions by order stamp, as fast as the client accepts
// messages, and rejoins live delivery at the dispatchers' positions. It works in passes, which end when the client is
// blocked, so a stalled client soon holds only offsets and does not delay other clients.
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { LazyMap } from '../../../storage/base/lazy-map.ts';
import type { Mappings } from '../../mapping/mappings.ts';
import type { Timer } from '../../port/index.ts';
import type { BacklogIndex, BacklogQuery, MessageSelection } from '../backlog/backlog-index.ts';
import { StampHeap } from '../order/stamp-heap.ts';
import type { Session } from '../session/session.ts';
import type { Lag, LogSource } from '../subscriptions/log-source.ts';
import type { BacklogSenderOptions } from './backlog-sender.ts';
import { BacklogSender, LagCursor } from './backlog-sender.ts';
import { readCommitted } from './log-reads.ts';
import type { KeptRangesBudget } from './open-ranges.ts';
import { OpenRanges } from './open-ranges.ts';
import type { Passes } from './passes.ts';
import type { ReaderPool } from './reader-pool.ts';

/** A pass ends after reading this much. */
const PASS_BYTES = 4 * 1024 * 1024;
const READ_BYTES_MIN = 2048;
const RETRY_MS = 1000;
/** The work of one read, in the steps of limits/work-turns.ts. */
const STEPS_PER_READ = 100;
const BYTES_PER_STEP = 32;

/** Limits a session's backlog; see persistence/queue-limits.ts. */
export interface LagLimits {
  /** Whether the session's backlog should be checked again. */
  isDue(session: Session): boolean;
  /** Skips messages over the limit. Rejects if the log cannot be read. */
  apply(session: Session): Promise<void>;
}

export interface CatchUpOptions extends BacklogSenderOptions {
  readonly readers: ReaderPool;
  readonly passes: Passes;
  readonly keptRanges: KeptRangesBudget;
  readonly backlog: BacklogIndex;
  readonly mappings: Mappings;
  readonly followBytesMax: number;
}

export class CatchUp implements Lag {
  readonly #session: Session;
  readonly #options: CatchUpOptions;
  readonly #limits: LagLimits | undefined;
  readonly #sender: BacklogSender;
  readonly #cursors = new LazyMap<LogSource, LagCursor>();
  /** No cursors and no pause. In a large fan-out, asking the map would cost CPU cache misses for each delivery. */
  #isLive = true;
  /** The cursors being merged: all except those of unreadable partitions, which wait for `#retryTimer`. */
  readonly #merged = new StampHeap<LagCursor>();
  /** Restored cursors that were ahead of their dispatchers. The session is live there, but must not store a lower one. */
  #aheadOffsets: Map<LogSource, number> | undefined;
  #query: BacklogQuery | undefined;
  /** Exists from the first pass until the session has caught up. */
  #openRanges: OpenRanges | undefined;
  /** True while in-flight messages are being resent. */
  #isPaused = false;
  #isRunning = false;
  /** Whether another pass should follow the current one. */
  #isPassDue = false;
  #retryTimer: Timer | undefined;
  #onQueueSent: (() => void) | undefined;
  #closed = false;

  constructor(session: Session, options: CatchUpOptions, limits?: LagLimits) {
    this.#session = session;
    this.#options = options;
    this.#limits = limits;
    this.#sender = new BacklogSender(session, options, this);
  }

  isLagging(source: LogSource): boolean {
    return this.#cursors.has(source);
  }

  offsetOf(source: LogSource): number | undefined {
    const offset = this.#cursors.get(source)?.offset;
    if (offset !== undefined || this.#aheadOffsets === undefined) return offset;
    const aheadOffset = this.#aheadOffsets.get(source) ?? 0;
    return aheadOffset > source.position ? aheadOffset : undefined;
  }

  divergentSources(): Iterable<LogSource> {
    for (const [source, offset] of this.#aheadOffsets ?? [])
      if (source.closed || offset <= source.position) this.#aheadOffsets?.delete(source);
    return [...this.#cursors.keys(), ...(this.#aheadOffsets?.keys() ?? [])];
  }

  pause(): void {
    this.#isPaused = true;
    this.#isLive = false;
  }

  defers(source: LogSource, offset: number): boolean {
    if (this.#isLive) return false;
    if (this.#cursors.has(source)) return true;
    if (this.#merged.size === 0 && !this.#isPaused) return false;
    this.begin(source, offset);
    return true;
  }

  begin(source: LogSource, offset: number): void {
    if (!this.#closed) this.#setCursor(source, offset);
  }

  rewind(source: LogSource, offset: number): void {
    this.#aheadOffsets?.delete(source);
    if (!this.#closed) this.#setCursor(source, offset).isReplay = true;
  }

  restoreCursor(source: LogSource, offset: number): void {
    this.#isPaused = true;
    this.#setCursor(source, offset).offlineEnd = source.position;
    if (offset <= source.position) return;
    this.#aheadOffsets ??= new Map();
    this.#aheadOffsets.set(source, offset);
  }

  /** Replaces any previous cursor, so that a read in flight for it is ignored. */
  #setCursor(source: LogSource, offset: number): LagCursor {
    const previous = this.#cursors.get(source);
    if (previous !== undefined) this.#merged.delete(previous);
    const cursor = new LagCursor(source, offset, this.#options.hub.clock.now());
    this.#cursors.set(source, cursor);
    this.#isLive = false;
    this.#merged.set(cursor);
    return cursor;
  }

  laggingPartitions(): [LogSource, number][] {
    return [...this.#cursors.values()]
      .filter(({ isReplay }) => !isReplay)
      .map(({ source, offset }) => [source, offset]);
  }

  skipTo(source: LogSource, offset: number): boolean {
    const cursor = this.#cursors.get(source);
    // The partition may have gone live or been rewound since the limit was computed.
    if (cursor === undefined || cursor.isReplay || offset <= cursor.offset) return false;
    this.#countLost(cursor, Math.min(offset, source.partition.logStartOffset));
    cursor.offset = offset;
    this.#session.noteSkipped(source);
    return true;
  }

  nextCandidate(source: LogSource, offset: number): number {
    const offlineEnd = this.#cursors.get(source)?.offlineEnd ?? 0;
    const query = this.#backlogQuery();
    const queued =
      offset < offlineEnd ? query.next(source.partition, offset, this.#queuedSelection()) : offset;
    if (queued < offlineEnd) return queued;
    return Math.min(source.position, query.next(source.partition, Math.max(offset, offlineEnd), 'all'));
  }

  subscriptionsChanged(): void {
    this.#query = undefined;
  }

  #queuedSelection(): MessageSelection {
    return this.#session.qosMin > 0 ? 'all' : 'queued';
  }

  #backlogQuery(): BacklogQuery {
    this.#query ??= this.#options.backlog.query(this.#session.subscriptions.values());
    return this.#query;
  }

  start(): void {
    this.#isPaused = false;
    this.#isLive = this.#cursors.size === 0;
    // Drop the cursors without a backlog at once, so that they neither defer live messages nor wait for a pass.
    if (!this.#isRunning) for (const cursor of this.#cursors.values()) this.#seek(cursor);
    this.resume();
  }

  sendQueueFirst(): Promise<void> | undefined {
    if (![...this.#cursors.values()].some(({ offset, offlineEnd }) => offset < offlineEnd)) return undefined;
    return new Promise((resolve) => {
      this.#onQueueSent = resolve;
      this.#sender.isQueueFirst = true;
      this.resume();
    });
  }

  #yieldToRetained(): void {
    this.#sender.isQueueFirst = false;
    this.#onQueueSent?.();
    this.#onQueueSent = undefined;
  }

  readonly resume = (): void => {
    if (this.#isLive && this.#onQueueSent === undefined) return;
    if (this.#merged.size === 0) this.#yieldToRetained();
    if (this.#isPaused || this.#merged.size === 0) return;
    if (this.#session.retained?.isSending && !this.#sender.isQueueFirst) return;
    this.#isPassDue = true;
    if (!this.#isRunning) void this.#run();
  };

  close(): void {
    this.#closed = true;
    this.#yieldToRetained();
    this.#retryTimer?.cancel();
    for (const cursor of this.#cursors.values()) this.#merged.delete(cursor);
    this.#cursors.clear();
    this.#isLive = true;
    if (!this.#isRunning) this.#openRanges?.closeAll();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#isPassDue && this.#merged.size > 0) {
      if (this.#limits?.isDue(this.#session))
        await this.#limits.apply(this.#session).catch((error: unknown) => this.#logReadError(error));
      await this.#pass();
      // Waits outside the pass, which another session can use meanwhile.
      if (this.#sender.needsTurn) await this.#sender.waitForTurn();
    }
    if (this.#merged.size === 0) {
      this.#openRanges?.closeAll();
      this.#openRanges = undefined;
      this.#yieldToRetained();
    }
    this.#isRunning = false;
  }

  /** Sends until the session has caught up, has to wait, or has read {@link PASS_BYTES}. Never rejects. */
  async #pass(): Promise<void> {
    const { passes, readers, keptRanges, hub } = this.#options;
    this.#openRanges ??= new OpenRanges(readers, keptRanges, hub.clock);
    const openRanges = this.#openRanges;
    openRanges.beginPass();
    await passes.acquire(this.#session.owner);
    try {
      await this.#merge(openRanges);
    } catch (error) {
      this.#isPassDue = false;
      this.#logReadError(error);
      this.#retryLater();
    } finally {
      openRanges.endPass();
      passes.release();
    }
  }

  async #merge(openRanges: OpenRanges): Promise<void> {
    let bytesRead = 0;
    let yieldAtBytes = PASS_BYTES / 4;
    for (let cursor = this.#merged.first; cursor !== undefined; cursor = this.#merged.first) {
      if (openRanges.get(cursor) === undefined) {
        if (bytesRead >= yieldAtBytes) {
          await nextTurn();
          if (bytesRead >= PASS_BYTES) return;
          yieldAtBytes = bytesRead + PASS_BYTES / 4;
          continue;
        }
        const bytes = await this.#read(cursor, openRanges);
        bytesRead += bytes;
        const { owner, subscriptions } = this.#session;
        const turn = this.#options.turns.take(
          owner,
          STEPS_PER_READ + 4 * subscriptions.size + bytes / BYTES_PER_STEP,
        );
        if (turn !== undefined) await turn;
      }
      if (this.#send(cursor, openRanges)) continue;
      this.#isPassDue = this.#sender.needsTurn;
      return;
    }
  }

  /** Opens the cursor's next range, if it has one. Returns the number of bytes to charge to the pass. */
  async #read(cursor: LagCursor, openRanges: OpenRanges): Promise<number> {
    const { mappings, followBytesMax } = this.#options;
    if (!this.#seek(cursor)) return 0;
    const { source, offset } = cursor;
    const { partition } = source;
    // Size the read by the number of messages nearby, so that an isolated one costs a single batch.
    const nearby = this.#backlogQuery().count(partition, offset, offset + 256, 'all');
    const share = Math.max(READ_BYTES_MIN, Math.floor(PASS_BYTES / 2 / this.#merged.size));
    const maxBytes = Math.min(followBytesMax, share, Math.max(1, nearby) * READ_BYTES_MIN);
    const range = await readCommitted(partition, offset, maxBytes, mappings);
    if (range.refused === undefined && range.nextOffset > offset) {
      openRanges.open(cursor, range, this.#merged.size > 1);
      return Math.max(READ_BYTES_MIN, range.end - range.start);
    }
    if (range.refused === undefined) range.release?.();
    if (cursor.heapIndex >= 0 && !source.closed && offset >= partition.logStartOffset) {
      // Continue without this partition, so that it does not stall the others.
      this.#merged.delete(cursor);
      this.#retryLater();
    }
    return READ_BYTES_MIN;
  }

  /** Sends from the cursor's open range. Returns false if delivery has to wait for {@link resume}. */
  #send(cursor: LagCursor, openRanges: OpenRanges): boolean {
    const { order } = this.#options;
    const open = openRanges.get(cursor);
    if (open === undefined || cursor.heapIndex < 0) return true;
    const stampMax = this.#merged.lowestStampExcept(cursor);
    const result = this.#sender.send(cursor, open, stampMax);
    if (this.#closed) return false;
    if (result === 'done' || result === 'blocked') this.#raiseStamp(cursor);
    this.#merged.set(cursor);
    if (result === 'costly') return false;
    if (result === 'blocked') {
      if (cursor.offset >= cursor.offlineEnd) this.#yieldToRetained();
      return false;
    }
    if (result === 'done') {
      openRanges.close(cursor);
      if (cursor.offset >= cursor.source.position) this.#goLive(cursor);
    } else if (cursor.stamp <= stampMax) {
      // The earlier message has not been dispatched yet.
      order.onceProgressed(this.resume);
      return false;
    }
    return true;
  }

  /** Raises a cursor's stamp where that is safe, so that a flood of unstamped records cannot starve other partitions. */
  #raiseStamp(cursor: LagCursor): void {
    const { order } = this.#options;
    if (cursor.offset >= cursor.horizonOffset) {
      cursor.stamp = Math.max(cursor.stamp, cursor.horizonStamp);
      cursor.horizonOffset = cursor.source.position;
      cursor.horizonStamp = order.lowestPendingStamp;
    }
  }

  /** Advances the cursor past deleted and unrelated records. Returns false if the partition has gone live. */
  #seek(cursor: LagCursor): boolean {
    const { source } = cursor;
    if (!source.closed && cursor.offset < source.position) {
      if (cursor.offset < source.partition.logStartOffset) this.#skipDeleted(cursor);
      this.skipUnrelated(cursor);
      if (cursor.offset < source.position) return true;
    }
    this.#goLive(cursor);
    return false;
  }

  skipUnrelated(cursor: LagCursor): void {
    const { source, offset, offlineEnd } = cursor;
    cursor.offset = this.nextCandidate(source, offset);
    const droppedCount = this.#backlogQuery().countIndexed(
      source.partition,
      offset,
      Math.min(cursor.offset, offlineEnd),
    );
    this.#options.counters.droppedOffline += droppedCount;
    this.#session.forwarder?.onDropped('offline', droppedCount);
  }

  #goLive(cursor: LagCursor): void {
    const { source } = cursor;
    this.#cursors.delete(source);
    this.#isLive = this.#cursors.size === 0;
    this.#merged.delete(cursor);
    this.#sender.noteOnTime(cursor);
    if (this.#cursors.size === 0) this.#query = undefined;
    for (const subscription of this.#session.subscriptions.values()) {
      const start = subscription.starts.get(source);
      if (start !== undefined && start <= source.position) subscription.starts.delete(source);
    }
  }

  #skipDeleted(cursor: LagCursor): void {
    const session = this.#session;
    const { clientId } = session;
    const { topic, partition, logStartOffset: toOffset } = cursor.source.partition;
    const fromOffset = cursor.offset;
    this.#options.counters.droppedRetention += toOffset - fromOffset;
    session.perClient.skippedOffsets += toOffset - fromOffset;
    session.dropped += toOffset - fromOffset;
    this.#options.hub.log.warn('mqtt-client-overtaken', { clientId, topic, partition, fromOffset, toOffset });
    this.#countLost(cursor, toOffset);
    cursor.offset = toOffset;
    session.noteSkipped(cursor.source);
  }

  #countLost({ source, offset }: LagCursor, toOffset: number): void {
    const count = this.#backlogQuery().count(source.partition, offset, toOffset, this.#queuedSelection());
    this.#session.lostToRetention += count;
    this.#session.forwarder?.onDropped('retention', count);
  }

  #retryLater(): void {
    this.#retryTimer ??= this.#options.hub.clock.setTimer(RETRY_MS, () => {
      this.#retryTimer = undefined;
      for (const cursor of this.#cursors.values()) if (cursor.heapIndex < 0) this.#merged.set(cursor);
      this.resume();
    });
  }

  #logReadError(error: unknown): void {
    this.#options.hub.log.error('mqtt-queue-not-read', { clientId: this.#session.clientId, error });
  }
}
