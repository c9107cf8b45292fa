// Decides which connection holds each client ID of one state partition. Operations on a client ID are serialised, and
// each sees the committed result of the previous one. Methods may throw RetryLater.

import { assert } from '../../../../../storage/base/assert.ts';
import { KeyedMutex } from '../../../../../storage/base/keyed-mutex.ts';
import { correctedMs } from '../../../../../storage/base/wall-time.ts';
import type { Cancellation, PeerIdentity, StateRecord } from '../../../../port/index.ts';
import { cancelMessages, hasQueue } from '../../../delivery/durable/cancel-messages.ts';
import { abandonedError, isStateClosed, MqttError, unavailableError } from '../../../errors.ts';
import type { Departure } from '../../../fleet/devices/departure.ts';
import type { Devices } from '../../../fleet/devices/devices.ts';
import type { SessionLimits } from '../../../sessions/persistence/session-limits.ts';
import {
  checkOwner,
  checkStandIn,
  hasCurrentGeneration,
  inheritsSession,
} from '../../../sessions/persistence/session-owner.ts';
import { connectedSession, planConnect, resumingQueue } from '../../../sessions/persistence/session-rules.ts';
import {
  EMPTY_RECORDS,
  encodeChanges,
  type SessionChanges,
  type StoredRecords,
} from '../../../sessions/persistence/session-store.ts';
import { SessionTimers } from '../../../sessions/persistence/session-timers.ts';
import { encodeHolder, type Holder } from '../../../sessions/state-records/holder-record.ts';
import {
  isQueue,
  RECORD_KIND,
  recordKey,
  SESSION_NUMBER_LIMIT,
} from '../../../sessions/state-records/session-records.ts';
import { encodeWillRecord } from '../../../sessions/state-records/will-record.ts';
import type { ClientIdUse } from '../../sessions.ts';
import { toAttachedRecords } from './attached-records.ts';
import { HolderNodes } from './holder-nodes.ts';
import type {
  Attached,
  AttachReply,
  AttachRequest,
  Ending,
  PeekedSession,
  PeekRequest,
  ReleaseRequest,
  RevocationCause,
  Revoked,
  SessionRef,
  WriteReply,
  WriteRequest,
} from './messages.ts';
import { type OfflineOptions, OfflineSessions } from './offline-sessions.ts';
import { type PartitionState, RetryLater } from './partition-state.ts';

const RETRY_DELAY_MS = 1000;
/** Wills and expiries per round. A node runs the rounds of all its partitions together. */
const ROUND_SIZE = 64;
const REASON_BY_CAUSE = { takeover: 'taken-over', admin: 'administrator' } as const;

export interface CoordinatorOptions extends OfflineOptions {
  readonly limits: SessionLimits;
  readonly devices: Devices;
  /** The size of each partition's cache of stored sessions. */
  readonly cacheBytes: number;
}

export class Coordinator {
  readonly state: PartitionState;
  readonly #options: CoordinatorOptions;
  readonly #offline: OfflineSessions;
  readonly #nodes: HolderNodes;
  readonly #operations = new KeyedMutex((clientId) => this.#timers.schedule(clientId));
  readonly #timers: SessionTimers;
  /** When the grace period of each holder on an evicted node began. */
  readonly #graceSinceMs = new WeakMap<Holder, number>();

