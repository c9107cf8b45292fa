// A hybrid logical clock for arrival stamps: the hub's time, but above every stamp that the node has issued or seen.
import type { Clock } from '../base/environment.ts';
import { messageTimeMs, STAMPS_PER_MS } from '../base/wall-time.ts';
import { TOLERANCE_MS, UNSAVED_MS } from './corrections.ts';
import { type LeadPoint, StampLeads } from './stamp-leads.ts';

/** A later time is ignored, which leaves nine years of safe integers. */
const TIME_MAX_MS = Date.UTC(2100, 0, 1);
/** Stamps cannot return from a wrong year, so they follow a longer jump only when the hub has accepted it. */
const UNCONFIRMED_JUMP_MAX_MS = 300 * 24 * 3_600_000;
/**
 * The speed of stamps that are ahead of the hub's time. It is close to 1, so that nodes with different clocks agree between
 * their messages, and below 1, so that the time catches up.
 */
const RATE_WHILE_AHEAD = 0.99;
/** The guarded clocks of a cluster differ by less, so a larger lead is left from a past error, and may shrink faster. */
const FAR_AHEAD_MS = 2 * TOLERANCE_MS;
const RATE_WHILE_FAR_AHEAD = 0.5;

/** Stamps that did not follow a long jump of the hub's time, and so understate it. */
export interface LaggingStamps {
  readonly afterStamp: number;
  /** All of them were issued before this time. */
  readonly untilMs: number;
}

export class ArrivalClock {
  readonly #clock: Clock;
  #latest = 0;
  /** The time that stamps follow, as of `#monotonicMs`. */
  #timeMs = 0;
  #monotonicMs: number;
  /** The hub's time as of `#monotonicMs`. */
  #nowMs = Number.POSITIVE_INFINITY;
  #leads = new StampLeads();
  #isShared = false;
  #lagging: LaggingStamps | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#monotonicMs = clock.monotonic();
  }

  /** No stamp issued or seen so far is higher, and no later one is lower. */
  get latest(): number {
    return this.#latest;
  }

  /** For `clock.json`. */
  get lagging(): LaggingStamps | undefined {
    this.#readTimeMs();
    return this.#lagging;
  }

  set lagging(stored: LaggingStamps | undefined) {
    this.#lagging = stored;
  }

  /** For `clock.json`. */
  get leads(): Pick<StampLeads, 'points' | 'version'> {
    return this.#leads;
  }

  /** Call it before any other method. A lead shrinks during the downtime as it does on the nodes that keep running. */
  resumeLeads(stored: readonly LeadPoint[] | undefined): void {
    const last = stored?.at(-1);
    if (last === undefined) return;
    const [stamp, leadMs] = last;
    this.#leads = new StampLeads(stored);
    this.#timeMs = stamp / STAMPS_PER_MS;
    const downtimeMs = Math.max(0, this.#clock.now() - (this.#timeMs - leadMs));
    const rate = rateAt(leadMs);
    const elapsedMs = Math.min(downtimeMs, leadMs / (1 - rate));
    this.#timeMs += elapsedMs * rate;
    this.#leads.sample(Math.floor(this.#timeMs * STAMPS_PER_MS), leadMs - elapsedMs * (1 - rate), stamp);
  }

  /** Issues `count` consecutive stamps above all earlier ones, and returns the first. */
  next(count = 1): number {
    const stamp = Math.max(this.#latest + 1, Math.floor(this.#readTimeMs() * STAMPS_PER_MS));
    this.#latest = stamp + count - 1;
    this.#isShared = false;
    return stamp;
  }

  /** Returns one stamp for all calls up to {@link advance}. Concurrent records that share it need no merging. */
  shared(): number {
    if (!this.#isShared) this.next();
    this.#isShared = true;
    return this.#latest;
  }

  /** Makes later stamps higher than all earlier ones. */
  advance(): void {
    this.#isShared = false;
  }

  /** Makes later stamps higher than one from a peer or from storage. Ignores any other value, such as an absent field. */
  observe(stamp: unknown): void {
    if (typeof stamp !== 'number' || !Number.isSafeInteger(stamp) || stamp <= this.#latest) return;
    if (stamp / STAMPS_PER_MS > this.#readTimeMs()) {
      this.#timeMs = stamp / STAMPS_PER_MS;
      this.#sampleLead();
    }
    this.#latest = stamp;
    this.#isShared = false;
  }

  /** The hub's time when a stamp was issued. In doubt, the result is too late. */
  timeOf(stamp: number): number {
    const { lagging } = this;
    const earliestMs = lagging !== undefined && stamp > lagging.afterStamp ? lagging.untilMs : 0;
    const timeMs = Math.max(earliestMs, Math.floor(stamp / STAMPS_PER_MS - this.#leads.leadMsAt(stamp)));
    const nowMs = this.#nowMs;
    // A time in the future is from before the clock was set back.
    return timeMs > nowMs ? Math.min(nowMs, messageTimeMs(this.#clock, timeMs)) : timeMs;
  }

  /** A clock that is in doubt measures no lead. */
  #sampleLead(): void {
    const leadMs = this.#timeMs - this.#nowMs;
    const stamp = Math.max(this.#latest + 1, Math.floor(this.#timeMs * STAMPS_PER_MS));
    this.#leads.sample(
      stamp,
      leadMs > 0 && this.#clock.guard?.isCertain !== false ? leadMs : 0,
      this.#latest,
    );
  }

  #readTimeMs(): number {
    const nowMs = this.#clock.now();
    if (nowMs === this.#timeMs && nowMs === this.#nowMs) return nowMs;
    const monotonicMs = this.#clock.monotonic();
    const leadMs = this.#timeMs - nowMs;
    const elapsedMs = monotonicMs - this.#monotonicMs;
    const rate = rateAt(leadMs + elapsedMs);
    const { guard } = this.#clock;
    const isLongJump =
      -leadMs > UNCONFIRMED_JUMP_MAX_MS && (guard?.status().unconfirmedMs ?? 0) > UNCONFIRMED_JUMP_MAX_MS;
    const isWrong = nowMs > TIME_MAX_MS || isLongJump;
    const isUndone =
      this.#lagging !== undefined && this.#lagging.untilMs - nowMs > UNCONFIRMED_JUMP_MAX_MS / 2;
    if (isWrong)
      this.#lagging = { afterStamp: this.#lagging?.afterStamp ?? this.#latest, untilMs: nowMs + UNSAVED_MS };
    else if (isUndone) this.#lagging = undefined;
    this.#timeMs = Math.max(this.#timeMs + elapsedMs * rate, isWrong ? 0 : nowMs);
    this.#monotonicMs = monotonicMs;
    this.#leads.onTimeStep(nowMs - this.#nowMs - elapsedMs);
    this.#nowMs = nowMs;
    this.#sampleLead();
    return this.#timeMs;
  }
}

function rateAt(leadMs: number): number {
  return leadMs > FAR_AHEAD_MS ? RATE_WHILE_FAR_AHEAD : RATE_WHILE_AHEAD;
}
