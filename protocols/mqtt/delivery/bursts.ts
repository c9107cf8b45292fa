// Finds the sessions that receive a burst in one partition, and hands them over to their own readers. The dispatcher then
// passes each further record of the burst at a cost that does not depend on their number.
import type { Session } from '../session/session.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

/** Sending to fewer recipients costs about as much as passing the record. */
export const BURST_RECIPIENTS_MIN = 4;
/** A burst needs this many deliveries and records ahead, if all undispatched records had the same recipients. */
const DELIVERIES_AHEAD_MIN = 16_384;
const RECORDS_AHEAD_MIN = 4;
/** The same recipients first get this many live deliveries, and at least one record, so a lone broadcast stays live. */
const LIVE_DELIVERIES_MIN = 256;
/** More recipients are handed over even if they delay nobody, because a reader needs far fewer socket writes. */
const LIVE_RECIPIENTS_MAX = 64;
const COUNTED_GROUPS_MAX = 4096;

type Recipients = readonly Delivery<Session>[];

export class Bursts {
  readonly #source: LogSource;
  readonly #audienceSize: () => number;
  /** The live deliveries to each group of recipients; Infinity once it is handed over. */
  readonly #liveCounts = new Map<Recipients, number>();
  /** The matches that the recipients' cursors do not include yet. */
  readonly #unreported = new Map<Recipients, { lastOffset: number; count: number }>();

  constructor(source: LogSource, audienceSize: () => number) {
    this.#source = source;
    this.#audienceSize = audienceSize;
  }

  static isPossible(recipients: Recipients, recordsAhead: number): boolean {
    return recordsAhead >= RECORDS_AHEAD_MIN && recordsAhead * recipients.length >= DELIVERIES_AHEAD_MIN;
  }

  /** Whether the next record for these recipients belongs to a burst. */
  includes(recipients: Recipients, recordsAhead: number): boolean {
    const liveCount = this.#liveCounts.get(recipients) ?? 0;
    if (liveCount === Number.POSITIVE_INFINITY) return true;
    if (liveCount < LIVE_DELIVERIES_MIN || !Bursts.isPossible(recipients, recordsAhead)) return false;
    if (recipients.length <= LIVE_RECIPIENTS_MAX && this.#audienceSize() <= recipients.length) return false;
    this.#liveCounts.set(recipients, Number.POSITIVE_INFINITY);
    return true;
  }

  noteLive(recipients: Recipients): void {
    if (recipients.length < BURST_RECIPIENTS_MIN) return;
    if (this.#liveCounts.size >= COUNTED_GROUPS_MAX) this.#liveCounts.clear();
    this.#liveCounts.set(recipients, (this.#liveCounts.get(recipients) ?? 0) + recipients.length);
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
    if (this.#unreported.size === 0) return;
    for (const [recipients, { lastOffset, count }] of this.#unreported) {
      if (count === 0) continue;
      for (const { subscriber } of recipients) subscriber.lag?.extend(this.#source, lastOffset, count);
    }
    this.#unreported.clear();
  }
}
