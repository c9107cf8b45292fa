// Finds the partitions in which a returning session may have a backlog, without visiting the others. A partition is
// omitted only if all its records from the session's base on share a first topic level that no filter matches.
import type { Hub } from '../../../port/index.ts';
import type { CursorBase } from '../../sessions/state-records/cursor-base.ts';
import { ANY_LEVEL, type LogSource } from '../../sessions/subscriptions/log-source.ts';
import { SourcesByLevel } from '../../sessions/subscriptions/sources-by-level.ts';

interface DispatchedSource extends LogSource {
  /** `firstLevel` describes the records from this offset on. */
  readonly firstLevelFrom: number;
}

/** The partitions with records between a base and their `firstLevelFrom`, which only the index can describe. */
interface EarlierRecords<Source> {
  readonly known: SourcesByLevel<Source>;
  readonly unknown: Set<Source>;
}

export class BacklogSources<Source extends DispatchedSource> {
  readonly #all: ReadonlyMap<unknown, Source>;
  readonly #hub: Pick<Hub, 'topicIndex'>;
  readonly #dispatched = new SourcesByLevel<Source>();
  #earlier = new WeakMap<CursorBase, EarlierRecords<Source>>();

  constructor(all: ReadonlyMap<unknown, Source>, hub: Pick<Hub, 'topicIndex'>) {
    this.#all = all;
    this.#hub = hub;
  }

  noteMoved(source: Source): void {
    this.#dispatched.add(source.firstLevel, source);
  }

  noteAdded(): void {
    this.#earlier = new WeakMap();
  }

  /** Call when dispatchers have been removed, or the mapping rules replaced. */
  reset(): void {
    this.#earlier = new WeakMap();
    this.#dispatched.clear();
    for (const source of this.#all.values()) this.noteMoved(source);
  }

  /** The caller must add the partitions in which the session's cursor differs from `base`. */
  find(base: CursorBase | undefined, filters: ReadonlyMap<string, unknown>): Set<Source> {
    if (base === undefined) return new Set(this.#all.values());
    const { known, unknown } = this.#earlier.get(base) ?? this.#compare(base);
    for (const source of unknown) {
      const { partition, firstLevelFrom } = source;
      const level = this.#hub.topicIndex.firstLevelOf(partition, base.offsetOf(partition), firstLevelFrom);
      known.add(level, source);
      if (level !== undefined) unknown.delete(source);
    }
    return new Set([...unknown, ...known.matching(filters), ...this.#dispatched.matching(filters)]);
  }

  #compare(base: CursorBase): EarlierRecords<Source> {
    const earlier = { known: new SourcesByLevel<Source>(), unknown: new Set<Source>() };
    for (const source of this.#all.values()) {
      const offset = base.offsetOf(source.partition);
      // The log was truncated, or this node is behind the one that took the base.
      if (offset > source.position) earlier.known.add(ANY_LEVEL, source);
      else if (offset < source.firstLevelFrom) earlier.unknown.add(source);
    }
    this.#earlier.set(base, earlier);
    return earlier;
  }
}
