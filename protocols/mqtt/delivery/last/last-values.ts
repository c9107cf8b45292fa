// The last values of a node: runs the index while `mqtt.last_values` is set, and answers queries from it.

import { FairShare } from '../../../../storage/base/fair-share.ts';
import { nextSlice } from '../../../../storage/base/scheduler.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { messageTimeMs } from '../../../../storage/base/wall-time.ts';
import { type Owner, ownerOf } from '../../../access/owners.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { predecessorOf } from '../../../mapping/own-history.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import type {
  Hub,
  LastValue,
  LastValueQuery,
  LastValuesGap,
  LastValuesStatus,
  MetricSink,
  MqttLastValues,
  Partition,
  RecordCursor,
  RetainedLastValue,
} from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Match } from '../../sessions/subscriptions/deliveries.ts';
import type { RecordTopics } from '../../sessions/subscriptions/record-topic.ts';
import type { Cut } from './cuts.ts';
import { Indexer } from './indexer.ts';
import { type IndexOptions, LastValueIndex, type Search } from './last-value-index.ts';
import type { RetainedValues } from './retained-values.ts';
import { inLogOrder, readDirectly, readFirst, visitRange } from './value-reader.ts';

const REFRESH_WAIT_MS = 3000;
/** A query waits this many times while the index makes progress, because the first one reads the whole log. */
const REFRESH_WAITS_MAX = 8;
/** Estimated memory of an open cut, and of each of its end offsets. */
const CUT_BYTES = 512;
const CUT_PARTITION_BYTES = 48;
/** The limit for all open cuts, as a part of the index's limit. */
const CUTS_FRACTION = 1 / 4;

export interface LastValuesOptions extends Pick<IndexOptions, 'mappings' | 'userOf'> {
  readonly hub: Hub;
  readonly options: MqttOptions;
  readonly topics: RecordTopics<Session>;
  readonly retained: RetainedValues;
  /** Waits until this node knows of every acknowledged write. Resolves with the partitions for which that failed. */
  refreshOffsets(scope: Scope): Promise<readonly Partition[]> | undefined;
}

/** The values at one moment. */
export interface OpenCut {
  readonly cut: Cut;
  /** Resolves when the index has the cut's records, or with false if a partition cannot be read. */
  reach(): Promise<boolean>;
  /** False once the index has been replaced or switched off, or a partition's end that the cut lacks is known. */
  isCurrent(): boolean;
  close(): void;
}

export class LastValues implements MqttLastValues {
  readonly #options: LastValuesOptions;
  readonly #cutBytes = new FairShare(0);
  #indexer: Indexer | undefined;
  /** Undefined while the index is off. */
  #routing: string | undefined;
  #closing: Promise<unknown> | undefined;
  #isClosed = false;

