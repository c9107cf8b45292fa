// A fetch session (KIP-227): a client's partitions and the offsets last reported for each.
//
// A request examines only the partitions that are due: those that were added or updated, have records or an error, or
// have advanced. Caught-up partitions are watched instead, so idle partitions add nothing to the cost of a fetch.

import type { Partition, Principal, Visibility } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import type { FetchRequest, FetchResponse } from '../messages/fetch.ts';
import { needsRead } from './readable-end.ts';

type PartitionRequest = FetchRequest['topics'][number]['partitions'][number];
type PartitionResult = FetchResponse['responses'][number]['partitions'][number];

/** Identifies a topic by name or, from version 13, by id. The unused field is empty. */
export interface FetchedTopic {
  readonly topic: string;
  readonly topicId: string;
  /** The name that the session resolved `topicId` to. */
  readonly resolvedName?: string | undefined;
}

export interface FetchedPartition {
  readonly topic: FetchedTopic;
  readonly request: PartitionRequest;
}

/** Estimated memory per partition, including its map entries and listener. */
const PARTITION_BYTES = 512;
const TOPIC_BYTES = 512;

interface CachedPartition extends FetchedPartition {
  request: PartitionRequest;
  /** As last sent to the client; -1 initially and after an error. */
  highWatermark: number;
  logStartOffset: number;
  /** The partition on which an advance listener is registered. */
  watchedPartition: Partition | undefined;
  stopWatching: (() => void) | undefined;
}

interface CachedTopic extends FetchedTopic {
  resolvedName: string | undefined;
  readonly partitions: Map<number, CachedPartition>;
}

/** A fetch that is waiting on the session. */
export interface SessionListener {
  /** Called synchronously when a watched partition advances and becomes due. */
  onAdvance(fetched: FetchedPartition, partition: Partition): void;
  /** Called when a newer request uses the session, or the session closes. */
  onEnd(): void;
}

export class FetchSession {
  readonly id: number;
  readonly usesTopicIds: boolean;
  /** The address of the client that opened it. */
  readonly owner: string;
  /** Only this user can resume or close the session. */
  readonly user: string;
  readonly createdMs: number;
  /** The epoch expected in the next request. */
  epoch = 1;
  lastUsedMs = 0;
  byteLength = 0;
  readonly #topics = new Map<string, CachedTopic>();
  #size = 0;
  /**
   * The partitions that the next fetch must examine, in order. Those that returned records move to the end, to prevent
   * starvation.
   */
  #duePartitions = new Set<CachedPartition>();
  /** Isolation level of the last request. Partitions that are not due are caught up at this level. */
  #upTo: Visibility;
  #listener: SessionListener | undefined;
  #isClosed = false;

  constructor(id: number, usesTopicIds: boolean, client: SessionClient, upTo: Visibility, nowMs: number) {
    this.id = id;
    this.usesTopicIds = usesTopicIds;
    this.owner = client.owner;
    this.user = client.principal.name;
    this.#upTo = upTo;
    this.createdMs = nowMs;
    this.lastUsedMs = nowMs;
  }

  get size(): number {
    return this.#size;
  }

