// The lifecycle of persistent sessions: create, resume, detach and expire. Operations on one client ID are serialised,
// so a takeover sees the final state of the previous connection.

import type { AppendRejected, Clock, Hub, Logger, Principal } from '../../port/index.ts';
import { isDeleted } from '../../principals.ts';
import { ConnectedSessions } from '../persistence/connected-sessions.ts';
import { DurableSession } from '../persistence/durable-session.ts';
import { OperationQueues } from '../persistence/operation-queues.ts';
import { restoreSession } from '../persistence/restore-session.ts';
import type { SessionSummary } from '../persistence/session-index.ts';
import { SessionLimits } from '../persistence/session-limits.ts';
import type { SessionChanges, StoredRecords } from '../persistence/session-store.ts';
import { EMPTY_RECORDS, SessionStore } from '../persistence/session-store.ts';
import type { SessionContents, SessionsOptions } from '../persistence/sessions.ts';
import type { PublishFlow } from '../publish/publish-flow.ts';
import type { Session } from '../session/session.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import {
  SESSION_NUMBER_LIMIT,
  type StoredSession,
  type StoredWill,
} from '../state-records/session-records.ts';
import type { GroupRecords } from '../state-records/share-record.ts';
import type { StampCeilingRecord } from '../state-records/stamp-record.ts';
import type { WillRecords } from '../state-records/will-record.ts';
import { Qos2Recovery } from './qos2-recovery.ts';
import { ReceivedPublishes } from './received-publishes.ts';
import { SessionTimers } from './session-timers.ts';

/** The CONNECT fields that are stored with the session. */
interface SessionSettings {
  readonly expirySeconds: number;
  readonly will: StoredWill | undefined;
  readonly owner: Principal | undefined;
}

export class Sessions {
  readonly isClustered = false;
  readonly qos2Recovery: Qos2Recovery;
  readonly limits: SessionLimits;
  readonly #hub: Hub;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #store: SessionStore;
  readonly #options: SessionsOptions;
  readonly #timers: SessionTimers;
  /** Restores the timer afterwards, in case a CONNECT cancelled it and then failed. */
  readonly #operations = new OperationQueues((clientId) => this.#setDeadline(clientId));
  /** The pending final write of each client's last connection. */
  readonly #finalWrites = new Map<string, Promise<void>>();
  readonly #connectedSessions: ConnectedSessions;
  /**
   * Set if a session could not be stored on disconnect. QoS 2 checkpoints then stop advancing, because only the
   * recovery scan can find that session's publishes.
   */
  #hasFailedFinalWrite = false;

