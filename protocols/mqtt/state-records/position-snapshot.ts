// A snapshot of all dispatcher positions. Live sessions have the same cursors, so they share it as their base.
import type { LogSource } from '../subscriptions/log-source.ts';
import { encodeCursors } from './delivery-record.ts';
import type { LogPosition } from './log-positions.ts';

/** A snapshot is replaced at this age if any position has moved. */
const AGE_MAX_MS = 10_000;
/** A snapshot is replaced at this age if more than MOVED_FRACTION of the positions have moved. */
const AGE_MIN_MS = 1000;
const MOVED_FRACTION = 1 / 8;

export class PositionSnapshot {
  readonly id: string;
  readonly takenMs: number;
  readonly #offsets = new Map<LogSource, number>();
  #encoded: Buffer | undefined;

  constructor(id: string, takenMs: number, sources: Iterable<LogSource>) {
    this.id = id;
    this.takenMs = takenMs;
    for (const source of sources) if (source.position > 0) this.#offsets.set(source, source.position);
  }

  get size(): number {
    return this.#offsets.size;
  }

  /** Returns 0 for a partition created after the snapshot. */
  offsetOf(source: LogSource): number {
    return this.#offsets.get(source) ?? 0;
  }

  encode(): Buffer {
    if (this.#encoded === undefined) {
      const positions = [...this.#offsets].map(([source, offset]) => toLogPosition(source, offset));
      this.#encoded = encodeCursors({ id: this.id, positions });
    }
    return this.#encoded;
  }
}

export class PositionSnapshots {
  latest: PositionSnapshot | undefined;
  readonly #newId: () => string;

  /** @param newId must return IDs that are unique across restarts. */
  constructor(newId: () => string) {
    this.#newId = newId;
  }

  /** Returns the latest snapshot, replacing it first if it is outdated. */
  current(sources: ReadonlyMap<unknown, LogSource>, nowMs: number): PositionSnapshot {
    if (this.latest === undefined || this.#isOutdated(this.latest, sources, nowMs)) {
      this.latest = new PositionSnapshot(this.#newId(), nowMs, sources.values());
    }
    return this.latest;
  }

  clear(): void {
    this.latest = undefined;
  }

  #isOutdated(latest: PositionSnapshot, sources: ReadonlyMap<unknown, LogSource>, nowMs: number): boolean {
    const ageMs = nowMs - latest.takenMs;
    if (ageMs < AGE_MIN_MS) return false;
    // Deleted partitions count as moved, so that references to them are dropped.
    let movedCount = Math.max(0, latest.size - sources.size);
    for (const source of sources.values()) if (source.position !== latest.offsetOf(source)) movedCount++;
    return movedCount > 0 && (ageMs >= AGE_MAX_MS || movedCount > sources.size * MOVED_FRACTION);
  }
}

export function toLogPosition({ partition }: LogSource, offset: number): LogPosition {
  return { topicId: partition.topicId, partition: partition.partition, offset };
}
