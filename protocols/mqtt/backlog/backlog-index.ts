// Records where the messages for each persistent subscription are, so that catch-up can skip unrelated traffic. The
// index is only an optimisation: an offset that it does not cover is treated as a possible match.

import { getHeapStatistics } from 'node:v8';
import { isShared } from '../../mapping/topic-filter.ts';
import type { Partition } from '../../port/index.ts';
import type { QoS } from '../packets/publish.ts';
import type { OffsetRuns } from './offset-runs.ts';
import type { PartitionIndex } from './partition-index.ts';
import type { FilterHash, WatchedFilter } from './watched-filters.ts';
import { hashFilter, WatchedFilters } from './watched-filters.ts';

const HEAP_BYTES = getHeapStatistics().heap_size_limit;
/** Limits over all partitions. A run takes about 8 bytes and a list 160. See {@link BacklogIndex.enforceLimits}. */
const RUNS_MAX = Math.max(500_000, Math.floor(HEAP_BYTES / 16 / 8));
const RUN_LISTS_MAX = Math.max(250_000, Math.floor(HEAP_BYTES / 8 / 160));
/** Minimum number of new filters between two searches for the runs of released ones. */
const PRUNE_FILTERS_MIN = 32;
/** A longer filter is hashed only once, because a session makes a new query whenever it starts to lag. */
const REHASHED_LENGTH_MAX = 64;

export interface QueriedSubscription {
  readonly filter: string;
  readonly qos: QoS;
}

export class BacklogIndex {
  readonly filters = new WatchedFilters();
  readonly partitions = new Map<Partition, PartitionIndex>();
  /** Increases when the index of a partition is added, discarded or skips a filter. */
  coverageVersion = 0;
  readonly #hashes = new WeakMap<QueriedSubscription, FilterHash>();
  #prunedGeneration = 0;

  addPartition(index: PartitionIndex): void {
    this.partitions.set(index.partition, index);
    this.coverageVersion++;
    index.onCoverageLost = () => this.coverageVersion++;
  }

  removePartition(index: PartitionIndex): void {
    index.restartAt(index.position);
    this.partitions.delete(index.partition);
  }

  /** Records the indexer's progress within a range, which does not cover the filters added since it was read. */
  advance(index: PartitionIndex, position: number): void {
    index.position = position;
    if (index.marks.at(-1)?.generation !== this.filters.generation) this.coverageVersion++;
  }

