// Keeps each connection's pipelined publishes in order across partitions. README.md in this folder has the protocol.
import type { AppendRejected, Published, Timer } from '../../../../protocols/port/index.ts';
import type { ForwardingContext } from '../context.ts';
import type { Fill, Forwarder } from '../forwarder.ts';
import { LeaderLocks } from './leader-locks.ts';
import { LOOKAHEAD_WRITES, ROUND_WAIT_MS, UNLOCKED_ROUND_TRIPS_MAX } from './limits.ts';
import { orderProtocolOf } from './messages.ts';
import { Round, releaseNext, type Sender } from './round.ts';

/** Describes the next publish to `target`. `previous` has the connection's last one, which may be uncommitted. */
export interface NextPublish {
  readonly connection: object;
  readonly target: object;
  readonly previous: Forwarder | undefined;
}

interface LockPlan {
  readonly members: Set<Forwarder>;
  readonly predecessors: Set<Forwarder>;
}

export class Senders {
  readonly #context: ForwardingContext;
  readonly #locks: LeaderLocks;
  /** By connection. Bounded by the forwarders' queues. */
  readonly #senders = new Map<object, Sender>();
  #next: NextPublish | undefined;
  #isForgetting = false;
  #lastGroupId = 0;
  #timer: Timer | undefined;

  constructor(context: ForwardingContext) {
    this.#context = context;
    this.#locks = new LeaderLocks(context);
  }

