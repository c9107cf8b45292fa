// The index of a range of offsets while it is being collected in memory.
import type { KeyMemo } from '../../protocols/mapping/key-memo.ts';
import { SLASH } from '../../protocols/mapping/topic-filter.ts';
import type { RecordRange } from '../../protocols/port/index.ts';
import { assert } from '../../storage/base/assert.ts';
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { GAP_TOPIC, KIND, type RunCollector, SPAN_OFFSETS_MAX } from './candidates.ts';
import { ExcerptTables } from './excerpt-table.ts';
import {
  ANY_LEVEL,
  COMPARISONS_MAX,
  Comparisons,
  commonLevel,
  comparisonsOf,
  firstLevelOf,
  type IndexFilter,
  matchesAny,
  termsOf,
} from './filter.ts';
import { freeIfLarge } from './row-writer.ts';
import { ChunkWriter, type SpanWriter } from './span-writer.ts';
import { TopicNames } from './topic-names.ts';

/** A span is stored at any of these sizes. The first is also the most that a crash makes a partition index again. */
const LOG_BYTES_MAX = 32 * 1024 * 1024;
const TOPICS_MAX = 32_768;
const MEMORY_BYTES_MAX = 8 * 1024 * 1024;
/** Estimates of memory. */
const TOPIC_BYTES = 96;
const TERM_BYTES = 96;
const TERM_USE_BYTES = 12;

/** The fields of a run: its relative offset, `length * 16 + kind`, its topic, and that topic's previous run or −1. */
const [START, SIZE, TOPIC, PREVIOUS, FIELDS] = [0, 1, 2, 3, 4];
const NO_RUNS = new Int32Array(0);
const NO_TOPICS: readonly number[] = [];
/** So few comparisons are cheaper than a search by terms. */
const DIRECT_COMPARISONS_MAX = 32;
/** Encoding can pause after this many runs. */
const RUNS_PER_CHECK = 4096;

/** Frees the original. */
function doubled(integers: Int32Array): Int32Array<ArrayBuffer> {
  const copy = new Int32Array(Math.max(4 * FIELDS, 2 * integers.length));
  copy.set(integers);
  freeIfLarge(integers);
  return copy;
}

/** Whether a span certainly keeps its first level when it gains this topic. */
function keepsFirstLevel(level: string | undefined, bytes: Buffer, start: number, end: number): boolean {
  if (level === ANY_LEVEL) return true;
  if (level === undefined || start + level.length >= end) return false;
  for (let at = 0; at < level.length; at++) if (bytes[start + at] !== level.charCodeAt(at)) return false;
  return bytes[start + level.length] === SLASH;
}

export class OpenSpan {
  readonly from: number;
  to: number;
  /** Identifies the batch at `to - 1`. */
  anchor = '';
  /** See `StoredSpan.abortsEnd`. */
  abortsEnd = 0;
  logBytes = 0;
  usesRouting = false;
  hasGaps = false;
  firstLevel: string | undefined;
  runCount = 0;
  /** See `StoredSpan.queuedCount`. */
  queuedCount = 0;
  /** The read or write in progress, which all lookups that need it share. Never rejects. */
  work: Promise<void> | undefined;
  /** The IDs of topics that are not abridged. */
  idsByKey: KeyMemo | undefined;
  #lastId = 0;
  #tables: ExcerptTables | undefined;
  readonly #topics = new TopicNames();
  /** By topic, the position of its last run in `#runs`. */
  #lastRuns = NO_RUNS;
  #runs = NO_RUNS;
  /** Filled by the lookups with wildcards, for the first `#topicsWithTerms` topics. */
  readonly #byTerm = new Map<number, number[]>();
  #topicsWithTerms = 0;
  #heapBytes = 0;
  /** The index, and the searches that have not finished. */
  #userCount = 1;

  constructor(from: number) {
    this.from = from;
    this.to = from;
  }

  get memoryBytes(): number {
    return this.#heapBytes + this.#runs.length * Int32Array.BYTES_PER_ELEMENT;
  }

  get isFull(): boolean {
    return (
      this.logBytes >= LOG_BYTES_MAX ||
      this.#topics.size >= TOPICS_MAX ||
      this.memoryBytes >= MEMORY_BYTES_MAX ||
      this.to - this.from >= SPAN_OFFSETS_MAX
    );
  }

  get hasTables(): boolean {
    return this.#tables !== undefined;
  }

