// The spans of one partition: loading, building, storing and expiring them. An instance is valid for one opened log and
// one version of the mapping.
import { createHash, randomBytes } from 'node:crypto';
import type { Partition, RecordRange } from '../../protocols/port/index.ts';
import { assert } from '../../storage/base/assert.ts';
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { runSliced, yieldIfDue } from '../../storage/base/scheduler.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { sum } from '../../storage/base/sum.ts';
import { SPAN_OFFSETS_MAX } from './candidates.ts';
import type { IndexContext, LocalLog, LocalPartition } from './context.ts';
import { findExcerpt, tableKey } from './excerpt-table.ts';
import { ANY_LEVEL, commonLevel } from './filter.ts';
import { OpenSpan } from './open-span.ts';
import { anchorOf, RangeIndexer } from './range-indexer.ts';
import type { Row } from './row-store.ts';
import { mergePages, SpanWriter } from './span-writer.ts';
import { planMerge, type StoredSpan } from './stored-spans.ts';

/** Raise it when the rows change, or when a release gives stored records other MQTT topics. */
const FORMAT_VERSION = 2;
/** Version 1 has no abridged topics, and lacks `StoredSpan.marksRequests`. */
const READABLE_VERSIONS = [1, FORMAT_VERSION];
const READ_BYTES = 1024 * 1024;
const CACHED_READ_BYTES = 256 * 1024;
/** A partition's first span is stored early, so that background indexing knows where to continue after a crash. */
const FIRST_SPAN_LOG_BYTES = 1024 * 1024;
/** Spans below the log start are kept up to this size, so that a returning session can count what it has lost. */
const EXPIRED_BYTES_MAX = 2 * 1024 * 1024;
const EXPIRED_SPANS_MAX = 8;
/** A compacted log is indexed again once its spans describe this many times its size. */
const COMPACTED_FACTOR = 4;
/** A larger excerpt is left to an ordinary read, for which the reader can reserve memory. */
const EXCERPT_BYTES_MAX = 256 * 1024;
const RETRY_MS = 10_000;

export type Span = OpenSpan | StoredSpan;

interface Manifest {
  readonly version: number;
  readonly routing: string;
  readonly spans: readonly StoredSpan[];
  /** Spans whose rows may remain after a crash. */
  readonly dropped: readonly string[];
}

/** The manifest's name, which also starts the names of the partition's other rows. */
export const manifestName = ({ topicId, partition }: Pick<Partition, 'topicId' | 'partition'>) =>
  `${topicId} ${partition} `;

export const hashRouting = (routing: string): string => createHash('sha256').update(routing).digest('base64');

const isStored = (span: Span): span is StoredSpan => !(span instanceof OpenSpan);

export class PartitionIndex {
  readonly partition: LocalPartition;
  readonly routing: string;
  /** Defined until the stored spans have been checked against the log. Never rejects. */
  loading: Promise<void> | undefined;
  /** Outlasts the changes of {@link routing} that concern only other topics. */
  readonly #storedRouting: string;
  readonly #log: LocalLog;
  readonly #context: IndexContext;
  /** Sorted and disjoint. Only an open span can be empty. */
  #spans: Span[] = [];
  /** Held while the stored spans change. */
  readonly #changes = new Semaphore(1);
  /** The spans whose rows have yet to be deleted. */
  #dropped = new Set<string>();
  #isLoaded = false;
  #isClosed = false;
  #isMerging = false;
  #retryAtMs: number | undefined;

