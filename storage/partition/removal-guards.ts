// Lets a component that still needs records copy them elsewhere before they are removed.
import type { LogIdentity, RemovalGuard } from '../base/log-types.ts';

export class RemovalGuards {
  readonly #guards = new Set<RemovalGuard>();

  get isEmpty(): boolean {
    return this.#guards.size === 0;
  }

  /** Returns a function that removes the guard. */
  add(guard: RemovalGuard): () => void {
    this.#guards.add(guard);
    return () => this.#guards.delete(guard);
  }

  /**
   * Returns the offset below which records may be removed, at most `endOffset`. Guards are asked in order, including
   * those added during the wait.
   */
  async limit(log: LogIdentity, endOffset: number): Promise<number> {
    let limit = endOffset;
    for (const guard of this.#guards) if (limit > 0) limit = Math.min(limit, await guard(log, limit));
    return limit;
  }
}
