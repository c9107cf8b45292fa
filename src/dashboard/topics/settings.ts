// Orders a topic's configs and formats their values.

import type { ConfigEntry } from '../../admin/topics/views.ts';
import { formatBytes, formatCount, plural } from '../format/numbers.ts';
import { formatQuantity, parseQuantity, type QuantityKind } from '../format/quantities.ts';

export const UNLIMITED = 'unlimited';

const LEADING = ['cleanup.policy', 'retention.ms', 'retention.bytes'];
const COMPACTION = /compaction|cleanable|^delete\.retention/;
const LONG_MAX = '9223372036854775807';
const TIME_UNITS = Object.entries({ day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 });

/** Retention comes first, then overrides. A cleanup policy also makes the other policy's configs inactive. */
export function divideSettings(entries: readonly ConfigEntry[]) {
  const policy = entries.find(({ name }) => name === 'cleanup.policy')?.value ?? '';
  const isActive = ({ name, hasEffect }: ConfigEntry) =>
    hasEffect &&
    (policy.includes('compact') || !COMPACTION.test(name)) &&
    (policy.includes('delete') || !name.startsWith('retention.'));
  const rankOf = ({ name, source }: ConfigEntry) =>
    LEADING.includes(name) ? LEADING.indexOf(name) : LEADING.length + Number(source === 'default');
  const sorted = entries.toSorted((a, b) => rankOf(a) - rankOf(b));
  return { active: sorted.filter(isActive), inactive: sorted.filter((entry) => !isActive(entry)) };
}

export function kindOf(name: string): QuantityKind | undefined {
  if (name.endsWith('.ms')) return 'duration';
  return name.endsWith('.bytes') ? 'size' : undefined;
}

/** Undefined for a value that means "no limit". */
export function limitOf(value: string): number | undefined {
  return /^\d{1,15}$/.test(value) ? Number(value) : undefined;
}

export function toFieldText(name: string, value: string): string {
  const [kind, limit] = [kindOf(name), limitOf(value)];
  if (kind === undefined) return value;
  return limit === undefined ? UNLIMITED : formatQuantity(kind, limit);
}

export function toConfigValue(name: string, text: string): string {
  const kind = kindOf(name);
  if (kind === undefined) return text;
  if (text.trim() !== UNLIMITED) return String(parseQuantity(kind, text));
  return name.includes('retention.') && !name.startsWith('delete.') ? '-1' : LONG_MAX;
}

export function formatSetting(name: string, value: string): string {
  const isTime = name.endsWith('.ms');
  if (!(isTime || name.endsWith('.bytes')) || !/^-?\d+$/.test(value)) return value;
  const number = Number(value);
  if (value === LONG_MAX || (number < 0 && name.startsWith('retention.'))) return UNLIMITED;
  if (number < 0) return value;
  if (!isTime) return number < 1024 || isRound(number) ? formatBytes(number) : `about ${formatBytes(number)}`;
  const unit = number === 0 ? undefined : TIME_UNITS.find(([, ms]) => number % ms === 0);
  return unit === undefined ? `${formatCount(number)} ms` : plural(number / unit[1], unit[0]);
}

function isRound(bytes: number): boolean {
  return bytes % 1024 ** Math.floor(Math.log2(bytes) / 10) === 0;
}
