// Persists a connected session. It tracks state changes and holds back packets, in order, until the state they depend
// on is on disk. Changes are batched, with one write in flight at a time.
import { assert } from '../../../../storage/base/assert.ts';
import { NO_ENTRIES, NO_ITEMS, sharedIfEmpty } from '../../../../storage/base/empty.ts';
import type { AppendRejected, Hub, Partition } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { SentPosition, SessionPersistence } from '../../sessions/live/session-persistence.ts';
import { type ReceivedState, writePauseMs } from '../../sessions/persistence/received-state.ts';
import type { SessionChanges, StoredRecords } from '../../sessions/persistence/session-store.ts';
import { storableRemainders, toEndedSubscriptions } from '../../sessions/persistence/stored-remainders.ts';
import { SubscriptionChunks } from '../../sessions/persistence/subscription-chunks.ts';
import type { CursorChange, CursorChanges } from '../../sessions/state-records/cursor-changes.ts';
import {
  OVERTAKEN,
  type StoredDelivery,
  type StoredInFlight,
  unacknowledgedCommands,
} from '../../sessions/state-records/delivery-record.ts';
import {
  changedOwedChunks,
  isEmptyHeldRecord,
  type QueueNotes,
} from '../../sessions/state-records/held-record.ts';
import {
  byTopicPartition,
  type LogPosition,
  mergePositions,
} from '../../sessions/state-records/log-positions.ts';
import type { StoredSession, StoredWill } from '../../sessions/state-records/session-records.ts';
import type { StoredSubscription } from '../../sessions/state-records/subscription-record.ts';
import {
  type LogSource,
  type Origin,
  type Remainder,
  sessionCursor,
} from '../../sessions/subscriptions/log-source.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';

/** The parts that all sessions share. */
interface SessionHost {
  readonly hub: Hub;
  readonly dispatchers: Dispatchers;
}

export interface SessionStorage {
  /** See connected-sessions.ts. */
  readonly connectedSessions: Record<'add' | 'delete' | 'markDirty', (session: DurableSession) => void>;
  readonly received: ReceivedState;
  write(changes: SessionChanges): Promise<undefined | AppendRejected>;
  /** Called when packets begin to wait for the pending writes. */
  onHolding?(): void;
  /** Called when a write fails. The connection must be closed. */
  onWriteError(failure: AppendRejected): void;
}

export class DurableSession implements SessionPersistence {
  readonly sessionNumber: number;
  readonly interruptedStamp: StoredSession['interruptedStamp'];
  expirySeconds: number;
  will: StoredWill | undefined;
  /** Whether a periodic flush lists this session. Only connected-sessions.ts changes it. */
  awaitsFlush = false;
  readonly #session: Session;
  readonly #owner: StoredSession['owner'];
  readonly #wasPrepared: boolean | undefined;
  readonly #isQueueOnly: boolean;
  readonly #hasOnlyStandIns: boolean | undefined;
  readonly #cursors: CursorChanges;
  readonly #chunks: SubscriptionChunks;
  readonly #storage: SessionStorage;
  readonly #host: SessionHost;
  /** This map and the held packets are undefined instead of empty. */
  #positions: Map<number, SentPosition> | undefined;
  #heldPackets: Buffer[] | undefined;
  #heldBytes = 0;
  /** The next write must include all cursors; see cursor-changes.ts. */
  #writeAllCursors = false;
  /** Start positions that stored subscriptions may have. A record that drops one must be stored with that cursor. */
  #storedStarts: readonly LogPosition[];
  #hasReceivedQos2 = false;
  #deliveryChanged = false;
  #receivedChanged = false;
  #isFlushScheduled = false;
  #isWriting = false;
  #pendingWrite: Promise<unknown> | undefined;
  #isWritingBase = false;
  /** Subscription changes that have been taken but not stored. The final write includes them, to match its cursors. */
  #unstoredChunks: SessionChanges['subscriptions'];
  /** The session's remainders when they were last taken for a write. Undefined if they must be written again. */
  #takenRemainders: readonly Remainder[] | undefined;
  /** Whether a record of ended subscriptions may exist. */
  #hasEndedRecord: boolean;
  /** Whether a record of held commands may exist. */
  #hasHeldRecord: boolean;
  /** The owed topics of the last successful write. */
  #storedOwed: QueueNotes['moreOwedTopics'];
  #drops: Promise<unknown> | undefined;
  /** The callers of {@link whenStored}, oldest first. */
  #waiters: (() => void)[] | undefined;
  #closed = false;

