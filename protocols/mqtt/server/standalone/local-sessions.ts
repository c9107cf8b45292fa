// The sessions of a single node: create, resume, detach and expire. Operations on one client ID are serialised, so a
// takeover sees the final state of the previous connection.

import { assert } from '../../../../storage/base/assert.ts';
import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import { KeyedMutex } from '../../../../storage/base/keyed-mutex.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { isDeleted } from '../../../access/principals.ts';
import type { AppendRejected, Cancellation, Hub } from '../../../port/index.ts';
import { cancelMessages, hasQueue } from '../../delivery/durable/cancel-messages.ts';
import { ConnectedSessions } from '../../delivery/durable/connected-sessions.ts';
import type { DurableSession } from '../../delivery/durable/durable-session.ts';
import type { EndReason } from '../../delivery/durable/ended-sessions.ts';
import { disconnectedByAdmin, unavailableError } from '../../errors.ts';
import { keepsCommands } from '../../fleet/commands/command-filters.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { IndexEntry, SessionSummary } from '../../sessions/persistence/session-index.ts';
import { SessionLimits } from '../../sessions/persistence/session-limits.ts';
import { checkOwner, checkStandIn, inheritsSession } from '../../sessions/persistence/session-owner.ts';
import { connectedSession, planConnect, resumingQueue } from '../../sessions/persistence/session-rules.ts';
import type {
  SessionChanges,
  SessionContents,
  StoredRecords,
} from '../../sessions/persistence/session-store.ts';
import { EMPTY_RECORDS, SessionStore } from '../../sessions/persistence/session-store.ts';
import { DUE_SESSIONS_MAX, SessionTimers } from '../../sessions/persistence/session-timers.ts';
import type { PublishFlow } from '../../sessions/publish/publish-flow.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import {
  isQueue,
  SESSION_NUMBER_LIMIT,
  type StoredReceived,
  type StoredSession,
  withoutBitmap,
} from '../../sessions/state-records/session-records.ts';
import type { ClientIdUse, ConnectRequest, Grant, Sessions, SessionsOptions } from '../sessions.ts';
import type { WillContext } from '../system/will.ts';
import { LocalAttachment, type LocalAttachmentHost } from './local-attachment.ts';
import { Qos2Recovery } from './qos2-recovery.ts';
import { Wills } from './wills.ts';
import { WriteRetries } from './write-retries.ts';

const RETRY_DELAY_MS = 10_000;
/** A share of the shutdown's 5 s. The next start writes the client events that remain. */
const EVENTS_WAIT_MS = 1000;
/** The start waits this long for the topic index, which would otherwise compete with the returning clients. */
const INDEX_WAIT_MS = 10_000;
/** While the disk stalls, the admin API shows the last stored state after this long. */
const PEEK_WAIT_MS = 5000;

interface UnstoredRecords {
  session: StoredSession;
  /**
   * Must be stored before the session resumes, and before a checkpoint advances, because after a crash only the recovery
   * scan can find those publishes.
   */
  readonly received: StoredReceived | undefined;
}

export class LocalSessions implements Sessions {
  readonly stopWaitMs = 0;
  readonly limits: SessionLimits;
  readonly store: SessionStore;
  readonly wills: Wills;
  readonly #hub: Hub;
  readonly #options: SessionsOptions;
  readonly #qos2Recovery: Qos2Recovery;
  readonly #timers: SessionTimers;
  readonly #operations = new KeyedMutex((clientId) => this.#timers.schedule(clientId));
  /** The pending final write of each client's last connection. */
  readonly #finalWrites = new Map<string, Promise<void>>();
  readonly #connectedSessions: ConnectedSessions;
  /** The records of offline sessions whose write failed. They take precedence over the stored ones. */
  readonly #unstored = new Map<string, UnstoredRecords>();
  readonly #retries: WriteRetries;
  readonly #attachmentHost: LocalAttachmentHost;

