// The results of lookups.
import type { Candidates } from '../../protocols/port/index.ts';

/** A window in which every offset is a candidate. */
export function everyOffset(from: number, to: number): Candidates {
  return {
    from,
    to,
    isExact: false,
    next: (offset) => offset,
    previous: (offset) => offset,
    count: (start, end) => Math.max(0, Math.min(end, to) - Math.max(start, from)),
  };
}
