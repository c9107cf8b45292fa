// The topic index as seen through one subscriber's filters. Valid until they or the mapping rules change.
import { isShared } from '../../mapping/topic-filter.ts';
import type { CandidateSelection, Candidates, Partition, TopicIndex, TopicQuery } from '../../port/index.ts';
import type { QueueOwner } from './matcher.ts';

type Offsets = Pick<Candidates, 'to' | 'isExact' | 'next' | 'count'>;

/** The offsets of `[from, to)` that may hold messages. `queued` selects those that the subscriber gets at QoS 1 or 2. */
export class SearchWindow {
  readonly from: number;
  readonly to: number;
  readonly isExact: boolean;
  readonly #all: Offsets;
  readonly #queued: Offsets;
  readonly #queuedSelection: CandidateSelection;

  constructor(from: number, all: Offsets, queued: Offsets, qosMin: number) {
    this.from = from;
    this.to = Math.min(all.to, queued.to);
    this.isExact = all.isExact && queued.isExact;
    this.#all = all;
    this.#queued = queued;
    this.#queuedSelection = qosMin > 0 ? 'all' : 'queued';
  }

  covers(offset: number): boolean {
    return offset >= this.from && offset < this.to;
  }

  /** The first candidate from a covered offset on, or `to`. */
  next(offset: number, selection: CandidateSelection): number {
    const next =
      selection === 'all' ? this.#all.next(offset, 'all') : this.#queued.next(offset, this.#queuedSelection);
    return Math.min(next, this.to);
  }

  count(from: number, to: number, selection: CandidateSelection): number {
    const end = Math.min(to, this.to);
    return selection === 'all'
      ? this.#all.count(from, end, 'all')
      : this.#queued.count(from, end, this.#queuedSelection);
  }
}

export class QueueSearch {
  readonly #index: TopicIndex;
  readonly #qosMin: number;
  readonly #filters: string[] = [];
  readonly #queuedFilters: string[] = [];
  #all: TopicQuery | undefined;
  #queued: TopicQuery | undefined;

  constructor(index: TopicIndex, { subscriptions, qosMin }: QueueOwner) {
    this.#index = index;
    this.#qosMin = qosMin;
    for (const { filter, qos } of subscriptions.values()) {
      // The backlog of a shared subscription belongs to its group.
      if (isShared(filter)) continue;
      this.#filters.push(filter);
      if (qos > 0) this.#queuedFilters.push(filter);
    }
  }

  /** Returns a window that starts at `from`, and may end before `to`. Never rejects. */
  find(partition: Partition, from: number, to: number): SearchWindow | Promise<SearchWindow> {
    if (this.#filters.length === 0) return new SearchWindow(from, noOffset(to), noOffset(to), 0);
    this.#all ??= this.#index.query(this.#filters);
    const all = this.#all.find(partition, from, to);
    const queued =
      this.#queuedFilters.length === this.#filters.length ? all : this.#findQueued(partition, from, to);
    if (all instanceof Promise || queued instanceof Promise)
      return Promise.all([all, queued]).then((found) => new SearchWindow(from, ...found, this.#qosMin));
    return new SearchWindow(from, all, queued, this.#qosMin);
  }

  /** Returns a window in which every offset is a candidate, without asking the index. */
  scan(from: number, to: number): SearchWindow {
    const all: Offsets = { to, isExact: false, next: (offset) => offset, count: (start, end) => end - start };
    return new SearchWindow(from, all, this.#queuedFilters.length > 0 ? all : noOffset(to), 0);
  }

  #findQueued(partition: Partition, from: number, to: number): Offsets | Promise<Offsets> {
    if (this.#queuedFilters.length === 0) return noOffset(to);
    this.#queued ??= this.#index.query(this.#queuedFilters);
    return this.#queued.find(partition, from, to);
  }
}

function noOffset(to: number): Offsets {
  return { to, isExact: true, next: () => to, count: () => 0 };
}
