// When each node stopped or was unregistered. These are the causes for which a connected client's will may be published.

interface Absence {
  readonly nodeId: number;
  readonly startMs: number;
  endMs: number;
}

export class Outages {
  readonly #leaseTtlMs: number;
  readonly #exits: Absence[] = [];
  readonly #absences: Absence[] = [];

  constructor(leaseTtlMs: number) {
    this.#leaseTtlMs = leaseTtlMs;
  }

  /** The process ended at some time in the interval. */
  recordExit(nodeId: number, startMs: number, endMs = startMs): void {
    this.#exits.push({ nodeId, startMs, endMs });
  }

  recordRegistration(nodeId: number, isRegistered: boolean, atMs: number): void {
    const endMs = Number.POSITIVE_INFINITY;
    const [current] = overlapping(this.#absences, nodeId, endMs, endMs);
    if (current && isRegistered) current.endMs = atMs;
    else if (!current && !isRegistered) this.#absences.push({ nodeId, startMs: atMs, endMs });
  }

  wasEvicted(nodeId: number, fromMs: number, toMs: number): boolean {
    return overlapping(this.#absences, nodeId, fromMs, toMs).length > 0;
  }

  /** Whether the node stopped, or was unregistered `lease_ttl` after an eviction. */
  wasLost(nodeId: number, fromMs: number, toMs: number): boolean {
    if (overlapping(this.#exits, nodeId, fromMs, toMs).length > 0) return true;
    const absences = overlapping(this.#absences, nodeId, fromMs, toMs);
    return absences.some(({ endMs }) => Math.min(toMs, endMs) - absences[0]!.startMs >= this.#leaseTtlMs);
  }
}

function overlapping(absences: readonly Absence[], id: number, fromMs: number, toMs: number): Absence[] {
  return absences.filter(({ nodeId, startMs, endMs }) => nodeId === id && startMs <= toMs && endMs >= fromMs);
}
