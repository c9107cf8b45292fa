// Compares and matches topic names as UTF-8 bytes, so that a search creates strings only for its results.
import { HASH, PLUS, SLASH } from '../../../mapping/topic-filter.ts';

/** `/` sorts first. Four-byte sequences precede U+E000, so that one level has the order of JavaScript strings. */
const RANKS = Uint16Array.from({ length: 256 }, (_, byte) => {
  if (byte === SLASH) return 0;
  return byte === 0xee || byte === 0xef ? byte + 0x100 : byte + 1;
});

/** Orders names level by level: `a`, `a/b`, `a-b`. */
export function compareNames(
  left: Uint8Array,
  leftStart: number,
  leftEnd: number,
  right: Uint8Array,
  rightStart = 0,
  rightEnd = right.length,
): number {
  const length = Math.min(leftEnd - leftStart, rightEnd - rightStart);
  for (let at = 0; at < length; at++) {
    const leftByte = left[leftStart + at]!;
    const rightByte = right[rightStart + at]!;
    if (leftByte !== rightByte) return RANKS[leftByte]! - RANKS[rightByte]!;
  }
  return leftEnd - leftStart - (rightEnd - rightStart);
}

/** The names that can match a filter are those from `first` on and before `end`. */
export function rangeOfFilter(filter: string): { readonly first: Buffer; readonly end: Buffer | undefined } {
  const wildcardAt = filter.search(/[+#]/);
  if (wildcardAt === 0) return { first: Buffer.alloc(0), end: undefined };
  if (wildcardAt < 0) return { first: Buffer.from(filter), end: Buffer.from(`${filter}/`) };
  const branch = filter.slice(0, wildcardAt - 1);
  return { first: Buffer.from(branch), end: Buffer.from(`${branch}\0`) };
}

/** Topic matching as defined in section 4.7.1. The caller applies the rule for names that start with `$`. */
export function matchesName(filter: Uint8Array, name: Uint8Array, start: number, end: number): boolean {
  let at = start;
  for (let index = 0; index < filter.length; index++) {
    const byte = filter[index];
    if (byte === HASH) return true;
    if (byte === PLUS) while (at < end && name[at] !== SLASH) at++;
    else if (at === end) return byte === SLASH && filter[index + 1] === HASH;
    else if (name[at++] !== byte) return false;
  }
  return at === end;
}
