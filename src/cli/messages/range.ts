// Splits the range argument of `polylog consume`, such as `100:200` or `@-1h:+50`. The admin API validates the bounds.

export interface Range {
  readonly from: string;
  readonly to?: string;
  /** Maximum number of records. */
  readonly limit?: number;
}

/** A timestamp can contain colons: 2026-09-01T10:00:00+02:00. */
const TIMESTAMP_PATTERN = String.raw`@?\d{4}-\d\d-\d\d[Tt ][\d:.]*\d(?: \d\d:?\d\d| *[A-Za-z]*(?:[+-]\d\d?(?::?\d\d)?)?)`;
const RANGE_PATTERN = new RegExp(`^(${TIMESTAMP_PATTERN}|[^:]*)(?::(${TIMESTAMP_PATTERN}|[^:]*))?$`);

/** Returns undefined for invalid syntax. */
export function parseRange(text: string): Range | undefined {
  const [, from = '', to] = RANGE_PATTERN.exec(text) ?? [];
  if (!RANGE_PATTERN.test(text)) return undefined;
  const openRange = { from: from === '' ? 'start' : from };
  if (to === undefined || to === '') return openRange;
  if (!to.startsWith('+')) return { ...openRange, to };
  return /^\+\d{1,9}$/.test(to) && Number(to) > 0 ? { ...openRange, limit: Number(to) } : undefined;
}
