// Decides which of a session's cursors to store; delivery-record.ts has the formats. There are two kinds of write:
//
// - Most cover only the partitions with deliveries. A stale cursor elsewhere causes no duplicates, since no record
//   there matched.
// - New subscriptions or mapping rules can change that, so they bring every cursor up to date, as do a disconnect and
//   the periodic refresh. A session then refers to a shared checkpoint. A shared group stores a base of its own.
import { type Lag, type LogSource, sessionCursor } from '../subscriptions/log-source.ts';
import type { CheckpointReference } from './delivery-record.ts';
import { fromEpochStart, isEpochStart } from './epoch-starts.ts';
import type { LogPosition } from './log-positions.ts';
import type { PositionSnapshot, PositionSnapshots } from './position-snapshot.ts';
import { toLogPosition } from './position-snapshot.ts';

/** Up to this many cursors are stored without a base snapshot. */
export const OVERRIDES_MIN = 64;
/** A new base snapshot is written once more than this fraction of the cursors differ from the current one. */
const OVERRIDES_FRACTION = 1 / 4;
/** Stands for a base whose write may have failed. */
const UNKNOWN_BASE_ID = '';

/** The view of the dispatchers that all sessions share. */
export interface CursorSources {
  readonly all: ReadonlyMap<unknown, LogSource>;
  readonly snapshots: PositionSnapshots;
  readonly mappings: { readonly version: number };
  readonly arrivals: { readonly latest: number };
  /** The non-empty partitions in which the mapping stores the filters' messages, up to a limit. */
  homesOf(filters: Iterable<string>): LogSource[];
  sourceOf(position: Omit<LogPosition, 'offset'>): LogSource | undefined;
}

export interface CursorChange {
  /** A new base snapshot. `null` deletes the base; absent keeps it. */
  readonly base?: PositionSnapshot | null;
  /** Cursors that differ from the base; undefined if there are no subscriptions. */
  readonly cursors: readonly LogPosition[] | undefined;
  readonly checkpoint?: CheckpointReference | undefined;
  /** The contents of `checkpoint`, in a write of every cursor. */
  readonly sharedSnapshot?: PositionSnapshot;
}

interface CursorOwner {
  readonly lag: Lag | undefined;
  readonly subscriptions: ReadonlyMap<string, unknown>;
  readonly remainders?: readonly unknown[];
  readonly passedStamp?: number | undefined;
}

function hasSameItems(left: ReadonlySet<LogSource>, right: ReadonlySet<LogSource>): boolean {
  for (const source of left) if (!right.has(source)) return false;
  return left.size === right.size;
}

export class CursorChanges {
  readonly #sources: CursorSources;
  readonly #session: CursorOwner;
  #baseId: string | undefined;
  #checkpoint: CheckpointReference | undefined;
  /** Partitions with an override in the delivery record. Without a snapshot, every write has all cursors instead. */
  #overrides: Set<LogSource> | undefined;
  #overridesAtRebase = 0;
  #rulesVersion: number;
  /** The time and the snapshots' `moveCount` when all cursors were last brought up to date. */
  #updatedAtMs: number | undefined;
  #updatedAtMove = -1;

  constructor(
    sources: CursorSources,
    session: CursorOwner,
    baseId: string | undefined,
    overrides: readonly LogPosition[],
    checkpoint?: CheckpointReference,
  ) {
    this.#sources = sources;
    this.#session = session;
    this.#baseId = baseId;
    this.#checkpoint = checkpoint;
    this.#rulesVersion = sources.mappings.version;
    this.markPositions(overrides);
  }

  /** Marks a partition whose cursor must be stored, because a message was sent or skipped. */
  markMoved(source: LogSource): void {
    if (!this.#hasSnapshot()) return;
    this.#overrides ??= new Set();
    this.#overrides.add(source);
  }

  #hasSnapshot(): boolean {
    return this.#baseId !== undefined || this.#checkpoint !== undefined;
  }

