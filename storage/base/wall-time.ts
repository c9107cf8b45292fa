// Wall time for decisions. Stamp with `clock.now()`, and never subtract a stored stamp from it: the clock may have
// jumped in between. Without a guard, these functions trust the clock.
import type { Clock, ClockGuard, ClockStatus } from './environment.ts';

/** A clock before this has never been set. */
export const EARLIEST_MS = Date.UTC(2025, 0, 1);

/** The time since the hub read `stampMs` from its clock, for deleting data. In doubt, the result is too small. */
export function ageMs(clock: Clock, stampMs: number): number {
  return clock.guard?.ageMs(stampMs) ?? clock.now() - stampMs;
}

/** A past result of `clock.now()`, made comparable with the present one. Do not keep the result across an `await`. */
export function correctedMs(clock: Clock, stampMs: number): number {
  return clock.guard?.corrected(stampMs) ?? stampMs;
}

/** Like {@link correctedMs}, for message expiry and delays. They follow the system clock even while it is in doubt. */
export function messageTimeMs(clock: Clock, stampMs: number): number {
  return clock.guard?.messageTime(stampMs) ?? stampMs;
}

/** The time since {@link messageTimeMs}. */
export function messageAgeMs(clock: Clock, stampMs: number): number {
  return clock.now() - messageTimeMs(clock, stampMs);
}

/** A file's modification time as a stamp. The kernel writes the system time, even if that is 1970. */
export function fileStampMs(clock: Clock, mtimeMs: number): number {
  if (clock.guard === undefined) return mtimeMs;
  const stampMs = clock.guard.toStamp(mtimeMs);
  // A power failure can come before the guard has stored that the clock fell behind.
  return stampMs < EARLIEST_MS && clock.now() >= EARLIEST_MS ? clock.now() : stampMs;
}

/** The age of a timestamp that a client may have chosen. -Infinity while the clock is in doubt. */
export function recordAgeMs(guard: ClockGuard, timestampMs: number): number {
  const { state, timeMs } = guard.status();
  if (state !== 'trusted') return Number.NEGATIVE_INFINITY;
  // The client's clock may not have skipped with the hub's.
  return Math.min(timeMs - guard.skippedMs - timestampMs, guard.ageMs(guard.toStamp(timestampMs)));
}

/** The timestamp below which every record's {@link messageAgeMs} exceeds `ageMaxMs`. */
export function recordCutoffMs(clock: Clock, ageMaxMs: number): number {
  const { guard } = clock;
  const timeMs = Math.max(0, clock.now() - ageMaxMs);
  if (guard === undefined) return timeMs;
  // Local clients may be stamping records with a system time that is behind.
  return guard.status().state === 'behind' ? 0 : guard.firstMessageStampAt(timeMs);
}

export function clockStatus(clock: Clock): ClockStatus {
  if (clock.guard !== undefined) return clock.guard.status();
  const timeMs = clock.now();
  return { state: 'trusted', timeMs, systemTimeMs: timeMs, unconfirmedMs: 0, acceptsInMs: undefined };
}

/**
 * Bounds on the true time, for checking a client's timestamp. They are equal while the clock is trusted.
 * @param nowMs the latest reading of `clock`
 */
export function plausibleTimes(
  clock: Clock,
  nowMs = clock.now(),
): { readonly earliestMs: number; readonly latestMs: number } {
  if (clock.guard?.isCertain) return { earliestMs: nowMs, latestMs: nowMs };
  const { state, timeMs, systemTimeMs, unconfirmedMs } = clockStatus(clock);
  // A hub whose clock is behind cannot know how long it was switched off.
  if (state === 'behind')
    return { earliestMs: Math.min(systemTimeMs, timeMs - unconfirmedMs), latestMs: Number.POSITIVE_INFINITY };
  return { earliestMs: timeMs - unconfirmedMs, latestMs: timeMs };
}

/** The unchecked time, for the validity of certificates and tokens. A file in the data directory must not affect that. */
export function systemTimeMs(clock: Clock): number {
  return clock.guard?.systemNow() ?? clock.now();
}

/** The resolution of arrival stamps. */
export const STAMPS_PER_MS = 2048;