  constructor(context: IndexContext, partition: LocalPartition, log: LocalLog, routing: string) {
    this.#context = context;
    this.partition = partition;
    this.#log = log;
    this.routing = routing;
    this.#storedRouting = hashRouting(context.hub.mapping.routingFor(partition));
    this.loading = this.#guard(this.#load()).finally(() => {
      this.loading = undefined;
    });
  }

  /** False if the instance must be replaced. That includes a failed load that is due for a retry. */
  get isValid(): boolean {
    if (this.#isClosed || this.partition.log !== this.#log) return false;
    return this.#isLoaded || this.loading !== undefined || this.#isPaused;
  }

  get canBuild(): boolean {
    return this.#isLoaded && this.isValid && !this.#isPaused;
  }

  get #isPaused(): boolean {
    return this.#retryAtMs !== undefined && this.#context.hub.clock.monotonic() < this.#retryAtMs;
  }

  /** The end of the local records whose transactions have ended. */
  get stableEnd(): number {
    return Math.min(this.#log.highWatermark, this.#log.firstUnstableOffset);
  }

  get indexedEnd(): number | undefined {
    return this.#spans.at(-1)?.to;
  }

  get storedBytes(): number {
    return sum(this.#spans.filter(isStored), ({ bytes }) => bytes);
  }

  /** The open spans that could not be built again, because some of their records are deleted. */
  get irreplaceableSpans(): OpenSpan[] {
    return this.#spans
      .filter((span) => span instanceof OpenSpan)
      .filter(({ from }) => from < this.partition.logStartOffset);
  }

  /** The last span that starts at or before the offset, and the one after it. */
  around(offset: number): [previous: Span | undefined, next: Span | undefined] {
    const at = this.#spansUpTo(offset);
    return [at > 0 ? this.#spans[at - 1] : undefined, this.#spans[at]];
  }

  /** See `TopicIndex.firstLevelOf`. */
  firstLevelOf(from: number, to: number): string | undefined {
    let level: string | undefined;
    for (let offset = from; offset < to;) {
      const [span] = this.around(offset);
      if (span === undefined || span.to <= offset) return undefined;
      level = commonLevel(level, span.firstLevel);
      offset = span.to;
    }
    return Buffer.from(level ?? ANY_LEVEL, 'latin1').toString();
  }

  hasExcerptsAt(offset: number): boolean {
    const [span] = this.around(offset);
    return span !== undefined && offset < span.to && span.hasTables && this.isValid;
  }

  /** Requires {@link hasExcerptsAt}. Never rejects. */
  async readExcerpt(offset: number): Promise<RecordRange | undefined> {
    const span = this.around(offset)[0]!;
    try {
      const table = isStored(span)
        ? await this.#context.stored.floorTable(span, tableKey(offset))
        : span.floorTable(offset);
      const excerpt = table === undefined ? undefined : findExcerpt(table, offset);
      const isReadable = this.isValid && offset >= this.partition.logStartOffset && offset < this.stableEnd;
      if (excerpt === undefined || excerpt.byteLength > EXCERPT_BYTES_MAX || !isReadable) return undefined;
      return await this.#log.reads.byOffset.readExcerpt(excerpt);
    } catch (error) {
      if (this.has(span)) this.#context.onStoreError(error);
      return undefined;
    }
  }

  has(span: Span): boolean {
    return this.isValid && this.around(span.from)[0] === span;
  }

  /** The approximate number of offsets in this many bytes of the log. */
  offsetsIn(bytes: number): number {
    const { byteSize, logStartOffset, logEndOffset } = this.partition;
    return Math.ceil((bytes * Math.max(1, logEndOffset - logStartOffset)) / Math.max(1, byteSize));
  }

  /**
   * Indexes records from `start`, which no span may cover, towards `target`. The result is undefined if that has been done
   * synchronously. The caller then checks the coverage again, because a call indexes at most one span. Never rejects.
   */
  build(start: number, target: number): Promise<void> | undefined {
    const { budget } = this.#context;
    if (budget.relief !== undefined) return budget.relief;
    const span = this.#openSpanEndingAt(start);
    if (span.work !== undefined) return span.work;
    const range = span.isFull ? undefined : this.#readCached(start);
    const added = range && runSliced('indexes', undefined, this.#add(span, range));
    if (added === false) return undefined;
    if (added instanceof Promise)
      return this.#startWork(
        span,
        added.then(() => this.#extend(span, target)),
      );
    if (span.to >= target && !this.#isDue(span)) return undefined;
    return this.#startWork(span, this.#extend(span, target));
  }

  /** Drops the spans of deleted records, and merges those that were stored at stops. Never rejects. */
  async maintain(): Promise<void> {
    await this.#guard(this.#changes.run(async () => (this.canBuild ? this.#commit([]) : undefined)));
    const newest = this.#spans.findLast(isStored);
    if (newest !== undefined && this.canBuild) await this.#guard(this.#mergeAround(newest));
  }

  close(): void {
    this.#isClosed = true;
    for (const span of this.#spans) if (span instanceof OpenSpan) this.#context.budget.remove(span);
    this.#spans = [];
  }

  async #load(): Promise<void> {
    const { store, reads } = this.#context;
    const name = manifestName(this.partition);
    const row = await store.find(name);
    const manifest = row === undefined ? undefined : (JSON.parse(row) as Manifest);
    if (manifest !== undefined && READABLE_VERSIONS.includes(manifest.version)) {
      const hasSameRouting = manifest.routing === this.#storedRouting;
      const spans = manifest.spans.filter(({ usesRouting }) => !usesRouting || hasSameRouting);
      // Two logs with the same batch at an offset are equal before it, so one anchor proves all earlier spans.
      while (spans.length > 0 && !(await reads.run(() => this.#matchesLog(spans.at(-1)!)))) spans.pop();
      if (this.#isClosed) return;
      // A transaction can have committed if its abort marker is no longer in the log.
      const kept = new Set(spans.filter(({ abortsEnd }) => abortsEnd <= spans.at(-1)!.to));
      for (const span of manifest.spans) if (!kept.has(span)) this.#dropped.add(span.name);
      for (const dropped of manifest.dropped) this.#dropped.add(dropped);
      this.#spans = [...kept];
    } else if (manifest !== undefined && !this.#isClosed) await store.clear(name);
    this.#isLoaded = true;
  }

  #rowOf(manifest: Manifest): Row {
    return [manifestName(this.partition), Buffer.from(JSON.stringify(manifest), 'latin1')];
  }

  async #matchesLog({ to, anchor }: StoredSpan): Promise<boolean> {
    const { partition } = this;
    if (to <= partition.logStartOffset) return true;
    const range = await partition.readLocal({ offset: to - 1, maxBytes: 1, upTo: 'logEnd' });
    if (range.refused === 'offset-out-of-range') return false;
    if (range.refused !== undefined) throw new Error(range.message);
    const matches = range.end > range.start && anchorOf(range, range.start) === anchor;
    range.release?.();
    return matches;
  }

  #spansUpTo(offset: number): number {
    return partitionPoint(this.#spans.length, (at) => this.#spans[at]!.from <= offset);
  }

  #openSpanEndingAt(offset: number): OpenSpan {
    const [previous] = this.around(offset);
    if (previous instanceof OpenSpan && previous.to === offset) return previous;
    assert(previous === undefined || previous.to <= offset, 'spans are disjoint');
    const span = new OpenSpan(offset);
    this.#spans.splice(this.#spansUpTo(offset), 0, span);
    this.#context.budget.add(span, async () => {
      // Always waits, because the budget is also updated by work that has yet to be assigned to `span.work`.
      do await span.work;
      while (span.work !== undefined);
      await this.#startWork(span, this.#store(span));
    });
    return span;
  }

  #readCached(offset: number): RecordRange | undefined {
    try {
      return this.partition.readCached(offset, CACHED_READ_BYTES, 'lastStable');
    } catch {
      // The log is closed, which an asynchronous read reports as a result.
      return undefined;
    }
  }

  #startWork(span: OpenSpan, work: Promise<void>): Promise<void> {
    span.work = this.#guard(work).finally(() => {
      span.work = undefined;
    });
    return span.work;
  }

  #limitOf(span: OpenSpan): number {
    return Math.min(
      span.from + SPAN_OFFSETS_MAX,
      this.around(span.from)[1]?.from ?? Number.POSITIVE_INFINITY,
    );
  }

  #isDue(span: OpenSpan): boolean {
    if (span.isFull) return true;
    return (
      span.logBytes >= FIRST_SPAN_LOG_BYTES && (this.#spans.length === 1 || span.to === this.#limitOf(span))
    );
  }

  async #extend(span: OpenSpan, target: number): Promise<void> {
    const { reads, budget } = this.#context;
    const mayGrow = () =>
      this.has(span) &&
      this.canBuild &&
      !span.isFull &&
      budget.relief === undefined &&
      span.to >= this.partition.logStartOffset &&
      span.to < Math.min(target, this.#limitOf(span));
    while (mayGrow()) await reads.run(async () => (mayGrow() ? this.#readInto(span) : undefined));
    if (this.#isDue(span)) await this.#store(span);
  }

  async #readInto(span: OpenSpan): Promise<void> {
    const range = await this.partition.readLocal({
      offset: span.to,
      maxBytes: READ_BYTES,
      upTo: 'lastStable',
    });
    if (range.refused !== undefined) {
      // The log reports its own errors.
      if (span.to >= this.partition.logStartOffset) this.#pause();
      return;
    }
    await yieldIfDue('indexes');
    if (this.has(span)) await runSliced('indexes', undefined, this.#add(span, range));
    else range.release?.();
  }

  /** Releases the range. If it cannot be indexed, pauses and returns false. */
  *#add(span: OpenSpan, range: RecordRange): Generator<void, boolean> {
    const { hub, budget, counters } = this.#context;
    const { topic, partition } = this.partition;
    const { to: start, logBytes } = span;
    try {
      const indexer = new RangeIndexer(span, hub.mapping, hub.mapping.nameOf(topic, partition));
      for (const { lastOffset } of range.aborted ?? []) {
        const end = this.#log.reads.byOffset.hasProvisionalAborts ? Number.MAX_SAFE_INTEGER : lastOffset + 1;
        span.abortsEnd = Math.max(span.abortsEnd, end);
      }
      const limitOf = () => (this.has(span) ? this.#limitOf(span) : span.to);
      if (range.end > range.start) yield* indexer.add(range, limitOf, this.#mayReturn);
      counters.indexedBytes += span.logBytes - logBytes;
    } catch (error) {
      hub.log.warn('mqtt-backlog-not-indexed', { topic, partition, error });
      this.#replace([span]);
    } finally {
      range.release?.();
    }
    budget.update(span);
    const hasGrown = span.to > start && this.has(span);
    if (!hasGrown) this.#pause();
    return hasGrown;
  }

  readonly #mayReturn = (from: number, to: number): boolean =>
    !(this.#isCompacted || this.#context.hub.erasures.versionOf(this.partition.topicId) !== undefined) ||
    this.partition.lostRanges?.some(({ offset, endOffset }) => offset < to && endOffset > from) === true;

  get #isCompacted(): boolean {
    return (
      this.#context.hub.topics.get(this.partition.topic)?.config.cleanupPolicy.includes('compact') === true
    );
  }

  /** Frees the span's memory, whether or not it can be written. */
  async #store(span: OpenSpan): Promise<void> {
    try {
      if (!this.has(span) || span.to === span.from) return;
      const stored = await this.#write([span], (writer) => span.writeTo(writer));
      if (stored === undefined) return;
      span.release();
      if (!this.#isMerging) void this.#guard(this.#mergeAround(stored));
    } finally {
      this.#replace([span]);
    }
  }

  async #mergeAround(span: StoredSpan): Promise<void> {
    const { merges, stored } = this.#context;
    this.#isMerging = true;
    await merges.acquire();
    try {
      const live = this.#spans.filter(isStored).filter(({ from }) => from >= this.partition.logStartOffset);
      const group = planMerge(live, span);
      if (group === undefined) return;
      const pages = await this.#changes.run(async () =>
        group.every((member) => this.has(member))
          ? Promise.all(group.map((member) => stored.readPages(member)))
          : undefined,
      );
      if (pages !== undefined) await this.#write(group, (writer) => mergePages(pages, writer));
    } finally {
      merges.release();
      this.#isMerging = false;
    }
  }

  /** Replaces adjacent spans with a stored one, unless they have been dropped meanwhile or the disk is full. */
  async #write(
    group: readonly Span[],
    encode: (writer: SpanWriter) => Generator<void>,
  ): Promise<StoredSpan | undefined> {
    const writer = new SpanWriter();
    try {
      await runSliced('indexes', undefined, encode(writer));
      return await this.#writeEncoded(group, writer);
    } finally {
      writer.free();
    }
  }

  async #writeEncoded(group: readonly Span[], writer: SpanWriter): Promise<StoredSpan | undefined> {
    const span: StoredSpan = {
      name: `${manifestName(this.partition)}${randomBytes(8).toString('hex')} `,
      from: group[0]!.from,
      to: group.at(-1)!.to,
      anchor: group.at(-1)!.anchor,
      abortsEnd: Math.max(...group.map(({ abortsEnd }) => abortsEnd)),
      usesRouting: group.some(({ usesRouting }) => usesRouting),
      firstLevel: group.map(({ firstLevel }) => firstLevel).reduce(commonLevel),
      hasTables: group.some(({ hasTables }) => hasTables),
      marksRequests: true,
      hasGaps: group.some(({ hasGaps }) => hasGaps),
      logBytes: sum(group, ({ logBytes }) => logBytes),
      runCount: sum(group, ({ runCount }) => runCount),
      queuedCount: sum(group, ({ queuedCount }) => queuedCount),
      pageCount: writer.pageCount,
      bytes: writer.output.length,
    };
    if ((await this.#context.hub.cacheSpace?.hasRoom(2 * span.bytes)) === false) {
      this.#pause();
      return undefined;
    }
    return this.#changes.run(async () => {
      if (!group.every((member) => this.has(member))) return undefined;
      const rows = writer.rows(span.name);
      this.#context.stored.precache(span, rows);
      await this.#commit(group, span, rows);
      return span;
    });
  }

  /** Writes the manifest with the new span's rows, and only then lets lookups use them. Requires `#changes`. */
  async #commit(replaced: readonly Span[], added?: StoredSpan, rows: Row[] = []): Promise<void> {
    const { store } = this.#context;
    const expired = this.#expiredSpans().filter((span) => !replaced.includes(span));
    this.#replace(expired);
    for (const { name } of expired.filter(isStored)) this.#dropped.add(name);
    const dropped = [...this.#dropped, ...replaced.filter(isStored).map(({ name }) => name)];
    if (added === undefined && dropped.length === 0) return;
    const spans = this.#spansAfter(replaced, added).filter(isStored);
    const manifest: Manifest = { version: FORMAT_VERSION, routing: this.#storedRouting, spans, dropped };
    await store.write([...rows, this.#rowOf(manifest)]);
    if (this.#isClosed) return;
    this.#replace(replaced, added);
    this.#dropped = new Set(dropped);
    for (const name of dropped) await store.clear(name);
    this.#dropped.clear();
  }

  #replace(removed: readonly Span[], added?: StoredSpan): void {
    for (const span of removed) if (span instanceof OpenSpan) this.#context.budget.remove(span);
    this.#spans = this.#spansAfter(removed, added);
  }

  #spansAfter(removed: readonly Span[], added?: StoredSpan): Span[] {
    const omitted = new Set(removed);
    const spans = this.#spans.filter((span) => !omitted.has(span));
    return added === undefined ? spans : [...spans, added].sort((left, right) => left.from - right.from);
  }

  #expiredSpans(): Span[] {
    const { logStartOffset, byteSize } = this.partition;
    const idle = this.#spans.filter((span) => isStored(span) || span.work === undefined);
    const liveBytes = sum(idle, (span) =>
      isStored(span) && span.from >= logStartOffset ? span.logBytes : 0,
    );
    if (this.#isCompacted && liveBytes > COMPACTED_FACTOR * byteSize + READ_BYTES)
      return idle.filter(isStored);
    const expired = idle.filter(({ to }) => to <= logStartOffset);
    const kept = this.#context.isFollowing() ? expired.slice(-EXPIRED_SPANS_MAX) : [];
    while (sum(kept, (span) => (isStored(span) ? span.bytes : span.memoryBytes)) > EXPIRED_BYTES_MAX)
      kept.shift();
    return expired.slice(0, expired.length - kept.length);
  }

  #pause(): void {
    this.#retryAtMs = this.#context.hub.clock.monotonic() + RETRY_MS;
  }

  #guard(work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      this.#pause();
      if (this.isValid) this.#context.onStoreError(error);
    });
  }
}
