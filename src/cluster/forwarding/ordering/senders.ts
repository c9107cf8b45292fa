// Keeps each connection's pipelined publishes in order across partitions. README.md in this folder has the protocol.
import type { AppendRejected, Published, Timer } from '../../../../protocols/port/index.ts';
import type { ForwardingContext } from '../context.ts';
import type { Fill, Forwarder } from '../forwarder.ts';
import { Group, releaseNext, type Sender } from './group.ts';
import { LeaderLinks, type LinkTiming } from './leader-links.ts';
import { LOOKAHEAD_WRITES, ROUND_WAIT_MS, SINGLE_ROUND_TRIPS_MAX } from './limits.ts';
import { Round } from './round.ts';

/** Describes the next publish to `target`. `previous` has the connection's last one, which may be uncommitted. */
export interface NextPublish {
  readonly connection: object;
  readonly target: object;
  readonly previous: Forwarder | undefined;
}

export class Senders {
  readonly #context: ForwardingContext;
  readonly #links: LeaderLinks;
  /** By connection. Bounded by the forwarders' queues. */
  readonly #senders = new Map<object, Sender>();
  /** The latest round that has not ended, by its leaders' IDs. */
  readonly #rounds = new Map<string, Round>();
  #next: NextPublish | undefined;
  #isForgetting = false;
  #lastGroupId = 0;
  #timer: Timer | undefined;

  constructor(context: ForwardingContext) {
    this.#context = context;
    this.#links = new LeaderLinks(context);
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
      sender = {
        held: [],
        last,
        lastForwarder: previous,
        waitingSinceMs,
        mayReserve: true,
        isInRound: false,
      };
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
    const senders = [...this.#senders.values()]
      .filter(({ isInRound }) => !isInRound)
      .sort((left, right) => left.waitingSinceMs - right.waitingSinceMs);
    for (const sender of senders) this.#planRound(sender);
    for (const round of this.#rounds.values()) round.start();
    this.#sendGroups(senders, nowMs);
    for (const [connection, sender] of this.#senders) {
      if (sender.isInRound) continue;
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

  /** Sends one group to each leader, with the writes that follow others to the same leader. */
  #sendGroups(senders: readonly Sender[], nowMs: number): void {
    const groups = new Map<number, Group>();
    for (const sender of senders) {
      const leader = sender.held[0]?.forwarder.route.leader;
      if (leader === undefined || sender.isInRound) continue;
      const group = groups.get(leader) ?? new Group((forwarder) => this.#isGroupable(forwarder, leader));
      groups.set(leader, group);
      group.add(sender, nowMs);
    }
    for (const group of groups.values()) group.send(++this.#lastGroupId);
  }

  /**
   * A leader that has not opened the partition yet would refuse that batch of a group, and append the others. A group
   * ahead of this node's own round might arrive too late for stamps below the round's.
   */
  #isGroupable(forwarder: Forwarder, leader: number): boolean {
    return !forwarder.isBooked && forwarder.route.leader === leader && forwarder.isEstablished;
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
      if (last.progress === 'appended' || forwarder === lastForwarder) releaseNext(sender, nowMs);
      else if (lastForwarder.isStalled) {
        last.keepsPlace = true;
        releaseNext(sender, nowMs);
      } else if (nowMs - sender.waitingSinceMs >= ROUND_WAIT_MS) this.#giveUpOnLeader(sender);
      else {
        // A batch that collects sporadic messages must not wait for more.
        lastForwarder.sendQueued();
        if (!this.#canShareGroup(lastForwarder, forwarder)) void this.#links.confirm(lastForwarder, last);
        return;
      }
    }
  }

  #giveUpOnLeader({ held, lastForwarder }: Sender): void {
    this.#context.counters.orderTimeouts++;
    lastForwarder.isStalled = true;
    for (const { forwarder } of held)
      if (forwarder.route.leader === lastForwarder.route.leader) forwarder.isStalled = true;
  }

  /** Senders share a round only if they need the same leaders, so that none waits for another's leader. */
  #planRound(sender: Sender): void {
    const members = this.#membersFor(sender);
    if (members === undefined) return;
    const leaders = [...new Set([...members].map(({ route }) => route.leader))].sort();
    const timings = new Map<number, LinkTiming>();
    for (const leader of leaders) {
      const timing = this.#links.timingOf(leader);
      if (timing !== undefined) timings.set(leader, timing);
    }
    if (sender.last.progress === 'queued') sender.lastForwarder.sendQueued();
    if (sender.last.progress === 'queued' || timings.size < leaders.length) return;
    const key = leaders.join();
    if (this.#rounds.get(key)?.join(sender, members)) return;
    const round = new Round(this.#context, this.#links, timings, () => {
      if (this.#rounds.get(key) === round) this.#rounds.delete(key);
      this.notify();
    });
    this.#rounds.set(key, round);
    round.join(sender, members);
  }

  /** The partitions to reserve, if the sender changes leaders often. Reserving a predecessor's bounds its stamp. */
  #membersFor({ held, last, lastForwarder, mayReserve }: Sender): Set<Forwarder> | undefined {
    if (!mayReserve || held.length <= SINGLE_ROUND_TRIPS_MAX) return undefined;
    let previous = last.progress === 'appended' ? held[0]!.forwarder : lastForwarder;
    if (!this.#isReservable(previous)) return undefined;
    const members = new Set([previous]);
    let roundTrips = 0;
    for (const { forwarder } of held.slice(0, LOOKAHEAD_WRITES)) {
      if (!members.has(forwarder) && !this.#isReservable(forwarder)) break;
      members.add(forwarder);
      if (forwarder !== previous && !this.#canShareGroup(previous, forwarder)) roundTrips++;
      previous = forwarder;
    }
    return roundTrips > SINGLE_ROUND_TRIPS_MAX ? members : undefined;
  }

  #isReservable({ canBook, isStalled }: Forwarder): boolean {
    return canBook && !isStalled;
  }
}