  private constructor(store: SessionStore, wills: Wills, options: SessionsOptions) {
    const { hub, clients } = options;
    this.#hub = hub;
    this.store = store;
    this.wills = wills;
    this.#options = options;
    this.limits = new SessionLimits(hub, options.settings, store.index, () => store.index.size);
    this.#connectedSessions = new ConnectedSessions(hub.clock);
    this.#retries = new WriteRetries(hub.clock);
    this.#timers = new SessionTimers(hub.clock, {
      retryDelayMs: RETRY_DELAY_MS,
      dueAtMs: (id) => (clients.has(id) ? Number.POSITIVE_INFINITY : store.index.deadlinesOf(id).nextAtMs),
      onDue: (clientId) => this.#onTimer(clientId),
    });
    this.#qos2Recovery = new Qos2Recovery({ hub, store, checkpoint: () => this.#checkpointReceived() });
    this.#attachmentHost = {
      options,
      store,
      wills,
      connectedSessions: this.#connectedSessions,
      qos2Recovery: this.#qos2Recovery,
      detach: (...ended) => this.#detach(...ended),
      scheduleTimer: (clientId) => this.#timers.schedule(clientId),
    };
  }

  /** Loads the stored sessions and runs crash recovery. */
  static async open(options: SessionsOptions, willContext: WillContext): Promise<LocalSessions> {
    const store = await SessionStore.open(options.hub, options.settings.sessionCacheBytesMax);
    store.index.keepCurrent(options.hub.topicIndex);
    const sessions = new LocalSessions(
      store,
      new Wills(willContext, store.wills, options.onProgress),
      options,
    );
    await sessions.#qos2Recovery.recover();
    // A cluster that this node becomes later would take them for open connections. The next start retries a failure.
    await Promise.all(Array.from(store.clusterHolders, (clientId) => store.removeHolder(clientId)));
    return sessions;
  }

  /**
   * Publishes the wills that are due, and starts the timers. Call before accepting clients: a device can return under
   * another client ID, and its messages must follow its old will.
   */
  async recover(): Promise<void> {
    const { index } = this.store;
    await this.wills.recover();
    const withDueWill = [...index.clientIds()].filter((clientId) => this.#hasDueWill(clientId));
    await mapConcurrently(withDueWill, DUE_SESSIONS_MAX, (clientId) => this.#onTimer(clientId));
    await withDeadline(this.#hub.clock, INDEX_WAIT_MS, this.#hub.topicIndex.caughtUp());
    for (const clientId of index.clientIds()) this.#timers.schedule(clientId);
  }

  #hasDueWill(clientId: string): boolean {
    const { willAtMs, nextAtMs } = this.store.index.deadlinesOf(clientId);
    return willAtMs < Number.POSITIVE_INFINITY && nextAtMs <= this.#hub.clock.now();
  }

  get count(): number {
    return this.store.index.size;
  }

  get offlineCount(): number {
    return Math.max(0, this.count - this.#connectedSessions.size);
  }

  /** Synchronous if the client neither has nor needs stored state. */
  connect(request: ConnectRequest): Grant | undefined | Promise<Grant | undefined> {
    const { clientId, expirySeconds, will } = request;
    const mayStore = will !== undefined || request.keepsCommands === true;
    const needsState = expirySeconds > 0 || (mayStore && this.store.isServing(clientId));
    const isBusy = this.#operations.pending.has(clientId) || this.#finalWrites.has(clientId);
    if (!needsState && !isBusy && !request.isStandIn && !hasQueue(this.store, clientId)) {
      this.#takeOver(request);
      if (!this.wills.isDue(clientId))
        return request.checkConnack()
          ? { attachment: new LocalAttachment(this.#attachmentHost, request), isResumed: false }
          : undefined;
    }
    return new Promise((resolve, reject) => {
      this.#operations
        .enqueue(clientId, () => this.#connect(request, resolve))
        .then(() => resolve(undefined), reject);
    });
  }

  /** A client that does not wait for responses may never repeat its packets. */
  keepsConnectAlive(_bytes: Buffer, start: number, end: number): boolean {
    return start < end;
  }

  prepareUnsubscribe(): undefined {}

  coordinates(): boolean {
    return true;
  }

  clientIds(): Iterable<string> {
    return this.store.index.clientIds();
  }

  stores(): readonly SessionStore[] {
    return [this.store];
  }

  storeOf(clientId: string): SessionStore | undefined {
    return this.store.isServing(clientId) ? this.store : undefined;
  }

  serialize(clientId: string, task: () => Promise<void>): Promise<void> {
    return this.#operations.enqueue(clientId, task);
  }

  /** Whether the client ID is known to have no session, or only that of a deleted user. */
  hasEnded(clientId: string): boolean {
    const entry = this.store.index.get(clientId);
    return this.store.isServing(clientId) && (entry === undefined || isDeleted(this.#hub.users, entry.owner));
  }

  onUserDeleted(users?: readonly string[]): void {
    for (const clientId of this.store.index.abandonedClientIds(users)) this.#timers.schedule(clientId);
  }

  summaryOf(clientId: string): SessionSummary | undefined {
    return this.store.index.summaryOf(clientId);
  }

  entryOf(clientId: string): Readonly<IndexEntry> | undefined {
    return this.store.index.get(clientId);
  }

  connectedNodeOf(): undefined {}

  async peek(clientId: string): Promise<SessionContents | undefined> {
    const finalWrite = this.#finalWrites.get(clientId);
    if (finalWrite !== undefined) await withDeadline(this.#hub.clock, PEEK_WAIT_MS, finalWrite);
    return this.store.peek(clientId);
  }

  async useOf(clientId: string): Promise<ClientIdUse | undefined> {
    if (!this.store.isServing(clientId)) throw unavailableError('Session state is unavailable');
    if (this.store.index.has(clientId)) return this.store.index.get(clientId);
    const session = this.#options.clients.get(clientId)?.session;
    return session && { owner: session.principal };
  }

  async settled(clientId: string): Promise<void> {
    await this.#operations.pending.get(clientId);
    await this.#finalWrites.get(clientId);
  }

  terminate(clientId: string): Promise<boolean | AppendRejected> {
    return this.#operations.enqueue(clientId, async () => {
      if (!this.store.index.has(clientId)) return false;
      this.#options.clients.get(clientId)?.fail(disconnectedByAdmin());
      await this.#finalWrites.get(clientId);
      return (await this.#end(clientId, 'session-deleted')) ?? true;
    });
  }

  cancel(clientId: string): Promise<Cancellation> {
    const { store } = this;
    return this.#operations.enqueue(clientId, async () => {
      if (!store.isServing(clientId))
        return { refused: 'unavailable', message: 'Session state is unavailable' };
      if (!hasQueue(store, clientId)) return { refused: 'no-session' };
      this.#options.clients.get(clientId)?.fail(disconnectedByAdmin());
      await this.#finalWrites.get(clientId);
      this.#assertDetached(clientId);
      return cancelMessages(this.#options, store, clientId, (changes) => store.write(clientId, changes));
    });
  }

  async close(): Promise<void> {
    const { devices, onProgress } = this.#options;
    this.#timers.close();
    this.#connectedSessions.close();
    while (this.#finalWrites.size + this.#operations.pending.size > 0) {
      const writes = [...this.#finalWrites.values(), ...this.#operations.pending.values()];
      await Promise.all(writes.map((write) => write.then(onProgress)));
    }
    await this.#retries.close();
    await withDeadline(this.#hub.clock, EVENTS_WAIT_MS, devices.settled());
    devices.close();
    onProgress();
    this.store.index.keepCurrent(undefined);
    await this.#qos2Recovery.close();
  }

  /** Disconnects the same user's previous connection with this client ID [MQTT-3.1.4-3]. */
  #takeOver({ clientId, principal }: ConnectRequest): void {
    const previous = this.#options.clients.get(clientId);
    checkOwner(this.#hub, principal, previous?.session?.principal);
    previous?.takeOver();
  }

  /** Calls `grant` once the session or will is on disk, and holds the queue until the grant is used or released. */
  async #connect(received: ConnectRequest, grant: (grant: Grant) => void): Promise<void> {
    let request = received;
    const { client, clientId, principal, will } = request;
    const { wills } = this;
    if (request.isStandIn) await checkStandIn(this.storeOf(clientId), clientId);
    if (!this.store.isServing(clientId)) throw unavailableError('Session state is unavailable');
    this.#takeOver(request);
    await this.#finalWrites.get(clientId);
    // Check the CONNACK size first, so that a rejection leaves the stored session unchanged.
    if (!client.isAwaitingConnect || !request.checkConnack()) return;
    const rejection = request.clean ? undefined : await this.#completeReceived(clientId);
    if (rejection !== undefined) throw unavailableError(rejection.message);
    let previous = await this.#load(clientId);
    const owner = previous?.session.owner;
    if (!inheritsSession(this.#hub, principal, owner)) checkOwner(this.#hub, principal, owner);
    if (this.store.deferredStarts.has(clientId)) previous = await this.#openDeferredQueue(request);
    if (request.keepsCommands) {
      previous = await this.#openQueue(request, previous);
      if (previous !== undefined && isQueue(previous.session)) request = resumingQueue(request);
    }
    const plan = planConnect(request, previous !== undefined);
    if (plan.storesSession) this.limits.checkRuleGrowth(principal, clientId);
    if (plan.discards && (await this.#end(clientId, 'clean-start')) !== undefined)
      throw unavailableError('The previous session could not be discarded');
    if (wills.isDue(clientId) && !(await wills.publishDue(clientId)))
      throw unavailableError('The will of the previous connection could not be stored');
    if (will !== undefined && !wills.isDue(clientId) && wills.isFullFor(principal))
      throw unavailableError('Too many wills of this user are waiting to be stored');
    if (!client.isAwaitingConnect) return;
    const resumed = plan.discards ? undefined : previous;
    request.checkResumption(resumed);
    const begin = () => (plan.storesSession ? this.#begin(request, resumed) : undefined);
    const records = await (plan.needsAdmission ? this.limits.admit(principal, clientId, begin) : begin());
    const releaseWill = will && !plan.storesSession ? await wills.store(clientId, will) : undefined;
    // Last, because the client of a refused CONNECT may never return.
    if (wills.isDue(clientId) && client.isAwaitingConnect) await wills.supersede(clientId);
    const isResumed = resumed !== undefined && !isQueue(resumed.session);
    await new Promise<void>((onClaimed) =>
      grant({
        attachment: new LocalAttachment(this.#attachmentHost, request, releaseWill, onClaimed),
        records,
        isResumed,
      }),
    );
    if (client.session !== undefined || records === undefined) return;
    const disconnectedAtMs = this.#hub.clock.now();
    await this.#storeWithoutWill(clientId, { ...records.session, disconnectedAtMs });
  }

  async #openDeferredQueue(request: ConnectRequest): Promise<StoredRecords | undefined> {
    const { clientId } = request;
    const endSession = async (): Promise<void> => {
      if (this.store.index.has(clientId) && (await this.#end(clientId, 'session-deleted')) !== undefined)
        throw unavailableError('The previous session could not be discarded');
    };
    await this.#options.commands.deferred.open(this.store, request, endSession, (changes) =>
      this.#writeForConnect(clientId, changes),
    );
    return this.#load(clientId);
  }

  async #writeForConnect(clientId: string, changes: SessionChanges): Promise<void> {
    const failure = await this.store.write(clientId, changes);
    if (failure !== undefined) throw unavailableError(failure.message);
  }

  /** Reduces an added device's session to its queue at a clean start, and creates a missing queue. */
  async #openQueue(
    { clientId, principal, clean }: ConnectRequest,
    previous: StoredRecords | undefined,
  ): Promise<StoredRecords | undefined> {
    let stored = previous;
    if (stored === undefined && this.store.index.has(clientId))
      throw unavailableError('The expired session could not be discarded');
    if (stored !== undefined && !isQueue(stored.session)) {
      if (!clean) return stored;
      if ((await this.#end(clientId, 'clean-start', true)) !== undefined)
        throw unavailableError('The previous session could not be discarded');
      stored = await this.store.read(clientId);
    }
    const write = (changes: SessionChanges) => this.#writeForConnect(clientId, changes);
    const isChanged = await this.#options.commands.complete(principal, stored, this.limits, write);
    return isChanged ? this.store.read(clientId) : stored;
  }

  /** Returns undefined if the session is missing or has expired. */
  async #load(clientId: string): Promise<StoredRecords | undefined> {
    const { index } = this.store;
    if (!index.has(clientId)) return undefined;
    this.#indexUnstored(clientId);
    if (index.deadlinesOf(clientId).endAtMs > this.#hub.clock.now()) {
      // The will may still wait for its round of timers.
      if (this.#hasDueWill(clientId)) await this.#runDue(clientId);
      return this.store.readForUpdate(clientId);
    }
    const failure = await this.#end(clientId, 'session-expired');
    // A new session would overwrite the messages whose receipts are missing.
    if (failure !== undefined && this.#hub.settings.receiptsTopic !== undefined)
      throw unavailableError(failure.message);
    // An added device's queue remains.
    return failure === undefined ? this.store.read(clientId) : undefined;
  }

  /** Durably creates a session, or marks `resumed` as connected. */
  async #begin(request: ConnectRequest, resumed: StoredRecords | undefined): Promise<StoredRecords> {
    const { clientId } = request;
    this.#assertDetached(clientId);
    const isNew = resumed === undefined || isQueue(resumed.session);
    const sessionNumber = isNew
      ? this.#hub.random.below(SESSION_NUMBER_LIMIT)
      : resumed.session.sessionNumber;
    const session = connectedSession(request, resumed?.session, sessionNumber, this.#hub.access.enforced);
    // Remove any records left by a previous session whose deletion failed.
    const removals = resumed === undefined ? this.store.removals(clientId) : {};
    const received = isNew && this.store.index.get(clientId)?.receivedOffset !== -1 ? null : undefined;
    await this.#writeForConnect(clientId, { session, received, ...removals });
    this.#unstored.delete(clientId);
    if (!isNew) return { ...resumed, session };
    this.#qos2Recovery.sessionEnded(clientId);
    return { ...(resumed ?? EMPTY_RECORDS), session, received: EMPTY_RECORDS.received };
  }

  /** Stores a session's final state, or deletes it if its expiry interval is 0. */
  #detach(
    session: Session,
    durable: DurableSession,
    publishes?: PublishFlow,
    willWrite?: Promise<void>,
  ): void {
    const { clientId } = session;
    assert(!this.#finalWrites.has(clientId), 'a session resumes only after its previous final write');
    const atMs = this.#hub.clock.now();
    const storable = durable.afterReceipts(durable.close(atMs));
    const write = async (): Promise<void> => {
      // The outcome of the last publishes must be known before the client can resend them.
      const [changes] = await Promise.all([storable, publishes?.settled(), durable.pendingWrite]);
      // The stored record still contains the will, so after a crash here the next start publishes it.
      await willWrite;
      // With receipts, the session is stored and expires at once, which reports its remaining messages.
      const failure =
        durable.expirySeconds === 0 &&
        !session.writesReceipts &&
        !keepsCommands(this.#hub, this.#options.settings, clientId, session.principal)
          ? await this.#remove(clientId)
          : await this.store.write(clientId, {
              ...changes,
              received: this.#finalReceived(clientId, durable),
            });
      if (failure === undefined) return;
      const received = durable.hasReceivedQos2 ? withoutBitmap(durable.received.snapshot()) : undefined;
      // The final changes always include the session record. The retry stores it without the session's progress.
      const interrupted = { ...changes.session!, interruptedStamp: this.#hub.arrivals.next() };
      this.#keepUnstored(clientId, { session: interrupted, received }, failure);
    };
    const finalWrite = write().finally(() => {
      this.#finalWrites.delete(clientId);
      this.#timers.schedule(clientId);
    });
    this.#finalWrites.set(clientId, finalWrite);
  }

  /** A session that does not publish at QoS 2 needs no record of that state. An empty one is deleted. */
  #finalReceived(clientId: string, durable: DurableSession): SessionChanges['received'] {
    const received = durable.received.snapshot();
    const hasState =
      received.bitmap !== undefined || received.publishes.length + received.completeUpTo.length > 0;
    if (durable.hasReceivedQos2 || hasState) return received;
    return this.store.index.get(clientId)?.receivedOffset === -1 ? undefined : null;
  }

  /** Stores the QoS 2 state that a failed final write or a crash has left out of the session. Call within its queue. */
  #completeReceived(clientId: string): Promise<AppendRejected | undefined> {
    return this.#unstored.get(clientId)?.received === undefined
      ? this.#qos2Recovery.applyRecovered(clientId)
      : this.#writeUnstored(clientId);
  }

  /** Stores an offline session whose will has been published or discarded. Call within its queue. */
  async #storeWithoutWill(clientId: string, stored: StoredSession): Promise<void> {
    const unstored = this.#unstored.get(clientId);
    const session = { ...(unstored?.session ?? stored), will: undefined };
    const records = { session, received: unstored?.received };
    const failure = await this.store.write(clientId, records);
    if (failure === undefined) this.#unstored.delete(clientId);
    else this.#keepUnstored(clientId, records, failure);
  }

  #keepUnstored(clientId: string, records: UnstoredRecords, failure: AppendRejected): void {
    this.#hub.log.error('mqtt-session-not-stored', { clientId, ...failure });
    this.#unstored.set(clientId, records);
    this.#indexUnstored(clientId);
    this.#retries.add(clientId, () =>
      this.#operations.enqueue(clientId, () => this.#writeUnstored(clientId)),
    );
  }

  /** Call before acting on a deadline, because reloading a state partition resets the index to the stored records. */
  #indexUnstored(clientId: string): void {
    const session = this.#unstored.get(clientId)?.session;
    if (session !== undefined) this.store.index.noteDisconnected(clientId, session);
  }

  /** Call within the session's queue. */
  async #writeUnstored(clientId: string): Promise<AppendRejected | undefined> {
    const records = this.#unstored.get(clientId);
    if (records === undefined) return undefined;
    const failure = await this.store.write(clientId, records);
    if (failure === undefined) this.#unstored.delete(clientId);
    return failure;
  }

  #assertDetached(clientId: string): void {
    assert(this.#operations.pending.has(clientId), 'an offline session changes only within its queue');
    assert(!this.#options.clients.has(clientId), 'the previous connection has been closed');
    assert(!this.#finalWrites.has(clientId), "the previous connection's final write has finished");
  }

  /** Publishes any delayed will [MQTT-3.1.3-9] and deletes the session, except for an added device's queue. */
  async #end(
    clientId: string,
    reason: EndReason,
    keepsQueue = reason !== 'clean-start',
  ): Promise<AppendRejected | undefined> {
    this.#assertDetached(clientId);
    this.#indexUnstored(clientId);
    if (this.store.index.deadlinesOf(clientId).willAtMs < Number.POSITIVE_INFINITY) {
      await this.#publishWill(clientId);
      // If the deletion fails, the retry must not publish the will again.
      this.store.index.clearWill(clientId);
      const unstored = this.#unstored.get(clientId);
      if (unstored !== undefined) unstored.session = { ...unstored.session, will: undefined };
    }
    const { commands, ended } = this.#options;
    const queue = keepsQueue ? await commands.reset(this.store, clientId, reason) : undefined;
    const result = queue ?? (await ended.dropMessages(this.store, clientId, reason));
    return typeof result === 'string'
      ? { refused: 'storage', message: result }
      : this.#remove(clientId, result);
  }

  /** @param queue replaces the session */
  async #remove(clientId: string, queue?: SessionChanges): Promise<AppendRejected | undefined> {
    const failure = await (queue ? this.store.write(clientId, queue) : this.store.remove(clientId));
    if (failure !== undefined) return failure;
    this.#unstored.delete(clientId);
    this.#qos2Recovery.sessionEnded(clientId);
    this.#options.onEnded(clientId);
    return undefined;
  }

  /** Publishes the stored will, if any. Returns the stored session, or undefined if it is missing or unreadable. */
  async #publishWill(clientId: string): Promise<StoredSession | undefined> {
    try {
      const session = await this.store.readSessionForUpdate(clientId);
      // Publish before clearing the stored will, so that a crash can duplicate it but never lose it.
      if (session?.will !== undefined) await this.wills.publish(clientId, session.will);
      return session;
    } catch (error) {
      this.#hub.log.error('mqtt-session-unreadable', { clientId, error });
      return undefined;
    }
  }

  /** Never rejects. */
  #onTimer(clientId: string): Promise<void> {
    const operation = this.#operations.enqueue(clientId, async () => {
      if (!this.store.index.has(clientId) || this.#options.clients.has(clientId)) return;
      await this.#finalWrites.get(clientId);
      await this.#runDue(clientId).finally(() => this.#timers.recordAttempt(clientId));
    });
    return operation.catch((error: unknown) =>
      this.#hub.log.error('mqtt-session-not-ended', { clientId, error }),
    );
  }

  async #runDue(clientId: string): Promise<void> {
    const { clock, log } = this.#hub;
    this.#indexUnstored(clientId);
    const { endAtMs, willAtMs } = this.store.index.deadlinesOf(clientId);
    if (endAtMs <= clock.now()) {
      const failure = await this.#end(clientId, 'session-expired');
      if (failure !== undefined)
        return log.error('mqtt-session-not-ended', { clientId, message: failure.message });
      this.#options.counters.sessionsExpired++;
      log.info('mqtt-session-expired', { clientId });
    } else if (willAtMs <= clock.now()) {
      const session = await this.#publishWill(clientId);
      if (session !== undefined) await this.#storeWithoutWill(clientId, session);
    }
  }

  /** Stores the sessions' inbound QoS 2 state. Returns the positions of pending appends, or undefined on failure. */
  async #checkpointReceived(): Promise<readonly LogPosition[] | undefined> {
    const writeResults = await this.#connectedSessions.writeReceived();
    // Also await the final writes of sessions that have disconnected.
    await Promise.all(this.#finalWrites.values());
    const incomplete = () => [...this.#unstored].filter(([, { received }]) => received !== undefined);
    await mapConcurrently(incomplete(), DUE_SESSIONS_MAX, ([clientId]) =>
      this.#operations.enqueue(clientId, () => this.#writeUnstored(clientId)),
    );
    if (incomplete().length > 0 || writeResults.includes(undefined)) return undefined;
    return writeResults.flatMap((pendingAppends) => pendingAppends ?? []);
  }
}
