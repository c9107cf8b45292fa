// The forwarding node's side of append-lock.ts.
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { ForwardingContext } from '../context.ts';
import type { Forwarder, QueuedBatch } from '../forwarder.ts';
import type { Addressed } from '../messages.ts';
import {
  LOCK_LEASE_MS,
  LOCK_WAIT_MIN_MS,
  NEAR_LEADER_FACTOR,
  REQUEST_TIMEOUT_MS,
  ROUND_WAIT_MS,
} from './limits.ts';
import {
  type LockReply,
  type LockRequest,
  ORDER_METHOD,
  orderProtocolOf,
  type UnlockRequest,
} from './messages.ts';

/** One leader's part of a lock. */
interface Part {
  readonly nodeId: number;
  readonly lockId: number;
  readonly members: Forwarder[];
  readonly partitions: Addressed[];
  readonly after: string[];
  state: 'unlocked' | 'requested' | 'locked' | 'failed' | 'ended';
}

export class LeaderLocks {
  readonly #context: ForwardingContext;
  /** The nodes that have yet to answer a request that was given up. */
  readonly #lateNodes = new Set<number>();
  /** By node, the duration of its last request that did not wait for a lock. */
  readonly #roundTripsMs = new Map<number, number>();
  #lastLockId = 0;

  constructor(context: ForwardingContext) {
    this.#context = context;
  }

  isLate(nodeId: number): boolean {
    return this.#lateNodes.has(nodeId);
  }

  /** Asks whether a sent batch has been appended, which the leader knows a round trip before the commit. Locks nothing. */
  async confirm(forwarder: Forwarder, batch: QueuedBatch): Promise<void> {
    const { key, leader } = forwarder.route;
    if (batch.progress !== 'sent' || orderProtocolOf(this.#context.view, leader) !== 'current') return;
    batch.progress = 'confirming';
    const onConfirmed = forwarder.prepareConfirmation();
    const reply = await this.#request(leader, { lockId: ++this.#lastLockId, partitions: [], after: [key] });
    if (reply !== undefined && !reply.isBusy) onConfirmed();
  }

  /**
   * Reserves the next append to each of `members`, and confirms the batches that `predecessors` have sent. Never rejects.
   * @param send called while the locks are held, unless one of them cannot be had in time
   */
  async whileLocked(
    members: ReadonlySet<Forwarder>,
    predecessors: ReadonlySet<Forwarder>,
    send: (lockId: number) => void,
  ): Promise<void> {
    const { clock, view } = this.#context;
    const lockId = ++this.#lastLockId;
    const forwarders = [...new Set([...members, ...predecessors])];
    const parts = partsOf(forwarders, members, lockId);
    const confirmations = forwarders.map((forwarder) => forwarder.prepareConfirmation());
    const canTry = parts.every(({ nodeId }) => orderProtocolOf(view, nodeId) === 'current');
    const usualMs = forwarders.reduce((max, { commitMs }) => Math.max(max, 2 * commitMs), LOCK_WAIT_MIN_MS);
    const waitMs = canTry ? Math.min(Math.ceil(usualMs), ROUND_WAIT_MS) : ROUND_WAIT_MS;
    const safeUntilMs = clock.monotonic() + ROUND_WAIT_MS;
    await withDeadline(clock, waitMs, this.#lockAll(parts, canTry));
    const isLocked = parts.every(({ state }) => state === 'locked') && clock.monotonic() <= safeUntilMs;
    if (isLocked && confirmations.every((onConfirmed) => onConfirmed())) send(lockId);
    for (const part of parts) {
      if (part.state === 'requested') this.#lateNodes.add(part.nodeId);
      if (part.state !== 'unlocked') this.#unlock(part);
      part.state = 'ended';
    }
  }

  /** Tries all leaders first. It waits for a busy one only while it holds no lock with a higher node ID. */
  async #lockAll(parts: readonly Part[], canTry: boolean): Promise<void> {
    if (canTry && parts.length > 1) await this.#tryAll(parts);
    const first = parts.findIndex(({ state }) => state === 'unlocked');
    if (first < 0 || parts.some(({ state }) => state === 'failed')) return;
    const remaining = parts.slice(first);
    for (const part of remaining) {
      if (part.state === 'locked') this.#unlock(part);
      part.state = 'unlocked';
    }
    for (const part of remaining) {
      if (part.state === 'unlocked') await this.#lock(part, false);
      if (part.state !== 'locked') return;
    }
  }

  /** Near leaders go last, so that the other writers to their partitions do not wait for a distant one. */
  async #tryAll(parts: readonly Part[]): Promise<void> {
    const roundTripsMs = parts.map(({ nodeId }) => this.#roundTripsMs.get(nodeId));
    const nearMs = Math.max(...roundTripsMs.map((timeMs) => timeMs ?? 0)) / NEAR_LEADER_FACTOR;
    const near = parts.filter((_, index) => (roundTripsMs[index] ?? nearMs) < nearMs);
    const distant = parts.filter((part) => !near.includes(part));
    await Promise.all(distant.map((part) => this.#lock(part, true)));
    if (distant.every(({ state }) => state === 'locked'))
      await Promise.all(near.map((part) => this.#lock(part, true)));
  }

  #lock(part: Part, isTry: boolean): Promise<void> {
    const { nodeId, lockId, partitions, after } = part;
    const { clock } = this.#context;
    const startMs = clock.monotonic();
    part.state = 'requested';
    for (const member of part.members) member.isReserved = true;
    return this.#request(nodeId, { lockId, partitions, after, isTry }).then((reply) => {
      if (isTry) this.#roundTripsMs.set(nodeId, clock.monotonic() - startMs);
      if (part.state === 'ended') {
        this.#lateNodes.delete(nodeId);
        // Release 0.6.0 grants a request that has been withdrawn.
        if (!reply?.isBusy) this.#unlock(part);
      } else if (reply === undefined || reply.unled.length > 0) part.state = 'failed';
      else part.state = reply.isBusy ? 'unlocked' : 'locked';
    });
  }

  async #request(nodeId: number, request: LockRequest): Promise<LockReply | undefined> {
    const { peers } = this.#context;
    const result = await peers.request<LockRequest, LockReply>(
      nodeId,
      ORDER_METHOD.LOCK,
      request,
      REQUEST_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : undefined;
  }

  #unlock({ nodeId, lockId }: Part): void {
    const { peers } = this.#context;
    void peers.request<UnlockRequest, void>(nodeId, ORDER_METHOD.UNLOCK, { lockId }, LOCK_LEASE_MS);
  }
}

/** In the order of the node IDs. */
function partsOf(forwarders: readonly Forwarder[], members: ReadonlySet<Forwarder>, lockId: number): Part[] {
  const parts = new Map<number, Part>();
  for (const forwarder of forwarders) {
    const { key, leader: nodeId, leaderEpoch } = forwarder.route;
    const part = parts.get(nodeId) ?? {
      nodeId,
      lockId,
      members: [],
      partitions: [],
      after: [],
      state: 'unlocked',
    };
    parts.set(nodeId, part);
    if (members.has(forwarder)) {
      part.members.push(forwarder);
      part.partitions.push({ key, leaderEpoch });
    } else part.after.push(key);
  }
  return [...parts.values()].sort((left, right) => left.nodeId - right.nodeId);
}
