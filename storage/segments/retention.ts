// Pure retention rules. A segment's age is the greater of the time since its largest timestamp and the time since its
// last append. Future timestamps thus cannot keep a segment forever, and a copy gains no new period. For backdated
// records, ../partition/segment-age.ts replaces the timestamp with their arrival.
//
// The wall clock may jump, so appends by this process are aged with the monotonic clock. An earlier process's append
// time that lies in the future is reset to the present. Record timestamps do not count while the clock is in doubt.
import type { Clock, ClockGuard } from '../base/environment.ts';
import { recordAgeMs } from '../base/wall-time.ts';
import type { LogConfig } from '../log-config.ts';

export interface AgedSegment {
  /** Negative if no record has a timestamp. */
  readonly maxTimestampMs: number;
  /** Wall-clock time of the last append. */
  readonly appendedAtMs: number;
  /** Undefined if an earlier process wrote the segment. */
  readonly appendedAtMonotonicMs: number | undefined;
}

export interface ClockReading {
  readonly wallMs: number;
  readonly monotonicMs: number;
  /** Takes precedence over `wallMs`, which a jump can outdate while the reading is in use. */
  readonly guard?: ClockGuard | undefined;
  /** Also counts the time that the clock has skipped. Such an age may be far too large. */
  readonly countsSkippedTime?: boolean;
}

export function readClocks(clock: Clock): ClockReading {
  return { wallMs: clock.now(), monotonicMs: clock.monotonic(), guard: clock.guard };
}

/** The same reading, as if `polylog clock accept` had run. Undefined if the clock has skipped no time. */
export function withSkippedTime(now: ClockReading): ClockReading | undefined {
  return now.guard?.skippedMs ? { ...now, countsSkippedTime: true } : undefined;
}

/**
 * Returns the segment's age for retention. Negative if its largest timestamp and last append are both in the future.
 */
export function segmentAgeMs(segment: AgedSegment, now: ClockReading): number {
  const sinceAppendMs =
    segment.appendedAtMonotonicMs === undefined
      ? stampAgeMs(segment.appendedAtMs, now)
      : now.monotonicMs - segment.appendedAtMonotonicMs;
  const { maxTimestampMs } = segment;
  if (maxTimestampMs < 0) return sinceAppendMs;
  return Math.max(sinceAppendMs, timestampAgeMs(maxTimestampMs, now));
}

function timestampAgeMs(timestampMs: number, now: ClockReading): number {
  const { guard } = now;
  if (guard === undefined) return now.wallMs - timestampMs;
  return now.countsSkippedTime
    ? stampAgeMs(guard.toStamp(timestampMs), now)
    : recordAgeMs(guard, timestampMs);
}

export function stampAgeMs(stampMs: number, now: ClockReading): number {
  const { guard } = now;
  if (guard === undefined) return now.wallMs - stampMs;
  return now.countsSkippedTime ? now.wallMs - guard.messageTime(stampMs) : guard.ageMs(stampMs);
}

export function isAppendedInFuture(segment: AgedSegment, now: ClockReading): boolean {
  return segment.appendedAtMonotonicMs === undefined && stampAgeMs(segment.appendedAtMs, now) < 0;
}

export function isExpired(segment: AgedSegment, now: ClockReading, config: LogConfig): boolean {
  return segmentAgeMs(segment, now) > config.retentionMs;
}

/**
 * Counts the oldest segments that can be deleted while leaving at least `retentionBytes`.
 * @param sizes sizes of the closed segments, oldest first
 * @param logBytes total size, including the active segment
 */
export function excessSegmentCount(
  sizes: Iterable<number>,
  logBytes: number,
  config: Pick<LogConfig, 'retentionBytes'>,
): number {
  let surplusBytes = logBytes - config.retentionBytes;
  let count = 0;
  for (const bytes of sizes) {
    surplusBytes -= bytes;
    if (!(surplusBytes >= 0)) break;
    count++;
  }
  return count;
}

/** A compacted log also rolls in time to meet `maxCompactionLagMs`. */
export function rollAfterMs(config: LogConfig): number {
  return config.compacts ? Math.min(config.segmentMs, config.maxCompactionLagMs) : config.segmentMs;
}
