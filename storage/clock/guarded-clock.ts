// The hub's clock: the system clock, checked against the monotonic clock, the stored time and the other nodes.
// README.md in this folder has the rules. It does no I/O; clock-keeper.ts stores its record.
import type { Clock, ClockGuard, ClockReport, ClockState, ClockStatus, Timer } from '../base/environment.ts';
import { EARLIEST_MS } from '../base/wall-time.ts';
import type { LaggingStamps } from './arrival-clock.ts';
import {
  accepted,
  applyCorrections,
  type Correction,
  endCorrectionsAt,
  isBackward,
  isUnaccepted,
  pendingMs,
  settled,
  TOLERANCE_MS,
  UNSAVED_MS,
  withCorrection,
  withReturnedTime,
} from './corrections.ts';
import { MessageTimeline, type TimelineRecord } from './message-timeline.ts';
import { PeerClocks } from './peer-clocks.ts';
import type { LeadPoint } from './stamp-leads.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** Without a stored time, a clock after this needs confirmation. */
export const LATEST_FIRST_MS = Date.UTC(2050, 0, 1);
/** A longer downtime is treated as a jump. */
const DOWNTIME_MAX_MS = DAY_MS;
/** A clock in doubt is trusted after it has run for this long. */
export const SETTLE_MS = HOUR_MS;
/** A longer jump forward may be a wrong year, so it waits a day for each year that it skips. */
const SHORT_JUMP_MAX_MS = 300 * DAY_MS;
const DAYS_PER_YEAR = 365;
/** The first step forward within this time after the machine's boot sets a clock that was behind. A later one may be a pause. */
const BOOT_STEP_WINDOW_MS = 15 * 60_000;
/** Smaller changes of the majority's time are network delay. */
const PEER_JITTER_MS = 1000;

/** The stored state of a {@link GuardedClock}. */
export interface ClockRecord {
  readonly timeMs: number;
  /** Stamps from this time on may be too early, because the clock was behind when the hub started. */
  readonly provisionalFromMs?: number | undefined;
  /** System times up to `systemMs` may have been read while the clock was behind, which it last was at `stampMs`. */
  readonly lastBehind?: { readonly systemMs: number; readonly stampMs: number } | undefined;
  readonly corrections: readonly Correction[];
  /** If absent, `corrections` applies to messages too. */
  readonly messages?: TimelineRecord | undefined;
  /** The highest arrival stamp so far. */
  readonly arrivalStamp?: number | undefined;
  readonly laggingStamps?: LaggingStamps | undefined;
  readonly stampLeads?: readonly LeadPoint[] | undefined;
}

export class GuardedClock implements Clock, ClockGuard {
  readonly guard: ClockGuard = this;
  readonly storedArrivalStamp: number | undefined;
  readonly storedLaggingStamps: LaggingStamps | undefined;
  readonly storedStampLeads: readonly LeadPoint[] | undefined;
  readonly #system: Clock;
  readonly #peers = new PeerClocks();
  readonly #listeners = new Set<() => void>();
  readonly #messages: MessageTimeline;
  readonly #storedTimeMs: number;
  readonly #startedAt: { readonly monotonicMs: number; readonly uptimeMs: number };
  #corrections: readonly Correction[];
  #provisionalFromMs: number | undefined;
  #lastBehind: ClockRecord['lastBehind'];
  /** The lowest stamp of this process. A jump forward may mean that all of them were too early. */
  #runFromMs = Number.POSITIVE_INFINITY;
  #isDowntimeKnown = false;
  /** The lowest stamp that no earlier process has issued. Undefined once the clock has stepped forward. */
  #bootStepFromMs: number | undefined;
  /** The latest readings: `#timeMs = #systemMs + #peerOffsetMs + #leadMs`. */
  #systemMs: number;
  #monotonicMs: number;
  #timeMs = 0;
  /** Non-zero while the majority's time replaces the system time. */
  #peerOffsetMs = 0;
  /** Positive while the hub counts on from a time that the system clock has fallen behind. */
  #leadMs = 0;
  #jumpedAtMonotonicMs = 0;
  #isNotifying = false;

