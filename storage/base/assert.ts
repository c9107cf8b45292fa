// Invariant checks.

/** Throws if an internal invariant is violated. Not for validating input. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new Error(`assertion failed: ${invariant}`);
}
