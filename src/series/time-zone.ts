// Buckets that are aligned to a time zone's clock.

const DAY_MS = 86_400_000;
const DATE_MS_MAX = 8.64e15;
const CACHED_ZONES_MAX = 32;
const CACHED_DAYS_MAX = 4096;
const OFFSET = /GMT([+-])(\d\d):(\d\d)(?::(\d\d))?/;

/** One UTC day. No zone changes its offset twice in a day. */
interface Day {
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

export class TimeZone {
  readonly #format: Intl.DateTimeFormat;
  readonly #days = new Map<number, Day>();

  constructor(timeZone: string) {
    this.#format = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  }

  /** Local time minus UTC. */
  offsetMs(timeMs: number): number {
    const startMs = Math.floor(Math.min(timeMs, DATE_MS_MAX - 1) / DAY_MS) * DAY_MS;
    const day = this.#days.get(startMs) ?? this.#loadDay(startMs);
    return timeMs < day.changeMs ? day.offsetBeforeMs : day.offsetAfterMs;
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
      return this.bucketStart(stepMs, firstChange(startMs, timeMs, (ms) => this.offsetMs(ms)) - 1);
    const earlierMs = localMs - earlierOffsetMs;
    if (this.offsetMs(earlierMs) === earlierOffsetMs) return earlierMs;
    // The clocks skipped the bucket's start.
    return firstChange(startMs - 1, earlierMs, (ms) => this.offsetMs(ms));
  }

  /** The start of the local day with the same date. */
  startOfDate(utcMidnightMs: number): number {
    const noonMs = utcMidnightMs + DAY_MS / 2;
    return this.bucketStart(DAY_MS, noonMs - this.offsetMs(noonMs));
  }

  #loadDay(startMs: number): Day {
    const lookUp = (timeMs: number): number => {
      const [, sign, hours = 0, minutes = 0, seconds = 0] =
        OFFSET.exec(this.#format.format(Math.max(timeMs, -DATE_MS_MAX))) ?? [];
      return (sign === '-' ? -1000 : 1000) * (3600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
    };
    const [offsetBeforeMs, offsetAfterMs] = [lookUp(startMs), lookUp(startMs + DAY_MS)];
    const changeMs =
      offsetBeforeMs === offsetAfterMs ? startMs : firstChange(startMs, startMs + DAY_MS, lookUp);
    const day = { changeMs, offsetBeforeMs, offsetAfterMs };
    if (this.#days.size === CACHED_DAYS_MAX) this.#days.clear();
    this.#days.set(startMs, day);
    return day;
  }
}

/** The first time after `fromMs`, and at most `toMs`, that has another offset. */
function firstChange(fromMs: number, toMs: number, offsetAt: (timeMs: number) => number): number {
  const offsetMs = offsetAt(fromMs);
  let [low, high] = [fromMs, toMs];
  while (high - low > 1) {
    const middle = low + Math.floor((high - low) / 2);
    if (offsetAt(middle) === offsetMs) low = middle;
    else high = middle;
  }
  return high;
}
