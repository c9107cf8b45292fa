// Thrown when a reload fails after making changes that cannot be rolled back.
export class PartlyAppliedError extends Error {
  readonly code = 'partly-applied';
  /** The dotted keys that took effect, such as `topic.telemetry`. */
  readonly applied: readonly string[];

  constructor(message: string, applied: readonly string[], cause: unknown) {
    super(message, { cause });
    this.name = 'PartlyAppliedError';
    this.applied = applied;
  }
}
