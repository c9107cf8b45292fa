// The definition of a series query, and the arithmetic of its buckets.
import { timeZoneOf } from '../../storage/base/time-zone.ts';

/** Divides time into buckets. One starts at `phaseMs` plus each multiple of `stepMs`. */
export interface Grid {
  readonly stepMs: number;
  readonly phaseMs: number;
  /** If above 0, another bucket starts this long after each of those. */
  readonly splitMs: number;
  /** Aligns the buckets to this zone's clock instead. `phaseMs` and `splitMs` must then be 0. */
  readonly timeZone?: string | undefined;
}

/** From `fromMs` up to, but excluding, `toMs`. */
export interface TimeRange {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The part of a query that determines a record's contribution. Queries with equal selections share cached buckets. */
export interface Selection {
  /** Valid MQTT topic filters; at least one. */
  readonly filters: readonly string[];
  /** See fields.ts. */
  readonly fields: readonly string[];
  readonly grid: Grid;
  /** Whether to omit the counts of values that are missing or are not numbers. */
  readonly isNumbersOnly?: boolean;
  /**
   * `states` selects only the data, births and deaths of Sparkplug, as the rows that states.ts describes. `others` selects
   * everything but the data and births.
   */
  readonly part?: 'states' | 'others' | undefined;
}

export function epochGrid(stepMs: number): Grid {
  return { stepMs, phaseMs: 0, splitMs: 0 };
}

export function bucketStart({ stepMs, phaseMs, splitMs, timeZone }: Grid, timeMs: number): number {
  if (timeZone !== undefined) return timeZoneOf(timeZone).bucketStart(stepMs, timeMs);
  const startMs = Math.floor((timeMs - phaseMs) / stepMs) * stepMs + phaseMs;
  return timeMs - startMs >= splitMs ? startMs + splitMs : startMs;
}
