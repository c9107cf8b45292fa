// A round: one batch per partition, which several leaders append at an agreed future stamp. See README.md in this folder.
import type { Timer } from '../../../../protocols/port/index.ts';
import { STAMPS_PER_MS } from '../../../../storage/index.ts';
import type { ForwardingContext } from '../context.ts';
import type { Booking, Forwarder } from '../forwarder.ts';
import { releaseNext, type Sender } from './group.ts';
import type { LeaderLinks, LinkTiming } from './leader-links.ts';
import { ROUND_MARGIN_MS, ROUND_STAMPS_MAX, ROUND_STAMPS_MIN, ROUND_WAIT_MS } from './limits.ts';

const MARGIN_STAMPS = ROUND_MARGIN_MS * STAMPS_PER_MS;

/** One leader's partitions. */
interface Part {
  readonly nodeId: number;
  readonly members: readonly Forwarder[];
  isAnswered: boolean;
  timer: Timer | undefined;
}

export class Round {
  readonly #context: ForwardingContext;
  readonly #links: LeaderLinks;
  /** By leader. */
  readonly #timings: ReadonlyMap<number, LinkTiming>;
  readonly #onEnded: () => void;
  readonly #senders: Sender[] = [];
  readonly #members = new Set<Forwarder>();
  readonly #bookings = new Map<Forwarder, Booking>();
  /** Those that have been neither sent nor released. */
  readonly #parts = new Set<Part>();
  #state: 'planned' | 'reserving' | 'filled' | 'cancelled' = 'planned';
  #lockId = 0;
  #firstStamp = 0;
  #endStamp = 0;

  constructor(
    context: ForwardingContext,
    links: LeaderLinks,
    timings: ReadonlyMap<number, LinkTiming>,
    onEnded: () => void,
  ) {
    this.#context = context;
    this.#links = links;
    this.#timings = timings;
    this.#onEnded = onEnded;
  }

  get #isDecided(): boolean {
    return this.#state === 'filled' || this.#state === 'cancelled';
  }

  /** Adds a sender that needs the same leaders, unless it is too late for that. */
  join(sender: Sender, members: ReadonlySet<Forwarder>): boolean {
    if (this.#isDecided) return false;
    // The replies do not show a refusal of the batches that were sent after the requests.
    const isCovered = (member: Forwarder) => this.#members.has(member) && member.isEstablished;
    if (this.#state === 'reserving' && ![...members].every(isCovered)) return false;
    for (const member of members) this.#members.add(member);
    this.#senders.push(sender);
    sender.isInRound = true;
    sender.mayReserve = false;
    return true;
  }

  /** Asks the leaders for the stamps. Further calls have no effect. */
  start(): void {
    if (this.#state !== 'planned') return;
    this.#state = 'reserving';
    this.#lockId = ++this.#context.lastRequestNumber;
    this.#chooseStamps();
    for (const [nodeId, timing] of this.#timings) {
      const members = [...this.#members].filter(({ route }) => route.leader === nodeId);
      const part: Part = { nodeId, members, isAnswered: false, timer: undefined };
      this.#parts.add(part);
      for (const member of members)
        this.#bookings.set(
          member,
          member.book(this.#lockId, this.#firstStamp, () => this.#settle(part)),
        );
      this.#schedule(part, timing);
      void this.#reserve(part);
    }
  }

  /** Leaves time for the slowest reply, and then for the slowest batch. */
  #chooseStamps(): void {
    const { arrivals, nodeId } = this.#context;
    const timings = [...this.#timings.values()];
    const lead =
      Math.max(...timings.map(({ roundTrip, deviation }) => roundTrip + 2 * deviation)) +
      Math.max(...timings.map(({ transit }) => transit)) +
      3 * MARGIN_STAMPS;
    // Rounds that start in the same millisecond should not ask for the same range.
    const offset = ((nodeId + this.#lockId) * ROUND_STAMPS_MIN) % STAMPS_PER_MS;
    const writeCount = this.#senders.reduce((sum, { held }) => sum + held.length, 0);
    this.#firstStamp = arrivals.next() + Math.min(Math.ceil(lead), ROUND_WAIT_MS * STAMPS_PER_MS) + offset;
    this.#endStamp =
      this.#firstStamp + Math.min(Math.max(2 * writeCount, ROUND_STAMPS_MIN), ROUND_STAMPS_MAX);
  }

  async #reserve(part: Part): Promise<void> {
    const timing = await this.#links.reserve(part.nodeId, {
      lockId: this.#lockId,
      partitions: part.members.map(({ route: { key, leaderEpoch } }) => ({ key, leaderEpoch })),
      firstStamp: this.#firstStamp,
      endStamp: this.#endStamp,
    });
    part.isAnswered = true;
    if (this.#isDecided) return;
    if (timing === undefined || this.#context.arrivals.next() >= this.#firstStamp) return this.#cancel();
    this.#schedule(part, timing);
    if ([...this.#parts].every(({ isAnswered }) => isAnswered)) this.#fill();
  }

  /** Settles the part just in time, because the node's later batches cannot overtake one that has been sent. */
  #schedule(part: Part, timing: LinkTiming): void {
    const { arrivals, clock } = this.#context;
    const remainingMs = () =>
      Math.round((this.#firstStamp - timing.transit - MARGIN_STAMPS - arrivals.next()) / STAMPS_PER_MS);
    part.timer?.cancel();
    part.timer = clock.setTimer(Math.max(0, remainingMs()), () =>
      remainingMs() > 0 ? this.#schedule(part, timing) : this.#settle(part),
    );
  }

  /** Moves as many held writes as fit to the round's batches. The first stamp is left to the batches ahead of them. */
  #fill(): void {
    if (![...this.#bookings].every(([member, booking]) => member.isValid(booking))) {
      this.#cancel();
      return;
    }
    this.#state = 'filled';
    const nowMs = this.#context.clock.monotonic();
    let stamp = this.#firstStamp + 1;
    for (const sender of this.#senders)
      while (sender.held.length > 0 && stamp < this.#endStamp) {
        const { forwarder } = sender.held[0]!;
        const booking = this.#bookings.get(forwarder);
        const batch = booking && forwarder.batchOf(booking);
        if (booking === undefined || !batch?.records.hasRoom) break;
        booking.stamps.push(batch.records.recordCount, stamp++);
        releaseNext(sender, nowMs, batch);
      }
  }

  /** The writes stay held, and so keep their order. */
  #cancel(): void {
    this.#state = 'cancelled';
    for (const part of this.#parts) {
      if (!part.isAnswered) this.#links.skipUntilReply(part.nodeId);
      this.#settle(part);
    }
  }

  #settle(part: Part): void {
    if (!this.#isDecided) this.#cancel();
    if (!this.#parts.delete(part)) return;
    part.timer?.cancel();
    const keys: string[] = [];
    for (const member of part.members)
      if (!member.sendBooked(this.#bookings.get(member)!)) keys.push(member.route.key);
    if (keys.length > 0)
      this.#links.release(part.nodeId, { lockId: this.#lockId, keys, isFilled: this.#state === 'filled' });
    if (this.#parts.size > 0) return;
    for (const sender of this.#senders) {
      sender.isInRound = false;
      // The round's batches have only just been sent, so their leaders are not late.
      if (sender.mayReserve) sender.waitingSinceMs = this.#context.clock.monotonic();
    }
    this.#onEnded();
  }
}