  constructor(
    session: Session,
    stored: StoredRecords,
    cursors: CursorChanges,
    storage: SessionStorage,
    host: SessionHost,
  ) {
    this.#session = session;
    this.#owner = stored.session.owner;
    this.#wasPrepared = stored.session.wasPrepared;
    this.#isQueueOnly = stored.session.isQueueOnly === true;
    this.#hasOnlyStandIns = stored.session.hasOnlyStandIns;
    this.#cursors = cursors;
    this.#chunks = new SubscriptionChunks(stored.chunkByFilter);
    this.#hasEndedRecord = stored.ended !== undefined;
    this.#hasHeldRecord = stored.delivery.held !== undefined;
    this.#storedOwed = stored.delivery.notes?.moreOwedTopics;
    this.#storage = storage;
    this.#host = host;
    this.sessionNumber = stored.session.sessionNumber;
    this.expirySeconds = stored.session.expirySeconds;
    this.will = stored.session.will;
    this.interruptedStamp = stored.session.interruptedStamp;
    session.replayEnds = stored.delivery.replayEnds && byTopicPartition(stored.delivery.replayEnds);
    this.#storedStarts = sharedIfEmpty(stored.subscriptions.flatMap(({ starts }) => starts));
    for (const sent of stored.delivery.inFlight) {
      const { packetId, topicId, partition, offset, retain, wantsReceipt, commandSends } = sent;
      this.#setPosition(packetId, { topicId, partition, offset, retain, wantsReceipt, commandSends });
    }
  }

  get received(): ReceivedState {
    return this.#storage.received;
  }

  /** The write in flight. Await it before deleting the session, so that the index lists all of its records. */
  get pendingWrite(): Promise<unknown> | undefined {
    return this.#pendingWrite;
  }

  /** Whether packets are waiting for a state write. If so, later packets must also be held, to preserve order. */
  get isHolding(): boolean {
    return this.#heldPackets !== undefined;
  }

  /** Whether the client's messages wait for a state write. */
  get isAwaited(): boolean {
    return this.isHolding || this.#waiters !== undefined;
  }

  /** Whether the stored cursors and in-flight messages are current, apart from messages at QoS 0. */
  get isStored(): boolean {
    return !this.#deliveryChanged && !this.#isWriting;
  }

  /** Whether this connection has changed the inbound QoS 2 state. */
  get hasReceivedQos2(): boolean {
    return this.#hasReceivedQos2;
  }

  /** Log positions of in-flight messages, by packet ID. */
  get sentPositions(): ReadonlyMap<number, SentPosition> {
    return this.#positions ?? NO_ENTRIES;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Sends the packet once all changes so far are on disk. */
  hold(packet: Buffer, payload?: Buffer): void {
    const wasHolding = this.isHolding;
    this.#heldPackets ??= [];
    this.#heldPackets.push(packet);
    // A large payload is held by reference, and always released together with the start of its packet.
    if (payload !== undefined) this.#heldPackets.push(payload);
    this.#heldBytes += packet.length + (payload?.length ?? 0);
    if (!wasHolding) this.#storage.onHolding?.();
    this.#schedule();
  }

  /** Records a new in-flight message. */
  recordSent(packetId: number, origin: Origin, retain: boolean): void {
    const { topicId, partition } = origin.source;
    const { sourceOffset: offset, logSource, commandSends } = origin;
    const wantsReceipt = this.#session.receipts?.expects(packetId);
    this.#setPosition(packetId, { topicId, partition, offset, retain, wantsReceipt, commandSends });
    if (logSource !== undefined) this.#cursors.markMoved(logSource);
    this.#markDirty();
  }

  #setPosition(packetId: number, position: SentPosition): void {
    this.#positions ??= new Map();
    this.#positions.set(packetId, position);
  }

  /** Records that an in-flight QoS 2 message has received PUBREC and now awaits PUBCOMP. */
  pubrecReceived(): void {
    this.#markDirty();
  }

  /** Records that an in-flight command must not be repeated after a clean start. */
  recordOvertaken(packetId: number): void {
    this.#setPosition(packetId, { ...this.sentPositions.get(packetId)!, commandSends: OVERTAKEN });
    this.#markDirty();
  }

