// Delivery to a lagging session. It reads the session's queue as fast as the client accepts messages, and rejoins live
// delivery at the dispatchers' positions.
import { assert } from '../../../../storage/base/assert.ts';
import type { Semaphore } from '../../../../storage/base/semaphore.ts';
import type { Scope, Scopes } from '../../../mapping/scopes.ts';
import type { CandidateSelection, Partition, Timer } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import { type Delivery, hasFewFilters } from '../../sessions/subscriptions/deliveries.ts';
import {
  type HandOverCause,
  type Lag,
  type LogSource,
  type Remainder,
  sessionCursor,
} from '../../sessions/subscriptions/log-source.ts';
import { NO_REMAINDERS } from '../../sessions/subscriptions/remainder.ts';
import type { DecodedRecord } from '../backlog/decoded-record.ts';
import { QueueCursor } from '../backlog/queue-cursor.ts';
import { type QueueConsumer, QueueReader } from '../backlog/queue-reader.ts';
import type { QueuesOptions } from '../backlog/queues.ts';
import type { Verdict } from '../backlog/rule.ts';
import type { SharedBlocks } from '../backlog/shared-blocks.ts';
import { type RunGate, SharedReading } from '../backlog/shared-reading.ts';
import type { PublishOrder } from '../order/publish-order.ts';
import type { OrderWait } from '../order/wait-queue.ts';
import type { Audiences } from './audiences.ts';
import { BacklogSender, type BacklogSenderOptions } from './backlog-sender.ts';
import { ClientPace } from './client-pace.ts';
import type { StreamPoint } from './stream-point.ts';

const RETRY_MS = 1000;
/** Minimum interval between two checks of a session's count limit. */
const LIMIT_INTERVAL_MS = 1000;

export type CatchUpOptions = BacklogSenderOptions &
  QueuesOptions & {
    readonly order: PublishOrder;
    readonly scopes: Scopes;
    readonly audiences: Audiences;
    readonly lagging: Set<Session>;
    /** The sessions with remainders. */
    readonly draining: Set<Session>;
    /** Called when a session has left `draining`. */
    onSettled(): void;
    readonly sharedBlocks: SharedBlocks;
    readonly passes: Semaphore;
    /** For the recipients of bursts, so that other backlogs do not queue behind them. */
    readonly burstPasses: Semaphore;
  };

/** README.md describes the states. */
type State = 'live' | 'set-aside' | 'sending' | 'blocked' | 'ordering' | 'paused' | 'stopped' | 'closed';

const NEXT_STATES: Record<State, readonly State[]> = {
  live: ['set-aside', 'blocked', 'paused', 'stopped', 'closed'],
  'set-aside': ['live', 'blocked', 'paused', 'stopped', 'closed'],
  sending: ['live', 'set-aside', 'blocked', 'ordering', 'paused', 'stopped', 'closed'],
  blocked: ['live', 'set-aside', 'sending', 'paused', 'stopped', 'closed'],
  ordering: ['live', 'set-aside', 'blocked', 'paused', 'stopped', 'closed'],
  paused: ['blocked', 'stopped', 'closed'],
  stopped: ['closed'],
  closed: [],
};

const SENT_WAITS_MAX = 4;

export class CatchUp implements Lag, QueueConsumer, RunGate {
  scope: Scope | undefined;
  readonly #session: Session;
  readonly #options: CatchUpOptions;
  #state: State = 'live';
  /** These three exist only while the session lags. */
  #reader: QueueReader | undefined;
  #sender: BacklogSender | undefined;
  #pace: ClientPace | undefined;
  /** Restored cursors that were ahead of their dispatchers. The session is live there, but must not store a lower one. */
  #aheadOffsets: Map<LogSource, number> | undefined;
  /** The partitions whose in-flight messages are postponed. */
  #held: ReadonlySet<Partition> | undefined;
  /** The loop of passes. Its last pass can outlast the state `sending`. */
  #passLoop: Promise<void> | undefined;
  /** Set in the state `ordering`. */
  #orderWait: OrderWait | undefined;
  #limitDueAtMs = 0;
  #retryTimer: Timer | undefined;
  /** The latest waits of {@link awaitSent} and {@link awaitPoint}. */
  #sentWaits: { isPending(): boolean; end(): void }[] | undefined;

