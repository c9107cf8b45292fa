// Decides which of a session's cursors to store, as overrides of a base snapshot. All are written periodically, on
// subscription changes and on disconnect. Other writes cover only partitions with deliveries: a stale cursor elsewhere
// causes no duplicates, since no record there matched. New mapping rules can change that, so they force a full write.
import type { LogSource } from '../subscriptions/log-source.ts';
import type { StoredCursors } from './delivery-record.ts';
import type { LogPosition } from './log-positions.ts';
import type { PositionSnapshot } from './position-snapshot.ts';
import { toLogPosition } from './position-snapshot.ts';

/** Up to this many cursors are stored without a base snapshot. */
const OVERRIDES_MIN = 64;
/** A new base snapshot is written once more than this fraction of the cursors differ from the current one. */
const OVERRIDES_FRACTION = 1 / 4;

/** One session's view of the dispatchers. */
export interface CursorSources {
  readonly all: ReadonlyMap<unknown, LogSource>;
  cursorOf(source: LogSource): number;
  sourceOf(position: LogPosition): LogSource | undefined;
  snapshot(): PositionSnapshot;
  readonly latestSnapshot: PositionSnapshot | undefined;
  /** Monotonic time at which the mapping rules last changed. */
  readonly rulesReplacedMs: number;
}

export interface CursorChange {
  /** A new base snapshot. `null` deletes the base; absent keeps it. */
  readonly base?: PositionSnapshot | null;
  /** Cursors that differ from the base; undefined if there are no subscriptions. */
  readonly cursors: readonly LogPosition[] | undefined;
}

export class CursorChanges {
  readonly #sources: CursorSources;
  /** The stored base. `invalidated` means that its write may have failed. */
  #base: PositionSnapshot | 'on-disk-only' | 'invalidated' | undefined;
  /** Partitions with an override in the delivery record. */
  #overrides = new Set<LogSource>();
  #overridesAtRebase = 0;
  #fullWriteMs = Number.NEGATIVE_INFINITY;
  /** The snapshot that was current at the last full write. */
  #fullWriteSnapshot: PositionSnapshot | undefined;

  constructor(sources: CursorSources, stored: StoredCursors | undefined, overrides: readonly LogPosition[]) {
    this.#sources = sources;
    if (stored !== undefined) {
      const { latestSnapshot } = sources;
      this.#base = latestSnapshot?.id === stored.id ? latestSnapshot : 'on-disk-only';
    }
    for (const position of overrides) {
      const source = sources.sourceOf(position);
      if (source !== undefined && !source.closed) this.#overrides.add(source);
    }
  }

  /** Marks a partition whose cursor must be stored, because a message was sent or skipped. */
  markMoved(source: LogSource): void {
    this.#overrides.add(source);
  }

  /** Forces a new base on the next write. Call when a write of the base may have failed. */
  invalidateBase(): void {
    this.#base = 'invalidated';
    this.#fullWriteSnapshot = undefined;
  }

  /** Whether the last full write is outdated and positions have moved since. */
  isOlderThan(nowMs: number, ageMs: number): boolean {
    const isOld = nowMs - this.#fullWriteMs >= ageMs || this.#rulesChanged;
    return isOld && this.#sources.snapshot() !== this.#fullWriteSnapshot;
  }

  get #rulesChanged(): boolean {
    return this.#fullWriteMs < this.#sources.rulesReplacedMs;
  }

  /** Returns the change for a session without subscriptions. */
  takeUnsubscribed(): CursorChange {
    this.#overrides.clear();
    this.#fullWriteSnapshot = undefined;
    if (this.#base === undefined) return { cursors: undefined };
    this.#base = undefined;
    return { base: null, cursors: undefined };
  }

  /** @param writeAll whether to bring every cursor up to date, or only those marked by {@link markMoved}. */
  take(writeAll: boolean, nowMs: number): CursorChange {
    const base = this.#base;
    if (base === 'invalidated') return this.#rebase(nowMs);
    if (base === undefined) {
      return this.#sources.all.size <= OVERRIDES_MIN
        ? { cursors: this.#diff(undefined, nowMs) }
        : this.#rebase(nowMs);
    }
    if (!writeAll && !this.#rulesChanged) {
      return this.#needsRebase(this.#overrides.size)
        ? this.#rebase(nowMs)
        : { cursors: this.#cursorPositions(this.#overrides) };
    }
    if (base === 'on-disk-only') return this.#rebase(nowMs);
    const cursors = this.#diff(base, nowMs);
    return this.#needsRebase(cursors.length) ? this.#rebase(nowMs) : { cursors };
  }

  #rebase(nowMs: number): CursorChange {
    const base = this.#sources.snapshot();
    this.#base = base;
    const cursors = this.#diff(base, nowMs);
    this.#overridesAtRebase = cursors.length;
    return { base, cursors };
  }

  /**
   * Whether `count` overrides justify a new base snapshot. The count must have doubled since the last one; otherwise a
   * session that lags in every partition would write a new base every time.
   */
  #needsRebase(count: number): boolean {
    return (
      count >
      Math.max(OVERRIDES_MIN, this.#sources.all.size * OVERRIDES_FRACTION, this.#overridesAtRebase * 2)
    );
  }

  /** Recomputes the overrides by comparing every cursor with the base. */
  #diff(base: PositionSnapshot | undefined, nowMs: number): LogPosition[] {
    this.#fullWriteMs = nowMs;
    this.#fullWriteSnapshot = this.#sources.snapshot();
    const overrides = new Set<LogSource>();
    for (const source of this.#sources.all.values()) {
      if (this.#sources.cursorOf(source) !== (base?.offsetOf(source) ?? 0)) overrides.add(source);
    }
    this.#overrides = overrides;
    return this.#cursorPositions(overrides);
  }

  #cursorPositions(overrides: Set<LogSource>): LogPosition[] {
    const positions: LogPosition[] = [];
    for (const source of overrides) {
      if (source.closed) overrides.delete(source);
      else positions.push(toLogPosition(source, this.#sources.cursorOf(source)));
    }
    return positions;
  }
}