  /** The publish may be refused before it is written, so this lapses at the end of the tick. */
  expect(next: NextPublish | undefined): void {
    this.#next = next;
    if (next === undefined || this.#isForgetting) return;
    this.#isForgetting = true;
    queueMicrotask(() => {
      this.#isForgetting = false;
      this.#next = undefined;
    });
  }

  publish(forwarder: Forwarder, fill: Fill): Promise<Published | AppendRejected> | AppendRejected {
    if (this.#next?.target !== forwarder.route.handle) return forwarder.write(fill);
    const { connection, previous } = this.#next;
    this.#next = undefined;
    let sender = this.#senders.get(connection);
    if (sender === undefined) {
      if (previous === forwarder) return forwarder.write(fill);
      const last = previous?.lastBatch;
      // The connection's publishes before the last one may still be uncommitted.
      if (previous === undefined || last === undefined) return forwarder.write(fill, undefined, true);
      const waitingSinceMs = this.#context.clock.monotonic();
      sender = { held: [], last, lastForwarder: previous, waitingSinceMs, mayLock: true };
      this.#senders.set(connection, sender);
    }
    this.notify();
    return forwarder.hold(fill, sender.held);
  }

  /** Call when a held write may have become ready. */
  notify(): void {
    if (this.#senders.size > 0) this.#context.sends.addFirst(this);
  }

  /** Forgets the held writes of a forwarder that has failed them. */
  drop(forwarder: Forwarder): void {
    for (const { held } of this.#senders.values())
      for (const write of held.splice(0)) if (write.forwarder !== forwarder) held.push(write);
    this.notify();
  }

  sendQueued(): void {
    const { clock } = this.#context;
    const nowMs = clock.monotonic();
    const senders = this.#longestWaitingFirst();
    const plans = new Map<Forwarder, LockPlan>();
    for (const sender of senders) this.#planLock(sender, plans);
    for (const plan of new Set(plans.values())) void this.#sendLocked(plan);
    this.#sendGroups(senders, nowMs);
    for (const [connection, sender] of this.#senders) {
      this.#sendSingly(sender, nowMs);
      if (sender.held.length === 0) this.#senders.delete(connection);
    }
    if (this.#senders.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    } else
      this.#timer ??= clock.setTimer(ROUND_WAIT_MS / 10, () => {
        this.#timer = undefined;
        this.notify();
      });
  }

  #longestWaitingFirst(): Sender[] {
    return [...this.#senders.values()].sort((left, right) => left.waitingSinceMs - right.waitingSinceMs);
  }

  /** Sends one round to each leader, with the writes that follow others to the same leader. */
  #sendGroups(senders: readonly Sender[], nowMs: number): void {
    const rounds = new Map<number, Round>();
    for (const sender of senders) {
      const leader = sender.held[0]?.forwarder.route.leader;
      if (leader === undefined) continue;
      const round =
        rounds.get(leader) ??
        new Round((forwarder) => !forwarder.isLocking && this.#isGroupable(forwarder, leader));
      rounds.set(leader, round);
      round.add(sender, nowMs);
    }
    for (const round of rounds.values()) round.sendAsGroup(++this.#lastGroupId);
  }

  /** A leader that has not opened the partition yet would refuse that batch of a group, and append the others. */
  #isGroupable(forwarder: Forwarder, leader: number): boolean {
    return (
      forwarder.route.leader === leader &&
      forwarder.isEstablished &&
      orderProtocolOf(this.#context.view, leader) === 'current'
    );
  }

  #canShareGroup(first: Forwarder, second: Forwarder): boolean {
    const { leader } = first.route;
    return this.#isGroupable(first, leader) && this.#isGroupable(second, leader);
  }

  /** Releases each write once its predecessor has been appended. This works with any leaders, and delays no other sender. */
  #sendSingly(sender: Sender, nowMs: number): void {
    while (sender.held.length > 0) {
      const { last, lastForwarder } = sender;
      const { forwarder } = sender.held[0]!;
      const isFree =
        last.progress === 'appended' || forwarder === lastForwarder || this.#isUnordered(lastForwarder);
      if (forwarder.isLocking && (isFree || !sender.mayLock)) return;
      if (isFree) releaseNext(sender, nowMs);
      else if (nowMs - sender.waitingSinceMs >= ROUND_WAIT_MS) this.#giveUpOnLeader(sender);
      else {
        // A batch that collects sporadic messages must not wait for more.
        lastForwarder.sendQueued();
        if (!this.#canShareGroup(lastForwarder, forwarder)) void this.#locks.confirm(lastForwarder, last);
        return;
      }
    }
  }

  #isUnordered({ isStalled, route }: Forwarder): boolean {
    return isStalled || orderProtocolOf(this.#context.view, route.leader) === 'none';
  }

  #giveUpOnLeader({ held, lastForwarder }: Sender): void {
    this.#context.counters.orderTimeouts++;
    lastForwarder.isStalled = true;
    for (const { forwarder } of held)
      if (forwarder.route.leader === lastForwarder.route.leader) forwarder.isStalled = true;
  }

  /** Plans a locked round for a sender that changes leaders often. Senders share a round only if they share a partition. */
  #planLock(sender: Sender, plans: Map<Forwarder, LockPlan>): void {
    const { held, last, lastForwarder } = sender;
    if (!sender.mayLock || held.length <= UNLOCKED_ROUND_TRIPS_MAX) return;
    const members = new Set<Forwarder>();
    let plan: LockPlan | undefined;
    const include = (forwarder: Forwarder): boolean => {
      if (members.has(forwarder)) return true;
      if (forwarder.isLocking || !forwarder.canJoinRound || !this.#isPrompt(forwarder)) return false;
      plan ??= plans.get(forwarder);
      if ((plans.get(forwarder) ?? plan) !== plan) return false;
      members.add(forwarder);
      return true;
    };
    if (last.progress !== 'appended' && !this.#isPrompt(lastForwarder)) return;
    if (last.progress === 'queued' && !include(lastForwarder)) return;
    let roundTrips = 0;
    let previous = last.progress === 'appended' ? held[0]!.forwarder : lastForwarder;
    for (const { forwarder } of held.slice(0, LOOKAHEAD_WRITES)) {
      if (!include(forwarder)) break;
      if (forwarder !== previous && !this.#canShareGroup(previous, forwarder)) roundTrips++;
      previous = forwarder;
    }
    if (roundTrips <= UNLOCKED_ROUND_TRIPS_MAX) return;
    sender.mayLock = false;
    plan ??= { members: new Set(), predecessors: new Set() };
    if (last.progress !== 'appended') plan.predecessors.add(lastForwarder);
    for (const member of members) {
      plan.members.add(member);
      plans.set(member, plan);
    }
  }

  #isPrompt(forwarder: Forwarder): boolean {
    return !this.#isUnordered(forwarder) && !this.#locks.isLate(forwarder.route.leader);
  }

  /** If the locks cannot be had, the writes stay held, and so keep their order. */
  async #sendLocked({ members, predecessors }: LockPlan): Promise<void> {
    const { arrivals, clock } = this.#context;
    for (const member of members) member.isLocking = true;
    await this.#locks.whileLocked(members, predecessors, (lockId) => {
      const round = new Round((forwarder) => members.has(forwarder));
      const nowMs = clock.monotonic();
      for (const sender of this.#longestWaitingFirst()) round.add(sender, nowMs);
      // The replies have raised the clock above every stamp in the reserved partitions.
      round.sendLocked(lockId, arrivals.next(round.stampCount));
    });
    for (const member of members) {
      member.isLocking = member.isReserved = false;
      // The writes that have waited for this round go before the next one.
      member.sendQueued();
    }
    this.notify();
  }
}