  /** Replaces the filters of `owner`. The runs of released filters are dropped in bulk, which spreads the cost. */
  watch(owner: string, ownFilters: readonly string[]): void {
    const { filters, partitions } = this;
    filters.set(owner, ownFilters);
    if (filters.generation - this.#prunedGeneration < filters.size + partitions.size + PRUNE_FILTERS_MIN)
      return;
    this.#prunedGeneration = filters.generation;
    for (const index of partitions.values()) index.prune();
  }

  /** The result is valid until a subscription is added or replaced. */
  query(subscriptions: Iterable<QueriedSubscription>): BacklogQuery {
    // The backlog of a shared subscription belongs to its group.
    const terms = [...subscriptions]
      .filter(({ filter }) => !isShared(filter))
      .map((subscription) => ({ filter: this.#find(subscription), qos: subscription.qos }));
    return new BacklogQuery(this.partitions, terms);
  }

  #find(subscription: QueriedSubscription): WatchedFilter | undefined {
    if (this.filters.size === 0) return undefined;
    const hashed = this.#hashes.get(subscription) ?? hashFilter(subscription.filter);
    if (subscription.filter.length > REHASHED_LENGTH_MAX) this.#hashes.set(subscription, hashed);
    return this.filters.findByHash(hashed.pattern, hashed.hash);
  }

  /** Discards the partitions with the most lists, then merges runs in the longest lists, as far as necessary. */
  enforceLimits(): void {
    const entries = [...this.partitions.values()].map((index) => ({ index, lists: index.prune() }));
    entries.sort((left, right) => left.lists.length - right.lists.length);
    let listCount = entries.reduce((sum, { lists }) => sum + lists.length, 0);
    while (listCount > RUN_LISTS_MAX) {
      const { index, lists } = entries.pop()!;
      index.restartAt(index.position);
      listCount -= lists.length;
    }
    const allLists = entries.flatMap(({ lists }) => lists);
    while (allLists.reduce((sum, { size }) => sum + size, 0) > RUNS_MAX) {
      for (const { index, lists } of entries)
        for (const runs of lists)
          if (runs.size > RUNS_MAX / listCount) runs.halve(index.partition.logStartOffset);
    }
  }
}

/** `queued` selects the messages that a session receives at QoS 1 or 2. */
export type MessageSelection = 'all' | 'queued';

interface Term {
  readonly filter: WatchedFilter | undefined;
  readonly qos: QoS;
}

/** The index as seen through one session's subscriptions. */
export class BacklogQuery {
  readonly #partitions: ReadonlyMap<Partition, PartitionIndex>;
  readonly #terms: readonly Term[];

  constructor(partitions: ReadonlyMap<Partition, PartitionIndex>, terms: readonly Term[]) {
    this.#partitions = partitions;
    this.#terms = terms;
  }

  /** The generation of the newest filter; undefined if a filter is not indexed. */
  get generation(): number | undefined {
    let generation = 0;
    for (const { filter } of this.#terms) {
      if (filter === undefined || filter.references === 0) return undefined;
      generation = Math.max(generation, filter.generation);
    }
    return generation;
  }

  /** The partitions in which the index has a match of one of the filters. */
  matchedPartitions(): Set<Partition> {
    const partitions = new Set<Partition>();
    for (const { filter } of this.#terms) {
      const matchedIn = filter?.matchedIn;
      if (matchedIn instanceof Set) for (const partition of matchedIn) partitions.add(partition);
      else if (matchedIn !== undefined) partitions.add(matchedIn);
    }
    return partitions;
  }

  /** The lowest offset from `offset` on that may hold a message. */
  next(partition: Partition, offset: number, selection: MessageSelection): number {
    const { start, end, lists } = this.#lookUp(partition, selection);
    if (offset < start || offset >= end) return offset;
    return lists.reduce((lowest, runs) => Math.min(lowest, runs.next(offset)), end);
  }

  /** An upper bound on the number of messages in `[from, to)`. */
  count(partition: Partition, from: number, to: number, selection: MessageSelection): number {
    if (from >= to || !this.#terms.some(({ qos }) => qos > 0 || selection === 'all')) return 0;
    const { start, end, lists } = this.#lookUp(partition, selection);
    const coveredFrom = Math.max(from, start);
    const coveredTo = Math.min(to, end);
    if (coveredFrom >= coveredTo) return to - from;
    const matches = lists.reduce((sum, runs) => sum + runs.count(coveredFrom, coveredTo), 0);
    return to - from - Math.max(0, coveredTo - coveredFrom - matches);
  }

  /** False if the index has no match of any filter in the partition. */
  mayHaveMatches(partition: Partition): boolean {
    const index = this.#partitions.get(partition);
    return index !== undefined && index.qos0Runs.size + index.queuedRuns.size > 0;
  }

  /** Like {@link count}, but keeps the indexed `matches` apart from the `uncovered` offsets. */
  measure(partition: Partition, from: number, to: number, selection: MessageSelection) {
    const { start, end, lists } = this.#lookUp(partition, selection);
    const coveredFrom = Math.max(from, start);
    const coveredTo = Math.max(coveredFrom, Math.min(to, end));
    const matching =
      coveredFrom === coveredTo ? [] : lists.filter((runs) => runs.next(coveredFrom) < coveredTo);
    const matches = matching.reduce((sum, runs) => sum + runs.count(coveredFrom, coveredTo), 0);
    return {
      matches: Math.min(matches, coveredTo - coveredFrom),
      uncovered: Math.max(0, to - from - (coveredTo - coveredFrom)),
      /** At least the number of filters with matches. */
      filterCount: matching.length,
      isExact: !matching.some((runs) => runs.splitsMergedRun(coveredFrom) || runs.splitsMergedRun(coveredTo)),
    };
  }

  /** The number of indexed messages of any QoS in `[from, to)`. */
  countIndexed(partition: Partition, from: number, to: number): number {
    if (from >= to) return 0;
    return this.#lookUp(partition, 'all').lists.reduce((sum, runs) => sum + runs.count(from, to), 0);
  }

  /** Frees the detail below the session's cursor, for filters that no other session has. */
  releaseBelow(partition: Partition, cursor: number): void {
    const index = this.#partitions.get(partition);
    if (index === undefined || index.qos0Runs.size + index.queuedRuns.size === 0) return;
    for (const { filter } of this.#terms) {
      if (filter?.references !== 1) continue;
      index.qos0Runs.get(filter)?.mergeBelow(cursor);
      index.queuedRuns.get(filter)?.mergeBelow(cursor);
    }
  }

  /** Returns the offsets in which all the filters are indexed, and their runs. */
  #lookUp(partition: Partition, selection: MessageSelection): Coverage {
    const index = this.#partitions.get(partition);
    if (index === undefined) return NO_COVERAGE;
    index.checkTruncation();
    const lists: OffsetRuns[] = [];
    let generation = 0;
    for (const { filter, qos } of this.#terms) {
      if (selection === 'queued' && qos === 0) continue;
      if (filter === undefined || filter.references === 0) return NO_COVERAGE;
      generation = Math.max(generation, filter.generation);
      const queuedRuns = index.queuedRuns.get(filter);
      const qos0Runs = selection === 'all' ? index.qos0Runs.get(filter) : undefined;
      if (queuedRuns !== undefined) lists.push(queuedRuns);
      if (qos0Runs !== undefined) lists.push(qos0Runs);
    }
    return { start: index.coverageStart(generation), end: index.position, lists };
  }
}

interface Coverage {
  readonly start: number;
  readonly end: number;
  readonly lists: readonly OffsetRuns[];
}

const NO_COVERAGE: Coverage = { start: 0, end: 0, lists: [] };
