// Invariant checks.

/** For what cannot happen unless this program is wrong. */
export function assert(condition: boolean, fact: string): asserts condition {
  if (!condition) throw new Error(`assertion failed: ${fact}`);
}