  constructor(state: PartitionState, options: CoordinatorOptions) {
    this.state = state;
    this.#options = options;
    this.#offline = new OfflineSessions(state, options);
    this.#nodes = new HolderNodes(options.hub, options.multiNode, state);
    this.#timers = new SessionTimers(options.hub.clock, {
      retryDelayMs: RETRY_DELAY_MS,
      roundSize: ROUND_SIZE,
      dueAtMs: (clientId) => this.#dueAtMs(clientId),
      onDue: (clientId) => this.#onTimer(clientId),
    });
    state.store.index.removeOrphans();
    for (const clientId of state.clientIds()) this.#timers.schedule(clientId);
  }

  onBrokerEpochChange(): void {
    for (const clientId of this.state.holders.keys()) this.#timers.schedule(clientId);
  }

  onUserDeleted(users?: readonly string[]): void {
    for (const clientId of this.state.store.index.abandonedClientIds(users)) this.#timers.schedule(clientId);
  }

  close(): void {
    this.#timers.close();
  }

  async attach(request: AttachRequest, from: PeerIdentity): Promise<AttachReply> {
    try {
      return await this.#displacing(request.clientId, 'takeover', () => this.#tryAttach(request, from));
    } catch (error) {
      if (error instanceof MqttError) return { reasonCode: error.reasonCode, message: error.message };
      throw error;
    }
  }

  write(
    { clientId, connectionId, sequence, records }: WriteRequest,
    from: PeerIdentity,
  ): Promise<WriteReply> {
    return this.#operations.enqueue(clientId, async () => {
      const holder = this.state.holders.get(clientId);
      if (holder?.connectionId !== connectionId) return holder === undefined ? 'ended' : 'taken-over';
      if (sequence < holder.sequence) throw new RetryLater('A later write has overtaken this one');
      holder.sequence = sequence;
      const brokerEpoch = Math.max(holder.brokerEpoch, from.brokerEpoch);
      if (brokerEpoch > holder.brokerEpoch)
        await this.state.commit([...records, holderRecord(clientId, { ...holder, brokerEpoch })]);
      else if (records.length > 0) await this.state.commit(records);
      return { brokerEpoch };
    });
  }

  async release(request: ReleaseRequest): Promise<true> {
    const { clientId, connectionId, records } = request;
    await this.#operations.enqueue(clientId, async () => {
      const holder = this.state.holders.get(clientId);
      if (holder?.connectionId === connectionId) await this.#disconnect(clientId, holder, request, records);
    });
    return true;
  }

  async peek({ clientId, isLinearizable }: PeekRequest): Promise<{ session: PeekedSession | undefined }> {
    const stored = await this.#operations.enqueue(clientId, () => this.state.store.peek(clientId));
    if (isLinearizable && !(await this.#options.confirm(this.state.partition)))
      throw new RetryLater('The coordinator may have moved');
    return { session: stored && { ...stored, owner: this.state.store.index.get(clientId)?.owner } };
  }

  async use({ clientId }: SessionRef): Promise<{ use: ClientIdUse | undefined }> {
    const { holders, store } = this.state;
    if (store.index.has(clientId)) return { use: { owner: store.index.get(clientId)!.owner } };
    const { user, origin } = holders.get(clientId) ?? {};
    const { listener = '', address: remoteAddress = '' } = origin ?? {};
    return { use: user && { owner: { ...user, listener, remoteAddress } } };
  }

  terminate({ clientId }: SessionRef): Promise<{ existed: boolean }> {
    let existed = false;
    return this.#displacing<{ existed: boolean }>(clientId, 'admin', async () => {
      if (!this.state.store.index.has(clientId)) return { existed };
      existed = true;
      const holder = this.state.holders.get(clientId);
      if (holder === undefined) await this.#offline.end(clientId, 'session-deleted');
      return holder ?? { existed };
    });
  }

  cancel({ clientId }: SessionRef): Promise<Cancellation> {
    const { state } = this;
    return this.#displacing<Cancellation>(clientId, 'admin', async () => {
      if (!hasQueue(state.store, clientId)) return { refused: 'no-session' };
      return (
        state.holders.get(clientId) ??
        cancelMessages(this.#options, state.store, clientId, (changes) => this.#commit(clientId, changes))
      );
    });
  }

  serialize(clientId: string, task: () => Promise<void>): Promise<void> {
    return this.#operations.enqueue(clientId, task);
  }

  /** Logs an operation's failure, unless it is expected. */
  report(clientId: string, error: unknown): void {
    if (this.state.isLoaded && !(error instanceof RetryLater) && !isStateClosed(error))
      this.#options.hub.log.error('mqtt-session-unreadable', { clientId, error });
  }

  /** Runs an operation. If it returns the holder that prevents it, ends that connection and runs it again. */
  async #displacing<Result extends object>(
    clientId: string,
    cause: RevocationCause,
    operation: () => Promise<Result | Holder>,
  ): Promise<Result> {
    const outcome = await this.#operations.enqueue(clientId, operation);
    if (!isHolder(outcome)) return outcome;
    // Waits outside the queue, through which the connection's last writes must pass.
    const ending = await this.#nodes.revoke(outcome, cause);
    return this.#operations.enqueue(clientId, async () => {
      const holder = this.state.holders.get(clientId);
      if (holder?.connectionId === outcome.connectionId) await this.#fence(clientId, holder, ending, cause);
      const result = await operation();
      if (isHolder(result)) throw new RetryLater('Another connection has taken the client ID');
      return result;
    });
  }

  async #tryAttach(request: AttachRequest, from: PeerIdentity): Promise<Attached | Holder> {
    const { clientId, connectionId, principal } = request;
    const { holders, store } = this.state;
    // A client that is still waiting after the holder was committed cannot have opened the holder as its retry. Only
    // that holder is revoked, so the answer stays valid however late it is used.
    const holder = holders.get(clientId);
    const status = await this.#nodes.statusOf(from.nodeId, connectionId, holder !== undefined);
    if (status === undefined) throw new RetryLater("The client's node does not answer");
    // A request that arrives after its own release would leave a holder, and a will, that nothing removes.
    if (status === 'attached' || status === 'unknown')
      throw unavailableError('The client is no longer waiting');
    if (holder?.connectionId === connectionId) return toAttached(holder, await store.read(clientId));
    if (holder !== undefined && status === 'half-closed') throw abandonedError();
    // Until both nodes have seen a deletion, the old and the new user of that name could get each other's session.
    if (!hasCurrentGeneration(this.#options.hub.users, principal))
      throw new RetryLater("The client's node disagrees about a deleted user");
    if (holder === undefined) await this.#offline.runDue(clientId);
    const owner = store.index.get(clientId)?.owner;
    if (!inheritsSession(this.#options.hub, principal, owner)) {
      checkOwner(this.#options.hub, principal, holder?.user);
      checkOwner(this.#options.hub, principal, owner);
    }
    if (request.isStandIn) await checkStandIn(store, clientId);
    if (holder !== undefined) return holder;
    if (store.deferredStarts.has(clientId)) {
      const endSession = () => this.#offline.end(clientId, 'session-deleted');
      const write = (changes: SessionChanges) => this.#commit(clientId, changes);
      await this.#options.commands.deferred.open(store, request, endSession, write);
    }
    const queue = request.keepsCommands ? await this.#openQueue(request) : undefined;
    if (queue !== undefined) return this.#connect(resumingQueue(request), from, queue);
    const plan = planConnect(request, store.index.has(clientId));
    if (plan.storesSession) this.#options.limits.checkRuleGrowth(principal, clientId);
    const connect = async () => {
      if (plan.discards) await this.#offline.end(clientId, 'clean-start');
      return this.#connect(request, from, await this.#offline.readComplete(clientId));
    };
    return plan.needsAdmission ? this.#options.limits.admit(principal, clientId, connect) : connect();
  }

  /** Reduces an added device's session to its queue at a clean start, and creates a missing queue. Returns that queue. */
  async #openQueue({ clientId, principal, clean }: AttachRequest): Promise<StoredRecords | undefined> {
    const { store } = this.state;
    const { commands, limits } = this.#options;
    limits.checkRuleGrowth(principal, clientId);
    const session = await store.readSession(clientId);
    if (session !== undefined && !isQueue(session)) {
      if (!clean) return undefined;
      await this.#offline.end(clientId, 'clean-start', 'request', true);
    }
    const stored = await store.read(clientId);
    const write = (changes: SessionChanges) => this.#commit(clientId, changes);
    return (await commands.complete(principal, stored, limits, write)) ? store.read(clientId) : stored;
  }

  async #commit(clientId: string, changes: SessionChanges): Promise<undefined> {
    await this.state.commit(encodeChanges(clientId, changes));
  }

  /** Commits the holder together with its session or will. */
  async #connect(
    request: AttachRequest,
    { nodeId, brokerEpoch }: PeerIdentity,
    resumed: StoredRecords | undefined,
  ): Promise<Attached> {
    const { clientId, connectionId, principal, will } = request;
    assert(this.#operations.pending.has(clientId), 'a holder is added only within its queue');
    const { access, clock, random } = this.#options.hub;
    const { remoteAddress: address, listener } = principal;
    const origin = { connectedAtMs: clock.now(), address, listener, protocol: request.protocol ?? '' };
    const isResumed = resumed !== undefined && !isQueue(resumed.session);
    const holder = {
      nodeId,
      brokerEpoch,
      connectionId,
      isResumed,
      user: principal,
      origin,
    };
    const records = [holderRecord(clientId, holder)];
    if (!planConnect(request, resumed !== undefined).storesSession) {
      if (will)
        records.push({
          key: recordKey(RECORD_KIND.WILL, connectionId),
          value: encodeWillRecord(clientId, will),
        });
      await this.state.commit(records);
      return toAttached(holder, undefined);
    }
    const sessionNumber = isResumed ? resumed.session.sessionNumber : random.below(SESSION_NUMBER_LIMIT);
    const session = connectedSession(request, resumed?.session, sessionNumber, access.enforced);
    const { received } = isResumed ? resumed : EMPTY_RECORDS;
    const scanned = isResumed && this.state.unscanned.has(clientId) && { received };
    const discarded = !isResumed &&
      (this.state.store.index.get(clientId)?.receivedOffset ?? -1) >= 0 && { received: null };
    await this.state.commit([...records, ...encodeChanges(clientId, { session, ...scanned, ...discarded })]);
    return toAttached(holder, { ...(resumed ?? EMPTY_RECORDS), session, received });
  }

  /** Ends a connection that its node has not released. `ending` is undefined if the node did not answer. */
  async #fence(
    clientId: string,
    holder: Holder,
    ending: Revoked | undefined,
    cause?: RevocationCause,
  ): Promise<void> {
    if (this.state.unscanned.has(clientId) && !(await this.#nodes.isEvicted(holder)))
      throw new RetryLater('The previous connection may still append QoS 2 publishes');
    if (cause !== 'admin' && (await this.#nodes.mayStillPublish(holder, ending)))
      throw new RetryLater('The previous connection may still append publishes');
    const isNodeLost = cause === undefined || (ending === undefined && this.#nodes.seemsEvicted(holder));
    const departure: Departure = { reason: isNodeLost ? 'node-lost' : REASON_BY_CAUSE[cause] };
    await this.#disconnect(clientId, holder, { keepsWill: true, departure, ...ending }, []);
    if (ending === undefined) void this.#nodes.reportFenced(holder.nodeId);
  }

  /** Commits the end of a connection, which starts the will delay and the expiry interval. */
  async #disconnect(
    clientId: string,
    { connectionId }: Holder,
    { keepsWill, expirySeconds, departure }: Ending,
    finalRecords: readonly StateRecord[],
  ): Promise<void> {
    assert(this.#operations.pending.has(clientId), 'a holder is removed only within its queue');
    const records = [...finalRecords, holderRecord(clientId, undefined)];
    const stored = await this.state.store.readSession(clientId);
    if (stored !== undefined) {
      const isInterrupted =
        departure !== undefined && !finalRecords.some(({ key }) => key[0] === RECORD_KIND.DELIVERY);
      const session = {
        ...stored,
        ...(isInterrupted && { interruptedStamp: this.#options.hub.arrivals.next() }),
        expirySeconds: expirySeconds ?? stored.expirySeconds,
        disconnectedAtMs: this.#options.hub.clock.now(),
        will: keepsWill ? stored.will : undefined,
        // Only a connection that got no CONNACK ends without a departure.
        isPrepared: stored.isPrepared && (departure === undefined || stored.isQueueOnly),
        hasConnected: stored.hasConnected || (departure !== undefined && stored.isQueueOnly),
      };
      records.push(...encodeChanges(clientId, { session }));
    } else if (!keepsWill && this.state.wills.has(clientId)) {
      records.push({ key: recordKey(RECORD_KIND.WILL, connectionId), value: null });
    }
    const ended: Departure = { reason: 'unknown', ...departure, atMs: this.#options.hub.clock.now() };
    this.state.holders.get(clientId)!.departure = ended;
    const value = this.#options.devices.recordOfDeparture(clientId, ended, this.state.partition);
    if (value !== undefined) records.push({ key: recordKey(RECORD_KIND.DEVICE, clientId), value });
    await this.state.commit(records);
  }

  #dueAtMs(clientId: string): number {
    const holder = this.state.holders.get(clientId);
    if (holder === undefined) return this.#offline.dueAtMs(clientId);
    if (!this.#nodes.seemsEvicted(holder)) {
      this.#graceSinceMs.delete(holder);
      return Number.POSITIVE_INFINITY;
    }
    const { hub, multiNode } = this.#options;
    const sinceMs = this.#graceSinceMs.getOrInsertComputed(holder, () => hub.clock.now());
    return correctedMs(hub.clock, sinceMs) + multiNode.leaseTtlMs;
  }

  /** Never rejects. */
  #onTimer(clientId: string): Promise<void> {
    const { clock } = this.#options.hub;
    return this.#operations.enqueue(clientId, async () => {
      if (this.#dueAtMs(clientId) > clock.now()) return;
      await this.#runDue(clientId).catch((error: unknown) => this.report(clientId, error));
      this.#timers.recordAttempt(clientId);
    });
  }

  async #runDue(clientId: string): Promise<void> {
    const holder = this.state.holders.get(clientId);
    if (holder !== undefined) {
      if (!(await this.#isLost(holder))) return;
      await this.#fence(clientId, holder, undefined);
    }
    await this.#offline.runDue(clientId, 'timer');
    // Scans now, because retention or compaction may remove the records before the client returns.
    await this.#offline.completeReceived(clientId);
  }

  /** A node that has registered again may still have the connection, so only its own answer counts. */
  async #isLost(holder: Holder): Promise<boolean> {
    const { nodeId, connectionId } = holder;
    if (!(await this.#nodes.isEvicted(holder))) return false;
    return !this.#nodes.isLive(nodeId) || (await this.#nodes.statusOf(nodeId, connectionId)) === 'unknown';
  }
}

function isHolder(outcome: object): outcome is Holder {
  return 'connectionId' in outcome;
}

function holderRecord(clientId: string, holder: Holder | undefined): StateRecord {
  return { key: recordKey(RECORD_KIND.HOLDER, clientId), value: holder ? encodeHolder(holder) : null };
}

function toAttached({ isResumed, brokerEpoch }: Holder, records: StoredRecords | undefined): Attached {
  return {
    isResumed,
    brokerEpoch,
    records: records && toAttachedRecords(records),
  };
}
