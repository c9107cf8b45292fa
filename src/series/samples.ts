// Splits a message into named and timed samples, by a `[[readings]]` rule or as Sparkplug B.
import { parseField } from '../../protocols/records/field-path.ts';
import { EARLINESS_MS } from '../../protocols/records/reading-time.ts';
import { type LocalZone, parseTime, UTC } from '../../storage/base/time-text.ts';
import { timeZoneOf } from '../../storage/base/time-zone.ts';
import type { ReadingsRule } from '../config/history.ts';
import { memberOf } from '../features/schemas/formats/decoded-output.ts';
import { hasBadQuality } from '../features/schemas/formats/sparkplug/quality.ts';
import type { Omission } from './omissions.ts';

/** A configured rule that matches a Sparkplug topic changes only the lateness. */
export const SPARKPLUG_LATENESS_MS = 7 * 86_400_000;
/** From this value on, an integer of an unknown type may be negative. */
const AMBIGUOUS_INTEGER_MIN = 128;

type Path = readonly string[];

export interface Sample {
  /** The field of `value`. With an omission, it includes the unknown fields below it. */
  readonly path: Path;
  readonly value: unknown;
  readonly timeMs: number;
  readonly omission?: Omission | undefined;
  /** Sparkplug: the sample is not the metric's current value. */
  readonly isHistorical?: boolean;
  /** Sparkplug: the value has a bad quality, and is no reading. */
  readonly isBad?: boolean;
}

export class SampleRule {
  readonly match: string;
  readonly latenessMs: number;
  readonly #each: Path | undefined;
  readonly #name: Path | undefined;
  readonly #value: Path | undefined;
  readonly #time: Path | undefined;
  readonly #zone: LocalZone;

  constructor({ match, latenessMs, each, name, value, time, timeZone }: ReadingsRule) {
    this.match = match;
    this.latenessMs = latenessMs;
    this.#zone = timeZone === undefined ? UTC : timeZoneOf(timeZone);
    [this.#each, this.#name, this.#value, this.#time] = [each, name, value, time].map((field) =>
      field === undefined ? undefined : parseField(field),
    );
  }

  /** An item inherits a missing name or time from the payload. The fields beside a list stay ordinary fields. */
  split(payload: unknown, messageMs: number): Sample[] {
    const timeOf = (item: unknown) => {
      const time = valueAt(item, this.#time) ?? valueAt(payload, this.#time) ?? undefined;
      const timeMs = time === undefined ? messageMs : readingTimeMs(time, this.#zone, messageMs);
      return placeInTime(timeMs, messageMs, this.latenessMs);
    };
    const list = this.#each === undefined ? [payload] : (valueAt(payload, this.#each) ?? []);
    const samples: Sample[] = [];
    for (const item of Array.isArray(list) ? list : [list]) {
      const name = valueAt(item, this.#name) ?? valueAt(payload, this.#name);
      const isNamed = typeof name === 'string' || typeof name === 'number';
      const value = this.#value ? valueAt(item, this.#value) : without(without(item, this.#name), this.#time);
      // Unnamed items would mix different sensors.
      if (this.#name !== undefined && !isNamed)
        samples.push({ path: [], value, timeMs: messageMs, omission: 'name' });
      else samples.push({ path: isNamed ? [String(name)] : (this.#value ?? []), value, ...timeOf(item) });
    }
    if (this.#each?.length)
      samples.push({
        path: [],
        value: [this.#each, this.#name, this.#time].reduce(without, payload),
        ...timeOf(payload),
      });
    return samples;
  }
}

/** A decoded payload or template. */
export interface SparkplugMetrics {
  readonly timestamp?: number;
  readonly metrics: readonly {
    readonly name?: string;
    readonly type?: string;
    readonly timestamp?: number;
    readonly isHistorical?: boolean;
    readonly value: unknown;
    readonly properties?: Readonly<Record<string, unknown>>;
  }[];
}

export function sparkplugSamples(payload: SparkplugMetrics, messageMs: number, latenessMs: number): Sample[] {
  const samples: Sample[] = [];
  const visit = (
    { metrics }: SparkplugMetrics,
    parent: Path,
    parentMs: number,
    isBuffered: boolean,
    isParentBad: boolean,
  ): void => {
    for (const {
      name,
      type,
      timestamp = parentMs,
      isHistorical = isBuffered,
      value,
      properties,
    } of metrics) {
      const isBad = isParentBad || hasBadQuality(properties);
      const placed = placeInTime(timestamp, messageMs, latenessMs);
      // A current value may have last changed long ago, or come from a device without a clock.
      const time = isHistorical ? { ...placed, isHistorical } : { timeMs: placed.timeMs };
      const path = name === undefined ? parent : [...parent, name];
      const isAmbiguous =
        !isBad && type === undefined && Number.isInteger(value) && (value as number) >= AMBIGUOUS_INTEGER_MIN;
      if (name === undefined || isAmbiguous) samples.push({ path, value, ...time, omission: 'birth' });
      else if (Array.isArray(memberOf(value, 'metrics')))
        visit(value as SparkplugMetrics, path, timestamp, isHistorical, isBad);
      else samples.push({ path, value, ...time, isBad });
    }
  };
  visit(payload, ['values'], payload.timestamp ?? messageMs, false, false);
  return samples;
}

function placeInTime(
  timeMs: number,
  messageMs: number,
  latenessMs: number,
): Pick<Sample, 'timeMs' | 'omission'> {
  if (timeMs > messageMs + EARLINESS_MS) return { timeMs: messageMs };
  return timeMs >= messageMs - latenessMs ? { timeMs } : { timeMs: messageMs, omission: 'late' };
}

/** NaN if the time is invalid. */
function readingTimeMs(time: unknown, zone: LocalZone, messageMs: number): number {
  if (typeof time !== 'string' && typeof time !== 'number') return Number.NaN;
  const timeMs = parseTime(typeof time === 'string' ? time.trim() : time, zone, messageMs);
  return typeof timeMs === 'number' ? Math.floor(timeMs) : Number.NaN;
}

function valueAt(value: unknown, path: Path | undefined): unknown {
  return path?.reduce(memberOf, value);
}

/** A copy that lacks the member at `path`. */
function without(value: unknown, [name, ...rest]: Path = []): unknown {
  const member = name === undefined ? undefined : memberOf(value, name);
  if (member === undefined) return value;
  return { ...(value as object), [name!]: rest.length === 0 ? undefined : without(member, rest) };
}
