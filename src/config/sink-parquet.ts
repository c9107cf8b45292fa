// The column types, days and locations of Parquet sinks.
import { isDeepStrictEqual } from 'node:util';
import type { ColumnSource, ParquetColumn, ParquetDayRule } from '../../protocols/port/index.ts';
import { parseField } from '../../protocols/records/field-path.ts';
import type { ReadingsRule } from './history.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import { parseColumnSource } from './sink-postgres.ts';
import { parseSinkUrl } from './sink-url.ts';

interface Column {
  readonly name: string;
  readonly from: string;
  readonly type?: ParquetColumn['type'] | undefined;
}

/** The type of a column without `type`. A JSON field has none. */
export function naturalType(from: ColumnSource): ParquetColumn['type'] | undefined {
  if (from.part === 'partition' || from.part === 'offset') return 'int64';
  if (from.part === 'time') return 'timestamp';
  return 'path' in from && from.path.length > 0 ? undefined : 'string';
}

/** Omits the rules after the last that dates a row, so that a change to them does not restart the sink. */
export function dayRulesOf(
  columns: readonly ParquetColumn[],
  readings: readonly ReadingsRule[],
): ParquetDayRule[] {
  const indexOf = (path: readonly string[]): number =>
    columns.findIndex(
      ({ type, from }) => type === 'timestamp' && isDeepStrictEqual(from, { part: 'value', path }),
    );
  const rules = readings.map(({ match, latenessMs, each = '', time }) => {
    const field = time === undefined ? undefined : parseField(time);
    // An item without a time has that of the payload.
    const paths = field === undefined ? [] : [[...parseField(each)!, ...field], field];
    return { match, latenessMs, columns: paths.map(indexOf).filter((index) => index >= 0) };
  });
  return rules.slice(0, rules.findLastIndex((rule) => rule.columns.length > 0) + 1);
}

/** The violations' paths are relative to the sink's table. */
export function* parquetColumnRules(columns: readonly Column[]): Generator<RuleViolation> {
  const path = ['columns'];
  const names = new Map<string, string>();
  for (const { name, from, type } of columns) {
    const source = parseColumnSource(from);
    const similar = names.getOrInsert(name.toLowerCase(), name);
    if (name.toLowerCase() === 'date')
      yield {
        path,
        message: `cannot name a column "${name}"`,
        hint: 'readers take date from the folder; rename it',
      };
    if (similar !== name)
      yield { path, message: `has both "${similar}" and "${name}"`, hint: 'readers ignore case; rename one' };
    if (type === undefined && source !== undefined && naturalType(source) === undefined)
      yield {
        path,
        message: `has no type for "${name}"`,
        hint: 'use string, boolean, int64, double or timestamp',
      };
  }
}

/** A reader of one sink's folders would find the files of another sink below them. */
export function* sharedLocationRules(
  sinks: readonly Indexed<{ name: string; url: string; endpoint?: string | undefined }>[],
): Generator<RuleViolation> {
  const earlier = new Map<string, string>();
  for (const { index, value } of sinks) {
    const url = parseSinkUrl(value.url);
    if (url?.kind !== 'parquet') continue;
    const location = `${value.endpoint?.replace(/\/$/, '') ?? ''} ${url.display}/`;
    const [, other] =
      [...earlier].find(([each]) => each.startsWith(location) || location.startsWith(each)) ?? [];
    if (other !== undefined)
      yield {
        path: ['sink', index, 'url'],
        message: `overlaps that of sink "${other}"`,
        hint: 'give each sink a directory or prefix of its own',
      };
    earlier.set(location, value.name);
  }
}
