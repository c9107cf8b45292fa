// Keeps a connection's pipelined publishes in order across leaders. README.md in this folder has the protocol.
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { delay, withDeadline } from '../../../../storage/base/timeout.ts';
import type { ForwardingContext } from '../context.ts';
import type { LeaderRoute } from '../leader-route.ts';
import { retryDelayMs } from '../limits.ts';
import type { Addressed } from '../messages.ts';
import { LOCK_LEASE_MS, ROUND_WAIT_MS } from './limits.ts';
import { type LockReply, type LockRequest, ORDER_METHOD, type UnlockRequest } from './messages.ts';
import { PromptPeers } from './prompt-peers.ts';

/** A partition's forwarder. */
export interface RoundMember {
  readonly route: LeaderRoute;
  /** Set when a round has given up on the partition, until it commits a batch or gets another leader. */
  isStalled: boolean;
  /** Whether every batch that precedes the round has been sent and not refused, and the round's could follow at once. */
  isReadyFor(round: Round): boolean;
  sendQueued(): void;
}

/** At most one batch per partition. They are sent together, and their records are stamped by rank. */
export class Round {
  readonly members = new Set<RoundMember>();
  /** The partitions with earlier records that some record of the round must follow. */
  readonly predecessors = new Set<RoundMember>();
  /** Increases with each record that follows one in another partition. */
  rank = 0;
  isReleased = false;
  /** Set at the release, unless the round needed no lock. */
  grant: { readonly lockId: number; readonly firstStamp: number } | undefined;
}

export class Rounds {
  /** The partition whose queued records the next write must follow. */
  predecessor: RoundMember | undefined;
  readonly #context: ForwardingContext;
  readonly #locks: PromptPeers<LockRequest, LockReply>;
  /** Bounded by the forwarders' queues. */
  readonly #queue: Round[] = [];
  #open: Round | undefined;
  #lastLockId = 0;
  #wake: (() => void) | undefined;

  constructor(context: ForwardingContext) {
    this.#context = context;
    this.#locks = new PromptPeers(context, ORDER_METHOD.LOCK, ROUND_WAIT_MS);
  }

  /** The round that still accepts records. */
  get open(): Round | undefined {
    return this.#open;
  }

  /** Returns the round for a member's new batch. */
  join(member: RoundMember): Round {
    if (this.#open === undefined || this.#open.members.has(member)) {
      this.#open = new Round();
      if (this.#queue.push(this.#open) === 1) void this.#run();
    }
    this.#open.members.add(member);
    return this.#open;
  }

  /** Call when a member may have become ready. */
  notify(): void {
    this.#wake?.();
  }

  async #run(): Promise<void> {
    await nextTurn();
    for (; this.#queue.length > 0; this.#queue.shift()) {
      const round = this.#queue[0]!;
      if (round.rank === 0) this.#release(round);
      else await this.#sendInOrder(round);
    }
  }

  async #sendInOrder(round: Round): Promise<void> {
    const { clock, arrivals } = this.#context;
    const deadlineMs = clock.monotonic() + ROUND_WAIT_MS;
    for (let failures = 0; ; failures++) {
      await this.#untilReady(round, deadlineMs);
      if (this.#open === round) this.#open = undefined;
      const lockId = ++this.#lastLockId;
      const { lockedNodes, unready } = await this.#lock(round, lockId);
      if (unready.length === 0 || clock.monotonic() >= deadlineMs) {
        this.#giveUpOn(unready);
        // The replies have raised the clock above every stamp in the reserved partitions.
        round.grant = { lockId, firstStamp: arrivals.next(round.rank + 1) };
        this.#release(round);
      }
      for (const nodeId of lockedNodes) this.#unlock(nodeId, lockId);
      if (round.isReleased) return;
      await delay(clock, retryDelayMs(failures));
    }
  }

  async #untilReady(round: Round, deadlineMs: number): Promise<void> {
    const { clock } = this.#context;
    for (;;) {
      // A batch that collects sporadic messages must not wait for more.
      for (const member of involvedIn(round)) member.sendQueued();
      const unready = involvedIn(round).filter((member) => !member.isReadyFor(round));
      const remainingMs = Math.ceil(deadlineMs - clock.monotonic());
      if (unready.length === 0 || remainingMs <= 0) return this.#giveUpOn(unready);
      const notified = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      await withDeadline(clock, remainingMs, notified);
      await nextTurn();
    }
  }

  /** Takes the leaders' locks in the order of their IDs, which rules out a deadlock. */
  async #lock(round: Round, lockId: number): Promise<{ lockedNodes: number[]; unready: RoundMember[] }> {
    const epochs = new Map(involvedIn(round).map((member) => [member, member.route.leaderEpoch]));
    const byLeader = new Map<number, Addressed[]>();
    for (const member of epochs.keys()) {
      const { key, leader, leaderEpoch } = member.route;
      if (!byLeader.has(leader)) byLeader.set(leader, []);
      if (round.members.has(member)) byLeader.get(leader)!.push({ key, leaderEpoch });
    }
    const lockedNodes: number[] = [];
    const unled = new Set<string>();
    for (const [nodeId, partitions] of [...byLeader].sort(([left], [right]) => left - right)) {
      const reply = await this.#locks.ask(nodeId, { lockId, partitions }, () => this.#unlock(nodeId, lockId));
      if (reply === undefined) continue;
      lockedNodes.push(nodeId);
      for (const key of reply.unled) unled.add(key);
    }
    const unready = [...epochs.keys()].filter(
      (member) =>
        unled.has(member.route.key) ||
        member.route.leaderEpoch !== epochs.get(member) ||
        !member.isReadyFor(round),
    );
    return { lockedNodes, unready };
  }

  #unlock(nodeId: number, lockId: number): void {
    void this.#context.peers.request<UnlockRequest, void>(
      nodeId,
      ORDER_METHOD.UNLOCK,
      { lockId },
      LOCK_LEASE_MS,
    );
  }

  #giveUpOn(members: readonly RoundMember[]): void {
    this.#context.counters.orderTimeouts += members.length;
    for (const member of members) member.isStalled = true;
  }

  #release(round: Round): void {
    if (this.#open === round) this.#open = undefined;
    round.isReleased = true;
    for (const member of round.members) member.sendQueued();
  }
}

function involvedIn({ members, predecessors }: Round): RoundMember[] {
  return [...new Set([...members, ...predecessors])].filter(
    ({ isStalled, route }) => !isStalled && !route.isOffline && !route.handle.deleted,
  );
}
