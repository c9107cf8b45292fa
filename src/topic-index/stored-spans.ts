// Searches stored spans through a cache of their rows, and chooses those to merge.
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { runSliced, yieldIfDue } from '../../storage/base/scheduler.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { SizedCache } from '../../storage/base/sized-cache.ts';
import { sum } from '../../storage/base/sum.ts';
import { type RunCollector, SPAN_OFFSETS_MAX } from './candidates.ts';
import { COMPARISONS_MAX, Comparisons, type IndexFilter } from './filter.ts';
import { floorTable, mayHaveTerms, pageRange, searchPage } from './pages.ts';
import type { Row, RowStore } from './row-store.ts';

const DIRECTORY_CACHE_BYTES = 2 * 1024 * 1024;
/** Lookups read few pages of a larger span. The others would evict useful rows, and become garbage in V8's old generation. */
const PRECACHED_SPAN_BYTES_MAX = 256 * 1024;
const CACHE_ENTRY_BYTES = 256;
const DIRECTORY_KEY_BYTES = 32;
/** Appends share libuv's threads with these searches. */
const SEARCHES_MAX = 4;
/** A prefix that selects more pages is narrowed by their Bloom filters. */
const UNFILTERED_PAGES_MAX = 2;
/** Searching a page costs about as much as scanning this many records. */
const RECORDS_PER_PAGE = 8;
/** A search of at most this many pages is always worth making, and is first tried from the cache. */
const SMALL_SEARCH_PAGES_MAX = 32;
/** Each read takes a turn of the event loop, which can last half a second on an overloaded gateway. */
const PAGES_PER_READ = 256;
const PAGE_SEARCHES_MAX = 20_000;

const MERGED_SPANS_MIN = 4;
const MERGED_SPANS_MAX = 8;
const MERGED_BYTES_MAX = 6 * 1024 * 1024;
const MERGED_RUNS_MAX = 1024 * 1024;

/** An element of a partition's manifest. */
export interface StoredSpan {
  /** Starts the names of the span's rows, and is never reused. */
  readonly name: string;
  readonly from: number;
  readonly to: number;
  /** Identifies the batch at `to - 1`. */
  readonly anchor: string;
  /** The offset after the markers that abort its records, which can exceed `to`. Beyond any log if one is unreadable. */
  readonly abortsEnd: number;
  readonly usesRouting: boolean;
  /** The first level of all its MQTT topics, or `+`. */
  readonly firstLevel: string | undefined;
  /** If absent, the span's kinds have three bits, and any of its records may ask for receipts. */
  readonly marksRequests?: true;
  readonly hasGaps: boolean;
  readonly hasTables: boolean;
  readonly logBytes: number;
  readonly runCount: number;
  /** The committed records that do not state a QoS of 0. */
  readonly queuedCount: number;
  readonly pageCount: number;
  readonly bytes: number;
}

/** The pages to search, each with the filters that can match in it. */
type Plan = [name: string, filters: IndexFilter[]][];

export class StoredSpans {
  readonly #store: RowStore;
  readonly #rows: SizedCache<string>;
  readonly #directories = new SizedCache<readonly string[]>(DIRECTORY_CACHE_BYTES);
  readonly #searches = new Semaphore(SEARCHES_MAX);

  constructor(store: RowStore, cacheBytes: number) {
    this.#rows = new SizedCache(cacheBytes);
    this.#store = store;
  }

  /** Caches the rows of a new span if it is small, because most lookups are for recent offsets. */
  precache({ bytes }: StoredSpan, rows: readonly Row[]): void {
    if (bytes > PRECACHED_SPAN_BYTES_MAX) return;
    for (const [name, value] of rows) this.#cache(name, value.toString('latin1'));
  }

  readPages({ name, pageCount }: StoredSpan): Promise<Buffer[]> {
    return this.#store.read(Array.from({ length: pageCount }, (_, number) => name + number));
  }

