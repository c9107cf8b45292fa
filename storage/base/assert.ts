// Invariant checks.

class AssertionFailure extends Error {}

/** Throws if an internal invariant is violated. Not for validating input. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new AssertionFailure(`assertion failed: ${invariant}`);
}

/** The log level of a caught error. A fault of a disk, a peer or etcd is a warning, but a failed assertion is a defect. */
export function levelOf(error: unknown): 'warn' | 'error' {
  return error instanceof AssertionFailure ? 'error' : 'warn';
}
