// Reads and writes persistent sessions in the state table, and keeps the session index up to date.

import { isDeleted } from '../../access/principals.ts';
import type { AppendRejected, Hub, Logger, StateRecord, StateTable } from '../../port/index.ts';
import { type CursorBase, CursorBases } from '../state-records/cursor-base.ts';
import type { StoredDelivery } from '../state-records/delivery-record.ts';
import {
  decodeDelivery,
  encodeDelivery,
  SNAPSHOT_HEAD_BYTES,
  snapshotIdOf,
} from '../state-records/delivery-record.ts';
import type { DeviceStateRecords } from '../state-records/device-state.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import { decodePositions, encodePositions, mergePositions } from '../state-records/log-positions.ts';
import type { PositionSnapshot } from '../state-records/position-snapshot.ts';
import type { PresenceRecords } from '../state-records/presence-record.ts';
import { RecordUnreadable } from '../state-records/record-bytes.ts';
import type {
  RecordKind,
  StoredReceived,
  StoredSession,
  StoredWill,
} from '../state-records/session-records.ts';
import {
  decodeReceived,
  decodeSession,
  encodeReceived,
  encodeSession,
  hasPublishScan,
  idOfKey,
  RECORD_KIND,
  recordKey,
  SESSIONS_TOPIC,
} from '../state-records/session-records.ts';
import type { GroupChanges, GroupRecords, GroupValues } from '../state-records/share-record.ts';
import { decodeStampCeiling } from '../state-records/stamp-record.ts';
import type { StoredSubscription } from '../state-records/subscription-record.ts';
import {
  decodeSubscriptions,
  decodeSubscriptionsKey,
  encodeSubscriptions,
  subscriptionsKey,
} from '../state-records/subscription-record.ts';
import type { WillRecords } from '../state-records/will-record.ts';
import { type CachedKind, RecordCache } from './record-cache.ts';
import { SessionIndex, unpackChunks } from './session-index.ts';
import { SharedCheckpoints } from './shared-checkpoints.ts';
import { SubscriptionChunks } from './subscription-chunks.ts';

/** Changes to a client's records. `null` deletes a record; an absent field leaves it unchanged. */
export interface SessionChanges {
  readonly session?: StoredSession | null;
  /** Changed subscriptions by chunk number; see subscription-chunks.ts. An empty list deletes the chunk. */
  readonly subscriptions?: ReadonlyMap<number, readonly StoredSubscription[]>;
  /** The full cursor snapshot, which the delivery record overrides. */
  readonly base?: PositionSnapshot | null;
  /** The checkpoint to which `delivery` refers. It is written only if the state partition lacks it. */
  readonly sharedSnapshot?: PositionSnapshot;
  readonly delivery?: StoredDelivery | null;
  readonly received?: StoredReceived | null;
}

export interface StoredRecords {
  readonly session: StoredSession;
  readonly subscriptions: readonly StoredSubscription[];
  /** Chunk number by filter. */
  readonly chunkByFilter: ReadonlyMap<string, number>;
  readonly delivery: StoredDelivery;
  readonly baseId: string | undefined;
  /** The cursors that `delivery` does not list: its checkpoint, or else the base. */
  readonly snapshot: CursorBase | undefined;
  readonly received: StoredReceived;
}

export interface SessionContents {
  readonly subscriptions: readonly StoredSubscription[];
  /** Partitions created since the last connection have no cursor. */
  readonly cursors: readonly LogPosition[];
  readonly lostToRetention: number;
  /** A node of release 0.2.0 reports neither of these. */
  readonly inflight?: number;
  readonly will?: StoredWill | undefined;
  readonly inFlight?: StoredDelivery['inFlight'];
  readonly replayEnds?: StoredDelivery['replayEnds'];
  readonly passedStamp?: number | undefined;
}

const NO_DELIVERY: StoredDelivery = { cursors: undefined, lastPacketId: 0, inFlight: [] };
const NO_RECEIVED: StoredReceived = { completeUpTo: [], publishes: [] };

