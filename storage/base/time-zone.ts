// Time zones, on Temporal. A Temporal call takes microseconds, so the offsets are cached for the paths of single records.
/// <reference lib="esnext.temporal" />
import { DATE_MS_MAX, type LocalZone } from './time-text.ts';

const DAY_MS = 86_400_000;
const CACHED_ZONES_MAX = 32;
const CACHED_DAYS_MAX = 4096;

/** The offsets of one UTC day. No zone changes its offset twice in a day. */
interface Day {
  /** The first change after the start of the day, which may be on a later day. */
  readonly changeMs: number;
  readonly offsetBeforeMs: number;
  readonly offsetAfterMs: number;
}

const zones = new Map<string, TimeZone>();

/** @throws RangeError if the name is not that of a time zone */
export function timeZoneOf(name: string): TimeZone {
  const known = zones.get(name);
  if (known !== undefined) return known;
  const zone = new TimeZone(name);
  if (zones.size === CACHED_ZONES_MAX) zones.clear();
  zones.set(name, zone);
  return zone;
}

/** Whether the text names a zone. An offset such as "+02:00" is no name. */
export function isTimeZoneName(text: string): boolean {
  try {
    return /^[A-Z]/.test(timeZoneOf(text).name);
  } catch {
    return false;
  }
}

export class TimeZone implements LocalZone {
  readonly name: string;
  readonly #days = new Map<number, Day>();

  constructor(name: string) {
    this.name = new Temporal.ZonedDateTime(0n, name).timeZoneId;
  }

  /** Local time minus UTC. */
  offsetMs(timeMs: number): number {
    const index = Math.floor(timeMs / DAY_MS);
    const day = this.#days.get(index) ?? this.#loadDay(index);
    return timeMs < day.changeMs ? day.offsetBeforeMs : day.offsetAfterMs;
  }

  instantOf(localMs: number, nearMs = Number.NEGATIVE_INFINITY): number {
    const offsetMs = this.offsetMs(localMs - DAY_MS);
    if (offsetMs === this.offsetMs(localMs + DAY_MS)) return localMs - offsetMs;
    const local = Temporal.Instant.fromEpochMilliseconds(localMs).toZonedDateTimeISO('UTC').toPlainDateTime();
    const firstMs = local.toZonedDateTime(this.name).epochMilliseconds;
    const lastMs = local.toZonedDateTime(this.name, { disambiguation: 'later' }).epochMilliseconds;
    return nearMs > (firstMs + lastMs) / 2 ? lastMs : firstMs;
  }

  /** A bucket starts whenever local time is a multiple of the step, so a day can have 23 or 25 hours. */
  bucketStart(stepMs: number, timeMs: number): number {
    const offsetMs = this.offsetMs(timeMs);
    const localMs = Math.floor((timeMs + offsetMs) / stepMs) * stepMs;
    const startMs = localMs - offsetMs;
    // A repeated hour has buckets of its own, but a repeated midnight starts no new day.
    const earlierOffsetMs = this.offsetMs(stepMs < DAY_MS ? startMs : startMs - 1);
    if (earlierOffsetMs === offsetMs) return startMs;
    // The clocks went back, so the bucket that was open then continues. An earlier one must not reopen.
    if (stepMs < DAY_MS && earlierOffsetMs > offsetMs)
      return this.bucketStart(stepMs, this.#changeAfter(startMs) - 1);
    const earlierMs = localMs - earlierOffsetMs;
    if (this.offsetMs(earlierMs) === earlierOffsetMs) return earlierMs;
    // The clocks skipped the bucket's start.
    return this.#changeAfter(startMs - 1);
  }

  #changeAfter(timeMs: number): number {
    const index = Math.floor(timeMs / DAY_MS);
    const { changeMs } = this.#days.get(index) ?? this.#loadDay(index);
    return changeMs > timeMs ? changeMs : this.#changeAfter((index + 1) * DAY_MS);
  }

  #loadDay(index: number): Day {
    const start = this.#at(index * DAY_MS);
    const change = start.getTimeZoneTransition('next');
    const day = {
      changeMs: change?.epochMilliseconds ?? Number.POSITIVE_INFINITY,
      offsetBeforeMs: start.offsetNanoseconds / 1e6,
      offsetAfterMs: (change ?? start).offsetNanoseconds / 1e6,
    };
    if (this.#days.size === CACHED_DAYS_MAX) this.#days.clear();
    this.#days.set(index, day);
    return day;
  }

  #at(timeMs: number): Temporal.ZonedDateTime {
    const boundedMs = Math.max(-DATE_MS_MAX, Math.min(timeMs, DATE_MS_MAX));
    return Temporal.Instant.fromEpochMilliseconds(boundedMs).toZonedDateTimeISO(this.name);
  }
}
