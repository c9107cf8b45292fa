// Chooses the field to plot and divides records into series.
import { readingNumber } from '../../../protocols/records/reading-number.ts';
import type { LogRecord } from '../api/types.ts';
import { formatPath, isText, jsonOf, previewValue, type View } from '../format/payload.ts';

export const LINES_MAX = 10;
const SEARCHED_RECORDS = 50;
const FIELDS_MAX = 12;
const FIELD_DEPTH_MAX = 4;
const LISTED_ITEMS_MAX = 4;
const TIME_WORD = /^(ts|time|timestamp|epoch|date|at)$/;
const LABEL_WORD = /^(id|seq|sequence|serial|index|version|uptime)$/;
/** Seconds since the epoch passed this in 2001. */
const EPOCH_MIN = 1e9;

export interface Point {
  atMs: number;
  key: string | null;
  value: number;
}

/** Lists the paths of numbers, with likely measurements before identifiers and times. '' is the whole value. */
export function numericFields(records: readonly LogRecord[], view: View): string[] {
  const ranks = new Map<string, number>();
  const visit = (value: unknown, path: string[]): void => {
    const number = readingNumber(value);
    if (number !== undefined) ranks.set(formatPath(path), rankOf(path.at(-1) ?? '', number));
    if (typeof value !== 'object' || value === null || path.length === FIELD_DEPTH_MAX) return;
    for (const [name, member] of Object.entries(
      Array.isArray(value) ? value.slice(0, LISTED_ITEMS_MAX) : value,
    ))
      visit(member, [...path, name]);
  };
  for (const record of records.slice(0, SEARCHED_RECORDS)) {
    const json = jsonOf(record, view);
    // Sparkplug's list of metrics repeats `values`, in an order that differs between messages.
    if (record.decodedValue?.format === 'sparkplug-b')
      visit((json as { values?: object } | undefined)?.values, ['values']);
    else visit(json, []);
  }
  return [...ranks.keys()].sort((a, b) => ranks.get(a)! - ranks.get(b)!).slice(0, FIELDS_MAX);
}

/** Lower for a likely measurement than for an identifier or a time. */
export function rankOf(name: string, value: number): number {
  const words = name.split(/[_-]|(?<=[a-z])(?=[A-Z])/).map((word) => word.toLowerCase());
  const isTime = words.some((word) => TIME_WORD.test(word));
  if (value >= EPOCH_MIN) return isTime ? 3 : 2;
  return isTime || words.some((word) => LABEL_WORD.test(word)) ? 1 : 0;
}

/** Returns the keys that get a line: all of them, or else those with the most points. */
export function lineKeys(points: readonly Point[]): (string | null)[] {
  const counts = new Map<string | null, number>();
  for (const { key } of points) counts.set(key, (counts.get(key) ?? 0) + 1);
  const keys = [...counts.keys()].sort();
  if (keys.length <= LINES_MAX) return keys;
  const repeated = keys.filter((key) => counts.get(key)! > 1);
  return repeated
    .sort((a, b) => counts.get(b)! - counts.get(a)!)
    .slice(0, LINES_MAX)
    .sort();
}

export function keyText({ key, keyEncoding, decodedKey }: LogRecord): string | null {
  if (key === null) return null;
  if (decodedKey?.text !== undefined) return decodedKey.text;
  const encoded = { value: key, valueEncoding: keyEncoding };
  return isText(encoded) ? key : previewValue(encoded, 'hex');
}