  private constructor(store: SessionStore, options: SessionsOptions) {
    const { hub } = options;
    this.#hub = hub;
    this.#clock = hub.clock;
    this.#log = hub.log;
    this.#store = store;
    this.#options = options;
    this.limits = new SessionLimits(hub, options.limits, store.index, () => store.index.size);
    this.#connectedSessions = new ConnectedSessions(hub.clock);
    this.#timers = new SessionTimers(hub.clock, store.index, (clientId) => this.#expire(clientId));
    this.qos2Recovery = new Qos2Recovery({ hub, store, checkpoint: () => this.#checkpointReceived() });
  }

  /** Loads the stored sessions and runs crash recovery. */
  static async open(options: SessionsOptions): Promise<Sessions> {
    const store = await SessionStore.open(options.hub, options.indexer);
    const sessions = new Sessions(store, options);
    await sessions.qos2Recovery.recover();
    for (const clientId of store.index.clientIds()) sessions.#setDeadline(clientId);
    return sessions;
  }

  /** The number of persistent sessions, connected or offline. */
  get count(): number {
    return this.#store.index.size;
  }

  /** True if the client ID has no stored session and no pending operation. */
  hasNoState(clientId: string): boolean {
    return (
      !this.#store.index.has(clientId) &&
      !this.#operations.pending.has(clientId) &&
      !this.#finalWrites.has(clientId)
    );
  }

  isServing(clientId: string): boolean {
    return this.#store.isServing(clientId);
  }

  clientIds(): Iterable<string> {
    return this.#store.index.clientIds();
  }

  ownerOf(clientId: string): Principal | undefined {
    return this.#store.index.get(clientId)?.owner;
  }

  /** Whether the client ID is known to have no session, or only that of a deleted user. */
  hasEnded(clientId: string): boolean {
    const entry = this.#store.index.get(clientId);
    return this.isServing(clientId) && (entry === undefined || isDeleted(this.#hub.users, entry.owner));
  }

  /** Schedules the end of the sessions whose owner has been deleted. */
  onUserDeleted(): void {
    for (const clientId of this.#store.index.abandonedClientIds()) this.#setDeadline(clientId);
  }

  summaryOf(clientId: string): SessionSummary | undefined {
    return this.#store.index.summaryOf(clientId);
  }

  /** Expiry time of an offline session; Infinity if it never expires. */
  deadlineMs(clientId: string): number {
    return this.#store.index.deadlineMs(clientId);
  }

  /** Reads an offline session without changing it. Rejects if the log cannot be read. */
  async peek(clientId: string): Promise<SessionContents | undefined> {
    const stored = await this.#store.read(clientId);
    if (stored === undefined) return undefined;
    const { cursors = [], lostToRetention = 0 } = stored.delivery;
    return { subscriptions: stored.subscriptions, cursors, lostToRetention };
  }

  /** Resolves when the client ID's pending operations have finished. */
  async settled(clientId: string): Promise<void> {
    await this.#operations.pending.get(clientId);
    await this.#finalWrites.get(clientId);
  }

  /** Calls `disconnect`, then deletes the session. Returns false if there is none. */
  async terminate(clientId: string, disconnect: () => void): Promise<boolean | AppendRejected> {
    let outcome: boolean | AppendRejected = false;
    await this.exclusively(clientId, async () => {
      if (!this.#store.index.has(clientId)) return;
      disconnect();
      await this.waitForDetach(clientId);
      outcome = (await this.end(clientId)) ?? true;
    });
    return outcome;
  }

  /** Runs `operation` after all earlier operations on the client ID. */
  exclusively(clientId: string, operation: () => Promise<void>): Promise<void> {
    return this.#operations.run(clientId, operation);
  }

  /** Awaits the previous connection's final write and cancels the timer. Call within {@link exclusively}. */
  async waitForDetach(clientId: string): Promise<void> {
    await this.#finalWrites.get(clientId);
    this.#timers.delete(clientId);
  }

  /** Loads the session, or returns undefined if it is missing or expired. Call within {@link exclusively}. */
  async load(clientId: string): Promise<StoredRecords | undefined> {
    if (!this.#store.index.has(clientId)) return undefined;
    if (this.#store.index.deadlineMs(clientId) <= this.#clock.now()) {
      await this.end(clientId);
      return undefined;
    }
    return this.#store.readForUpdate(clientId);
  }

  /** Publishes any delayed will [MQTT-3.1.3-9] and deletes the session. Call within {@link exclusively}. */
  async end(clientId: string): Promise<AppendRejected | undefined> {
    if (this.#store.index.willDeadlineMs(clientId) < Number.POSITIVE_INFINITY) {
      await this.#publishWill(clientId);
      // If the deletion fails, the retry must not publish the will again.
      this.#store.index.clearWill(clientId);
    }
    return this.#remove(clientId);
  }

  async #remove(clientId: string): Promise<AppendRejected | undefined> {
    const failure = await this.#store.remove(clientId);
    if (failure !== undefined) return failure;
    this.#timers.clearRetry(clientId);
    this.qos2Recovery.sessionEnded(clientId);
    this.#options.onEnded(clientId);
    return undefined;
  }

  get stampCeiling(): StampCeilingRecord {
    return this.#store.stampCeiling;
  }

  /** Wills of connections without a persistent session. */
  get wills(): WillRecords {
    return this.#store.wills;
  }

  /** Records of shared subscriptions. */
  get groups(): GroupRecords {
    return {
      take: () => this.#store.takeGroups(),
      write: (filter, changes) => this.#store.writeGroup(filter, changes),
    };
  }

  /** Publishes the stored will, if any. Returns the stored session, or undefined if it is missing or unreadable. */
  async #publishWill(clientId: string): Promise<StoredSession | undefined> {
    try {
      const session = (await this.#store.readForUpdate(clientId))?.session;
      // Publish before clearing the stored will, so that a crash can duplicate it but never lose it.
      if (session?.will !== undefined) await this.#options.publishWill(clientId, session.will);
      return session;
    } catch (error) {
      this.#log.error('mqtt-session-unreadable', { clientId, error });
      return undefined;
    }
  }

  /** Publishes a will whose delay has elapsed. Call within {@link exclusively}. */
  async #publishDelayedWill(clientId: string): Promise<void> {
    const session = await this.#publishWill(clientId);
    if (session === undefined) return;
    const failure = await this.#store.write(clientId, { session: { ...session, will: undefined } });
    if (failure !== undefined) this.#log.error('mqtt-session-not-stored', { clientId, ...failure });
    this.#store.index.clearWill(clientId);
  }

  /** Durably creates a session, or marks `resumed` as connected. Call within {@link exclusively}. */
  async begin(
    clientId: string,
    settings: SessionSettings,
    resumed: StoredRecords | undefined,
  ): Promise<StoredRecords | AppendRejected> {
    const session: StoredSession = {
      sessionNumber: resumed?.session.sessionNumber ?? this.#hub.random.below(SESSION_NUMBER_LIMIT),
      expirySeconds: settings.expirySeconds,
      disconnectedAtMs: -1,
      will: settings.will,
      owner: settings.owner,
    };
    const failure = await this.#store.write(clientId, {
      session,
      // Remove any records left by a previous session whose deletion failed.
      ...(resumed === undefined ? this.#store.removals(clientId) : {}),
    });
    if (failure !== undefined) return failure;
    return { ...(resumed ?? EMPTY_RECORDS), session };
  }

  /** Marks the session offline when its connection closed between {@link begin} and CONNACK. */
  async abortConnect(clientId: string, { session }: StoredRecords): Promise<void> {
    const offline = { ...session, will: undefined, disconnectedAtMs: this.#clock.now() };
    await this.#store.write(clientId, { session: offline });
    this.#setDeadline(clientId);
  }

  /** Restores stored state into a live session. Call directly after CONNACK. */
  attach(session: Session, stored: StoredRecords, onWriteError: (failure: AppendRejected) => void): void {
    const storage = {
      connectedSessions: this.#connectedSessions,
      received: new ReceivedPublishes(stored.received, this.qos2Recovery),
      write: (changes: SessionChanges) => this.#store.write(session.clientId, changes),
      onWriteError,
    };
    restoreSession(session, stored, storage, this.#options);
  }

  /**
   * Stores a session's final state when its connection closes, or deletes it if its expiry interval is 0. Call before
   * unregistering the session elsewhere.
   * @param will resolves when the will is in the log; undefined if it is delayed or absent
   */
  detach(session: Session, publishes: PublishFlow | undefined, will: Promise<void> | undefined): void {
    const { durable, clientId } = session;
    if (!(durable instanceof DurableSession)) return;
    this.#connectedSessions.delete(durable);
    const atMs = this.#clock.now();
    const changes = durable.close(atMs);
    this.#options.dispatchers.releaseDelivered(session);
    const write = async (): Promise<void> => {
      // The outcome of the last publishes must be known before the client can resend them.
      await Promise.all([publishes?.settled(), durable.pendingWrite]);
      // The stored record still contains the will, so after a crash here the next start publishes it.
      await will;
      const failure =
        durable.expirySeconds === 0
          ? await this.#remove(clientId)
          : await this.#store.write(clientId, { ...changes, received: durable.snapshotReceived() });
      if (failure === undefined) return;
      this.#hasFailedFinalWrite = true;
      this.#log.error('mqtt-session-not-stored', { clientId, message: failure.message });
      this.#store.index.noteDisconnected(clientId, atMs);
    };
    const finalWrite = write().finally(() => {
      if (this.#finalWrites.get(clientId) === finalWrite) this.#finalWrites.delete(clientId);
      this.#setDeadline(clientId);
    });
    this.#finalWrites.set(clientId, finalWrite);
  }

  /** Finishes all pending writes. Call after all clients have disconnected. */
  async close(): Promise<void> {
    this.#timers.close();
    this.#connectedSessions.close();
    while (this.#finalWrites.size + this.#operations.pending.size > 0) {
      await Promise.all([...this.#finalWrites.values(), ...this.#operations.pending.values()]);
    }
    await Promise.all([this.qos2Recovery.close(), this.#options.indexer.close()]);
  }

  #setDeadline(clientId: string): void {
    if (this.#options.clients.get(clientId)?.session?.durable !== undefined) return;
    this.#timers.set(clientId);
  }

  #expire(clientId: string): void {
    const operation = this.exclusively(clientId, async () => {
      if (!this.#store.index.has(clientId) || this.#options.clients.has(clientId)) return;
      try {
        await this.#finalWrites.get(clientId);
        await this.#handleDeadline(clientId);
      } finally {
        this.#timers.recordAttempt(clientId);
      }
    });
    operation.catch((error: unknown) => this.#log.error('mqtt-session-not-ended', { clientId, error }));
  }

  async #handleDeadline(clientId: string): Promise<void> {
    const { index } = this.#store;
    if (index.deadlineMs(clientId) > this.#clock.now()) {
      if (index.willDeadlineMs(clientId) <= this.#clock.now()) await this.#publishDelayedWill(clientId);
      return;
    }
    const failure = await this.end(clientId);
    if (failure !== undefined) {
      this.#log.error('mqtt-session-not-ended', { clientId, message: failure.message });
      return;
    }
    this.#options.resumption.counters.sessionsExpired++;
    this.#log.info('mqtt-session-expired', { clientId });
  }

  /** Stores the sessions' inbound QoS 2 state. Returns the positions of pending appends, or undefined on failure. */
  async #checkpointReceived(): Promise<readonly LogPosition[] | undefined> {
    const writeResults = await this.#connectedSessions.writeReceived();
    // Also await the final writes of sessions that have disconnected.
    await Promise.all(this.#finalWrites.values());
    if (this.#hasFailedFinalWrite || writeResults.includes(undefined)) return undefined;
    return writeResults.flatMap((pendingAppends) => pendingAppends ?? []);
  }
}
