// Finds the sessions that receive a burst in one partition, and hands them over to their own readers. The dispatcher then
// passes each further record of the burst at a cost that does not depend on their number.
import type { Session } from '../session/session.ts';
import type { Delivery, Match } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

/** A burst needs this many deliveries and records ahead, if all undispatched records had the same recipients. */
const DELIVERIES_AHEAD_MIN = 16_384;
const RECORDS_AHEAD_MIN = 4;
/** The same recipients first get this many live deliveries, and at least one record, so a lone broadcast stays live. */
const LIVE_DELIVERIES_MIN = 256;
/** More recipients are handed over even if they delay nobody, because a reader needs far fewer socket writes. */
const LIVE_RECIPIENTS_MAX = 64;
/**
 * A smaller group saves the dispatcher little per record, and many such groups would each read the same range. So only one
 * is handed over, when it has received this many more records than all the others together.
 */
const GROUP_SIZE_MIN = 4;
const LEAD_RECORDS_MIN = 2048;
const REMEMBERED_TOPICS_MAX = 64;

type Recipients = readonly Delivery<Session>[];
/** Any change of subscriptions replaces `deliveries`, so the topic also identifies a group. */
type Target = Pick<Match<Session>, 'topic' | 'deliveries'>;

interface Group {
  /** The live deliveries, or the lead of a small group. */
  count: number;
  isHandedOver: boolean;
}

export class Bursts {
  readonly #source: LogSource;
  readonly #audienceSize: () => number;
  readonly #byRecipients = new WeakMap<Recipients, Group>();
  readonly #byTopic = new Map<string, Group>();
  /** The small group that leads a Boyer-Moore majority vote. */
  readonly #leader: Group = { count: 0, isHandedOver: false };
  #leaderTarget: Target | undefined;
  /** The matches that the recipients' cursors do not include yet. */
  readonly #unreported = new Map<Recipients, { lastOffset: number; count: number }>();

  constructor(source: LogSource, audienceSize: () => number) {
    this.#source = source;
    this.#audienceSize = audienceSize;
  }

  static isPossible(recipients: Recipients, recordsAhead: number): boolean {
    return recordsAhead >= RECORDS_AHEAD_MIN && recordsAhead * recipients.length >= DELIVERIES_AHEAD_MIN;
  }

  get hasUnreported(): boolean {
    return this.#unreported.size > 0;
  }

  /** Whether the next record for these recipients belongs to a burst. */
  includes(target: Target, recordsAhead: number): boolean {
    const group = this.#groupOf(target);
    if (group === undefined) return false;
    if (group.isHandedOver) return true;
    const { deliveries } = target;
    const countMin = group === this.#leader ? LEAD_RECORDS_MIN : LIVE_DELIVERIES_MIN;
    if (group.count < countMin || !Bursts.isPossible(deliveries, recordsAhead)) return false;
    group.isHandedOver = deliveries.length > LIVE_RECIPIENTS_MAX || this.#audienceSize() > deliveries.length;
    if (!group.isHandedOver) group.count = 0;
    return group.isHandedOver;
  }

  noteLive(target: Target): void {
    const group = this.#groupOf(target);
    if (group !== undefined) group.count += group === this.#leader ? 1 : target.deliveries.length;
    else if (this.#leader.count > 0) this.#leader.count--;
    else {
      this.#leaderTarget = target;
      this.#leader.isHandedOver = false;
    }
  }

  #groupOf({ topic, deliveries }: Target): Group | undefined {
    if (deliveries.length < GROUP_SIZE_MIN) {
      const leading = this.#leaderTarget;
      return deliveries === leading?.deliveries || topic === leading?.topic ? this.#leader : undefined;
    }
    let group = this.#byRecipients.get(deliveries);
    if (group === undefined) {
      group = this.#byTopic.get(topic) ?? { count: 0, isHandedOver: false };
      if (this.#byTopic.size >= REMEMBERED_TOPICS_MAX) this.#byTopic.clear();
      this.#byTopic.set(topic, group);
      this.#byRecipients.set(deliveries, group);
    }
    return group;
  }

  /** Leaves a record to its recipients' readers. Returns the number of sessions visited. */
  handOver(recipients: Recipients, offset: number, stamp: number): number {
    const run = this.#unreported.get(recipients);
    if (run !== undefined) {
      run.lastOffset = offset;
      run.count++;
      return 0;
    }
    for (const { subscriber } of recipients) subscriber.lag?.handOver(this.#source, offset, stamp, 'burst');
    this.#unreported.set(recipients, { lastOffset: offset, count: 0 });
    return recipients.length;
  }

  /** Must follow {@link handOver} before any reader runs, or a cursor would end too early. */
  report(): void {
    for (const [recipients, { lastOffset, count }] of this.#unreported) {
      if (count === 0) continue;
      for (const { subscriber } of recipients) subscriber.lag?.extend(this.#source, lastOffset, count);
    }
    this.#unreported.clear();
  }
}
