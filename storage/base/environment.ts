// Injected time, randomness and logging, so that simulations can control them.

export interface Clock {
  /** Milliseconds since the epoch. */
  now(): number;
  /** Milliseconds from an arbitrary origin. Never decreases. */
  monotonic(): number;
  setTimer(delayMs: number, callback: () => void): Timer;
  /** The time since the machine booted, including any sleep. */
  readonly uptimeMs?: (() => number) | undefined;
  /** Present on a clock that skips time while the disk is real. Timeouts of disk operations use it instead. */
  readonly realTime?: Clock | undefined;
  /** Present on a clock that is checked against the stored data. Use it through the functions in wall-time.ts. */
  readonly guard?: ClockGuard;
}

/**
 * - `trusted`: nothing contradicts the system clock.
 * - `behind`: it is earlier than the stored data, or has never been set.
 * - `ahead`: it has jumped forward, and the skipped time does not count for deletion yet.
 * - `skewed`: it disagrees with other nodes of the cluster.
 */
export type ClockState = 'trusted' | 'behind' | 'ahead' | 'skewed';

export interface ClockStatus {
  readonly state: ClockState;
  /** The time that the hub stamps. */
  readonly timeMs: number;
  readonly systemTimeMs: number;
  /** The jumps forward that keep the clock `ahead`. */
  readonly unconfirmedMs: number;
  /** Time until the hub trusts the system clock by itself. Undefined if it is trusted, or if the hub never will. */
  readonly acceptsInMs: number | undefined;
}

/** A node's time, as its heartbeats report it. */
export interface ClockReport {
  readonly timeMs: number;
  readonly isTrusted: boolean;
  /** The node's stamps from this time on may be too early. */
  readonly provisionalFromMs?: number | undefined;
  /** The end of the node's last jump that is not accepted. The node cannot confirm any time before it. */
  readonly skippedUntilMs?: number | undefined;
}

export interface ClockGuard {
  /** Whether the last reading was neither behind nor after an unconfirmed jump. Cheaper than {@link status}. */
  readonly isCertain: boolean;
  /** The time that the clock has skipped, and that does not count for deletion until it is accepted. */
  readonly skippedMs: number;
  status(): ClockStatus;
  systemNow(): number;
  /** Translates a past result of `now()` across the jumps since then. In doubt, the result is too late. */
  corrected(stampMs: number): number;
  ageMs(stampMs: number): number;
  /** Like `corrected`, but moves only the stamps of a clock that is known to have been wrong. */
  messageTime(stampMs: number): number;
  /** The time that has passed since a stamp, however wrong the clock is. Undefined if that cannot be known. */
  elapsedMs(stampMs: number): number | undefined;
  /** A lower bound on the stamps whose `messageTime` is `timeMs` or later. */
  firstMessageStampAt(timeMs: number): number;
  /** Translates a file's or a client's time, which may have been read from a system clock that was behind. */
  toStamp(timeMs: number): number;
  /** The lowest stamp that `corrected` moves backwards, or Infinity. */
  readonly futureFromMs: number;
  /** Calls `listener` whenever `corrected` has changed. Returns a function that stops the calls. */
  onChange(listener: () => void): () => void;
  /** Trusts the system clock and counts all skipped time, unless it has never been set or most other nodes contradict it. */
  accept(): void;
  report(): ClockReport;
  /** @param nodeCount the size of the cluster, including this node and those that are down */
  onPeerReport(nodeId: number, report: ClockReport, nodeCount: number): void;
}

export interface Timer {
  cancel(): void;
}

export interface Random {
  uuid(): string;
}

export interface Logger {
  /** Set it to also receive the debug events that occur for every message. */
  readonly debugEnabled?: boolean;
  debug(event: string, fields?: object): void;
  info(event: string, fields?: object): void;
  warn(event: string, fields?: object): void;
  error(event: string, fields?: object): void;
}