  /** Like {@link markMoved}, for the partitions of stored positions or epoch starts. */
  markPositions(positions: readonly LogPosition[]): void {
    if (!this.#hasSnapshot()) return;
    for (const position of positions) {
      const source = this.#sources.sourceOf(isEpochStart(position) ? fromEpochStart(position) : position);
      if (source !== undefined && !source.closed) this.markMoved(source);
    }
  }

  /** Forces a new base on the next write. Call when a write of the base may have failed. */
  invalidateBase(): void {
    this.#baseId = UNKNOWN_BASE_ID;
    this.#updatedAtMove = -1;
  }

  /** Whether the last update of all cursors is outdated and positions have moved since. */
  isOlderThan(nowMs: number, ageMs: number): boolean {
    const isOld = nowMs - (this.#updatedAtMs ?? Number.NEGATIVE_INFINITY) >= ageMs || this.#rulesChanged;
    return isOld && this.#sources.snapshots.moveCount !== this.#updatedAtMove;
  }

  get #rulesChanged(): boolean {
    return this.#rulesVersion !== this.#sources.mappings.version;
  }

  /** Returns the change for a session without subscriptions. */
  takeUnsubscribed(): CursorChange {
    this.#overrides = undefined;
    this.#checkpoint = undefined;
    this.#updatedAtMove = -1;
    if (this.#baseId === undefined) return { cursors: undefined };
    this.#baseId = undefined;
    return { base: null, cursors: undefined };
  }

  /** @param writeAll whether to bring every cursor up to date, or only those marked by {@link markMoved}. */
  take(writeAll: boolean, nowMs: number, usesCheckpoint = false): CursorChange {
    if (writeAll || this.#needsRebase()) return this.#rebase(nowMs, usesCheckpoint);
    return { cursors: this.#overridePositions(), checkpoint: this.#checkpoint };
  }

  #rebase(nowMs: number, usesCheckpoint: boolean): CursorChange {
    const { all, snapshots, mappings, arrivals } = this.#sources;
    const { lag, subscriptions, remainders } = this.#session;
    const previousBaseId = this.#baseId;
    // V8 allocates a fraction separately.
    this.#updatedAtMs = Math.floor(nowMs);
    this.#updatedAtMove = snapshots.moveCount;
    this.#rulesVersion = mappings.version;
    this.#checkpoint = undefined;
    if (previousBaseId === undefined && all.size <= OVERRIDES_MIN) {
      this.#overrides = undefined;
      const cursors: LogPosition[] = [];
      for (const source of all.values()) {
        const offset = source.closed ? 0 : sessionCursor(this.#session, source);
        if (offset > 0) cursors.push(toLogPosition(source, offset));
      }
      return { cursors };
    }
    const divergent = [...(lag?.divergentSources() ?? [])];
    // No one stamp separates the passed records of a lagging session from its queue.
    const isLive = divergent.length === 0 && !remainders?.length;
    const { snapshot, moved, isPartial } = snapshots.current(
      nowMs,
      usesCheckpoint && isLive ? subscriptions : undefined,
    );
    // These cursors prevent repeats if the checkpoint is damaged.
    const homes = usesCheckpoint ? this.#sources.homesOf(subscriptions.keys()) : [];
    const overrides = new Set([...moved, ...divergent, ...homes]);
    // A set that is kept reaches V8's old generation, and a device's is usually the same each time.
    if (!this.#overrides || !hasSameItems(overrides, this.#overrides)) this.#overrides = overrides;
    this.#overridesAtRebase = overrides.size;
    const cursors = this.#overridePositions();
    this.#baseId = usesCheckpoint ? undefined : snapshot.id;
    if (!usesCheckpoint) return snapshot.id === previousBaseId ? { cursors } : { base: snapshot, cursors };
    const earlierStamp = isLive ? undefined : this.#session.passedStamp;
    this.#checkpoint = {
      id: snapshot.id,
      exceptions: [],
      passedStamp: isPartial ? arrivals.latest : earlierStamp,
    };
    const change = { cursors, checkpoint: this.#checkpoint, sharedSnapshot: snapshot };
    return previousBaseId === undefined ? change : { ...change, base: null };
  }

  #needsRebase(): boolean {
    if (!this.#hasSnapshot() || this.#baseId === UNKNOWN_BASE_ID || this.#rulesChanged) return true;
    // The count must have doubled, or a session that lags in every partition would write a new base every time.
    return (
      (this.#overrides?.size ?? 0) >
      Math.max(OVERRIDES_MIN, this.#sources.all.size * OVERRIDES_FRACTION, this.#overridesAtRebase * 2)
    );
  }

  #overridePositions(): LogPosition[] {
    const positions: LogPosition[] = [];
    for (const source of this.#overrides ?? []) {
      if (source.closed) this.#overrides!.delete(source);
      else positions.push(toLogPosition(source, sessionCursor(this.#session, source)));
    }
    return positions;
  }
}
