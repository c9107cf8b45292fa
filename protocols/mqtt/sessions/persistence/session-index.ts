// In-memory index of persistent sessions: record offsets, deadlines and counts. The records are read on demand.

import { FairShare } from '../../../../storage/base/fair-share.ts';
import { correctedMs, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import { extendPrincipal } from '../../../access/principals.ts';
import type { Clock, Principal, TopicIndex } from '../../../port/index.ts';
import { loginRuleBytes } from '../../wire/limits/login-rule-limits.ts';
import { stringBytes } from '../../wire/limits/strings.ts';
import { SNAPSHOT_HEAD_BYTES, summarizeDelivery } from '../state-records/delivery-record.ts';
import { type StoredSession, summarizeSession } from '../state-records/session-records.ts';
import { countSubscriptions, decodeSubscriptionsKey } from '../state-records/subscription-record.ts';
import { type CacheSlot, RecordCache } from './record-cache.ts';
import { type Deadlines, deadlinesOf, NO_DEADLINES, type SessionTimes } from './session-rules.ts';

/** The `…Offset` fields are offsets in the session's state partition; −1 if there is no such record. */
export interface IndexEntry extends SessionTimes, CacheSlot {
  sessionOffset: number;
  cursorsOffset: number;
  deliveryOffset: number;
  receivedOffset: number;
  owner: Principal | undefined;
  /** Unlike that of the session record, it is false once the device has connected. */
  isPrepared: boolean;
  /** Subscriptions embedded in a version 1 session record. */
  inlineSubscriptionCount: number;
  /** Subscription records, as flattened triples of chunk number, offset and subscription count. */
  chunks: readonly number[];
  inFlightCount: number;
}

export interface SessionSummary {
  readonly expirySeconds: number;
  readonly subscriptionCount: number;
  readonly inFlightCount: number;
  /** Applies while the session is offline; Infinity if it never expires. */
  readonly expiresAtMs: number;
}

/** Array elements per subscription record in {@link IndexEntry.chunks}. */
const CHUNK_FIELDS = 3;

/** Measured memory of an offline session, and an allowance for each of its subscriptions. */
const SESSION_BYTES = 704;
export const STORED_SUBSCRIPTION_BYTES = 128;
const CLIENT_ID_COPIES = 3;

export function sessionBytes(clientId: string, subscriptionCount: number): number {
  return (
    SESSION_BYTES + CLIENT_ID_COPIES * stringBytes(clientId) + subscriptionCount * STORED_SUBSCRIPTION_BYTES
  );
}

export class SessionIndex {
  /** The sessions, their subscriptions and their estimated memory, by user. */
  readonly sessions = new FairShare(Number.POSITIVE_INFINITY);
  readonly subscriptions = new FairShare(Number.POSITIVE_INFINITY);
  readonly bytes = new FairShare(Number.POSITIVE_INFINITY);
  readonly #cache: RecordCache;
  readonly #clock: Clock;
  readonly #startedAtMs: number;
  readonly #isDeleted: (owner: Principal | undefined) => boolean;
  readonly #entries = new Map<string, IndexEntry>();
  #topicIndex: TopicIndex | undefined;
  #stopIndexing: (() => void) | undefined;

  constructor(
    clock: Clock,
    isDeleted: (owner: Principal | undefined) => boolean,
    cache = new RecordCache(0),
  ) {
    this.#cache = cache;
    this.#isDeleted = isDeleted;
    this.#clock = clock;
    this.#startedAtMs = clock.now();
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Keeps the topic index current while any session has a subscription. Undefined ends that. */
  keepCurrent(topicIndex: TopicIndex | undefined): void {
    this.#topicIndex = topicIndex;
    this.#updateIndexing();
  }

  clientIds(): IterableIterator<string> {
    return this.#entries.keys();
  }

  get(clientId: string): Readonly<IndexEntry> | undefined {
    return this.#entries.get(clientId);
  }

  has(clientId: string): boolean {
    return (this.#entries.get(clientId)?.sessionOffset ?? -1) >= 0;
  }

  /** The sessions whose owner has been deleted. `users` are the newly deleted ones, if they are known. */
  abandonedClientIds(users?: readonly string[]): string[] {
    const owners = users?.filter((user) => this.sessions.heldBy(user) > 0);
    // A device has a single session under its own name, which needs no search.
    if (owners?.every((user) => this.sessions.heldBy(user) === 1 && this.get(user)?.owner?.name === user))
      return owners.filter((user) => this.#isDeleted(this.get(user)!.owner));
    const clientIds: string[] = [];
    for (const [clientId, { owner }] of this.#entries) if (this.#isDeleted(owner)) clientIds.push(clientId);
    return clientIds;
  }

  /** Drops entries without a session record, left by a deletion or a failed partition load. */
  removeOrphans(): void {
    for (const [clientId, { sessionOffset }] of this.#entries) if (sessionOffset < 0) this.#delete(clientId);
  }

  deadlinesOf(clientId: string): Deadlines {
    const entry = this.#entries.get(clientId);
    if (entry === undefined) return NO_DEADLINES;
    // A session that was connected at a crash counts from the start.
    const offlineSinceMs = entry.disconnectedAtMs < 0 ? this.#startedAtMs : entry.disconnectedAtMs;
    return deadlinesOf(
      entry,
      correctedMs(this.#clock, offlineSinceMs),
      this.#isDeleted(entry.owner),
      messageTimeMs(this.#clock, offlineSinceMs),
    );
  }

  summaryOf(clientId: string): SessionSummary | undefined {
    const entry = this.#entries.get(clientId);
    if (entry === undefined || entry.sessionOffset < 0) return undefined;
    const { expirySeconds, inFlightCount } = entry;
    const { expiresAtMs } = this.deadlinesOf(clientId);
    return { expirySeconds, subscriptionCount: subscriptionCountOf(entry), inFlightCount, expiresAtMs };
  }

  /** Marks the will as published, even if the stored record still contains it. */
  clearWill(clientId: string): void {
    const entry = this.#entries.get(clientId);
    if (entry !== undefined) entry.willDelaySeconds = -1;
  }

  /** Applies the deadlines of an offline session whose record could not be stored. */
  noteDisconnected(
    clientId: string,
    { disconnectedAtMs, expirySeconds, will, isPrepared = false, hasConnected }: StoredSession,
  ): void {
    const entry = this.#entries.get(clientId);
    if (entry === undefined) return;
    entry.disconnectedAtMs = disconnectedAtMs;
    entry.expirySeconds = expirySeconds;
    entry.willDelaySeconds = will?.delaySeconds ?? -1;
    entry.isPrepared = isPrepared && !hasConnected;
  }

  applyCursors(clientId: string, value: Buffer | null, offset: number): void {
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return;
    entry.cursorsOffset = value === null ? -1 : offset;
    this.#cache.apply(entry, 'baseHead', value?.subarray(0, SNAPSHOT_HEAD_BYTES) ?? null);
  }

  applyReceived(clientId: string, value: Buffer | null, offset: number): void {
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return;
    entry.receivedOffset = value === null ? -1 : offset;
    this.#cache.apply(entry, 'received', value);
  }

  applySession(clientId: string, value: Buffer | null, offset: number): void {
    if (value === null) {
      this.#delete(clientId);
      this.#updateIndexing();
      return;
    }
    const { expirySeconds, disconnectedAtMs, willDelaySeconds, owner, isPrepared, inlineSubscriptionCount } =
      summarizeSession(value);
    const entry = this.#getOrCreateEntry(clientId);
    const changesCounts =
      entry.sessionOffset < 0 ||
      entry.inlineSubscriptionCount !== inlineSubscriptionCount ||
      entry.owner?.name !== owner?.name ||
      entry.owner?.loginRules !== owner?.loginRules;
    if (changesCounts) this.#count(clientId, entry, -1);
    entry.sessionOffset = offset;
    entry.isPrepared = isPrepared;
    entry.expirySeconds = expirySeconds;
    entry.disconnectedAtMs = disconnectedAtMs;
    entry.inlineSubscriptionCount = inlineSubscriptionCount;
    entry.willDelaySeconds = willDelaySeconds;
    entry.owner = owner && extendPrincipal(owner, { clientId });
    if (changesCounts) this.#count(clientId, entry, 1);
    this.#cache.apply(entry, 'session', value);
  }

  /** Returns the ID of the checkpoint to which the record refers, if any. */
  applyDelivery(clientId: string, value: Buffer | null, offset: number): string | undefined {
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return undefined;
    entry.deliveryOffset = value === null ? -1 : offset;
    entry.inFlightCount = 0;
    this.#cache.apply(entry, 'delivery', value);
    if (value === null) return undefined;
    const { inFlightCount, checkpointId } = summarizeDelivery(value);
    entry.inFlightCount = inFlightCount;
    return checkpointId;
  }

  applySubscriptions(key: Buffer, value: Buffer | null, offset: number): void {
    const { number, clientId } = decodeSubscriptionsKey(key);
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return;
    const count = value === null ? 0 : countSubscriptions(value);
    this.#count(clientId, entry, -1);
    const { chunks } = entry;
    let at = 0;
    while (at < chunks.length && chunks[at] !== number) at += CHUNK_FIELDS;
    // Unlike `splice`, this leaves no spare capacity.
    entry.chunks = chunks.toSpliced(at, CHUNK_FIELDS, ...(value === null ? [] : [number, offset, count]));
    this.#count(clientId, entry, 1);
    if (number === 0) this.#cache.apply(entry, 'subscriptions', value);
  }

  #count(clientId: string, entry: IndexEntry, sign: 1 | -1): void {
    if (entry.sessionOffset < 0) return;
    const owner = entry.owner?.name;
    const subscriptionCount = subscriptionCountOf(entry);
    this.sessions.take(owner, sign);
    this.subscriptions.take(owner, sign * subscriptionCount);
    this.bytes.take(owner, sign * (sessionBytes(clientId, subscriptionCount) + loginRuleBytes(entry.owner)));
    if (sign > 0) this.#updateIndexing();
  }

  #updateIndexing(): void {
    if (this.#topicIndex !== undefined && this.subscriptions.total > 0) {
      this.#stopIndexing ??= this.#topicIndex.keepCurrent();
      return;
    }
    this.#stopIndexing?.();
    this.#stopIndexing = undefined;
  }

  #delete(clientId: string): void {
    const entry = this.#entries.get(clientId);
    if (entry === undefined) return;
    this.#count(clientId, entry, -1);
    this.#cache.delete(entry);
    this.#entries.delete(clientId);
  }

  /** A tombstone creates no entry. */
  #entryFor(clientId: string, value: Buffer | null): IndexEntry | undefined {
    return value === null ? this.#entries.get(clientId) : this.#getOrCreateEntry(clientId);
  }

  /** Creates the entry on demand: after compaction, a session's other records may precede its session record. */
  #getOrCreateEntry(clientId: string): IndexEntry {
    const existing = this.#entries.get(clientId);
    if (existing !== undefined) return existing;
    const entry: IndexEntry = {
      sessionOffset: -1,
      cursorsOffset: -1,
      deliveryOffset: -1,
      receivedOffset: -1,
      expirySeconds: 0,
      disconnectedAtMs: -1,
      willDelaySeconds: -1,
      owner: undefined,
      isPrepared: false,
      inlineSubscriptionCount: 0,
      chunks: [],
      inFlightCount: 0,
      cached: undefined,
    };
    this.#entries.set(clientId, entry);
    return entry;
  }
}

function subscriptionCountOf({ inlineSubscriptionCount, chunks }: IndexEntry): number {
  let count = inlineSubscriptionCount;
  for (let at = 2; at < chunks.length; at += CHUNK_FIELDS) count += chunks[at]!;
  return count;
}

export interface ChunkLocation {
  readonly number: number;
  readonly offset: number;
}

export function unpackChunks(chunks: readonly number[]): ChunkLocation[] {
  const locations: ChunkLocation[] = [];
  for (let at = 0; at < chunks.length; at += CHUNK_FIELDS) {
    locations.push({ number: chunks[at]!, offset: chunks[at + 1]! });
  }
  return locations;
}