  constructor(options: LastValuesOptions) {
    this.#options = options;
    this.reconfigure();
    const { hub } = options;
    hub.erasures.onErased(async (messages) => this.#indexer?.erase(messages));
    hub.guardRemovals(async ({ topicId, partition }, endOffset) => {
      const log = hub.topics.getById(topicId)?.partitions[partition];
      // A follower must not wait for a write, because that write may need its replication.
      if (!log?.isLeader || !Number.isFinite(endOffset)) return endOffset;
      await this.#markBeforeRemoval(log, Math.min(endOffset, log.lastStableOffset));
      // A shutdown ends the marking before it stops retention, so the records must stay until the next start.
      return this.#isClosed && this.#routing !== undefined && this.retained.dependOn(log) ? 0 : endOffset;
    });
  }

  get retained(): RetainedValues {
    return this.#options.retained;
  }

  /** Without a mark, a retained message would become the last value once the record that followed it is gone. */
  async #markBeforeRemoval(partition: Partition, endOffset: number): Promise<void> {
    const indexer = this.#indexer;
    if (indexer === undefined || !indexer.index.sources.has(partition)) return;
    const reached = this.retained
      .confirmLoaded()
      .then(
        (isLoaded) =>
          (isLoaded && !this.retained.dependOn(partition)) ||
          indexer.reach(new Map([[partition, endOffset]])),
      );
    await this.#awaitProgress(indexer, reached, Number.POSITIVE_INFINITY);
    if (this.retained.dependOn(partition)) await indexer.markSuperseded(partition, endOffset);
    if (indexer !== this.#indexer) await this.#markBeforeRemoval(partition, endOffset);
  }

  get isEnabled(): boolean {
    return this.#indexer !== undefined;
  }

  /** Starts or stops the index, or replaces it if records now have other MQTT topics. */
  reconfigure(): void {
    const { hub, options, mappings } = this.#options;
    const { rules, copiedHeaders, topicLevelsMax, clientEventsTopic, receiptsTopic, portableMessages } =
      mappings.settings;
    const { revision } = mappings.routing;
    const settings = [
      rules.map((rule) => ({ ...rule, declaredAt: undefined })),
      copiedHeaders,
      topicLevelsMax,
      clientEventsTopic,
      ...(receiptsTopic === undefined ? [] : [{ receiptsTopic }]),
      ...(portableMessages ? [] : ['verbatim']),
      ...(revision === undefined ? [] : [revision]),
    ];
    const routing = options.lastValues ? JSON.stringify(settings) : undefined;
    if (routing === this.#routing) return;
    this.#routing = routing;
    const closed = this.#closeIndexer();
    if (routing === undefined) return;
    const bytesMax = options.lastValueBytesMax;
    const seed = hub.random.below(2 ** 31);
    const index = new LastValueIndex({ ...this.#options, bytesMax, seed, now: () => hub.clock.now() });
    this.#cutBytes.limit = bytesMax * CUTS_FRACTION;
    this.#indexer = new Indexer(hub, index, routing, this.retained, closed);
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#closeIndexer();
  }

  async #closeIndexer(): Promise<void> {
    this.#closing = Promise.all([this.#closing, this.#indexer?.close()]).then(Boolean);
    this.#indexer = undefined;
    await this.#closing;
  }

  status(): LastValuesStatus {
    const indexer = this.#indexer;
    const { table, bytes = 0, bytesMax = this.#options.options.lastValueBytesMax } = indexer?.index ?? {};
    const unindexedRecords = indexer?.unindexedRecords ?? 0;
    const gap = indexer?.isBackfilling ? 'indexing' : this.#omissions();
    return { topics: table?.size ?? 0, bytes, bytesMax, unindexedRecords, gap };
  }

  collect(sink: MetricSink): void {
    if (!this.isEnabled) return;
    const { topics, bytes, unindexedRecords, gap } = this.status();
    sink.add('mqtt_memory_bytes', bytes, { use: 'last_values' });
    sink.add('mqtt_last_values', topics);
    sink.add('mqtt_last_values_unindexed_records', unindexedRecords);
    for (const reason of ['indexing', 'memory-limit'] as const)
      sink.add('mqtt_last_values_partial', Number(gap === reason), { reason });
  }

  async refresh(filter = '#'): Promise<LastValuesGap | undefined> {
    const scope = this.#scopeOf(filter);
    const unconfirmed = (await this.#options.refreshOffsets(scope)) ?? [];
    const indexer = this.#indexer;
    if (indexer === undefined) return undefined;
    const reached = indexer.reach(indexer.ends(scope.partitions));
    const isRead = await this.#awaitProgress(indexer, reached, REFRESH_WAITS_MAX);
    if (isRead === 'deadline' || indexer !== this.#indexer)
      return unconfirmed.length > 0 ? 'unavailable' : 'indexing';
    const isClosed = scope.partitions.some(({ openError }) => openError !== undefined);
    return !isRead || isClosed || unconfirmed.length > 0 ? 'unavailable' : this.#omissions(scope);
  }

  async #awaitProgress(
    indexer: Indexer,
    reached: Promise<boolean>,
    waitsMax: number,
  ): Promise<boolean | 'deadline'> {
    for (let waits = 1; ; waits++) {
      const { indexedBytes } = indexer;
      const isRead = await withDeadline(this.#options.hub.clock, REFRESH_WAIT_MS, reached);
      if (isRead !== 'deadline' || waits === waitsMax) return isRead;
      if (!indexer.isBackfilling || indexer.indexedBytes === indexedBytes) return isRead;
    }
  }

  find({
    principal,
    search,
    isCancelled,
    ageMsMin,
    ageMsMax,
    ...query
  }: LastValueQuery): Promise<LastValue[]> {
    const { access } = this.#options.hub;
    const text = search?.toLowerCase();
    const allows = (topic: string, kafkaTopic: string) =>
      (text === undefined || topic.toLowerCase().includes(text)) &&
      (!access.enforced || access.allowsMqtt(principal, 'read', topic, kafkaTopic));
    const owner = ownerOf(access, principal);
    const predecessor = predecessorOf(this.#options.hub, owner);
    const nowMs = this.#options.hub.clock.now();
    const hasAge = (value: LastValue): boolean => {
      const ageMs = Math.max(0, nowMs - this.arrivalMs(value));
      return ageMs >= (ageMsMin ?? 0) && ageMs < (ageMsMax ?? Number.POSITIVE_INFINITY);
    };
    const accepts = (ageMsMin ?? ageMsMax) === undefined ? undefined : hasAge;
    return this.search({ ...query, after: query.after, allows, accepts, predecessor }, owner, isCancelled);
  }

  arrivalMs({ stamp, timestampMs }: LastValue): number {
    const { clock, arrivals } = this.#options.hub;
    return Math.round(messageTimeMs(clock, stamp > 0 ? arrivals.timeOf(stamp) : timestampMs));
  }

  async search(search: Search, owner: Owner, isCancelled?: () => boolean): Promise<LastValue[]> {
    const values: LastValue[] = [];
    for (let isComplete = false; !isComplete && isCancelled?.() !== true;)
      isComplete = await this.inSlice(owner, () => this.#indexer?.index.search(search, values) ?? true);
    return values;
  }

  /** Runs short synchronous work in the owner's next turn. */
  async inSlice<Result>(owner: Owner, work: () => Result): Promise<Result> {
    await nextSlice('retained', owner);
    return work();
  }

  async read(
    values: readonly LastValue[],
    visit: (value: LastValue, record: RecordCursor) => void,
    read = readDirectly,
    visitRetained?: (value: LastValue, message: RetainedLastValue) => void,
  ): Promise<boolean> {
    const cursor = this.#options.hub.cursor();
    let isComplete = true;
    for (let unread = inLogOrder(values); unread.length > 0;) {
      const range = await readFirst(unread, read);
      if (range === 'gone') {
        const value = unread.shift()!;
        const message = visitRetained && (await this.#readRetained(value));
        if (message === 'unavailable') isComplete = false;
        else if (message !== undefined) visitRetained!(value, message);
      } else if (range === 'unavailable') {
        isComplete = false;
        const { partition } = unread[0]!;
        unread = unread.filter((value) => value.partition !== partition);
      } else {
        try {
          visitRange(unread, range, cursor, (value, isFound) => {
            if (this.confirm(value, isFound ? cursor : undefined) !== undefined) visit(value, cursor);
            return true;
          });
        } finally {
          range.release?.();
        }
      }
    }
    return isComplete;
  }

  async #readRetained(value: LastValue): Promise<RetainedLastValue | 'unavailable' | undefined> {
    const stored = await this.retained.read(value);
    if (typeof stored !== 'object') return stored;
    const { bytes, payloadStart, qos } = stored.message;
    return { payload: bytes.subarray(payloadStart), qos, expired: stored.expired };
  }

  /** Returns the match of a value's record. If the record is missing or has another topic, it discards the value. */
  confirm(value: LastValue, record: RecordCursor | undefined): Match<Session> | undefined {
    const index = this.#indexer?.index;
    const source = index?.sources.get(value.partition);
    const match = record && source && this.#options.topics.match(record, source.name);
    record?.rewindAttributes();
    record?.rewindHeaders();
    if (match?.topic === value.topic) return match;
    index?.discard(value);
    return undefined;
  }

  /** Whether the memory for open cuts has room for this many more. */
  mayOpenCuts(owner: Owner, count: number): boolean {
    return this.#cutBytes.refusal(owner, count * this.#bytesPerCut()) === undefined;
  }

  /** Opens a view of the filter's values that are committed now. Undefined while the index is off. */
  openCut(owner: Owner, filter: string): OpenCut | undefined {
    const indexer = this.#indexer;
    if (indexer === undefined) return undefined;
    // The scope only limits the wait. A value that the index has found elsewhere is sent too.
    const cut = indexer.index.cuts.open(indexer.ends());
    const awaited = indexer.ends(this.#scopeOf(filter).partitions);
    const bytes = this.#bytesPerCut();
    this.#cutBytes.take(owner, bytes);
    const leaderless = [...awaited.keys()].filter(({ hasKnownEnd }) => !hasKnownEnd);
    return {
      cut,
      reach: async () => (await indexer.reach(awaited)) && leaderless.length === 0,
      isCurrent: () =>
        indexer === this.#indexer && !leaderless.some(({ hasKnownEnd, deleted }) => hasKnownEnd || deleted),
      close: () => {
        indexer.index.cuts.close();
        this.#cutBytes.release(owner, bytes);
      },
    };
  }

  #bytesPerCut(): number {
    return CUT_BYTES + CUT_PARTITION_BYTES * (this.#indexer?.index.sources.size ?? 0);
  }

  #scopeOf(filter: string): Scope {
    return mappingOf(this.#options.hub).scopes.of([filter]);
  }

  #omissions(scope?: Scope): 'memory-limit' | undefined {
    if (this.#indexer?.index.omitsRetained) return 'memory-limit';
    for (const source of this.#indexer?.index.sources.values() ?? [])
      if (source.hasOmissions && scope?.has(source.partition) !== false) return 'memory-limit';
    return undefined;
  }
}
