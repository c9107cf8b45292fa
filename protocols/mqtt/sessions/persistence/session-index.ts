// In-memory index of persistent sessions: record offsets, deadlines and counts. The records are read on demand.

import { NO_ITEMS, sharedIfEmpty } from '../../../../storage/base/empty.ts';
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { correctedMs, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import type { Clock, Principal, TopicIndex } from '../../../port/index.ts';
import { loginRuleBytes } from '../../wire/limits/login-rule-limits.ts';
import { stringBytes } from '../../wire/limits/strings.ts';
import { SNAPSHOT_HEAD_BYTES, summarizeDelivery } from '../state-records/delivery-record.ts';
import { type StoredSession, summarizeSession } from '../state-records/session-records.ts';
import { countSubscriptions, decodeSubscriptionsKey } from '../state-records/subscription-record.ts';
import { type CacheSlot, RecordCache } from './record-cache.ts';
import { type Deadlines, deadlinesOf, NO_DEADLINES, type SessionTimes } from './session-rules.ts';

/** A record with some of a session's subscriptions, or with its held commands. */
interface ChunkLocation {
  readonly number: number;
  readonly offset: number;
  readonly subscriptionCount: number;
}

/** The `…Offset` fields are offsets in the session's state partition; −1 if there is no such record. */
class Entry implements SessionTimes, CacheSlot {
  sessionOffset = -1;
  cursorsOffset = -1;
  deliveryOffset = -1;
  receivedOffset = -1;
  disconnectedAtMs = -1;
  willDelaySeconds = -1;
  owner: Principal | undefined;
  /** Unlike that of the session record, it is false once the device has connected. */
  isPrepared = false;
  /** Subscriptions embedded in a version 1 session record. */
  inlineSubscriptionCount = 0;
  inFlightCount = 0;
  /** From {@link SessionIndex.noteAttached} until the next session record, the delivery record is not cached. */
  isAttached = false;
  cached = '';
  older: CacheSlot | undefined;
  newer: CacheSlot | undefined;
  /** Signed, because V8 would allocate the usual 0xFFFFFFFF separately. */
  #expirySeconds = 0;
  /** Chunk 0, which is the only chunk of most sessions. */
  #firstChunkOffset = -1;
  #firstChunkCount = 0;
  #otherChunks: readonly ChunkLocation[] = NO_ITEMS;

  get expirySeconds(): number {
    return this.#expirySeconds >>> 0;
  }

  set expirySeconds(seconds: number) {
    this.#expirySeconds = seconds | 0;
  }

  get chunks(): readonly ChunkLocation[] {
    if (this.#firstChunkOffset < 0) return this.#otherChunks;
    const first = { number: 0, offset: this.#firstChunkOffset, subscriptionCount: this.#firstChunkCount };
    return [first, ...this.#otherChunks];
  }

  get subscriptionCount(): number {
    let count = this.inlineSubscriptionCount + this.#firstChunkCount;
    for (const { subscriptionCount } of this.#otherChunks) count += subscriptionCount;
    return count;
  }

  /** An offset of −1 removes the chunk. */
  setChunk(chunk: ChunkLocation): void {
    if (chunk.number === 0) {
      this.#firstChunkOffset = chunk.offset;
      this.#firstChunkCount = chunk.subscriptionCount;
      return;
    }
    const chunks = this.#otherChunks;
    const at = chunks.findIndex(({ number }) => number === chunk.number);
    // Unlike `splice`, this leaves no spare capacity.
    const changed = chunks.toSpliced(at < 0 ? chunks.length : at, 1, ...(chunk.offset < 0 ? [] : [chunk]));
    this.#otherChunks = sharedIfEmpty(changed);
  }
}

export type IndexEntry = Readonly<Omit<Entry, 'setChunk'>>;

export interface SessionSummary {
  readonly expirySeconds: number;
  readonly subscriptionCount: number;
  readonly inFlightCount: number;
  /** Applies while the session is offline; Infinity if it never expires. */
  readonly expiresAtMs: number;
}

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
  readonly #entries = new Map<string, Entry>();
  #topicIndex: TopicIndex | undefined;
  #lastListener = '';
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

  /** The client has connected to this node. Nothing reads its session and delivery records before it replaces them. */
  noteAttached(clientId: string): void {
    const entry = this.#entries.get(clientId);
    if (entry === undefined) return;
    entry.isAttached = true;
    this.#cache.apply(entry, 'session', null);
    this.#cache.apply(entry, 'delivery', null);
  }

  clientIds(): IterableIterator<string> {
    return this.#entries.keys();
  }

  get(clientId: string): IndexEntry | undefined {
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
    const { expirySeconds, subscriptionCount, inFlightCount } = entry;
    const { expiresAtMs } = this.deadlinesOf(clientId);
    return { expirySeconds, subscriptionCount, inFlightCount, expiresAtMs };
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
    entry.cursorsOffset = offsetOf(value, offset);
    this.#cache.apply(entry, 'baseHead', value?.subarray(0, SNAPSHOT_HEAD_BYTES) ?? null);
  }

  applyReceived(clientId: string, value: Buffer | null, offset: number): void {
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return;
    entry.receivedOffset = offsetOf(value, offset);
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
    entry.sessionOffset = offsetOf(value, offset);
    entry.isAttached = false;
    entry.isPrepared = isPrepared;
    entry.expirySeconds = expirySeconds;
    entry.disconnectedAtMs = disconnectedAtMs;
    entry.inlineSubscriptionCount = inlineSubscriptionCount;
    entry.willDelaySeconds = willDelaySeconds;
    entry.owner = owner && this.#compact(owner, entry.owner?.clientId ?? clientId);
    if (changesCounts) this.#count(clientId, entry, 1);
    this.#cache.apply(entry, 'session', value);
  }

  /** Adds the client ID. Each decoded record has its own copies of the strings, so equal ones are shared. */
  #compact({ name, listener, remoteAddress, ...others }: Principal, clientId: string): Principal {
    if (listener !== this.#lastListener) this.#lastListener = listener;
    return {
      name: name === clientId ? clientId : name,
      listener: this.#lastListener,
      remoteAddress,
      clientId,
      ...others,
    };
  }

  /** Returns the ID of the checkpoint to which the record refers, if any. */
  applyDelivery(clientId: string, value: Buffer | null, offset: number): string | undefined {
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return undefined;
    entry.deliveryOffset = offsetOf(value, offset);
    entry.inFlightCount = 0;
    this.#cache.apply(entry, 'delivery', entry.isAttached ? null : value);
    if (value === null) return undefined;
    const { inFlightCount, checkpointId } = summarizeDelivery(value);
    entry.inFlightCount = inFlightCount;
    return checkpointId;
  }

  applySubscriptions(key: Buffer, value: Buffer | null, offset: number): void {
    const { number, clientId } = decodeSubscriptionsKey(key);
    const entry = this.#entryFor(clientId, value);
    if (entry === undefined) return;
    const subscriptionCount = value === null ? 0 : countSubscriptions(value);
    this.#count(clientId, entry, -1);
    entry.setChunk({ number, offset: offsetOf(value, offset), subscriptionCount });
    this.#count(clientId, entry, 1);
    if (number === 0) this.#cache.apply(entry, 'subscriptions', value);
  }

  #count(clientId: string, entry: Entry, sign: 1 | -1): void {
    if (entry.sessionOffset < 0) return;
    const owner = entry.owner?.name;
    const { subscriptionCount } = entry;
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
  #entryFor(clientId: string, value: Buffer | null): Entry | undefined {
    return value === null ? this.#entries.get(clientId) : this.#getOrCreateEntry(clientId);
  }

  /** Creates the entry on demand: after compaction, a session's other records may precede its session record. */
  #getOrCreateEntry(clientId: string): Entry {
    return this.#entries.getOrInsertComputed(clientId, () => new Entry());
  }
}

/** The log computes offsets as floating-point numbers, which V8 would allocate separately in every entry. */
function offsetOf(value: Buffer | null, offset: number): number {
  return value === null ? -1 : Math.trunc(offset);
}
