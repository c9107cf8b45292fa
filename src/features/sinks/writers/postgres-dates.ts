// Prepares the values of date and time columns. A timestamp is read by the hub's own parser. PostgreSQL reads the spellings
// that it lacks, such as those with the name of a month, after a check for what PostgreSQL would misread.
import {
  type LocalZone,
  parseTime,
  type RefusedTime,
  withPlainZones,
} from '../../../../storage/base/time-text.ts';

/** SQL has no RAISE, so an ambiguous date fails a cast of this text, followed by the date in angle brackets. */
const MARKER = 'polylog: ambiguous date';
const QUOTED_LENGTH_MAX = 60;
/** The first character of a prepared value, if it is not plain text. */
const TAG = { unixSeconds: '@', needsOrder: '?' };
/** Below this, in the year 2242, a float holds the seconds with every microsecond. */
const EXACT_MS_MAX = 2 ** 33 * 1000;
/** A date alone, or a time with its offset. PostgreSQL cannot misread these. */
const PLAIN_ISO = /^\d{4}-\d\d-\d\d(?:T\d\d:[\d:.]+(?:Z|[+-]\d\d:\d\d))?$/;
const DAY_OR_MONTH = '0?([1-9]|1[0-2])[-./ ] *';
/** A weekday or a time of day may come first. A range has a second date after its comma. */
const DAY_AND_MONTH = new RegExp(
  String.raw`(?:^|,)[^\d,]*(?:\d+:[\d:.]+[^\d:.,]+)?${DAY_OR_MONTH}${DAY_OR_MONTH}\d+(?![\d:])`,
  'g',
);
/** `initdb` writes MDY to the configuration file for most locales, so that is no sign of a choice. */
const IS_ORDER_UNSTATED = `(SELECT setting LIKE '%MDY' AND source IN ('default', 'configuration file')
  FROM pg_catalog.pg_settings WHERE name = 'DateStyle')`;

/** `zoned` covers the other types that have a zone, and `plain` the ranges that have none. */
export type TimeKind = 'timestamp' | 'date' | 'zoned' | 'plain';

/** Undefined for a type that has neither a date nor a zone. */
export function timeKindOf(typeName: string): TimeKind | undefined {
  if (/^timestamp with(?:out)? time zone$/.test(typeName)) return 'timestamp';
  if (/^(?:time with time zone|tstz(?:multi)?range)$/.test(typeName)) return 'zoned';
  if (/^(?:time without time zone|(?:ts|date)(?:multi)?range)$/.test(typeName)) return 'plain';
  return typeName === 'date' ? 'date' : undefined;
}

/**
 * Returns milliseconds since the epoch, or else the text for {@link timeSql}.
 * @param recordMs the timestamp of the value's record
 */
export function prepareTime(
  value: string | number,
  kind: TimeKind,
  zone: LocalZone,
  recordMs: number,
): number | string | RefusedTime {
  if (typeof value === 'string' && PLAIN_ISO.test(value)) return value;
  // A date column takes the date as written, whatever its zone.
  if (kind === 'timestamp' || (kind === 'date' && !Number.isNaN(Number(value)))) {
    const time = parseTime(value, zone, recordMs);
    if (typeof time !== 'number') {
      if (time.cause === 'number') return time;
    } else if (Math.abs(time) < EXACT_MS_MAX) return time;
    else if (!Number.isNaN(Number(value))) return timeText(time);
  }
  const written = String(value).replace(/^[@?]/, ' $&');
  const plain = withPlainZones(written, zone);
  if (typeof plain !== 'string' && (kind === 'timestamp' || kind === 'zoned')) return plain;
  const text = typeof plain === 'string' ? plain : written;
  for (const [, first, second] of text.matchAll(DAY_AND_MONTH))
    if (first !== second) return TAG.needsOrder + text;
  return text;
}

/** The text for {@link timeSql}. */
export function timeText<Text>(prepared: number | Text): string | Text {
  return typeof prepared === 'number' ? TAG.unixSeconds + prepared / 1000 : prepared;
}

/** Converts an expression of prepared text to the type. Only the session knows whether its order of day and month is stated. */
export function timeSql(text: string, kind: TimeKind, typeName: string): string {
  // A cast to `timestamp` would ignore the zone of the text.
  const cast = `${kind === 'timestamp' ? '::timestamptz' : ''}::${typeName}`;
  const rest = `substr(${text}, 2)`;
  const refusal = `('${MARKER} <' || left(${rest}, ${QUOTED_LENGTH_MAX}) || '>')::boolean::text`;
  const fromSeconds = `WHEN '${TAG.unixSeconds}' THEN to_timestamp(${rest}::float8)::${typeName}`;
  return `(CASE left(${text}, 1) ${kind === 'timestamp' || kind === 'date' ? fromSeconds : ''}
    WHEN '${TAG.needsOrder}' THEN (CASE WHEN ${IS_ORDER_UNSTATED} THEN ${refusal} ELSE ${rest} END)${cast}
    ELSE ${text}${cast} END)`;
}

/** The date that {@link timeSql} refused, if that caused the error. */
export function ambiguousDateIn(errorMessage: string): string | undefined {
  return new RegExp(`${MARKER} <(.*)>`, 's').exec(errorMessage)?.[1];
}
