// Reads durations and sizes. A number without a unit is refused, because its meaning would be a guess.
import { formatDuration, formatSize, parseDuration, parseSize } from '../../config/units.ts';

const KINDS = {
  duration: { parse: parseDuration, format: formatDuration, examples: '30s, 15min, 12h or 30d' },
  size: { parse: parseSize, format: formatSize, examples: '512KiB, 64MiB or 10GiB' },
};

export type QuantityKind = keyof typeof KINDS;

/** Returns milliseconds or bytes. */
export function parseQuantity(kind: QuantityKind, text: string): number {
  const { parse, examples } = KINDS[kind];
  const amount = text.trim() === '0' ? 0 : parse(text.trim());
  if (amount !== undefined) return amount;
  const problem = /^[\d.]+$/.test(text.trim()) ? 'needs a unit' : `is not a ${kind}`;
  throw new Error(`"${text}" ${problem}. Use a form such as ${examples}.`);
}

/** The exact text that {@link parseQuantity} reads back. */
export function formatQuantity(kind: QuantityKind, amount: number): string {
  return KINDS[kind].format(amount);
}