  /** The partitions that may have something to report, in serving order. */
  duePartitions(upTo: Visibility): FetchedPartition[] {
    if (upTo !== this.#upTo) {
      this.#upTo = upTo;
      this.markAllDue();
    }
    return [...this.#duePartitions];
  }

  markAllDue(): void {
    for (const { partitions } of this.#topics.values())
      for (const cached of partitions.values()) this.#duePartitions.add(cached);
  }

  /** Self-fencing sends no notification, so a session with nothing else to report checks its idle partitions. */
  markFencedDue(): void {
    if (this.#duePartitions.size > 0) return;
    for (const { partitions } of this.#topics.values())
      for (const cached of partitions.values())
        if (cached.watchedPartition?.isLeader === false) this.#duePartitions.add(cached);
  }

  upsert({ topic, request }: FetchedPartition): void {
    const key = this.#topicKey(topic);
    let cachedTopic = this.#topics.get(key);
    if (cachedTopic === undefined) {
      cachedTopic = {
        topic: topic.topic,
        topicId: topic.topicId,
        resolvedName: undefined,
        partitions: new Map(),
      };
      this.#topics.set(key, cachedTopic);
      this.byteLength += topicBytes(topic);
    }
    const cached = cachedTopic.partitions.get(request.partition);
    if (cached !== undefined) {
      cached.request = request;
      this.#duePartitions.add(cached);
      return;
    }
    const newPartition: CachedPartition = {
      topic: cachedTopic,
      request,
      highWatermark: -1,
      logStartOffset: -1,
      watchedPartition: undefined,
      stopWatching: undefined,
    };
    cachedTopic.partitions.set(request.partition, newPartition);
    this.#duePartitions.add(newPartition);
    this.#size++;
    this.byteLength += PARTITION_BYTES;
  }

  forget(topic: FetchedTopic, partition: number): void {
    const cachedTopic = this.#topics.get(this.#topicKey(topic));
    const cached = cachedTopic?.partitions.get(partition);
    if (cachedTopic === undefined || cached === undefined) return;
    stopWatching(cached);
    cachedTopic.partitions.delete(partition);
    this.#duePartitions.delete(cached);
    this.#size--;
    this.byteLength -= PARTITION_BYTES;
    if (cachedTopic.partitions.size > 0) return;
    this.#topics.delete(this.#topicKey(topic));
    this.byteLength -= topicBytes(topic);
  }

  /** Wakes the waiting fetch, if any. */
  endWait(): void {
    this.#replaceListener(undefined);
  }

  close(): void {
    this.#isClosed = true;
    this.endWait();
    for (const { partitions } of this.#topics.values())
      for (const cached of partitions.values()) stopWatching(cached);
  }

  /** Records a partition's result, and returns whether an incremental response must include it. */
  recordResult(
    { topic, request }: FetchedPartition,
    partition: Partition | undefined,
    result: PartitionResult,
  ): boolean {
    const cachedTopic = this.#topics.get(this.#topicKey(topic));
    const cached = cachedTopic?.partitions.get(request.partition);
    if (cachedTopic === undefined || cached === undefined) return true;
    cachedTopic.resolvedName ??= partition?.topic;
    const hasRecords = (result.records?.length ?? 0) > 0;
    const isError = result.errorCode !== ERROR_CODES.NONE;
    const logStartOffset = result.logStartOffset ?? -1;
    const hasChanged =
      cached.highWatermark !== result.highWatermark || cached.logStartOffset !== logStartOffset;
    // After an error, store -1 so that the next successful result counts as a change and is sent.
    cached.highWatermark = isError ? -1 : result.highWatermark;
    cached.logStartOffset = logStartOffset;
    const isDivergent = result.divergingEpoch !== undefined;
    if (hasRecords) {
      if (this.#duePartitions.size > 1) this.#duePartitions.delete(cached);
      this.#duePartitions.add(cached);
    } else if (!isError && !isDivergent && partition !== undefined) this.#markIdle(cached, partition);
    return hasRecords || isError || hasChanged || isDivergent;
  }

  /** Listens to idle partitions and to those passed to {@link watch}. Returns a function that stops listening. */
  listen(listener: SessionListener): () => void {
    this.#replaceListener(listener);
    return () => {
      if (this.#listener === listener) this.#listener = undefined;
    };
  }

  /** Watches a due partition that a fetch is waiting for. */
  watch({ topic, request }: FetchedPartition, partition: Partition): void {
    const cached = this.#topics.get(this.#topicKey(topic))?.partitions.get(request.partition);
    if (cached !== undefined) this.#watch(cached, partition);
  }

  #replaceListener(listener: SessionListener | undefined): void {
    const previousListener = this.#listener;
    this.#listener = listener;
    previousListener?.onEnd();
  }

  /**
   * Stops examining a caught-up partition until it advances. Must run in the tick that built the response, or an
   * advance could be missed.
   */
  #markIdle(cached: CachedPartition, partition: Partition): void {
    if (partition.deleted || needsRead(partition, cached.request.fetchOffset, this.#upTo)) return;
    this.#removeDue(cached);
    this.#watch(cached, partition);
  }

  /** A long-lived `Set` would allocate a table in V8's old generation each time it is emptied. */
  #removeDue(cached: CachedPartition): void {
    if (this.#duePartitions.size === 1 && this.#duePartitions.has(cached)) this.#duePartitions = new Set();
    else this.#duePartitions.delete(cached);
  }

  #watch(cached: CachedPartition, partition: Partition): void {
    if (this.#isClosed || cached.watchedPartition === partition) return;
    stopWatching(cached);
    cached.watchedPartition = partition;
    cached.stopWatching = partition.onAdvance(() => this.#onAdvance(cached, partition));
  }

  #onAdvance(cached: CachedPartition, partition: Partition): void {
    this.#duePartitions.add(cached);
    // One notification is enough until the next request, and the client may have abandoned the session.
    if (this.#listener === undefined) stopWatching(cached);
    else this.#listener.onAdvance(cached, partition);
  }

  #topicKey({ topic, topicId }: FetchedTopic): string {
    return this.usesTopicIds ? topicId : topic;
  }
}

function stopWatching(cached: CachedPartition): void {
  cached.stopWatching?.();
  cached.stopWatching = undefined;
  cached.watchedPartition = undefined;
}

function topicBytes({ topic }: FetchedTopic): number {
  return TOPIC_BYTES + 2 * topic.length;
}

export interface SessionClient {
  readonly principal: Principal;
  /** The name under which the session counts towards the limits. */
  readonly owner: string;
}