  /** Keeps the span searchable until {@link release}. */
  retain(): void {
    assert(this.#userCount++ > 0, 'a freed span is not searched');
  }

  release(): void {
    if (--this.#userCount > 0) return;
    freeIfLarge(this.#runs);
    freeIfLarge(this.#lastRuns);
    this.#topics.free();
    this.#tables?.free();
  }

  /** See {@link ExcerptTables.add}. */
  addTable(offset: number, range: RecordRange, batchStart: number, position: number): void {
    this.#tables ??= new ExcerptTables();
    this.#heapBytes += TOPIC_BYTES + this.#tables.add(offset, range, batchStart, position);
  }

  /** The last excerpt table for at most this offset. */
  floorTable(offset: number): string | undefined {
    return this.#tables?.floor(offset);
  }

  idOfBytes(bytes: Buffer, start: number, end: number): number {
    const topics = this.#topics;
    const { size } = topics;
    if (size > 0 && topics.equals(this.#lastId, bytes, start, end)) return this.#lastId;
    this.#lastId = topics.idOf(bytes, start, end);
    if (this.#lastId === size) {
      if (size === this.#lastRuns.length) this.#lastRuns = doubled(this.#lastRuns);
      this.#lastRuns[size] = -1;
      if (!keepsFirstLevel(this.firstLevel, bytes, start, end))
        this.firstLevel = commonLevel(this.firstLevel, firstLevelOf(topics.decode(size)));
      this.#heapBytes += TOPIC_BYTES + end - start;
      this.hasGaps ||= start === end;
    }
    return this.#lastId;
  }

  /** The ID that the next new topic gets. */
  get nextId(): number {
    return this.#topics.size;
  }

  idOf(topic: string): number {
    return this.idOfBytes(Buffer.from(topic, 'latin1'), 0, topic.length);
  }

  /** Runs must be added in offset order. */
  add(id: number, offset: number, length: number, kind: number): void {
    const unmarked = kind & ~KIND.REQUEST;
    if (unmarked === KIND.QUEUED || unmarked === KIND.RULE_QOS) this.queuedCount += length;
    let runs = this.#runs;
    const start = offset - this.from;
    const last = this.#lastRuns[id]!;
    const at = this.runCount * FIELDS;
    if (
      last >= 0 &&
      last === at - FIELDS &&
      runs[last + SIZE] === (start - runs[last + START]!) * 16 + kind
    ) {
      runs[last + SIZE]! += length * 16;
      return;
    }
    if (at === runs.length) {
      runs = doubled(runs);
      this.#runs = runs;
    }
    runs[at + START] = start;
    runs[at + SIZE] = length * 16 + kind;
    runs[at + TOPIC] = id;
    runs[at + PREVIOUS] = last;
    this.#lastRuns[id] = at;
    this.runCount++;
  }

  /**
   * Yields where it can pause, and the span may grow meanwhile. Returns false, with an incomplete result, if the search
   * takes too many comparisons.
   */
  *search(filters: readonly IndexFilter[], collector: RunCollector): Generator<void, boolean> {
    // An offset is in at most two runs.
    const first = Math.max(0, this.#runsBefore(collector.from + 1) - 2);
    const end = this.#runsBefore(collector.to);
    const byRuns = (end - first) * filters.length;
    const isDirect = byRuns <= DIRECT_COMPARISONS_MAX;
    if (!isDirect && filters.some((filter) => !filter.isLiteral && filter.terms.length > 0))
      yield* this.#addTerms();
    const topics = isDirect ? undefined : filters.map((filter) => this.#topicsFor(filter));
    const byTopics = topics?.reduce((sum, ids) => sum + (ids?.length ?? this.#topics.size), 0) ?? byRuns;
    if (Math.min(byRuns, byTopics) > COMPARISONS_MAX) return false;
    return yield* topics === undefined || byRuns <= byTopics
      ? this.#searchRuns(filters, first, end, collector)
      : this.#searchTopics(filters, topics, first, collector);
  }

  /** Yields where it can pause. The span must not grow meanwhile. */
  *writeTo(writer: SpanWriter): Generator<void> {
    const chunks = new ChunkWriter(this.from, this.#topics.size);
    for (let first = 0; first < this.runCount; first += RUNS_PER_CHECK)
      yield this.#measureRuns(chunks, first);
    chunks.allocate();
    for (let first = 0; first < this.runCount; first += RUNS_PER_CHECK) yield this.#encodeRuns(chunks, first);
    for (const id of this.#topics.sortedIds())
      if (chunks.writeEntry(writer, this.#topics.decode(id), id)) yield;
    chunks.free();
    if (this.#tables !== undefined) yield* this.#tables.writeTo(writer);
  }

  #measureRuns(chunks: ChunkWriter, first: number): void {
    const runs = this.#runs;
    const end = Math.min(this.runCount, first + RUNS_PER_CHECK) * FIELDS;
    for (let at = first * FIELDS; at < end; at += FIELDS)
      chunks.measure(runs[at + TOPIC]!, runs[at + START]!, runs[at + SIZE]! >>> 4);
  }

  #encodeRuns(chunks: ChunkWriter, first: number): void {
    const runs = this.#runs;
    const end = Math.min(this.runCount, first + RUNS_PER_CHECK) * FIELDS;
    for (let at = first * FIELDS; at < end; at += FIELDS)
      chunks.add(runs[at + TOPIC]!, runs[at + START]!, runs[at + SIZE]! >>> 4, runs[at + SIZE]! & 15);
  }

  *#searchRuns(
    filters: readonly IndexFilter[],
    first: number,
    end: number,
    collector: RunCollector,
  ): Generator<void, boolean> {
    const work = new Comparisons();
    for (let at = first * FIELDS; at < end * FIELDS; at += FIELDS) {
      if (work.isExcessive) return false;
      const topic = this.#topics.textOf(this.#runs[at + TOPIC]!);
      if (matchesAny(filters, topic)) this.#collect(at, collector);
      if (work.add(filters.length * comparisonsOf(topic.length))) yield;
    }
    return true;
  }

  *#searchTopics(
    filters: readonly IndexFilter[],
    topics: readonly (readonly number[] | undefined)[],
    first: number,
    collector: RunCollector,
  ): Generator<void, boolean> {
    const work = new Comparisons();
    const matching = new Set<number>();
    if (this.hasGaps) matching.add(this.idOf(GAP_TOPIC));
    for (const [index, filter] of filters.entries()) {
      const ids = topics[index];
      for (let at = 0; at < (ids?.length ?? this.#topics.size); at++) {
        const id = ids?.[at] ?? at;
        if (work.isExcessive) return false;
        const topic = this.#topics.textOf(id);
        if (filter.matches(topic, 0, topic.length)) matching.add(id);
        if (work.add(comparisonsOf(topic.length))) yield;
      }
    }
    for (const id of matching) {
      for (let at = this.#lastRuns[id]!; at >= first * FIELDS; at = this.#runs[at + PREVIOUS]!) {
        this.#collect(at, collector);
        if (work.add(1)) yield;
      }
    }
    return true;
  }

  #collect(at: number, collector: RunCollector): void {
    const runs = this.#runs;
    const size = runs[at + SIZE]!;
    collector.add(
      this.#topics.textOf(runs[at + TOPIC]!),
      this.from + runs[at + START]!,
      size >>> 4,
      size & 15,
    );
  }

  #runsBefore(offset: number): number {
    return partitionPoint(this.runCount, (run) => this.from + this.#runs[run * FIELDS + START]! < offset);
  }

  /** The topics that have the filter's rarest term; undefined for all topics. */
  #topicsFor(filter: IndexFilter): readonly number[] | undefined {
    if (filter.isLiteral) {
      const id = this.#topics.find(filter.text);
      return id < 0 ? NO_TOPICS : [id];
    }
    let rarest: readonly number[] | undefined;
    for (const term of filter.terms) {
      const ids = this.#byTerm.get(term) ?? NO_TOPICS;
      if (rarest === undefined || ids.length < rarest.length) rarest = ids;
    }
    return rarest;
  }

  *#addTerms(): Generator<void> {
    const work = new Comparisons();
    while (this.#topicsWithTerms < this.#topics.size) {
      const id = this.#topicsWithTerms++;
      const topic = this.#topics.decode(id);
      const terms = termsOf(topic);
      for (const term of terms) {
        const ids = this.#byTerm.get(term);
        if (ids === undefined) this.#byTerm.set(term, [id]);
        else ids.push(id);
        this.#heapBytes += ids === undefined ? TERM_BYTES : TERM_USE_BYTES;
      }
      if (work.add(terms.length + comparisonsOf(topic.length))) yield;
    }
  }
}
