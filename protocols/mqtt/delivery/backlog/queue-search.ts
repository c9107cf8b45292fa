// The topic index as seen through one subscriber's filters, scope and access rules.
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import { intersects } from '../../../mapping/pattern.ts';
import { filterPattern } from '../../../mapping/reach.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import { isShared } from '../../../mapping/topic-filter.ts';
import type { CandidateSelection, Candidates, Hub, Partition, TopicQuery } from '../../../port/index.ts';
import type { LogSource, StartedSubscription } from '../../sessions/subscriptions/log-source.ts';
import type { QueueOwner } from './matcher.ts';
import { NARROWED_SUBSCRIPTIONS_MAX, narrowFilter } from './readable-filters.ts';

type Offsets = Pick<Candidates, 'to' | 'isExact' | 'next' | 'count'>;

/** The offsets of `[from, to)` that may hold messages. `queued` selects those that the subscriber gets at QoS 1 or 2. */
export class SearchWindow {
  readonly from: number;
  to: number;
  readonly isExact: boolean;
  /** The index was not asked. */
  readonly isScan: boolean;
  readonly #all: Offsets;
  readonly #queued: Offsets;
  readonly #queuedSelection: CandidateSelection;
  /** Requests for receipts, which must be read even if they are not sent. */
  #requests: Offsets | undefined;

  constructor(from: number, all: Offsets, queued: Offsets, qosMin: number, isScan = false) {
    this.isScan = isScan;
    this.from = from;
    this.to = Math.min(all.to, queued.to);
    this.isExact = all.isExact && queued.isExact;
    this.#all = all;
    this.#queued = queued;
    this.#queuedSelection = qosMin > 0 ? 'all' : 'queued';
  }

  /** Makes {@link next} stop at these offsets too. Call before the window is used. */
  withRequests(requests: Offsets): this {
    this.#requests = requests;
    this.to = Math.min(this.to, requests.to);
    return this;
  }