export const EMPTY_RECORDS: Omit<StoredRecords, 'session'> = {
  subscriptions: [],
  chunkByFilter: new Map(),
  baseId: undefined,
  snapshot: undefined,
  delivery: NO_DELIVERY,
  received: NO_RECEIVED,
};

export type SessionTable = Pick<StateTable, 'partitionOf' | 'stateOf' | 'read' | 'write' | 'writeDeferred'>;

export class SessionStore {
  readonly index: SessionIndex;
  readonly #log: Logger;
  readonly #cache: RecordCache;
  readonly #bases: CursorBases;
  /** By state partition. */
  readonly #sharedCheckpoints: SharedCheckpoints[] = [];
  /** QoS 2 recovery checkpoints by topic ID; see qos2-recovery.ts. */
  readonly #checkpoints = new Map<string, readonly LogPosition[]>();
  /** Shared group records by filter, kept until they are taken. */
  #groups: Map<string, GroupValues> | undefined = new Map();
  /** Will records by ID, kept until they are taken. */
  #loadedWills: Map<string, Buffer> | undefined = new Map();
  /** Presence records by client ID, kept until they are taken. */
  #loadedPresence: Map<string, Buffer> | undefined = new Map();
  /** The client IDs that a single node finds connected in a cluster's backup. */
  readonly clusterHolders = new Set<string>();
  /** The client IDs whose stored QoS 2 state names a scan that a cluster member left unfinished. */
  readonly unscanned = new Set<string>();
  /** Device states by client ID in the order of their last write, kept until they are taken. */
  #loadedDevices: Map<string, Buffer> | undefined = new Map();
  #table: SessionTable | undefined;
  #hasBacklogIndex = false;
  /** See stamp-record.ts. */
  stampCeiling = 0;

