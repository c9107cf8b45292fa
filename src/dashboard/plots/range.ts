// Divides a plot's range into buckets and requests.

export interface Range {
  readonly fromMs: number;
  /** Exclusive. */
  readonly toMs: number;
}

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const UNITS_MS: Readonly<Record<string, number>> = {
  w: 7 * DAY,
  d: DAY,
  h: HOUR,
  m: MINUTE,
  s: SECOND,
  ms: 1,
};
/** About one bucket per two pixels. */
const BUCKETS_MAX = 750;
const STEPS_MS = [
  ...[1, 10, 100],
  ...[1, 2, 5, 10, 30].map((count) => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
];
const PARTS_MAX = 12;
const PART_MS_MIN = 2 * HOUR;

export function stepOf({ fromMs, toMs }: Range): number {
  const stepMsMin = (toMs - fromMs) / BUCKETS_MAX;
  return STEPS_MS.find((stepMs) => stepMs >= stepMsMin) ?? Math.ceil(stepMsMin / DAY) * DAY;
}

export function formatStep(stepMs: number): string {
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, length]) => stepMs % length === 0)!;
  return `${stepMs / unitMs} ${unit === 'm' ? 'min' : unit}`;
}

/** Consecutive parts, newest first. */
export function partsOf({ fromMs, toMs }: Range, stepMs: number): Range[] {
  const partMs = Math.ceil(Math.max(PART_MS_MIN, (toMs - fromMs) / PARTS_MAX) / stepMs) * stepMs;
  const parts: Range[] = [];
  for (let endMs = Math.ceil(toMs / stepMs) * stepMs; endMs > fromMs; endMs -= partMs)
    parts.push({ fromMs: Math.max(fromMs, endMs - partMs), toMs: Math.min(toMs, endMs) });
  return parts;
}

/** The URL parameters of a fixed range. */
export function rangeParams({ fromMs, toMs }: Range): { from: number; to: number } {
  const from = Math.max(0, Math.floor(fromMs));
  return { from, to: Math.max(from + 1, Math.ceil(toMs)) };
}