  /** About how many offsets {@link next} stops at. */
  countStops(from: number, to: number, selection: CandidateSelection): number {
    return Math.max(this.count(from, to, selection), this.#requests?.count(from, to) ?? 0);
  }

  covers(offset: number): boolean {
    return offset >= this.from && offset < this.to;
  }

  /** The first candidate from a covered offset on, or `to`. */
  next(offset: number, selection: CandidateSelection): number {
    const next =
      selection === 'all' ? this.#all.next(offset, 'all') : this.#queued.next(offset, this.#queuedSelection);
    return Math.min(next, this.#requests?.next(offset) ?? next, this.to);
  }

  count(from: number, to: number, selection: CandidateSelection): number {
    const end = Math.min(to, this.to);
    return selection === 'all'
      ? this.#all.count(from, end, 'all')
      : this.#queued.count(from, end, this.#queuedSelection);
  }
}

/** The subscriber's filters for one Kafka topic, narrowed by its access rules. */
interface TopicFilters {
  readonly all: readonly string[];
  /** Those of subscriptions at QoS 1 or 2, and of commands. */
  readonly queued: readonly string[];
  readonly isAllQueued: boolean;
  readonly isNarrowed: boolean;
  readonly mayMatchDenied: boolean;
  allQuery?: TopicQuery;
  queuedQuery?: TopicQuery;
  requestQuery?: TopicQuery;
}

/** Valid until the subscriptions change, and while {@link isCurrent}. */
export class QueueSearch {
  readonly scope: Scope;
  readonly #hub: Hub;
  readonly #mappings: Mappings;
  readonly #subscriber: QueueOwner;
  /** Without the shared ones, whose backlog belongs to their groups. */
  readonly #subscriptions: readonly StartedSubscription[];
  readonly #version: number;
  /** For all topics, unless access rules apply. */
  #latest: { readonly topic: string; readonly filters: TopicFilters } | undefined;

  constructor(hub: Hub, subscriber: QueueOwner) {
    const { mappings, scopes } = mappingOf(hub);
    this.#hub = hub;
    this.#mappings = mappings;
    this.#subscriber = subscriber;
    const ended = subscriber.remainders?.flatMap(({ subscriptions }) => subscriptions) ?? [];
    this.#subscriptions = [...subscriber.subscriptions.values(), ...ended].filter(
      ({ filter }) => !isShared(filter),
    );
    this.#version = mappings.version + hub.access.version;
    this.scope = scopes.of(this.#subscriptions.map(({ filter }) => filter));
  }

  /** False once the mapping or the access rules have changed. */
  get isCurrent(): boolean {
    return this.#version === this.#mappings.version + this.#hub.access.version;
  }

  /**
   * Returns a window that starts at `from`, and may end before `to`. Never rejects.
   *
   * A cursor never returns, so the scope rules out only the records that this node's dispatcher has shown to
   * `Scopes.observe`. For earlier ones it relies on metadata, which can be incomplete, while the index comes from the log.
   */
  find(source: LogSource, from: number, to: number): SearchWindow | Promise<SearchWindow> {
    const { partition, firstLevelFrom: observedFrom = to } = source;
    if (this.scope.has(partition)) return this.#lookUp(partition, from, to);
    if (from < observedFrom) return this.#lookUp(partition, from, Math.min(to, observedFrom));
    return emptyWindow(from, to);
  }

  #lookUp(partition: Partition, from: number, to: number): SearchWindow | Promise<SearchWindow> {
    const filters = this.#filtersOf(partition);
    if (filters.all.length === 0) return emptyWindow(from, to);
    const { qosMin } = this.#subscriber;
    const all = this.queryOf(partition).find(partition, from, to);
    const queued = filters.isAllQueued ? all : this.#findQueued(partition, from, to);
    if (all instanceof Promise || queued instanceof Promise)
      return Promise.all([all, queued]).then((found) =>
        this.#addRequests(partition, new SearchWindow(from, ...found, qosMin)),
      );
    return this.#addRequests(partition, new SearchWindow(from, all, queued, qosMin));
  }

  /** Only an exact window lets delivery skip QoS 0 messages without reading them. */
  #addRequests(partition: Partition, window: SearchWindow): SearchWindow | Promise<SearchWindow> {
    const { from, to, isExact } = window;
    if (!this.#subscriber.writesReceipts || !isExact) return window;
    if (window.count(from, to, 'all') === window.count(from, to, 'queued')) return window;
    const filters = this.#filtersOf(partition);
    filters.requestQuery ??= this.#query(filters.all, { onlyRequests: true });
    const found = filters.requestQuery.find(partition, from, to);
    return found instanceof Promise
      ? found.then((requests) => window.withRequests(requests))
      : window.withRequests(found);
  }

  /** Returns a window in which every offset is a candidate, without asking the index. */
  scan(from: number, to: number): SearchWindow {
    const all: Offsets = { to, isExact: false, next: (offset) => offset, count: (start, end) => end - start };
    return new SearchWindow(
      from,
      all,
      this.#subscriptions.some(({ qos }) => qos > 0 || this.#subscriber.commands) ? all : noOffset(to),
      0,
      true,
    );
  }

  /** The query for the partition's messages of every QoS. */
  queryOf(partition: Partition): TopicQuery {
    const filters = this.#filtersOf(partition);
    filters.allQuery ??= this.#query(filters.all);
    return filters.allQuery;
  }

  /** Whether the dispatcher's matches can include messages that the subscriber may not read. */
  isNarrowed(partition: Partition): boolean {
    return this.#filtersOf(partition).isNarrowed;
  }

  /** Whether each match of the index from this offset on is a message for the subscriber. */
  wantsEveryMatch(source: LogSource, offset: number): boolean {
    const { partition } = source;
    const { all, mayMatchDenied } = this.#filtersOf(partition);
    if (this.#subscriber.remainders?.length) return false;
    if (mayMatchDenied || this.#subscriptions.some(({ starts }) => (starts.get(source) ?? 0) > offset))
      return false;
    return !this.#mappings.rules.some(
      (rule) =>
        rule.rule.direction === 'in' &&
        rule.readKafkaTopic(partition.topic) !== undefined &&
        all.some((filter) => intersects(rule.pattern, filterPattern(filter))),
    );
  }

  /** Whether the subscriber takes the whole Kafka topic. An offline one does only if it also queues QoS 0. */
  wantsEveryRecord(partition: Partition, wasOffline: boolean): boolean {
    if (wasOffline && this.#subscriber.qosMin === 0) return false;
    const { all, queued } = this.#filtersOf(partition);
    const filters = wasOffline ? queued : all;
    const isDefault =
      this.#mappings.rules.length === 0 && !mappingOf(this.#hub).redirects.hasAny(partition.topicId);
    return filters.includes('#') || (isDefault && filters.includes(`${partition.topic}/#`));
  }

  #findQueued(partition: Partition, from: number, to: number): Offsets | Promise<Offsets> {
    const filters = this.#filtersOf(partition);
    if (filters.queued.length === 0) return noOffset(to);
    filters.queuedQuery ??= this.#query(filters.queued);
    return filters.queuedQuery.find(partition, from, to);
  }

  #filtersOf({ topic }: Partition): TopicFilters {
    const latest = this.#latest;
    const { enforced } = this.#hub.access;
    const isNarrowable =
      enforced &&
      Math.max(this.#subscriber.subscriptions.size, this.#subscriptions.length) <= NARROWED_SUBSCRIPTIONS_MAX;
    if (latest !== undefined && (latest.topic === topic || !isNarrowable)) return latest.filters;
    const mayMatchDenied = enforced && !isNarrowable;
    const found = {
      all: [] as string[],
      queued: [] as string[],
      isAllQueued: true,
      isNarrowed: false,
      mayMatchDenied,
    };
    for (const { filter, qos } of this.#subscriptions) {
      const parts = isNarrowable ? narrowFilter(this.#subscriber, filter, topic) : undefined;
      const filters = parts?.filters ?? [filter];
      found.all.push(...filters);
      const { commands } = this.#subscriber;
      found.queued.push(...(qos > 0 ? filters : filters.flatMap((each) => commands?.partsOf(each) ?? [])));
      found.isAllQueued &&= qos > 0 || filters.length === 0;
      found.isNarrowed ||= parts !== undefined;
      found.mayMatchDenied ||= parts?.isExact === false;
    }
    // A query remembers where scanning is cheaper, so it is kept if possible.
    const filters = latest?.filters.isNarrowed === false && !found.isNarrowed ? latest.filters : found;
    this.#latest = { topic, filters };
    return filters;
  }

  #query(filters: readonly string[], options = this.#subscriber.queryOptions): TopicQuery {
    return this.#hub.topicIndex.query(filters, { ...options, owner: this.#subscriber.owner });
  }
}

function emptyWindow(from: number, to: number): SearchWindow {
  return new SearchWindow(from, noOffset(to), noOffset(to), 0);
}

function noOffset(to: number): Offsets {
  return { to, isExact: true, next: () => to, count: () => 0 };
}