  recordCompleted(packetId: number): void {
    if (this.#positions?.delete(packetId) && this.#positions.size === 0) this.#positions = undefined;
    this.#markDirty();
  }

  /** The partition's cursor has advanced past skipped messages. */
  markCursorMoved(source: LogSource): void {
    this.#cursors.markMoved(source);
    this.#markDirty();
  }

  /** Records new or replaced subscriptions. All cursors are written with them. */
  recordSubscribed(filters: readonly string[]): void {
    if (this.#isQueueOnly) return;
    for (const filter of filters) this.#chunks.set(filter);
    // A replay moves the starts of the remainders.
    this.#takenRemainders = undefined;
    this.#writeAllCursors = true;
    this.#deliveryChanged = true;
  }

  /** Records that an unchanged subscription has begun or finished receiving its retained messages. */
  recordRetainedProgress(filter: string): void {
    if (this.#isQueueOnly) return;
    this.#chunks.set(filter);
    this.#deliveryChanged = true;
    this.#storage.connectedSessions.markDirty(this);
  }

  recordUnsubscribed(filters: readonly string[]): void {
    if (this.#isQueueOnly) return;
    for (const filter of filters) this.#chunks.delete(filter);
    this.#writeAllCursors = true;
    this.#deliveryChanged = true;
  }

  /** Records that the hub has added, changed or removed filters of a device's queue. */
  recordPrepared(filters: readonly string[]): void {
    for (const filter of filters)
      if (this.#session.subscriptions.has(filter)) this.#chunks.set(filter);
      else this.#chunks.delete(filter);
    this.#writeAllCursors = true;
    this.#markDirty();
  }

  /** Records a change of the held commands. */
  recordHeld(): void {
    this.#markDirty();
  }

  /** Resolves once all changes so far are on disk, or the session has closed. */
  whenStored(): Promise<void> {
    if (this.#closed) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiters ??= [];
      this.#waiters.push(resolve);
      this.#storage.onHolding?.();
      this.#schedule();
    });
  }

  /** Stores no further progress until these drops have their receipts. */
  writeAfter(drops: Promise<void>): void {
    this.#drops = this.#drops === undefined ? drops : Promise.all([this.#drops, drops]).then(() => {});
  }

  /** Writes all cursors if they are older than `ageMs` and have moved. Returns whether it started a write. */
  refresh(ageMs: number): boolean {
    if (this.#isWriting || this.#session.subscriptions.size === 0) return false;
    if (!this.#cursors.isOlderThan(this.#host.hub.clock.monotonic(), ageMs)) return false;
    this.#writeAllCursors = true;
    this.#deliveryChanged = true;
    void this.flush(); // never rejects
    return true;
  }

  recordQos2Append(packetId: number, partition: Partition, offset: number): void {
    this.#hasReceivedQos2 = true;
    this.received.recordAppend(packetId, partition, offset);
  }

  /** The client has sent PUBREL. */
  recordPubrel(packetId: number): void {
    this.#hasReceivedQos2 = true;
    this.received.release(packetId);
    this.#receivedChanged = true;
  }

  /** Writes pending changes, unless a write is already in flight. */
  async flush(): Promise<void> {
    const hasWork = this.#deliveryChanged || this.#receivedChanged || this.isHolding || this.#waiters;
    if (this.#isWriting || this.#closed || !hasWork) return;
    this.#isWriting = true;
    const heldCount = this.#heldPackets?.length ?? 0;
    const waiterCount = this.#waiters?.length ?? 0;
    const changes = this.#takeChanges(undefined);
    this.#isWritingBase = changes.base !== undefined;
    this.#unstoredChunks = changes.subscriptions;
    const receipts = this.#session.receipts?.written();
    if (this.#drops !== undefined) await this.#drops;
    // Receipts are given up only when the connection has ended.
    if ((receipts !== undefined && !(await receipts)) || this.#closed) return;
    // Taken last, because `writeReceived` does not wait for receipts.
    if (this.#receivedChanged) Object.assign(changes, { received: this.received.snapshot() });
    this.#receivedChanged = false;
    const written = this.#storage.write(changes);
    this.#pendingWrite = written;
    const failure = await written;
    this.#pendingWrite = undefined;
    if (failure === undefined) this.#unstoredChunks = undefined;
    if (failure === undefined && changes.delivery) this.#storedOwed = changes.delivery.notes?.moreOwedTopics;
    if (failure === undefined && changes.ended?.length === 0) this.#hasEndedRecord = false;
    if (failure === undefined && changes.delivery?.held && isEmptyHeldRecord(changes.delivery))
      this.#hasHeldRecord = false;
    const pauseMs =
      failure === undefined && !this.#closed ? writePauseMs(changes.received?.publishes.length ?? 0) : 0;
    if (pauseMs > 0) await new Promise<void>((resolve) => this.#host.hub.clock.setTimer(pauseMs, resolve));
    this.#isWriting = false;
    if (this.#closed) return;
    if (failure !== undefined) {
      this.#cursors.invalidateBase();
      this.#storage.onWriteError(failure);
      return;
    }
    this.#isWritingBase = false;
    this.#session.commands?.onStored();
    this.#sendHeldPackets(heldCount);
    this.#wakeWaiters(waiterCount);
    this.#session.onDrain();
    if (this.isAwaited) this.#schedule();
    // The periodic flush skips a session that is writing.
    else if (this.#deliveryChanged) this.#storage.connectedSessions.markDirty(this);
  }

  /** Writes the inbound QoS 2 state. Returns the positions of appends still pending, or undefined on failure. */
  async writeReceived(): Promise<readonly LogPosition[] | undefined> {
    const pendingAppends = this.received.pendingAppends();
    const failure = await this.#storage.write({ received: this.received.snapshot() });
    return failure === undefined ? pendingAppends : undefined;
  }

  /**
   * Stops writing and sending, and returns the final changes for the caller to write. They exclude the inbound QoS 2
   * state, because appends may still be pending.
   */
  close(disconnectedAtMs: number): SessionChanges {
    assert(!this.#closed, 'a session is closed once');
    this.#closed = true;
    this.#heldPackets = undefined;
    this.#wakeWaiters(Number.POSITIVE_INFINITY);
    // The base snapshot being written may fail, so the final write must not depend on it.
    if (this.#isWritingBase) this.#cursors.invalidateBase();
    this.#takenRemainders = undefined;
    const { sessionNumber, expirySeconds, will } = this;
    this.#writeAllCursors = true;
    this.#deliveryChanged = true;
    const session = {
      sessionNumber,
      expirySeconds,
      disconnectedAtMs,
      will,
      owner: this.#owner,
      wasPrepared: this.#wasPrepared,
      interruptedStamp: this.interruptedStamp,
      ...(this.#isQueueOnly && { isPrepared: true, isQueueOnly: true, hasConnected: true }),
      ...(this.#hasOnlyStandIns && { hasOnlyStandIns: true }),
    };
    const changes = this.#takeChanges(session);
    assert(!this.#session.closed, "a session's final cursors are taken before it is unregistered");
    this.#storage.connectedSessions.delete(this);
    return changes;
  }

  /**
   * Returns the part of the final changes that may be written. If receipts are missing, the stored progress stays as
   * after a crash, so the next connection repeats their messages.
   */
  async afterReceipts(changes: SessionChanges): Promise<SessionChanges> {
    if (this.#drops !== undefined) await this.#drops;
    if ((await this.#session.receipts?.settle()) === false)
      return changes.session
        ? { session: { ...changes.session, interruptedStamp: this.#host.hub.arrivals.next() } }
        : {};
    const unstored = this.#unstoredChunks;
    if (unstored === undefined) return changes;
    return { ...changes, subscriptions: new Map([...unstored, ...(changes.subscriptions ?? [])]) };
  }

  #markDirty(): void {
    this.#deliveryChanged = true;
    this.#storage.connectedSessions.markDirty(this);
  }

  #schedule(): void {
    if (this.#isFlushScheduled || this.#isWriting) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.#isFlushScheduled = false;
      void this.flush(); // never rejects
    });
  }

  #takeChanges(session: StoredSession | undefined): SessionChanges {
    const subscriptions = this.#takeSubscriptions();
    const change = this.#deliveryChanged ? this.#takeCursors() : undefined;
    const delivery = change && this.#takeDelivery(change);
    return {
      session,
      subscriptions,
      ended: change && this.#takeEnded(),
      base: change?.base,
      sharedSnapshot: change?.sharedSnapshot,
      delivery,
      owed: delivery && changedOwedChunks(this.#storedOwed, delivery.notes?.moreOwedTopics),
      received: undefined,
    };
  }

  #takeSubscriptions(): SessionChanges['subscriptions'] {
    if (!this.#chunks.hasChanged) return undefined;
    this.#cursors.markPositions(this.#storedStarts);
    const chunks = new Map<number, StoredSubscription[]>();
    for (const [chunkNumber, filters] of this.#chunks.takeChanged()) {
      const chunk = this.#host.dispatchers
        .storedSubscriptions(this.#session, filters)
        .map((each) => this.#session.commands?.toStored(each) ?? each);
      chunks.set(chunkNumber, chunk);
      const starts = chunk.flatMap((subscription) => subscription.starts);
      if (starts.length > 0) this.#storedStarts = mergePositions(this.#storedStarts, starts);
    }
    return chunks;
  }

  #takeEnded(): SessionChanges['ended'] {
    if (this.#session.remainders === this.#takenRemainders) return undefined;
    this.#takenRemainders = this.#session.remainders;
    const ended = storableRemainders(this.#session).flatMap(toEndedSubscriptions);
    this.#hasEndedRecord ||= ended.length > 0;
    return this.#hasEndedRecord ? ended : undefined;
  }

  #takeDelivery({ cursors, checkpoint }: CursorChange): StoredDelivery {
    this.#deliveryChanged = false;
    const inFlight: StoredInFlight[] = [];
    for (const [packetId, awaited] of this.#session.inFlight.awaited()) {
      const position = this.sentPositions.get(packetId);
      if (position === undefined) continue;
      // A spread is several times slower, and a write can have a thousand of these.
      const { topicId, partition, offset, retain, wantsReceipt, commandSends } = position;
      inFlight.push({ packetId, awaited, topicId, partition, offset, retain, wantsReceipt, commandSends });
    }
    const waiting = this.#session.commands?.held?.toStored() ?? NO_ITEMS;
    const held = this.#isQueueOnly ? [...unacknowledgedCommands(inFlight), ...waiting] : waiting;
    const notes = this.#session.commands?.notes();
    this.#hasHeldRecord ||= !isEmptyHeldRecord({ held, notes });
    return {
      cursors: cursors ?? (held.length > 0 ? [] : undefined),
      held: this.#hasHeldRecord ? held : undefined,
      ...(notes && { notes }),
      replayEnds: this.#session.replayEnds && this.#unfinishedReplays(this.#session.replayEnds, inFlight),
      lastPacketId: this.#session.inFlight.lastPacketId,
      inFlight: this.#isQueueOnly ? [] : inFlight,
      lostToRetention: this.#session.lostToRetention,
      hasUnknownLoss: this.#session.hasUnknownLoss,
      hasUnreportedSkips: this.#session.perClient.hasUnreportedSkips,
      checkpoint,
    };
  }

  #unfinishedReplays(ends: Map<string, LogPosition>, inFlight: readonly LogPosition[]): LogPosition[] {
    for (const [key, end] of ends) {
      const source = this.#host.dispatchers.sourceOf(end);
      const isReplayed = ({ topicId, partition, offset }: LogPosition) =>
        offset < end.offset && partition === end.partition && topicId === end.topicId;
      const isSent = source === undefined || sessionCursor(this.#session, source) >= end.offset;
      if (isSent && !inFlight.some(isReplayed)) ends.delete(key);
    }
    return [...ends.values()];
  }

  #takeCursors(): CursorChange {
    const cursors = this.#cursors;
    const writeAll = this.#writeAllCursors;
    this.#writeAllCursors = false;
    const { subscriptions, remainders } = this.#session;
    if (subscriptions.size + remainders.length === 0) return cursors.takeUnsubscribed();
    return cursors.take(writeAll, this.#host.hub.clock.monotonic(), true);
  }

  #wakeWaiters(count: number): void {
    if (this.#waiters === undefined) return;
    for (const resolve of this.#waiters.splice(0, count)) resolve();
    if (this.#waiters.length === 0) this.#waiters = undefined;
  }

  #sendHeldPackets(count: number): void {
    if (count === 0) return;
    const held = this.#heldPackets!;
    this.#heldPackets = held.length > count ? held.splice(count) : undefined;
    for (const packet of held) {
      this.#heldBytes -= packet.length;
      this.#session.release(packet);
    }
  }
}
