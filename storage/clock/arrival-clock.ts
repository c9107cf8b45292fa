// A hybrid logical clock for arrival stamps: the hub's time, but above every stamp that the node has issued or seen.
import type { Clock } from '../base/environment.ts';

export const STAMPS_PER_MS = 2048;
/** A later time is ignored, which leaves nine years of safe integers. */
const TIME_MAX_MS = Date.UTC(2100, 0, 1);
/** Stamps cannot return from a wrong year, so they follow a longer jump only when the hub has accepted it. */
const UNCONFIRMED_JUMP_MAX_MS = 300 * 24 * 3_600_000;
/**
 * The speed of stamps that are ahead of the hub's time. It is close to 1, so that nodes with different clocks agree between
 * their messages, and below 1, so that the time catches up.
 */
const RATE_WHILE_AHEAD = 0.99;

export class ArrivalClock {
  readonly #clock: Clock;
  #latest = 0;
  /** The highest stamp that came from the time or from another source, and when it did. */
  #anchor = 0;
  #anchorMonotonicMs: number;
  #isShared = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#anchorMonotonicMs = clock.monotonic();
  }

  /** No stamp issued or seen so far is higher, and no later one is lower. */
  get latest(): number {
    return this.#latest;
  }

  /** Issues `count` consecutive stamps above all earlier ones, and returns the first. */
  next(count = 1): number {
    const stamp = Math.max(this.#latest + 1, this.#readTime());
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
    this.#latest = stamp;
    this.#isShared = false;
    this.#raiseAnchor(stamp);
  }

  /** The approximate time at which a stamp was issued, even while stamps are ahead of the hub's time. */
  timeOf(stamp: number): number {
    return Math.round(this.#clock.now() - Math.max(0, this.#readTime() - stamp) / STAMPS_PER_MS);
  }

  #readTime(): number {
    const nowMs = this.#clock.now();
    const isLongJump = nowMs - this.#anchor / STAMPS_PER_MS > UNCONFIRMED_JUMP_MAX_MS;
    const isWrong = nowMs > TIME_MAX_MS || (isLongJump && this.#clock.guard?.isCertain === false);
    return this.#raiseAnchor(isWrong ? 0 : Math.floor(nowMs * STAMPS_PER_MS));
  }

  /** Returns the higher of `stamp` and the anchor's value by now. */
  #raiseAnchor(stamp: number): number {
    const monotonicMs = this.#clock.monotonic();
    const elapsedMs = (monotonicMs - this.#anchorMonotonicMs) * RATE_WHILE_AHEAD;
    const running = this.#anchor + Math.floor(elapsedMs * STAMPS_PER_MS);
    if (stamp <= running) return running;
    this.#anchor = stamp;
    this.#anchorMonotonicMs = monotonicMs;
    return stamp;
  }
}
