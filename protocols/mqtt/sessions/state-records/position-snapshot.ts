// A snapshot of all dispatcher positions. Live sessions have the same cursors, so they share it.

import type { Partition, TopicIndex } from '../../../port/index.ts';
import { ANY_LEVEL, type LogSource } from '../subscriptions/log-source.ts';
import { SourcesByLevel } from '../subscriptions/sources-by-level.ts';
import { encodeCursors } from './delivery-record.ts';
import type { LogPosition } from './log-positions.ts';

/** A snapshot is replaced once more partitions have moved than both of these, which spreads its cost over their moves. */
const MOVED_MIN = 16;
const MOVED_FRACTION = 1 / 64;
/** For this long, moves that cannot concern a session do not make it replace the snapshot. */
const SHARED_AGE_MS = 60_000;

export interface PositionSnapshot {
  readonly id: string;
  readonly encoded: Buffer;
}

export class PositionSnapshots {
  /** The partitions whose position may differ from the latest snapshot. */
  readonly moved = new Set<LogSource>();
  /** Increases whenever a position changes. */
  moveCount = 0;
  readonly #movedByLevel = new SourcesByLevel<LogSource>();
  #latest: PositionSnapshot | undefined;
  #takenAtMs = 0;
  /** The positions in the latest snapshot. */
  readonly #offsets = new Map<Partition, number>();
  /** A dispatcher reports only the start and the end of a range, and sessions can be stored in between. */
  #lastMoved: LogSource | undefined;
  #lastPosition = 0;
  readonly #sources: ReadonlyMap<unknown, LogSource>;
  readonly #newId: () => string;

  /** @param newId must return IDs that are unique across restarts and nodes. */
  constructor(sources: ReadonlyMap<unknown, LogSource>, newId: () => string) {
    this.#sources = sources;
    this.#newId = newId;
  }

  /** Dispatchers stop with the last subscription. The snapshot outlives them, so that devices that take turns share it. */
  noteStopped(): void {
    this.#lastMoved = undefined;
    this.moved.clear();
    this.#movedByLevel.clear();
  }

  noteStarted(source: LogSource, index: TopicIndex): void {
    const { partition, position } = source;
    const offset = this.#offsets.get(partition) ?? 0;
    if (this.#latest === undefined || offset === position) return;
    this.noteMoved(source);
    const level = offset < position ? index.firstLevelOf(partition, offset, position) : undefined;
    this.#movedByLevel.add(level ?? ANY_LEVEL, source);
  }

  noteMoved(source: LogSource): void {
    this.moveCount++;
    this.#lastMoved = source;
    this.#lastPosition = source.position;
    if (this.#latest === undefined) return;
    this.moved.add(source);
    this.#movedByLevel.add(source.firstLevel, source);
  }

  /**
   * Returns the latest snapshot, replacing it first if it is outdated, and the partitions whose cursors must be stored
   * beside it. With `filters`, these may omit a partition in which no record since the snapshot matches.
   */
  current(
    nowMs: number,
    filters?: ReadonlyMap<string, unknown>,
  ): {
    readonly snapshot: PositionSnapshot;
    readonly moved: readonly LogSource[];
    readonly isPartial: boolean;
  } {
    if (this.#lastMoved && this.#lastMoved.position !== this.#lastPosition) this.noteMoved(this.#lastMoved);
    const mayOmit = filters !== undefined && this.moved.size > MOVED_MIN;
    if (mayOmit && nowMs - this.#takenAtMs >= SHARED_AGE_MS) this.clear();
    let moved = mayOmit ? this.#movedByLevel.matching(filters) : [...this.moved];
    if (moved.length > Math.max(MOVED_MIN, this.#sources.size * MOVED_FRACTION)) this.clear();
    if (this.#latest === undefined) {
      moved = [];
      this.#takenAtMs = nowMs;
      const id = this.#newId();
      const positions: LogPosition[] = [];
      for (const source of this.#sources.values()) {
        if (source.position === 0) continue;
        positions.push(toLogPosition(source, source.position));
        this.#offsets.set(source.partition, source.position);
      }
      this.#latest = { id, encoded: encodeCursors({ id, positions }) };
    }
    return { snapshot: this.#latest, moved, isPartial: mayOmit && this.moved.size > 0 };
  }

  clear(): void {
    this.#latest = undefined;
    this.#offsets.clear();
    this.moved.clear();
    this.#movedByLevel.clear();
  }
}

export function toLogPosition({ partition }: LogSource, offset: number): LogPosition {
  return { topicId: partition.topicId, partition: partition.partition, offset };
}
