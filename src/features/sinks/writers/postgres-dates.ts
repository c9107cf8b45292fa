// Guards against the spellings of dates and zones that PostgreSQL would misread.

/** SQL has no RAISE, so an ambiguous date fails a cast of this text, followed by the date in angle brackets. */
const MARKER = 'polylog: ambiguous date';
const QUOTED_LENGTH_MAX = 60;
/** Dates with dots are written day first. Those with other separators keep the server's order, which suits US dates. */
const DAY_OR_MONTH = '0?([1-9]|1[0-2])[.] *';
/** A weekday or a time of day may come first. */
const PATTERN = `'^[^0-9]*(?:[0-9]+:[0-9:.]+[^0-9:.]+)?${DAY_OR_MONTH}${DAY_OR_MONTH}[0-9]+(?![0-9:])'`;
/** `initdb` writes MDY to the configuration file for most locales, so that is no sign of a choice. */
const IS_ORDER_UNSTATED = `(SELECT setting LIKE '%MDY' AND source IN ('default', 'configuration file')
  FROM pg_catalog.pg_settings WHERE name = 'DateStyle')`;

/** A slash precedes names such as Etc/GMT+2, whose sign is inverted by definition. */
const NAME_START = '(?<![a-z/_])';
/** After another abbreviation, only a full offset counts, because CET-1 and EST+5 are POSIX zones. */
const ZONE_NAME = `${NAME_START}(?:(?:GMT|UTC|UT|Z) *|[a-z]{3,5}(?=[+-][0-9][0-9]:[0-9][0-9]))`;
/** JavaScript adds the zone's long name in parentheses. */
const OFFSET = '([+-][0-9]{1,4}(?::[0-9][0-9]){0,2})(?![0-9a-z:])(?: *[(][^()]*[)]$)?';

/** Removes the name from an offset such as GMT+02:00. PostgreSQL would read it as POSIX does, two hours west. */
function withPlainOffset(text: string): string {
  return `(CASE WHEN ${text} ~ '[A-Za-z] *[+-]'
    THEN regexp_replace(${text}, '${ZONE_NAME}${OFFSET}', E' \\\\1', 'gi') ELSE ${text} END)`;
}

/** Prepares the `text` expression for a cast. It fails for a date such as 01.07.2026, which the type would read month first. */
export function checkedDate(text: string, typeName: string): string {
  if (/^(?:time with(?:out)? time zone|tstz(?:multi)?range)(?:\[\])?$/.test(typeName))
    return withPlainOffset(text);
  if (!/^(?:date|timestamp with(?:out)? time zone)(?:\[\])?$/.test(typeName)) return text;
  const number = (position: number): string => `(regexp_match(${text}, ${PATTERN}))[${position}]`;
  return `(CASE WHEN ${text} ~ ${PATTERN} AND ${number(1)} <> ${number(2)} AND ${IS_ORDER_UNSTATED}
    THEN ('${MARKER} <' || left(${text}, ${QUOTED_LENGTH_MAX}) || '>')::boolean::text ELSE ${withPlainOffset(text)} END)`;
}

/** The date that {@link checkedDate} refused, if that caused the error. */
export function ambiguousDateIn(errorMessage: string): string | undefined {
  return new RegExp(`${MARKER} <(.*)>`, 's').exec(errorMessage)?.[1];
}
