// The coordinator's duties for client IDs without a connection: wills, expiry and completing QoS 2 state. Each step
// follows from committed records, so the next coordinator continues it. Methods may throw RetryLater.

import { ageMs } from '../../../../../storage/base/wall-time.ts';
import type { MultiNode, StateRecord } from '../../../../port/index.ts';
import type { DeviceQueues } from '../../../delivery/durable/device-queues.ts';
import type { EndedSessions, EndReason } from '../../../delivery/durable/ended-sessions.ts';
import { isWillOverdue, type WillTrigger } from '../../../sessions/persistence/session-rules.ts';
import {
  encodeChanges,
  type SessionChanges,
  type StoredRecords,
} from '../../../sessions/persistence/session-store.ts';
import { RECORD_KIND, recordKey, type StoredWill } from '../../../sessions/state-records/session-records.ts';
import { tryPublishWill, type WillContext } from '../../system/will.ts';
import { type PartitionState, RetryLater } from './partition-state.ts';
import type { PublishScanner } from './publish-scanner.ts';

/** A due will, identified by the offset of its record. */
interface WillAttempt {
  readonly offset: number;
  readonly startedAtMs: number;
  /** Published or dropped, so that a failing deletion does not repeat it. */
  isFinished: boolean;
}

export interface OfflineOptions extends WillContext {
  readonly multiNode: MultiNode;
  readonly scanner: PublishScanner;
  readonly ended: EndedSessions;
  readonly commands: DeviceQueues;
  confirm(partition: number): Promise<boolean>;
  onEnded(clientId: string): void;
}

export class OfflineSessions {
  readonly #state: PartitionState;
  readonly #options: OfflineOptions;
  /** At most one per client ID with stored state. */
  readonly #willAttempts = new Map<string, WillAttempt>();

  constructor(state: PartitionState, options: OfflineOptions) {
    this.#state = state;
    this.#options = options;
  }

  /** When {@link runDue} or {@link completeReceived} next has work; Infinity if never. */
  dueAtMs(clientId: string): number {
    const { wills, unscanned, store } = this.#state;
    if (wills.has(clientId) || unscanned.has(clientId)) return 0;
    return store.index.deadlinesOf(clientId).nextAtMs;
  }

  /** Publishes the wills that are due, and ends the session if it has expired. */
  async runDue(clientId: string, trigger: WillTrigger = 'request'): Promise<void> {
    const { hub, counters } = this.#options;
    for (const [recordId, offset] of this.#state.wills.get(clientId) ?? []) {
      const deletion = [{ key: recordKey(RECORD_KIND.WILL, recordId), value: null }];
      await this.#publishAndDelete(clientId, await this.#state.readWill(offset), offset, deletion, trigger);
    }
    const { endAtMs, willAtMs } = this.#state.store.index.deadlinesOf(clientId);
    if (endAtMs <= hub.clock.now()) {
      const endsWithConnection = this.#state.store.index.get(clientId)?.expirySeconds === 0;
      await this.end(clientId, 'session-expired', trigger);
      if (endsWithConnection) return;
      counters.sessionsExpired++;
      hub.log.info('mqtt-session-expired', { clientId });
    } else if (willAtMs <= hub.clock.now()) {
      const session = await this.#state.store.readSessionForUpdate(clientId);
      if (session === undefined) throw new RetryLater('The session record is missing');
      const changes = { session: { ...session, will: undefined } };
      await this.#publishSessionWill(clientId, session.will, changes, trigger);
    }
  }

  /** Publishes any delayed will [MQTT-3.1.3-9] and deletes the session, except for an added device's queue. */
  async end(
    clientId: string,
    reason: EndReason,
    trigger: WillTrigger = 'request',
    keepsQueue = reason !== 'clean-start',
  ): Promise<void> {
    const { store } = this.#state;
    if (!store.index.has(clientId)) return;
    const { commands, ended } = this.#options;
    const queue = keepsQueue ? await commands.reset(store, clientId, reason) : undefined;
    const result = queue ?? (await ended.dropMessages(store, clientId, reason));
    if (typeof result === 'string') throw new RetryLater(result);
    const session = await store.readSession(clientId);
    const deletion = result ?? { session: null, ...store.removals(clientId) };
    await this.#publishSessionWill(clientId, session?.will, deletion, trigger);
    this.#options.onEnded(clientId);
  }

  /** Reads a session, with the QoS 2 publishes whose outcome its last connection did not store. */
  async readComplete(clientId: string): Promise<StoredRecords | undefined> {
    const stored = await this.#state.store.readForUpdate(clientId);
    if (stored?.received.scan === undefined) return stored;
    const found = await this.#options.scanner.find(clientId, stored.received.scan);
    const byPacketId = new Map(
      [...stored.received.publishes, ...found].map((publish) => [publish.packetId, publish]),
    );
    return { ...stored, received: { completeUpTo: [], publishes: [...byPacketId.values()] } };
  }

  async completeReceived(clientId: string): Promise<void> {
    if (!this.#state.unscanned.has(clientId)) return;
    const received = (await this.readComplete(clientId))?.received ?? null;
    await this.#state.commit(encodeChanges(clientId, { received }));
  }

  #publishSessionWill(
    clientId: string,
    will: StoredWill | undefined,
    deletion: SessionChanges,
    trigger: WillTrigger,
  ): Promise<void> {
    const { sessionOffset } = this.#state.store.index.get(clientId)!;
    return this.#publishAndDelete(clientId, will, sessionOffset, encodeChanges(clientId, deletion), trigger);
  }

  /** In this order, a failover can repeat the will but never lose it. */
  async #publishAndDelete(
    clientId: string,
    will: StoredWill | undefined,
    offset: number,
    deletion: readonly StateRecord[],
    trigger: WillTrigger,
  ): Promise<void> {
    if (will !== undefined) await this.#publish(clientId, will, offset, trigger);
    await this.#state.commit(deletion);
    this.#willAttempts.delete(clientId);
  }

  async #publish(clientId: string, will: StoredWill, offset: number, trigger: WillTrigger): Promise<void> {
    const { hub, confirm } = this.#options;
    let attempt = this.#willAttempts.get(clientId);
    if (attempt?.offset === offset && attempt.isFinished) return;
    // The client may have returned through a newer coordinator.
    const isCoordinator = (await confirm(this.#state.partition)) && this.#state.isLoaded;
    if (!isCoordinator) throw new RetryLater('The coordinator may have moved');
    if (attempt?.offset !== offset) attempt = { offset, startedAtMs: hub.clock.now(), isFinished: false };
    this.#willAttempts.set(clientId, attempt);
    if (!(await tryPublishWill(this.#options, clientId, will))) {
      if (!isWillOverdue(ageMs(hub.clock, attempt.startedAtMs), trigger))
        throw new RetryLater('The will was not published');
      hub.log.error('mqtt-will-refused', { clientId, topic: will.topic, dropped: true });
    }
    attempt.isFinished = true;
  }
}