  /** The last excerpt table whose key is at most `key`. */
  async floorTable(span: StoredSpan, key: string): Promise<string | undefined> {
    const name = `${span.name}d`;
    const directory =
      this.#directoryOf(span) ?? this.#directoryOf(span, new Map([[name, await this.#readOne(name)]]))!;
    const page = span.name + (partitionPoint(directory.length, (at) => directory[at]! <= key) - 1);
    return floorTable(this.#rows.get(page) ?? (await this.#readOne(page)), key);
  }

  clearCache(): void {
    this.#rows.clear();
    this.#directories.clear();
  }

  /** Returns false, without a result, if a scan of the log is cheaper. */
  search(
    span: StoredSpan,
    filters: readonly IndexFilter[],
    collector: RunCollector,
    owner?: string,
  ): boolean | Promise<boolean> {
    if (!filters.some((filter) => filter.mayStartWith(span.firstLevel))) return true;
    const finish = (isComplete: boolean | undefined) =>
      isComplete ?? this.#searches.run(() => this.#readAndSearch(span, filters, collector, owner), owner);
    const result = runSliced('backlog', owner, this.#searchCached(span, filters, collector));
    return result instanceof Promise ? result.then(finish) : finish(result);
  }

  /** Returns undefined if the search needs many pages, or a row that is not cached. */
  *#searchCached(
    span: StoredSpan,
    filters: readonly IndexFilter[],
    collector: RunCollector,
  ): Generator<void, boolean | undefined> {
    const plan = yield* this.#plan(span, filters, collector);
    if (plan === undefined) return false;
    if (typeof plan === 'string' || plan.length > SMALL_SEARCH_PAGES_MAX) return undefined;
    const pages = plan.map(([name]) => this.#rows.get(name));
    if (!pages.every((page) => page !== undefined)) return undefined;
    yield* searchPages(span, plan, pages, collector);
    return true;
  }

  async #readAndSearch(
    span: StoredSpan,
    filters: readonly IndexFilter[],
    collector: RunCollector,
    owner: string | undefined,
  ): Promise<boolean> {
    const loaded = new Map<string, string>();
    const makePlan = () => runSliced('backlog', owner, this.#plan(span, filters, collector, loaded));
    let plan = await makePlan();
    for (; typeof plan === 'string'; plan = await makePlan())
      loaded.set(plan, (await this.#read([plan]))[0]!);
    if (plan === undefined) return false;
    for (let start = 0; start < plan.length; start += PAGES_PER_READ) {
      const part = plan.slice(start, start + PAGES_PER_READ);
      const pages = await this.#read(part.map(([name]) => name));
      await yieldIfDue('backlog', owner);
      await runSliced('backlog', owner, searchPages(span, part, pages, collector));
    }
    return true;
  }

  /** Returns the name of a row that must be loaded first, or undefined if a scan is cheaper. */
  *#plan(
    span: StoredSpan,
    filters: readonly IndexFilter[],
    { from, to }: RunCollector,
    loaded?: ReadonlyMap<string, string>,
  ): Generator<void, Plan | string | undefined> {
    const directory = this.#directoryOf(span, loaded);
    if (directory === undefined) return `${span.name}d`;
    const ranges = filters.map((filter) => pageRange(directory, filter));
    if (sum(ranges, ([first, end]) => end - first) > COMPARISONS_MAX) return undefined;
    const needsBlooms = ranges.some(([first, end]) => end - first > UNFILTERED_PAGES_MAX);
    const blooms = needsBlooms ? (loaded?.get(`${span.name}b`) ?? this.#rows.get(`${span.name}b`)) : '';
    if (blooms === undefined) return `${span.name}b`;
    const pages = new Map<number, IndexFilter[]>(span.hasGaps ? [[0, []]] : []);
    let searchesLeft = Math.min(PAGE_SEARCHES_MAX, SMALL_SEARCH_PAGES_MAX + (to - from) / RECORDS_PER_PAGE);
    const work = new Comparisons();
    for (const [at, filter] of filters.entries()) {
      for (let [page, end] = ranges[at]!; page < end; page++) {
        if (work.add(1)) yield;
        if (needsBlooms && !mayHaveTerms(blooms, page, filter.terms)) continue;
        if (--searchesLeft < 0) return undefined;
        if (pages.get(page)?.push(filter) === undefined) pages.set(page, [filter]);
      }
    }
    return Array.from(pages, ([page, pageFilters]) => [span.name + page, pageFilters]);
  }

  #directoryOf(
    { name, pageCount }: StoredSpan,
    loaded?: ReadonlyMap<string, string>,
  ): readonly string[] | undefined {
    const cached = pageCount === 1 ? [''] : this.#directories.get(name);
    if (cached !== undefined) return cached;
    const row = loaded?.get(`${name}d`) ?? this.#rows.get(`${name}d`);
    if (row === undefined) return undefined;
    const directory = JSON.parse(row) as string[];
    this.#directories.set(name, directory, CACHE_ENTRY_BYTES + row.length + pageCount * DIRECTORY_KEY_BYTES);
    return directory;
  }

  async #readOne(name: string): Promise<string> {
    return (await this.#searches.run(() => this.#read([name])))[0]!;
  }

  async #read(names: readonly string[]): Promise<string[]> {
    const cached = names.map((name) => this.#rows.get(name));
    const missing = names.filter((_, at) => cached[at] === undefined);
    const rows = missing.length === 0 ? [] : await this.#store.read(missing);
    const values = rows.map((row) => row.toString('latin1'));
    for (const [at, name] of missing.entries()) this.#cache(name, values[at]!);
    return cached.map((value) => value ?? values.shift()!);
  }

  #cache(name: string, value: string): void {
    this.#rows.set(name, value, CACHE_ENTRY_BYTES + value.length);
  }
}

function* searchPages(
  span: StoredSpan,
  plan: Plan,
  pages: readonly string[],
  collector: RunCollector,
): Generator<void> {
  const work = new Comparisons();
  for (const [at, page] of pages.entries())
    yield* searchPage(page, plan[at]![1], collector, work, span.marksRequests === true);
}

/**
 * Chooses adjacent spans around `newest` to merge. None has more than half of their records' bytes, so an offset is
 * rewritten a logarithmic number of times.
 */
export function planMerge(spans: readonly StoredSpan[], newest: StoredSpan): StoredSpan[] | undefined {
  const at = spans.indexOf(newest);
  for (let count = MERGED_SPANS_MAX; count >= MERGED_SPANS_MIN; count--) {
    for (let first = Math.max(0, at - count + 1); first <= Math.min(at, spans.length - count); first++) {
      const group = spans.slice(first, first + count);
      if (isMergeable(group)) return group;
    }
  }
  return undefined;
}

function isMergeable(group: readonly StoredSpan[]): boolean {
  const totalLogBytes = sum(group, ({ logBytes }) => logBytes);
  return (
    group.every(({ marksRequests }) => marksRequests) &&
    group.every(
      ({ from, logBytes }, at) => 2 * logBytes <= totalLogBytes && (at === 0 || group[at - 1]!.to === from),
    ) &&
    sum(group, ({ bytes }) => bytes) <= MERGED_BYTES_MAX &&
    sum(group, ({ runCount }) => runCount) <= MERGED_RUNS_MAX &&
    sum(group, ({ from, to }) => to - from) <= SPAN_OFFSETS_MAX
  );
}