  constructor(system: Clock, stored: ClockRecord) {
    this.#system = system;
    this.storedArrivalStamp = stored.arrivalStamp;
    this.storedLaggingStamps = stored.laggingStamps;
    this.storedStampLeads = stored.stampLeads;
    this.#corrections = stored.corrections;
    this.#storedTimeMs = stored.timeMs;
    this.#messages = new MessageTimeline(
      stored.messages ?? {
        behindFromMs: stored.provisionalFromMs,
        corrections: stored.corrections.map((correction) => ({ ...correction, isPending: false })),
      },
    );
    this.#provisionalFromMs = stored.provisionalFromMs;
    this.#lastBehind = stored.lastBehind;
    this.#systemMs = system.now();
    this.#monotonicMs = system.monotonic();
    this.#startedAt = { monotonicMs: this.#monotonicMs, uptimeMs: this.#uptimeMs };
    this.#onJump(stored.timeMs, this.#systemMs);
    this.#bootStepFromMs = stored.timeMs;
    this.check();
  }

  now(): number {
    const systemMs = this.#system.now();
    if (systemMs !== this.#systemMs) this.#observe(systemMs);
    return this.#timeMs;
  }

  monotonic(): number {
    return this.#system.monotonic();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    return this.#system.setTimer(delayMs, callback);
  }

  get realTime(): Clock | undefined {
    return this.#system.realTime;
  }

  systemNow(): number {
    return this.#system.now();
  }

  corrected(stampMs: number): number {
    const nowMs = this.now();
    return applyCorrections(this.#corrections, stampMs, nowMs);
  }

  ageMs(stampMs: number): number {
    const nowMs = this.now();
    return nowMs - applyCorrections(this.#corrections, stampMs, nowMs);
  }

  messageTime(stampMs: number): number {
    return this.#messages.corrected(stampMs, this.now());
  }

  elapsedMs(stampMs: number): number | undefined {
    const messageAgeMs = this.now() - this.#messages.corrected(stampMs, this.#timeMs);
    const runMs = this.#monotonicMs - this.#startedAt.monotonicMs;
    const correctedMs = applyCorrections(this.#corrections, stampMs, this.#timeMs);
    if (stampMs < this.#runFromMs || this.#timeMs - correctedMs > runMs + 1) {
      // A machine without a battery does not count the time for which it was off.
      const isCounted =
        this.#provisionalFromMs === undefined && messageAgeMs <= this.#startedAt.uptimeMs + runMs;
      return isCounted ? messageAgeMs : undefined;
    }
    // A jump forward is time that has passed only if the machine slept.
    const isStep =
      correctedMs > stampMs && !(this.#uptimeMs - this.#startedAt.uptimeMs > runMs + TOLERANCE_MS);
    return isStep ? this.#timeMs - correctedMs : messageAgeMs;
  }

  firstMessageStampAt(timeMs: number): number {
    return this.#messages.firstStampAt(timeMs);
  }

  /**
   * Replaces the stored time with the newest stamp that a crash left beyond it. The stamps in between would otherwise be
   * taken for those of a clock that is behind, now or when the downtime is undone. Call it before any message is accepted.
   */
  resumeAfter(timestampsMs: readonly number[]): void {
    const nowMs = this.now();
    const storedMs = this.#storedTimeMs;
    const resumeMs = this.#endOfEarlierRun(timestampsMs);
    const jump = this.#corrections.at(-1);
    if (this.#leadMs > 0 && this.#messages.record.behindFromMs === storedMs) {
      this.#timeMs = Math.max(resumeMs, nowMs);
      this.#leadMs += this.#timeMs - nowMs;
      this.#messages.endBehind();
      this.#messages.markBehind(this.#timeMs);
    } else if (jump?.isPending && jump.atMs - jump.shiftMs === storedMs) {
      this.#corrections = this.#corrections.with(-1, { ...jump, shiftMs: Math.max(0, jump.atMs - resumeMs) });
    }
    this.#notify();
  }

  /**
   * Keeps the messages from before a crash out of the first step after the boot. Call it before any message is accepted.
   * @param mayCountOn whether a clock that booted below them counts as behind
   */
  excludeFromBootStep(arrivalTimesMs: readonly number[], mayCountOn: boolean): void {
    const nowMs = this.now();
    if (this.#bootStepFromMs === undefined || this.#uptimeMs > BOOT_STEP_WINDOW_MS) return;
    this.#bootStepFromMs = this.#endOfEarlierRun(arrivalTimesMs);
    if (!mayCountOn || !this.isCertain || this.#bootStepFromMs <= nowMs + TOLERANCE_MS) return;
    this.#isDowntimeKnown = false;
    this.#onJump(this.#bootStepFromMs, nowMs);
  }

  toStamp(timeMs: number): number {
    this.now();
    const last = this.#lastBehind;
    return last !== undefined && timeMs <= last.systemMs ? Math.max(timeMs, last.stampMs) : timeMs;
  }

  get futureFromMs(): number {
    const fromMs = Math.min(...this.#corrections.filter(isBackward).map(({ fromMs }) => fromMs));
    return Math.max(fromMs, this.#timeMs + UNSAVED_MS);
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  get isCertain(): boolean {
    return !this.#isBehind() && this.#oldestPending === undefined;
  }

  get skippedMs(): number {
    return this.#corrections.reduce((sum, jump) => (isUnaccepted(jump) ? sum + jump.shiftMs : sum), 0);
  }

  status(): ClockStatus {
    const timeMs = this.now();
    const unconfirmedMs = pendingMs(this.#corrections);
    return {
      state: this.#state,
      timeMs,
      systemTimeMs: this.#systemMs,
      unconfirmedMs,
      acceptsInMs: this.#acceptsInMs,
    };
  }

  get record(): ClockRecord {
    return {
      timeMs: this.now(),
      provisionalFromMs: this.#provisionalFromMs,
      lastBehind: this.#lastBehind,
      corrections: this.#corrections,
      messages: this.#messages.record,
    };
  }

  accept(): void {
    this.now();
    this.#trust(accepted);
  }

  /** Trusts a clock that has settled, and drops what is outdated. Call it every few seconds. */
  check(): void {
    this.#peers.update(this.monotonic());
    this.#observe(this.#system.now());
    if (this.#leadMs > 0 && this.#acceptsInMs === 0) {
      this.#dropLead();
      // The clock may still be wrong, and be corrected while the hub is stopped.
      this.#provisionalFromMs = Math.min(this.#provisionalFromMs ?? this.#timeMs, this.#timeMs);
    }
    for (
      let oldest = this.#oldestPending;
      oldest && this.#settlesInMs(oldest) === 0;
      oldest = this.#oldestPending
    ) {
      this.#corrections = this.#corrections.with(this.#corrections.indexOf(oldest), settled(oldest));
      this.#notify();
    }
    const trustedMs = this.#timeMs - pendingMs(this.#corrections);
    this.#messages.dropReached(trustedMs);
    this.#corrections = this.#corrections.filter((correction) =>
      isBackward(correction)
        ? correction.toMs > trustedMs
        : correction.isPending || correction.fromMs < correction.toMs,
    );
  }

  report(): ClockReport {
    const timeMs = this.now();
    const isTrusted = this.#peerOffsetMs === 0 && this.isCertain;
    const provisionalFromMs = this.#isBehind() ? this.#provisionalFromMs : undefined;
    const skippedUntilMs = this.#corrections.findLast(isUnaccepted)?.atMs;
    return {
      timeMs,
      isTrusted,
      ...(provisionalFromMs !== undefined && { provisionalFromMs }),
      ...(skippedUntilMs !== undefined && { skippedUntilMs }),
    };
  }

  onPeerReport(nodeId: number, report: ClockReport, nodeCount: number): void {
    // Nodes that start together in 1970 count on from different stored times, and read each other's stamps.
    const { provisionalFromMs } = report;
    if (this.#isBehind() && provisionalFromMs !== undefined && this.#provisionalFromMs !== undefined) {
      this.#messages.markPeerBehind(provisionalFromMs, report.timeMs - this.#timeMs);
      if (provisionalFromMs < this.#provisionalFromMs) this.#notify();
      this.#provisionalFromMs = Math.min(this.#provisionalFromMs, provisionalFromMs);
    }
    this.#peers.add(nodeId, report, nodeCount, this.monotonic());
    this.#observe(this.#system.now());
  }

  #isBehind(): boolean {
    return this.#leadMs > 0 || this.#timeMs < EARLIEST_MS;
  }

  #endOfEarlierRun(stampsMs: readonly number[]): number {
    return stampsMs
      .filter((stampMs) => stampMs < this.#storedTimeMs + UNSAVED_MS)
      .reduce((latestMs, stampMs) => Math.max(latestMs, stampMs + 1), this.#storedTimeMs);
  }

  get #uptimeMs(): number {
    return this.#system.uptimeMs?.() ?? Number.POSITIVE_INFINITY;
  }

  get #oldestPending(): Correction | undefined {
    return this.#corrections.find(({ isPending }) => isPending);
  }

  get #state(): ClockState {
    if (this.#isBehind()) return 'behind';
    if (this.#oldestPending !== undefined) return 'ahead';
    const isSkewed = this.#peerOffsetMs !== 0 || this.#peers.contests(this.#timeMs, this.#monotonicMs);
    return isSkewed ? 'skewed' : 'trusted';
  }

  get #acceptsInMs(): number | undefined {
    if (this.#timeMs - this.#leadMs < EARLIEST_MS) return undefined;
    if (this.#leadMs > 0)
      return Math.max(0, Math.ceil(this.#jumpedAtMonotonicMs + SETTLE_MS - this.#monotonicMs));
    const waits = this.#corrections
      .filter(({ isPending }) => isPending)
      .map((jump) => this.#settlesInMs(jump));
    const longestMs = Math.max(...waits);
    return Number.isFinite(longestMs) ? longestMs : undefined;
  }

  /** Later jumps do not count towards the wait, but earlier processes do. */
  #settlesInMs(jump: Correction): number {
    const waitMs = jump.shiftMs > SHORT_JUMP_MAX_MS ? Math.ceil(jump.shiftMs / DAYS_PER_YEAR) : SETTLE_MS;
    const laterMs = pendingMs(this.#corrections.slice(this.#corrections.indexOf(jump) + 1));
    return Math.max(0, jump.atMs + waitMs - (this.#timeMs - laterMs));
  }

  #observe(systemMs: number): void {
    const monotonicMs = this.#system.monotonic();
    const expectedMs = this.#timeMs + Math.round(monotonicMs - this.#monotonicMs);
    this.#systemMs = systemMs;
    this.#monotonicMs = monotonicMs;
    const { majorityOffsetMs } = this.#peers;
    this.#followPeers(majorityOffsetMs === undefined ? 0 : majorityOffsetMs + monotonicMs - systemMs);
    const sourceMs = systemMs + this.#peerOffsetMs;
    if (Math.abs(sourceMs + this.#leadMs - expectedMs) > TOLERANCE_MS) this.#onJump(expectedMs, sourceMs);
    else this.#timeMs = sourceMs + this.#leadMs;
    if (majorityOffsetMs !== undefined && !this.isCertain) this.#trust((jump) => this.#byMajority(jump));
    if (this.#isBehind() || this.#peerOffsetMs > 0) {
      const highestMs = Math.max(systemMs + UNSAVED_MS, this.#lastBehind?.systemMs ?? 0);
      this.#lastBehind = { systemMs: highestMs, stampMs: this.#timeMs };
    }
  }

  /** The other nodes may have made the same jump, or one that settled just before this node followed them. */
  #byMajority(jump: Correction): Correction {
    if (!jump.isPending) return jump;
    return this.#peers.confirmTimeSince(jump.atMs - jump.shiftMs - SETTLE_MS)
      ? accepted(jump)
      : settled(jump);
  }

  #followPeers(skewMs: number): void {
    // The two thresholds keep a skew near the tolerance from switching back and forth.
    if (Math.abs(skewMs) <= (this.#peerOffsetMs === 0 ? TOLERANCE_MS : TOLERANCE_MS / 2))
      this.#peerOffsetMs = 0;
    else if (Math.abs(skewMs - this.#peerOffsetMs) > PEER_JITTER_MS) this.#peerOffsetMs = Math.round(skewMs);
  }

  /** @param expectedMs the hub's time if the clock had not jumped; at the start, the stored time */
  #onJump(expectedMs: number, sourceMs: number): void {
    const baseMs = this.#undoPendingJumps(expectedMs, sourceMs);
    const gapMs = sourceMs - baseMs;
    // If the clock has fallen below its old time too, the jump may have been right.
    if (baseMs !== expectedMs && gapMs < -TOLERANCE_MS) this.#isDowntimeKnown = false;
    this.#jumpedAtMonotonicMs = this.#monotonicMs;
    this.#leadMs = gapMs < -TOLERANCE_MS ? -gapMs : 0;
    this.#timeMs = sourceMs + this.#leadMs;
    if (gapMs > TOLERANCE_MS) this.#onJumpForward(baseMs, sourceMs);
    this.#runFromMs = Math.min(this.#runFromMs, this.#timeMs);
    if (!this.#isBehind()) {
      this.#provisionalFromMs = undefined;
      this.#isDowntimeKnown = true;
      this.#messages.endBehind();
    } else if (!this.#isDowntimeKnown) {
      this.#messages.markBehind(this.#timeMs);
      this.#provisionalFromMs = Math.min(this.#provisionalFromMs ?? this.#runFromMs, this.#runFromMs);
    }
    this.#notify();
  }

  #onJumpForward(baseMs: number, atMs: number): void {
    this.#markBootStep(baseMs, atMs);
    this.#messages.onJumpForward(baseMs, atMs, this.#peers.majorityOffsetMs !== undefined);
    const shiftMs = atMs - baseMs;
    const isPending =
      this.#oldestPending !== undefined ||
      (baseMs < EARLIEST_MS ? atMs > LATEST_FIRST_MS : this.#isDowntimeKnown || shiftMs > DOWNTIME_MAX_MS);
    const fromMs = Math.min(this.#provisionalFromMs ?? atMs, this.#runFromMs, atMs);
    if (isPending || fromMs < atMs)
      this.#corrections = withCorrection(this.#corrections, { fromMs, toMs: atMs, shiftMs, atMs, isPending });
  }

  /** A machine without a battery boots with its saved time, which contradicts nothing until the clock is set. */
  #markBootStep(baseMs: number, atMs: number): void {
    // If another node already has the new time, the stamps before the step may be its old ones.
    if (this.#bootStepFromMs === undefined || this.#peers.includes(atMs, this.#monotonicMs)) return;
    const uptimeMs = this.#uptimeMs;
    if (uptimeMs <= BOOT_STEP_WINDOW_MS && this.#messages.record.behindFromMs === undefined)
      this.#messages.markBehind(Math.max(this.#bootStepFromMs, Math.floor(baseMs - uptimeMs)));
    this.#bootStepFromMs = undefined;
  }

  /** Takes back the pending jumps that the clock has returned from. Returns the time without them. */
  #undoPendingJumps(expectedMs: number, sourceMs: number): number {
    let timeMs = expectedMs;
    while (sourceMs < timeMs - TOLERANCE_MS) {
      const index = this.#corrections.findLastIndex(({ isPending }) => isPending);
      const jump = this.#corrections[index];
      if (jump === undefined) break;
      const toMs = timeMs + UNSAVED_MS;
      timeMs -= jump.shiftMs;
      const back = { fromMs: jump.atMs, toMs, shiftMs: -jump.shiftMs, atMs: timeMs, isPending: false };
      this.#corrections = withCorrection(this.#corrections.toSpliced(index, 1), back);
      this.#messages.onJumpUndone(back);
      this.#runFromMs = Math.min(this.#runFromMs, jump.fromMs, jump.atMs - jump.shiftMs);
    }
    return timeMs;
  }

  #trust(resolve: (jump: Correction) => Correction): void {
    if (this.#timeMs - this.#leadMs < EARLIEST_MS) return;
    if (this.#leadMs > 0) {
      this.#dropLead();
      this.#provisionalFromMs = undefined;
    }
    if (!this.#corrections.some(isUnaccepted)) return;
    this.#corrections = this.#corrections.map(resolve);
    this.#notify();
  }

  /** Sets the hub's time back to the system time. The stamps in between count as made now. */
  #dropLead(): void {
    const toMs = this.#timeMs + UNSAVED_MS;
    const atMs = this.#timeMs - this.#leadMs;
    const back = { fromMs: atMs, toMs, shiftMs: 0, atMs, isPending: false };
    const remaining = withReturnedTime(this.#corrections, this.#leadMs);
    this.#corrections = withCorrection(endCorrectionsAt(remaining, atMs), back);
    this.#messages.onSetBack({ ...back, shiftMs: -this.#leadMs });
    if (this.#lastBehind !== undefined) this.#lastBehind = { ...this.#lastBehind, stampMs: atMs };
    this.#timeMs = atMs;
    this.#leadMs = 0;
    this.#runFromMs = Math.min(this.#runFromMs, atMs);
    this.#isDowntimeKnown = true;
    this.#notify();
  }

  /** Deferred, because any caller of `now` can be the one that observes a jump. */
  #notify(): void {
    if (this.#isNotifying) return;
    this.#isNotifying = true;
    queueMicrotask(() => {
      this.#isNotifying = false;
      for (const listener of this.#listeners) listener();
    });
  }
}
