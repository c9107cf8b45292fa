// Finds the sessions that receive a burst in one partition, and hands them over to their readers. The dispatcher then
// passes each further record of the burst at a cost that does not depend on their number.
import type { Session } from '../../sessions/live/session.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';

/** This many lagging recipients of a record share its decoding. */
export const GROUP_SIZE_MIN = 4;
/** A burst needs this many deliveries ahead, if all undispatched records had the same recipients. */
const DELIVERIES_AHEAD_MIN = 16_384;
/** A group first gets this many live deliveries, and at least one record, so a lone broadcast stays live. */
const LIVE_DELIVERIES_MIN = 256;
/** More recipients are handed over even if they delay nobody, because their readers need far fewer socket writes. */
const LIVE_RECIPIENTS_MAX = 32;
/** A burst goes on while its recipients wait for the hub to make this many deliveries. */
const OWED_DELIVERIES_MIN = 2048;
/** In a large group, they must also average this many, or a turn would cost more than live delivery. */
const OWED_AVERAGE_MIN = 4;
/** One recipient adds at most this many, so that a few long backlogs do not keep the others from live delivery. */
const OWED_EACH_MAX = 64;
/** Recipients that are too few for a group each decode the range again, so they need this many records in a row. */
const STREAK_RECORDS_MIN = 2048;

type Recipients = readonly Delivery<Session>[];

export class Bursts {
  readonly #source: LogSource;
  readonly #audienceSize: () => number;
  /** The live deliveries of each group, by {@link keyOf}. */
  readonly #counts = new WeakMap<Session, number>();
  /** The number of recipients that were handed over, by {@link keyOf}. */
  readonly #handedOver = new WeakMap<Session, number>();
  #streakKey: Session | undefined;
  #streakCount = 0;
  /** The matches that the recipients' cursors do not include yet. */
  readonly #unreported = new Map<Recipients, { lastOffset: number; count: number }>();

  constructor(source: LogSource, audienceSize: () => number) {
    this.#source = source;
    this.#audienceSize = audienceSize;
  }

  static isPossible(recipients: Recipients, recordsAhead: number): boolean {
    return (recordsAhead - 1) * recipients.length >= DELIVERIES_AHEAD_MIN;
  }

  /**
   * Whether many of the recipients still wait for their turn. Live delivery to the others costs several times as much for
   * each message, and would take the time that these need to catch up.
   */
  static isUnfinished(recipients: Recipients, source: LogSource): boolean {
    if (recipients.length * OWED_EACH_MAX < OWED_DELIVERIES_MIN) return false;
    const owedMin = Math.max(OWED_DELIVERIES_MIN, OWED_AVERAGE_MIN * recipients.length);
    let owed = 0;
    return recipients.some(({ subscriber, qos }) => {
      owed += Math.min(subscriber.lag?.owedOfBurst(source, qos > 0) ?? 0, OWED_EACH_MAX);
      return owed >= owedMin;
    });
  }

  get hasUnreported(): boolean {
    return this.#unreported.size > 0;
  }

  /** Whether the next record for these recipients belongs to a burst. */
  includes(recipients: Recipients, recordsAhead: number): boolean {
    const key = keyOf(recipients);
    const { length } = recipients;
    if (this.#handedOver.get(key) === length) return true;
    if (!Bursts.isPossible(recipients, recordsAhead) || !this.#isBusy(key, length)) return false;
    this.#counts.delete(key);
    this.#streakCount = 0;
    if (length <= LIVE_RECIPIENTS_MAX && this.#audienceSize() <= length) return false;
    this.#handedOver.set(key, length);
    return true;
  }

  #isBusy(key: Session, recipientCount: number): boolean {
    if (recipientCount >= GROUP_SIZE_MIN) return (this.#counts.get(key) ?? 0) >= LIVE_DELIVERIES_MIN;
    return key === this.#streakKey && this.#streakCount >= STREAK_RECORDS_MIN;
  }

  noteLive(recipients: Recipients): void {
    const key = keyOf(recipients);
    if (recipients.length >= GROUP_SIZE_MIN)
      this.#counts.set(key, (this.#counts.get(key) ?? 0) + recipients.length);
    this.#streakCount = key === this.#streakKey ? this.#streakCount + 1 : 1;
    this.#streakKey = key;
  }

  /** Whether these recipients have been left a record since the last {@link report}. */
  isOpen(recipients: Recipients): boolean {
    return this.#unreported.has(recipients);
  }

  /**
   * Leaves a record to its recipients' readers. Returns the number of sessions visited.
   * @param isBurst false if they all lag already
   */
  leave(recipients: Recipients, offset: number, stamp: number, isBurst: boolean): number {
    const run = this.#unreported.get(recipients);
    if (run !== undefined) {
      run.lastOffset = offset;
      run.count++;
      return 0;
    }
    for (const { subscriber } of recipients) {
      if (isBurst) subscriber.lag?.handOver(this.#source, offset, stamp, 'burst');
      else subscriber.lag?.defers(this.#source, offset, stamp);
      if (recipients.length >= GROUP_SIZE_MIN) subscriber.lag?.shareReads();
    }
    this.#unreported.set(recipients, { lastOffset: offset, count: 0 });
    return recipients.length;
  }

  /** Must follow {@link leave} before any reader runs, or a cursor would end too early. */
  report(): void {
    for (const [recipients, { lastOffset, count }] of this.#unreported) {
      if (count === 0) continue;
      for (const { subscriber } of recipients) subscriber.lag?.extend(this.#source, lastOffset, count);
    }
    this.#unreported.clear();
  }
}

/** Several lists can have the same recipients, so the last one stands for them. It has the longest filter. */
function keyOf(recipients: Recipients): Session {
  return recipients[recipients.length - 1]!.subscriber;
}
