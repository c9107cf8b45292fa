// The fetch session cache (KIP-227). Sessions are independent of connections. When the cache is full, a client gets
// session id 0 and continues with full requests.
//
// The cache is bounded by session count, as in Kafka, and by total bytes. A new session evicts a stale one, or else the
// smallest established session that is smaller than itself. An owner that has used its share of either limit can
// evict only its own sessions.

import type { Clock, Random, Visibility } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { FetchRequest } from '../messages/fetch.ts';
import { type FetchedPartition, FetchSession, type SessionClient } from './session.ts';

export interface FetchSessionLimits {
  /** Kafka's `max.incremental.fetch.session.cache.slots`. */
  readonly sessionsMax: number;
  readonly bytesMax: number;
  /** The fraction of each limit that one owner may use, from 0 to 1. */
  readonly clientShare: number;
  /** A session unused for this long can always be evicted. A session younger than this never is. */
  readonly protectedMs: number;
}

const FIRST_EPOCH = 0;
const NO_SESSION_EPOCH = -1;
const NO_SESSION_ID = 0;
const EPOCH_MAX = 0x7fff_ffff;
/** The precision of the order of use. Reordering at every fetch would leave garbage in V8's old generation. */
const ORDER_STEP_MS = 1000;

/** The result of resolving a request against the session cache. */
export type FetchPlan =
  | { readonly kind: 'rejected'; readonly errorCode: ErrorCode }
  | { readonly kind: 'full'; readonly fetched: readonly FetchedPartition[]; readonly opensSession: boolean }
  | { readonly kind: 'incremental'; readonly session: FetchSession };

interface Usage {
  sessions: number;
  byteLength: number;
}

type Capacity = Pick<FetchSessionLimits, 'sessionsMax' | 'bytesMax'>;

const NO_USAGE: Readonly<Usage> = { sessions: 0, byteLength: 0 };

function hasCapacity(
  usage: Readonly<Usage>,
  session: FetchSession,
  { sessionsMax, bytesMax }: Capacity,
): boolean {
  return usage.sessions < sessionsMax && usage.byteLength + session.byteLength <= bytesMax;
}

export class FetchSessions {
  readonly #limits: FetchSessionLimits;
  readonly #clock: Clock;
  readonly #random: Random;
  /** The least recently used first. */
  readonly #sessions = new Map<number, FetchSession>();
  readonly #usage: Usage = { sessions: 0, byteLength: 0 };
  readonly #usageByOwner = new Map<string, Usage>();
  #evictedCount = 0;

  constructor(limits: FetchSessionLimits, clock: Clock, random: Random) {
    this.#limits = limits;
    this.#clock = clock;
    this.#random = random;
  }