  readonly wills: WillRecords = {
    take: () => {
      const wills = this.#loadedWills ?? [];
      this.#loadedWills = undefined;
      return wills;
    },
    write: (clientId, recordId, value) =>
      this.#openTable.write(this.#openTable.partitionOf(clientId), [
        { key: recordKey(RECORD_KIND.WILL, recordId), value },
      ]),
  };

  readonly presence: PresenceRecords = {
    take: () => {
      const records = this.#loadedPresence ?? [];
      this.#loadedPresence = undefined;
      return records;
    },
    write: (clientId, value) =>
      this.#openTable.write(this.#openTable.partitionOf(clientId), [
        { key: recordKey(RECORD_KIND.PRESENCE, clientId), value },
      ]),
  };

  readonly devices: DeviceStateRecords = {
    take: () => {
      const records = this.#loadedDevices ?? [];
      this.#loadedDevices = undefined;
      return records;
    },
    write: async (values) => {
      const table = this.#openTable;
      const batches = new Map<number, StateRecord[]>();
      for (const [clientId, value] of values) {
        const partition = table.partitionOf(clientId);
        if (!batches.has(partition)) batches.set(partition, []);
        batches.get(partition)!.push({ key: recordKey(RECORD_KIND.DEVICE, clientId), value });
      }
      const writes = [...batches].map((batch) => table.writeDeferred?.(...batch) ?? table.write(...batch));
      return (await Promise.all(writes)).find(Boolean);
    },
  };

  readonly groups: GroupRecords = {
    take: () => {
      const groups = this.#groups ?? [];
      this.#groups = undefined;
      return groups;
    },
    write: (filter, changes) => this.#writeGroup(filter, changes),
  };

  private constructor({ log, clock, users }: Hub, cacheBytes: number) {
    this.#cache = new RecordCache(cacheBytes);
    this.#bases = new CursorBases(cacheBytes);
    this.#log = log;
    this.index = new SessionIndex(clock, (owner) => isDeleted(users, owner));
  }

  /** Resolves when the state table has been replayed. */
  static async open(hub: Hub, cacheBytes = 0): Promise<SessionStore> {
    const store = new SessionStore(hub, cacheBytes);
    store.#table = await hub.stateTable({
      topic: SESSIONS_TOPIC,
      apply: (partition, key, value, offset) => store.apply(partition, key, value, offset),
    });
    store.index.removeOrphans();
    hub.memory.pressure.caches.add(() => store.clearCaches());
    if (store.#hasBacklogIndex) await store.#deleteBacklogIndex();
    return store;
  }

  /** Creates a store on a table that the caller has opened. The caller passes the table's records to {@link apply}. */
  static onTable(hub: Hub, table: SessionTable, cacheBytes: number): SessionStore {
    const store = new SessionStore(hub, cacheBytes);
    store.#table = table;
    return store;
  }

  /** Releases up to 0.5.0 stored this record. The next start retries a failure. */
  async #deleteBacklogIndex(): Promise<void> {
    const key = recordKey(RECORD_KIND.BACKLOG_INDEX, '');
    await this.#openTable.write(this.#openTable.partitionOf(''), [{ key, value: null }]);
  }

  clearCaches(): void {
    this.#cache.clear();
    this.#bases.clear();
  }

  /** Whether the client's state partition is available. */
  isServing(clientId: string): boolean {
    return this.#openTable.stateOf(this.#openTable.partitionOf(clientId)) === 'serving';
  }

  /** Writes the changes as one atomic batch. Resolves once it is on disk, or with the failure. Never rejects. */
  async write(clientId: string, changes: SessionChanges): Promise<undefined | AppendRejected> {
    return this.writeEncoded(this.#openTable.partitionOf(clientId), encodeChanges(clientId, changes));
  }

  /** Like {@link write}, for records that include the result of {@link encodeChanges}. */
  writeEncoded(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    return this.#sharedCheckpointsOf(partition).write(records, (batch) =>
      this.#openTable.write(partition, batch),
    );
  }

  #sharedCheckpointsOf(partition: number): SharedCheckpoints {
    this.#sharedCheckpoints[partition] ??= new SharedCheckpoints();
    return this.#sharedCheckpoints[partition];
  }

  remove(clientId: string): Promise<undefined | AppendRejected> {
    return this.write(clientId, { session: null, ...this.removals(clientId) });
  }

  removeHolder(clientId: string): Promise<undefined | AppendRejected> {
    const record = { key: recordKey(RECORD_KIND.HOLDER, clientId), value: null };
    return this.#openTable.write(this.#openTable.partitionOf(clientId), [record]);
  }

  /** Returns the changes that delete all of a client's records except the session record. */
  removals(clientId: string): SessionChanges {
    const { chunks = [], cursorsOffset = -1 } = this.index.get(clientId) ?? {};
    const subscriptions = new Map(unpackChunks(chunks).map(({ number: chunkNumber }) => [chunkNumber, []]));
    return { subscriptions, delivery: null, received: null, ...(cursorsOffset < 0 ? {} : { base: null }) };
  }

  /** Returns undefined if there is no session. Rejects if a record cannot be read or decoded. */
  async read(clientId: string): Promise<StoredRecords | undefined> {
    const entry = this.index.get(clientId);
    if (entry === undefined) return undefined;
    const partition = this.#openTable.partitionOf(clientId);
    const { cursorsOffset, deliveryOffset } = entry;
    const [sessionValue, baseHead, deliveryValue, receivedValue, chunks] = await Promise.all([
      this.#readCached(partition, entry.sessionOffset, clientId, 'session'),
      this.#readCached(partition, cursorsOffset, clientId, 'baseHead'),
      this.#readCached(partition, deliveryOffset, clientId, 'delivery'),
      this.#readCached(partition, entry.receivedOffset, clientId, 'received'),
      this.#readChunks(partition, clientId, entry.chunks),
    ]);
    if (sessionValue === undefined) return undefined;
    const { session, subscriptions } = decodeSession(sessionValue);
    const delivery = deliveryValue === undefined ? NO_DELIVERY : decodeDelivery(deliveryValue);
    const baseId = baseHead && snapshotIdOf(baseHead);
    const snapshot =
      (delivery.checkpoint && (await this.#readCheckpoint(partition, delivery.checkpoint.id))) ??
      (baseId === undefined ? undefined : await this.#readSnapshot(partition, cursorsOffset, baseId));
    if (delivery.checkpoint !== undefined && snapshot === undefined) {
      // A write during this read may have released the checkpoint.
      if (this.index.get(clientId)?.deliveryOffset !== deliveryOffset) return this.read(clientId);
      // The partitions that the session does not list are read from their beginning, which loses nothing.
      this.#log.error('mqtt-session-checkpoint-lost', { clientId, checkpoint: delivery.checkpoint.id });
    }
    const chunked: StoredSubscription[] = [];
    const chunkByFilter = new Map<string, number>();
    for (const [chunkNumber, chunk] of chunks) {
      for (const subscription of chunk) {
        chunked.push(subscription);
        chunkByFilter.set(subscription.filter, chunkNumber);
      }
    }
    return {
      session,
      subscriptions: subscriptions ?? chunked,
      chunkByFilter,
      delivery,
      baseId,
      snapshot,
      received: receivedValue === undefined ? NO_RECEIVED : decodeReceived(receivedValue),
    };
  }

  /** A damaged checkpoint counts as missing, so that it does not lock out all of its sessions. */
  #readCheckpoint(partition: number, id: string): Promise<CursorBase | undefined> {
    return this.#readSnapshot(partition, this.#sharedCheckpointsOf(partition).offsetOf(id), id).catch(
      (error: unknown) => {
        if (!(error instanceof RecordUnreadable) && (error as { code?: string }).code !== 'corrupt')
          throw error;
        this.#log.error('mqtt-session-unreadable', { checkpoint: id, error });
        // The next session that refers to it must store it again.
        this.#sharedCheckpointsOf(partition).applyCheckpoint(id, null, -1);
        return undefined;
      },
    );
  }

  async #readSnapshot(partition: number, offset: number, id: string): Promise<CursorBase | undefined> {
    const cached = this.#bases.find(id);
    if (cached !== undefined) return cached;
    const value = await this.#readValue(partition, offset);
    return value && this.#bases.decode(value);
  }

  /** Like {@link read}, for the subscriptions and their positions. */
  async peek(clientId: string): Promise<SessionContents | undefined> {
    const stored = await this.read(clientId);
    if (stored === undefined) return undefined;
    const cursors = allCursors(stored);
    const { lostToRetention = 0, inFlight, replayEnds } = stored.delivery;
    const { will } = stored.session;
    return {
      subscriptions: stored.subscriptions,
      cursors,
      lostToRetention,
      inflight: inFlight.length,
      inFlight,
      replayEnds,
      passedStamp: stored.delivery.checkpoint?.passedStamp,
      will,
    };
  }

  /** Like {@link read}, for the session record alone. */
  async readSession(clientId: string): Promise<StoredSession | undefined> {
    const offset = this.index.get(clientId)?.sessionOffset ?? -1;
    const value = await this.#readCached(this.#openTable.partitionOf(clientId), offset, clientId, 'session');
    return value && decodeSession(value).session;
  }

  /** Like {@link readForUpdate}, for the session record alone. */
  async readSessionForUpdate(clientId: string): Promise<StoredSession | undefined> {
    if (this.index.get(clientId)?.inlineSubscriptionCount === 0) return this.readSession(clientId);
    return (await this.readForUpdate(clientId))?.session;
  }

  /** Like {@link read}, but first upgrades version 1 records. Call it before modifying a session. */
  async readForUpdate(clientId: string): Promise<StoredRecords | undefined> {
    const records = await this.read(clientId);
    if (records === undefined || records.chunkByFilter.size === records.subscriptions.length) return records;
    const { session, subscriptions } = records;
    const chunks = new SubscriptionChunks(new Map());
    for (const { filter } of subscriptions) chunks.set(filter);
    const byFilter = new Map(subscriptions.map((subscription) => [subscription.filter, subscription]));
    const changedChunks = [...chunks.takeChanged()].map(
      ([chunkNumber, filters]) =>
        [chunkNumber, filters.flatMap((filter) => byFilter.get(filter) ?? [])] as const,
    );
    const failure = await this.write(clientId, { session, subscriptions: new Map(changedChunks) });
    if (failure === undefined) return this.read(clientId);
    const code = failure.refused === 'not-leader' ? 'closed' : failure.refused;
    throw Object.assign(new Error(`Cannot upgrade session "${clientId}": ${failure.message}`), { code });
  }

  #readChunks(
    partition: number,
    clientId: string,
    chunks: readonly number[],
  ): Promise<(readonly [number, readonly StoredSubscription[]])[]> {
    return Promise.all(
      unpackChunks(chunks).map(async ({ number: chunkNumber, offset }) => {
        const value = await (chunkNumber === 0
          ? this.#readCached(partition, offset, clientId, 'subscriptions')
          : this.#readValue(partition, offset));
        return [chunkNumber, value === undefined ? [] : decodeSubscriptions(value)] as const;
      }),
    );
  }

  checkpointsOf(topicId: string): readonly LogPosition[] {
    return this.#checkpoints.get(topicId) ?? [];
  }

  checkpoints(): Iterable<readonly [string, readonly LogPosition[]]> {
    return this.#checkpoints;
  }

  /** Replaces a topic's checkpoints. An empty list deletes them. */
  writeCheckpoints(topicId: string, positions: readonly LogPosition[]): Promise<undefined | AppendRejected> {
    const value = positions.length === 0 ? null : encodePositions(positions);
    const record = { key: recordKey(RECORD_KIND.QOS2_CHECKPOINT, topicId), value };
    return this.#openTable.write(this.#openTable.partitionOf(topicId), [record]);
  }

  #writeGroup(filter: string, { group, cursors }: GroupChanges): Promise<undefined | AppendRejected> {
    const records: StateRecord[] = [];
    if (cursors !== undefined) {
      records.push({ key: recordKey(RECORD_KIND.SHARED_CURSORS, filter), value: cursors });
    }
    records.push({ key: recordKey(RECORD_KIND.SHARED, filter), value: group });
    return this.#openTable.write(this.#openTable.partitionOf(filter), records);
  }

  #applyGroup(filter: string, changed: Partial<GroupValues>): void {
    const { group, cursors } = {
      group: undefined,
      cursors: undefined,
      ...this.#groups?.get(filter),
      ...changed,
    };
    if (group === undefined && cursors === undefined) this.#groups?.delete(filter);
    else this.#groups?.set(filter, { group, cursors });
  }

  /** `open` sets the table before it returns the store. */
  get #openTable(): SessionTable {
    return this.#table as SessionTable;
  }

  #readCached(
    partition: number,
    offset: number,
    clientId: string,
    kind: CachedKind,
  ): Buffer | undefined | Promise<Buffer | undefined> {
    if (offset < 0) return undefined;
    const isServing = this.#openTable.stateOf(partition) === 'serving';
    return (isServing ? this.#cache.get(clientId, kind) : undefined) ?? this.#readValue(partition, offset);
  }

  async #readValue(partition: number, offset: number): Promise<Buffer | undefined> {
    if (offset < 0) return undefined;
    const record = await this.#openTable.read(partition, offset);
    return record?.value ?? undefined;
  }

  apply(partition: number, key: Buffer, value: Buffer | null, offset: number): void {
    const id = idOfKey(key);
    switch (key[0]) {
      case RECORD_KIND.SESSION:
        this.index.applySession(id, value, offset);
        this.#cache.apply(id, 'session', value);
        return;
      case RECORD_KIND.SUBSCRIPTIONS: {
        this.index.applySubscriptions(key, value, offset);
        const { number: chunkNumber, clientId } = decodeSubscriptionsKey(key);
        if (chunkNumber === 0) this.#cache.apply(clientId, 'subscriptions', value);
        return;
      }
      case RECORD_KIND.CHECKPOINT:
        this.#sharedCheckpointsOf(partition).applyCheckpoint(id, value, offset);
        return;
      case RECORD_KIND.BACKLOG_INDEX:
        this.#hasBacklogIndex = value !== null;
        return;
      case RECORD_KIND.STAMP_CEILING:
        if (value !== null) this.stampCeiling = decodeStampCeiling(value);
        return;
      case RECORD_KIND.CURSORS:
        this.index.applyCursors(id, value, offset);
        this.#cache.apply(id, 'baseHead', value?.subarray(0, SNAPSHOT_HEAD_BYTES) ?? null);
        return;
      case RECORD_KIND.DELIVERY:
        this.#cache.apply(id, 'delivery', value);
        this.#sharedCheckpointsOf(partition).applyReference(id, this.index.applyDelivery(id, value, offset));
        return;
      case RECORD_KIND.RECEIVED:
        this.index.applyReceived(id, value, offset);
        this.#cache.apply(id, 'received', value);
        if (value !== null && hasPublishScan(value)) this.unscanned.add(id);
        else this.unscanned.delete(id);
        return;
      case RECORD_KIND.HOLDER:
        if (value === null) this.clusterHolders.delete(id);
        else this.clusterHolders.add(id);
        return;
      case RECORD_KIND.WILL:
        if (value === null) this.#loadedWills?.delete(id);
        else this.#loadedWills?.set(id, value);
        return;
      case RECORD_KIND.PRESENCE:
        if (value === null) this.#loadedPresence?.delete(id);
        else this.#loadedPresence?.set(id, value);
        return;
      case RECORD_KIND.DEVICE:
        this.#loadedDevices?.delete(id);
        if (value !== null) this.#loadedDevices?.set(id, value);
        return;
      case RECORD_KIND.SHARED:
        this.#applyGroup(id, { group: value ?? undefined });
        return;
      case RECORD_KIND.SHARED_CURSORS:
        this.#applyGroup(id, { cursors: value ?? undefined });
        return;
      case RECORD_KIND.QOS2_CHECKPOINT:
        if (value === null) this.#checkpoints.delete(id);
        else this.#checkpoints.set(id, decodePositions(value));
        return;
      default:
        this.#log.debug('mqtt-session-record-unknown', { kind: key[0] });
    }
  }
}