  constructor(session: Session, options: CatchUpOptions) {
    this.#session = session;
    this.#options = options;
  }

  #enter(state: State): void {
    if (state === this.#state) return;
    assert(NEXT_STATES[this.#state].includes(state), 'a lagging session makes only the listed transitions');
    assert(state !== 'live' || this.#reader === undefined, 'a live session has no cursors');
    this.#state = state;
    this.#pace?.setBlocked(state === 'blocked');
    this.#options.order.cancel(this.#orderWait);
    this.#orderWait = undefined;
  }

  #isSuspended(): boolean {
    return this.#state === 'paused' || this.#hasEnded();
  }

  #hasEnded(): boolean {
    return this.#state === 'stopped' || this.#state === 'closed';
  }

  get isHandedOver(): boolean {
    if (this.#pace?.handOver === undefined) return false;
    this.#pace.check(this.#options.settings.queueAgeMaxMs, this.#options.qos0LagMaxMs());
    return this.#pace.handOver !== undefined;
  }

  isLagging(source: LogSource): boolean {
    return this.#reader?.cursors.has(source) === true;
  }

  owedOfBurst(source: LogSource, usesWindow: boolean): number {
    if (this.#state !== 'sending' || this.#pace?.handOver !== 'burst') return 0;
    const count = this.#reader?.cursors.get(source)?.liveCount ?? 0;
    return usesWindow ? Math.min(count, this.#session.freeWindow) : count;
  }

  offsetOf(source: LogSource): number | undefined {
    const offset = this.#reader?.cursors.get(source)?.offset;
    if (offset !== undefined || this.#aheadOffsets === undefined) return offset;
    const aheadOffset = this.#aheadOffsets.get(source) ?? 0;
    return aheadOffset > source.position ? aheadOffset : undefined;
  }

  divergentSources(): Iterable<LogSource> {
    for (const [source, offset] of this.#aheadOffsets ?? [])
      if (source.closed || offset <= source.position) this.#aheadOffsets?.delete(source);
    return [...(this.#reader?.cursors.keys() ?? []), ...(this.#aheadOffsets?.keys() ?? [])];
  }

  pause(): void {
    if (!this.#hasEnded()) this.#enter('paused');
  }

  defers(source: LogSource, offset: number, stamp: number): boolean {
    if (this.#state === 'live') return false;
    const cursor = this.#reader?.cursors.get(source);
    if (cursor !== undefined) cursor.noteMatch(offset);
    else if (this.#isSuspended() || this.#reader?.hasWork) this.begin(source, offset);
    else if (this.isHeld(source)) {
      this.begin(source, offset);
      // The other partitions wait until a pass has set this cursor aside.
      this.resume();
    } else return false;
    if (this.#orderWait !== undefined && stamp < this.#orderWait.stamp)
      this.#options.order.cancel(this.#orderWait);
    return true;
  }

  handOver(source: LogSource, offset: number, stamp: number, cause: HandOverCause): void {
    const wasLagging = this.defers(source, offset, stamp);
    if (!wasLagging) this.begin(source, offset);
    this.#pace?.noteHandOver(cause);
    if (!wasLagging) this.resume();
  }

  shareReads(): void {
    if (this.#reader === undefined || this.#reader.sharing !== undefined) return;
    const { sharedBlocks, hub } = this.#options;
    this.#reader.sharing = new SharedReading(this.#session, sharedBlocks, hub.access, this);
  }

  extend(source: LogSource, lastOffset: number, count: number): void {
    if (this.#state === 'closed') return;
    const cursor = this.#reader?.cursors.get(source);
    assert(cursor !== undefined, 'a cursor does not end before it has all matches of a burst');
    cursor.noteMatches(lastOffset, count);
  }

  begin(source: LogSource, offset: number): void {
    if (this.#state === 'closed') return;
    assert(!this.isLagging(source), 'a live message never overtakes the backlog of its partition');
    const cursor = this.#createCursor(source, offset);
    cursor.noteMatch(offset);
    this.#openReader().add(cursor);
  }

  rewind(source: LogSource, offset: number): void {
    if (this.#state === 'closed') return;
    const cursor = this.#createCursor(source, offset);
    cursor.isReplay = true;
    cursor.replayEnd = this.queueStart(source);
    this.#aheadOffsets?.delete(source);
    this.#openReader().add(cursor);
  }

  restoreCursor(source: LogSource, offset: number): boolean {
    assert(
      this.#isSuspended() && !this.isLagging(source),
      'a cursor is restored once, before delivery starts',
    );
    const hasBacklog = this.#openReader().addUnlessEmpty(this.#createOfflineCursor(source, offset));
    if (hasBacklog) this.#pace!.markSlow();
    return hasBacklog;
  }

  moveCursor(source: LogSource, offset: number): void {
    if (!this.#hasEnded()) this.#enter('stopped');
    this.#openReader().add(this.#createOfflineCursor(source, offset));
  }

  #createOfflineCursor(source: LogSource, offset: number): QueueCursor {
    const cursor = this.#createCursor(source, offset);
    cursor.offlineEnd = source.position;
    // Only a record's stamp tells whether a bridge may have forwarded it before a crash.
    if (this.#session.forwarder?.interruptedStamp !== undefined) cursor.stops = 'all';
    if (offset > source.position) {
      this.#aheadOffsets ??= new Map();
      this.#aheadOffsets.set(source, offset);
    }
    return cursor;
  }

  #createCursor(source: LogSource, offset: number): QueueCursor {
    return new QueueCursor(source, offset, this.#options.hub.clock.now());
  }

  #openReader(): QueueReader {
    if (this.#reader === undefined) {
      this.#pace = new ClientPace(this.#options.hub.clock);
      this.#sender = new BacklogSender(this.#session, this.#options, this.#pace);
      this.#reader = new QueueReader(this.#session, this, this.#options);
      if (this.#state !== 'closed') this.#options.lagging.add(this.#session);
    }
    if (this.#state === 'live' || this.#state === 'set-aside') this.#enter('blocked');
    return this.#reader;
  }

  #closeReader(): void {
    this.#options.lagging.delete(this.#session);
    this.#reader?.close();
    this.#sender?.logLimited();
    this.#reader = this.#sender = this.#pace = undefined;
  }

  queueCursors(): QueueCursor[] {
    return [...(this.#reader?.cursors.values() ?? [])].filter(({ isReplay }) => !isReplay);
  }

  queueStart(source: LogSource): number {
    return Math.max(sessionCursor(this.#session, source), this.#reader?.cursors.get(source)?.replayEnd ?? 0);
  }

  drain(remainder: Remainder): void {
    this.#session.remainders = [...this.#unfinishedRemainders(), remainder];
    this.#options.draining.add(this.#session);
  }

  #unfinishedRemainders(): Remainder[] {
    return this.#session.remainders.filter(({ ranges }) =>
      [...ranges].some(([source, { to }]) => !source.closed && this.queueStart(source) < to),
    );
  }

  awaitSent(): Promise<void> | undefined {
    return this.#waitWhile(() => this.#waitsForHub());
  }

  awaitPoint(point: Pick<StreamPoint, 'isReached'>): Promise<void> | undefined {
    return this.#waitWhile(() => !this.#waitsForClient() && !point.isReached(this.scope));
  }

  #waitWhile(isPending: () => boolean): Promise<void> | undefined {
    if (!isPending()) return undefined;
    return new Promise((end) => {
      // A PINGRESP can wait beside one deferred packet. Each has a deadline, so older waits have been abandoned.
      this.#sentWaits = [...(this.#sentWaits ?? []).slice(1 - SENT_WAITS_MAX), { isPending, end }];
    });
  }

  /** Whether delivery continues only after the client has acknowledged, read or subscribed. */
  #waitsForClient(): boolean {
    const { canResend, hasCapacity, retained, commands } = this.#session;
    if (this.#state === 'paused') return !canResend;
    return !hasCapacity || (this.#state === 'blocked' && !retained?.blocksStream && !commands?.isSending);
  }

  #waitsForHub(): boolean {
    const { closed, hasCapacity, retained } = this.#session;
    return !closed && hasCapacity && (retained?.isSending === true || this.queueCursors().length > 0);
  }

  checkWaits(): void {
    this.#session.retained?.checkProgress();
    if (this.#sentWaits === undefined) return;
    const pending = [];
    for (const wait of this.#sentWaits)
      if (wait.isPending()) pending.push(wait);
      else wait.end();
    this.#sentWaits = pending.length > 0 ? pending : undefined;
  }

  checkProgress(): void {
    this.checkWaits();
    const session = this.#session;
    if (session.remainders.length === 0) return;
    const unfinished = this.#unfinishedRemainders();
    if (unfinished.length === session.remainders.length) return;
    session.remainders = unfinished;
    this.subscriptionsChanged();
    if (unfinished.length > 0) return;
    this.#options.draining.delete(session);
    this.#options.onSettled();
  }

  subscriptionsChanged(addedFilters?: Iterable<string>): void {
    const { scopes, order } = this.#options;
    const { subscriptions, remainders } = this.#session;
    this.#reader?.subscriptionsChanged();
    order.cancel(this.#orderWait);
    if (subscriptions.size + remainders.length === 0 || this.#state === 'closed') this.#setScope(undefined);
    // A session with many filters keeps a scope that is too wide, or removing them one by one would be quadratic.
    else if (this.scope === undefined || (remainders.length === 0 && hasFewFilters(this.#session)))
      this.#setScope(scopes.of(subscriptions.keys()));
    else if (addedFilters !== undefined) this.#setScope(scopes.with(this.scope, addedFilters));
  }

  #setScope(scope: Scope | undefined): void {
    this.#options.audiences.move(this.scope, scope);
    this.scope = scope;
  }

  start(held?: ReadonlySet<Partition>): void {
    if (this.#hasEnded()) return;
    if (this.#held !== undefined && this.#held.size !== held?.size) this.#reader?.retryUnreadable();
    this.#held = held;
    if (this.#state === 'paused') this.#enter('blocked');
    // Cursors without a backlog should neither defer live messages nor wait for a pass.
    this.#reader?.seekAll();
    this.#goLiveIfDone();
    this.resume();
  }

  get isResending(): boolean {
    return this.#state === 'paused';
  }

  get hasPostponedResends(): boolean {
    return this.#held !== undefined;
  }

  isSetAside(source: LogSource): boolean {
    return (this.#reader?.cursors.get(source)?.heapIndex ?? 0) < 0;
  }

  resume(): void {
    if (!this.#reader?.hasWork) {
      this.checkProgress();
      return;
    }
    if (this.#isSuspended() || this.#state === 'sending') return;
    this.#enter('blocked');
    const { retained, commands, remainders } = this.#session;
    // A device's queue need not be read while nothing in it can be sent.
    if (retained?.blocksStream || (commands?.awaitsSubscription && remainders.length === 0)) return;
    this.#enter('sending');
    this.#passLoop ??= this.#runPasses();
  }

  close(): void {
    this.#enter('closed');
    this.#setScope(undefined);
    this.#session.remainders = NO_REMAINDERS;
    for (const wait of this.#sentWaits ?? []) wait.end();
    this.#retryTimer?.cancel();
    this.#closeReader();
  }

  /** Never rejects. */
  async #runPasses(): Promise<void> {
    try {
      do {
        await this.#pass();
        this.checkProgress();
      } while (this.#state === 'sending' && this.#reader?.hasWork);
    } catch (error) {
      this.#options.hub.log.error('mqtt-queue-not-read', { clientId: this.#session.clientId, error });
      this.onUnreadable();
    }
    this.#passLoop = undefined;
    if (this.#state === 'sending') this.#enter(this.#reader?.hasWork ? 'blocked' : 'set-aside');
    this.#sender?.logLimited();
  }

  async #pass(): Promise<void> {
    const { hub, passes, burstPasses, queues } = this.#options;
    const session = this.#session;
    if (queues.limitsOf(session).queueCountMax > 0 && hub.clock.monotonic() >= this.#limitDueAtMs) {
      await queues.markDisplaced(queues.ofSession(session), () => session.holdsDenied());
      this.#limitDueAtMs = hub.clock.monotonic() + LIMIT_INTERVAL_MS;
    }
    await this.#reader?.pass(this.#pace?.handOver === 'burst' ? burstPasses : passes);
  }

  #goLiveIfDone(): void {
    if (this.#isSuspended() || this.#reader?.cursors.size) return;
    this.#closeReader();
    this.#enter(this.#held === undefined ? 'live' : 'set-aside');
  }

  #waitForOrder(scope: Scope, stamp: number): void {
    this.#enter('ordering');
    const wait = this.#options.order.wait(scope, stamp);
    this.#orderWait = wait;
    void wait.ended.then(() => {
      if (wait === this.#orderWait) this.resume();
    });
  }

  // The reader calls the rest.

  get ageMaxMs(): number {
    return this.#options.queues.limitsOf(this.#session).queueAgeMaxMs;
  }

  get admitsRuns(): boolean {
    return this.#state === 'sending' && this.#pace?.handOver !== undefined;
  }

  mustWait(stamp: number): boolean {
    return this.scope !== undefined && stamp > 0 && this.#options.order.hasPendingBefore(this.scope, stamp);
  }

  take(cursor: QueueCursor, record: DecodedRecord, delivery: Delivery<unknown>, verdict: Verdict): boolean {
    if (this.#state !== 'sending') return false;
    const { stamp } = record;
    if (this.mustWait(stamp)) {
      this.#waitForOrder(this.scope!, stamp);
      return false;
    }
    if (this.#sender!.send(cursor, record, delivery as Delivery<Session>, verdict)) return true;
    if (!this.#isSuspended()) this.#enter('blocked');
    return false;
  }

  isHeld({ partition }: LogSource): boolean {
    return this.#held?.has(partition) === true;
  }

  selectionAt(cursor: QueueCursor): CandidateSelection {
    return this.#sender?.selectionAt(cursor) ?? 'all';
  }

  onUnselected(...skipped: Parameters<BacklogSender['onUnselected']>): void {
    this.#sender?.onUnselected(...skipped);
  }

  onDeleted(...deleted: Parameters<BacklogSender['onDeleted']>): void {
    this.#sender?.onDeleted(...deleted);
  }

  onFault(...fault: Parameters<BacklogSender['onFault']>): void {
    this.#sender?.onFault(...fault);
  }

  onEnd(cursor: QueueCursor): void {
    const { source } = cursor;
    this.#sender?.noteOnTime(cursor);
    for (const { starts } of this.#session.subscriptions.values()) {
      const start = starts.get(source);
      if (start !== undefined && start <= source.position) starts.delete(source);
    }
    this.#goLiveIfDone();
  }

  onUnreadable(): void {
    if (this.#state === 'closed') return;
    this.#retryTimer ??= this.#options.hub.clock.setTimer(RETRY_MS, () => {
      this.#retryTimer = undefined;
      this.#reader?.retryUnreadable();
      this.resume();
    });
  }
}