  /** Computed on each use, because the limits can be reloaded. */
  get #ownerLimits(): Capacity {
    const { sessionsMax, bytesMax, clientShare } = this.#limits;
    return {
      sessionsMax: Math.ceil(sessionsMax * clientShare),
      bytesMax: Math.ceil(bytesMax * clientShare),
    };
  }

  get counts(): { readonly sessions: number; readonly byteLength: number; readonly evicted: number } {
    return { ...this.#usage, evicted: this.#evictedCount };
  }

  /** Resolves the request's session. A full request closes the session that it names. */
  begin(request: FetchRequest, usesTopicIds: boolean, user: string): FetchPlan {
    const { sessionId, sessionEpoch } = request;
    const requestedSession = this.#sessions.get(sessionId);
    const session = requestedSession?.user === user ? requestedSession : undefined;
    if (sessionEpoch === FIRST_EPOCH || sessionEpoch === NO_SESSION_EPOCH) {
      this.#close(session);
      const opensSession = sessionEpoch === FIRST_EPOCH;
      return { kind: 'full', fetched: requestedPartitions(request, usesTopicIds), opensSession };
    }
    if (session === undefined) return rejectionPlan(ERROR_CODES.FETCH_SESSION_ID_NOT_FOUND);
    if (session.epoch !== sessionEpoch) return rejectionPlan(ERROR_CODES.INVALID_FETCH_SESSION_EPOCH);
    if (session.usesTopicIds !== usesTopicIds) return rejectionPlan(ERROR_CODES.FETCH_SESSION_TOPIC_ID_ERROR);
    return this.#resume(session, request);
  }

  #resume(session: FetchSession, request: FetchRequest): FetchPlan {
    session.endWait();
    const bytesBefore = session.byteLength;
    for (const topic of request.topics) {
      for (const partition of topic.partitions) session.upsert({ topic, request: partition });
    }
    for (const topic of request.forgottenTopicsData) {
      for (const partition of topic.partitions) session.forget(topic, partition);
    }
    if (session.byteLength !== bytesBefore) this.#addUsage(session, 0, session.byteLength - bytesBefore);
    if (session.size === 0) {
      this.#close(session);
      return {
        kind: 'full',
        fetched: requestedPartitions(request, session.usesTopicIds),
        opensSession: false,
      };
    }
    const ownerUsage = this.#usageByOwner.get(session.owner) ?? NO_USAGE;
    if (
      ownerUsage.byteLength > this.#ownerLimits.bytesMax ||
      this.#usage.byteLength > this.#limits.bytesMax
    ) {
      // The session has outgrown the limit. The client falls back to a full request.
      this.#close(session);
      return rejectionPlan(ERROR_CODES.FETCH_SESSION_ID_NOT_FOUND);
    }
    session.epoch = epochAfter(session.epoch);
    this.#touch(session);
    return { kind: 'incremental', session };
  }

  #touch(session: FetchSession): void {
    const nowMs = this.#clock.monotonic();
    const isSameStep = Math.floor(nowMs / ORDER_STEP_MS) === Math.floor(session.lastUsedMs / ORDER_STEP_MS);
    session.lastUsedMs = nowMs;
    if (isSameStep) return;
    this.#sessions.delete(session.id);
    this.#sessions.set(session.id, session);
  }

  /** Creates a session for a full request. Returns undefined if the cache is full. */
  open(
    partitions: readonly FetchedPartition[],
    usesTopicIds: boolean,
    client: SessionClient,
    upTo: Visibility,
  ): FetchSession | undefined {
    if (partitions.length === 0) return undefined;
    const nowMs = this.#clock.monotonic();
    const session = new FetchSession(this.#newId(), usesTopicIds, client, upTo, nowMs);
    for (const partition of partitions) session.upsert(partition);
    for (;;) {
      const isOwnerFull = !hasCapacity(
        this.#usageByOwner.get(session.owner) ?? NO_USAGE,
        session,
        this.#ownerLimits,
      );
      if (!isOwnerFull && hasCapacity(this.#usage, session, this.#limits)) break;
      const evicted = this.#findEvictableSession(session, nowMs, isOwnerFull);
      if (evicted === undefined) return undefined;
      this.#close(evicted);
      this.#evictedCount++;
    }
    this.#sessions.set(session.id, session);
    this.#addUsage(session, 1, session.byteLength);
    return session;
  }

  /** Makes each session's next fetch recheck authorization for every partition, including idle ones. */
  markAllDue(): void {
    for (const session of this.#sessions.values()) session.markAllDue();
  }

  close(): void {
    for (const session of this.#sessions.values()) this.#close(session);
  }

  /** Whether the request with `requestEpoch` is still the session's latest. */
  isCurrent(session: FetchSession, requestEpoch: number): boolean {
    return session.epoch === epochAfter(requestEpoch);
  }

  #findEvictableSession(
    newSession: FetchSession,
    nowMs: number,
    sameOwnerOnly: boolean,
  ): FetchSession | undefined {
    if (newSession.byteLength > this.#ownerLimits.bytesMax) return undefined;
    let smallest: FetchSession | undefined;
    for (const session of this.#sessions.values()) {
      if (sameOwnerOnly && session.owner !== newSession.owner) continue;
      if (nowMs - session.lastUsedMs > this.#limits.protectedMs) return session;
      if (nowMs - session.createdMs <= this.#limits.protectedMs || session.size >= newSession.size) continue;
      if (smallest === undefined || session.size < smallest.size) smallest = session;
    }
    return smallest;
  }

  #close(session: FetchSession | undefined): void {
    if (session === undefined || !this.#sessions.delete(session.id)) return;
    session.close();
    this.#addUsage(session, -1, -session.byteLength);
  }

  #addUsage({ owner }: FetchSession, sessions: number, bytes: number): void {
    const ownerUsage = this.#usageByOwner.get(owner) ?? { sessions: 0, byteLength: 0 };
    for (const usage of [this.#usage, ownerUsage]) {
      usage.sessions += sessions;
      usage.byteLength += bytes;
    }
    if (ownerUsage.sessions > 0) this.#usageByOwner.set(owner, ownerUsage);
    else this.#usageByOwner.delete(owner);
  }

  #newId(): number {
    for (;;) {
      const id = 1 + this.#random.below(EPOCH_MAX);
      if (id !== NO_SESSION_ID && !this.#sessions.has(id)) return id;
    }
  }
}

function rejectionPlan(errorCode: ErrorCode): FetchPlan {
  return { kind: 'rejected', errorCode };
}

function epochAfter(epoch: number): number {
  return epoch >= EPOCH_MAX ? 1 : epoch + 1;
}

/** Lists the partitions in request order. The last duplicate wins. */
function requestedPartitions({ topics }: FetchRequest, usesTopicIds: boolean): FetchedPartition[] {
  const partitions: FetchedPartition[] = [];
  const indexes = new Map<string, Map<number, number>>();
  for (const topic of topics) {
    const key = usesTopicIds ? topic.topicId : topic.topic;
    const topicIndexes = indexes.get(key) ?? new Map<number, number>();
    indexes.set(key, topicIndexes);
    for (const request of topic.partitions) {
      const index = topicIndexes.get(request.partition) ?? partitions.length;
      topicIndexes.set(request.partition, index);
      partitions[index] = { topic, request };
    }
  }
  return partitions;
}