/** The cursors that differ from the session's snapshot. A later one replaces an earlier one. */
export function ownCursors({ checkpoint, cursors = [] }: StoredDelivery): readonly LogPosition[] {
  return checkpoint === undefined ? cursors : [...checkpoint.exceptions, ...cursors];
}

export function allCursors({ snapshot, delivery }: StoredRecords): LogPosition[] {
  return delivery.cursors ? mergePositions(snapshot?.positions() ?? [], ownCursors(delivery)) : [];
}

export function encodeChanges(clientId: string, changes: SessionChanges): StateRecord[] {
  const records: StateRecord[] = [];
  const add = <Value>(
    kind: RecordKind,
    value: Value | null | undefined,
    encode: (value: Value) => Buffer,
  ): void => {
    if (value === undefined) return;
    records.push({ key: recordKey(kind, clientId), value: value === null ? null : encode(value) });
  };
  add(RECORD_KIND.SESSION, changes.session, encodeSession);
  for (const [chunkNumber, subscriptions] of changes.subscriptions ?? []) {
    const value = subscriptions.length === 0 ? null : encodeSubscriptions(subscriptions);
    records.push({ key: subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, chunkNumber, clientId), value });
  }
  add(RECORD_KIND.CURSORS, changes.base, (base) => base.encoded);
  const { sharedSnapshot } = changes;
  if (sharedSnapshot !== undefined)
    records.push({
      key: recordKey(RECORD_KIND.CHECKPOINT, sharedSnapshot.id),
      value: sharedSnapshot.encoded,
    });
  add(RECORD_KIND.DELIVERY, changes.delivery, encodeDelivery);
  add(RECORD_KIND.RECEIVED, changes.received, encodeReceived);
  return records;
}
