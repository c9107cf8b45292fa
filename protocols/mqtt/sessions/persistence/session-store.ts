// Reads and writes persistent sessions in the state table, and keeps the session index up to date.

import { isQualified } from '../../../access/customers.ts';
import { isDeleted } from '../../../access/principals.ts';
import type {
  AppendRejected,
  CustomerUse,
  Hub,
  Logger,
  StateRecord,
  StateTable,
} from '../../../port/index.ts';
import {
  type AppliedChange,
  type AppliedRecord,
  decodeApplied,
  encodeApplied,
} from '../state-records/added-record.ts';
import { type CursorBase, CursorBases } from '../state-records/cursor-base.ts';
import type { StoredDelivery } from '../state-records/delivery-record.ts';
import {
  decodeDelivery,
  encodeDelivery,
  hasHeldCommands,
  snapshotIdOf,
} from '../state-records/delivery-record.ts';
import type { DeviceStateRecords } from '../state-records/device-state.ts';
import { filterOfGroup, hasQualifiedName } from '../state-records/group-key.ts';
import { decodeHeld, encodeHeld, encodeOwed, isEmptyHeldRecord } from '../state-records/held-record.ts';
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
  hasUsedName,
  idOfKey,
  RECORD_KIND,
  recordKey,
  SESSIONS_TOPIC,
} from '../state-records/session-records.ts';
import type { GroupChanges, GroupRecords, GroupValues } from '../state-records/share-record.ts';
import { SilenceRecords } from '../state-records/silence-record.ts';
import { decodeStampCeiling } from '../state-records/stamp-record.ts';
import type { EndedSubscription, StoredSubscription } from '../state-records/subscription-record.ts';
import {
  decodeEnded,
  decodeSubscriptions,
  ENDED_CHUNK,
  encodeEnded,
  encodeSubscriptions,
  HELD_CHUNK,
  subscriptionsKey,
} from '../state-records/subscription-record.ts';
import type { WillRecords } from '../state-records/will-record.ts';
import { type CachedKind, RecordCache } from './record-cache.ts';
import { type IndexEntry, SessionIndex } from './session-index.ts';
import { SharedCheckpoints } from './shared-checkpoints.ts';
import { SubscriptionChunks } from './subscription-chunks.ts';

/** Changes to a client's records. `null` deletes a record; an absent field leaves it unchanged. */
export interface SessionChanges {
  readonly session?: StoredSession | null | undefined;
  /** Changed subscriptions by chunk number; see subscription-chunks.ts. An empty list deletes the chunk. */
  readonly subscriptions?: ReadonlyMap<number, readonly StoredSubscription[]> | undefined;
  /** An empty list deletes their record. */
  readonly ended?: readonly EndedSubscription[] | undefined;
  /** Changed chunks of the owed topics; see held-record.ts. An empty list deletes the chunk. */
  readonly owed?: ReadonlyMap<number, readonly string[]> | undefined;
  /** The full cursor snapshot, which the delivery record overrides. */
  readonly base?: PositionSnapshot | null | undefined;
  /** The checkpoint to which `delivery` refers. It is written only if the state partition lacks it. */
  readonly sharedSnapshot?: PositionSnapshot | undefined;
  readonly delivery?: StoredDelivery | null | undefined;
  readonly received?: StoredReceived | null | undefined;
  readonly applied?: AppliedRecord | null;
}

export interface StoredRecords {
  readonly session: StoredSession;
  readonly subscriptions: readonly StoredSubscription[];
  /** Set if their record exists. */
  readonly ended?: readonly EndedSubscription[] | undefined;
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
  readonly ended?: readonly EndedSubscription[] | undefined;
  /** Partitions created since the last connection have no cursor. */
  readonly cursors: readonly LogPosition[];
  readonly lostToRetention: number;
  readonly hasUnknownLoss?: boolean | undefined;
  readonly owner?: StoredSession['owner'];
  readonly inflight?: number;
  readonly will?: StoredWill | undefined;
  readonly inFlight?: StoredDelivery['inFlight'];
  readonly replayEnds?: StoredDelivery['replayEnds'];
  readonly passedStamp?: number | undefined;
  readonly interruptedStamp?: StoredSession['interruptedStamp'];
  /** Whether no end of its last connection is stored. */
  readonly isConnected?: boolean;
  readonly held?: StoredDelivery['held'];
  readonly notes?: StoredDelivery['notes'];
  /** See {@link hasUsedName}. */
  readonly hasUsedName?: boolean | undefined;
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

export type SessionTable = Pick<
  StateTable,
  'partitionOf' | 'stateOf' | 'read' | 'scan' | 'write' | 'writeDeferred'
>;

interface RecordLocation {
  /** −1 if there is no such record. */
  readonly offset: number;
  readonly kind: CachedKind | undefined;
}

/** A scan always reads its first batch whole. */
const ONE_BATCH_BYTES = 1;

export class SessionStore {
  readonly index: SessionIndex;
  /** By device name. */
  readonly applied = new Map<string, AppliedChange>();
  /** By device name; see fleet/commands/deferred-queues.ts. */
  readonly deferredStarts = new Map<string, readonly LogPosition[]>();
  readonly silences: SilenceRecords;
  readonly #arrivals: Hub['arrivals'];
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
  #loadedDevices: Map<string, string> | undefined = new Map();
  #table: SessionTable | undefined;
  /** Undefined in a cluster, whose coordinators notice an interrupted connection themselves. */
  #openedStamp: number | undefined;
  readonly #customers: CustomerUse;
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
      const records = this.#loadedDevices;
      this.#loadedDevices = undefined;
      return records === undefined ? [] : drainValues(records);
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

  private constructor({ access, log, clock, users, arrivals }: Hub, cacheBytes: number) {
    this.#customers = access.customers;
    this.#arrivals = arrivals;
    this.#cache = new RecordCache(cacheBytes);
    this.#bases = new CursorBases(cacheBytes);
    this.#log = log;
    this.silences = new SilenceRecords(() => this.#openTable, clock.now());
    this.index = new SessionIndex(clock, (owner) => isDeleted(users, owner), this.#cache);
  }

  /** Resolves when the state table has been replayed. */
  static async open(hub: Hub, cacheBytes = 0): Promise<SessionStore> {
    const store = new SessionStore(hub, cacheBytes);
    store.#table = await hub.stateTable({
      topic: SESSIONS_TOPIC,
      borrowsRecords: true,
      apply: (partition, key, value, offset) => store.apply(partition, key, value, offset),
    });
    store.index.removeOrphans();
    store.#openedStamp = hub.arrivals.next();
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

  /** Nothing reads this record. The next start retries a failure. */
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
  write(clientId: string, changes: SessionChanges): Promise<undefined | AppendRejected> {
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
    const subscriptions = new Map(chunks.map(({ number: chunkNumber }) => [chunkNumber, []]));
    return { subscriptions, delivery: null, received: null, ...(cursorsOffset < 0 ? {} : { base: null }) };
  }

  /** Returns undefined if there is no session. Rejects if a record cannot be read or decoded. */
  async read(clientId: string): Promise<StoredRecords | undefined> {
    const entry = this.index.get(clientId);
    if (entry === undefined) return undefined;
    const partition = this.#openTable.partitionOf(clientId);
    const { cursorsOffset, deliveryOffset, chunks } = entry;
    const locations: RecordLocation[] = [
      { offset: entry.sessionOffset, kind: 'session' },
      { offset: cursorsOffset, kind: 'baseHead' },
      { offset: deliveryOffset, kind: 'delivery' },
      { offset: entry.receivedOffset, kind: 'received' },
    ];
    for (const { number, offset } of chunks)
      locations.push({ offset, kind: number === 0 ? 'subscriptions' : undefined });
    const [sessionValue, baseHead, deliveryValue, receivedValue, ...chunkValues] = await this.#readValues(
      partition,
      entry,
      locations,
    );
    if (sessionValue === undefined) return undefined;
    const { session: decoded, subscriptions } = decodeSession(sessionValue);
    const session = this.#afterInterruption(decoded, entry);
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
    for (const [at, value] of chunkValues.entries()) {
      for (const subscription of value === undefined ? [] : decodeSubscriptions(value)) {
        chunked.push(subscription);
        chunkByFilter.set(subscription.filter, chunks[at]!.number);
      }
    }
    const endedValue = chunkValues[chunks.findIndex(({ number }) => number === ENDED_CHUNK)];
    const valueByChunk = new Map(chunks.map(({ number }, at) => [number, chunkValues[at]]));
    const heldValue = valueByChunk.get(HELD_CHUNK);
    const isHeldValid = deliveryValue && hasHeldCommands(deliveryValue);
    const held =
      heldValue &&
      (isHeldValid ? decodeHeld(heldValue, valueByChunk, session.disconnectedAtMs) : { held: [] });
    return {
      session,
      subscriptions: subscriptions ?? chunked,
      // A cancellation can remove the cursors and leave this record.
      ...(endedValue && { ended: delivery.cursors === undefined ? [] : decodeEnded(endedValue) }),
      chunkByFilter,
      delivery: held === undefined ? delivery : { ...delivery, ...held },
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
    const { lostToRetention = 0, inFlight, replayEnds, held, notes } = stored.delivery;
    const { will } = stored.session;
    return {
      subscriptions: stored.subscriptions,
      ...(stored.ended && { ended: stored.ended }),
      cursors,
      lostToRetention,
      hasUnknownLoss: stored.delivery.hasUnknownLoss,
      owner: this.index.get(clientId)?.owner,
      inflight: inFlight.length,
      inFlight,
      ...(held && { held }),
      ...(notes && { notes }),
      hasUsedName: hasUsedName(stored.session),
      interruptedStamp: stored.session.interruptedStamp,
      ...(stored.session.disconnectedAtMs < 0 && { isConnected: true }),
      replayEnds,
      passedStamp: stored.delivery.checkpoint?.passedStamp,
      will,
    };
  }

  /** Like {@link read}, for the session record alone. */
  async readSession(clientId: string): Promise<StoredSession | undefined> {
    const entry = this.index.get(clientId);
    if (entry === undefined) return undefined;
    const partition = this.#openTable.partitionOf(clientId);
    const [value] = await this.#readValues(partition, entry, [
      { offset: entry.sessionOffset, kind: 'session' },
    ]);
    return value && this.#afterInterruption(decodeSession(value).session, entry);
  }

  /**
   * On a single node, a session that is taken up while its record says "connected" was interrupted by a crash. If the
   * index knows of a disconnection, its final write has failed instead.
   */
  #afterInterruption(session: StoredSession, { disconnectedAtMs }: IndexEntry): StoredSession {
    if (session.disconnectedAtMs >= 0 || this.#openedStamp === undefined) return session;
    return { ...session, interruptedStamp: disconnectedAtMs < 0 ? this.#openedStamp : this.#arrivals.latest };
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
    const failure = await this.write(clientId, {
      session,
      subscriptions: SubscriptionChunks.of(subscriptions),
    });
    if (failure === undefined) return this.read(clientId);
    const code = failure.refused === 'not-leader' ? 'closed' : failure.refused;
    throw Object.assign(new Error(`Cannot upgrade session "${clientId}": ${failure.message}`), { code });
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
    return this.#openTable.write(this.#openTable.partitionOf(filterOfGroup(filter)), records);
  }

  #applyAdded(name: string, record: AppliedRecord | undefined): void {
    if (record === undefined) this.applied.delete(name);
    else this.applied.set(name, record.change);
    if (record?.deferredStart === undefined) this.deferredStarts.delete(name);
    else this.deferredStarts.set(name, record.deferredStart);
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

  /** Returns a value for each location. Adjacent records are usually in one batch, and then share a read. */
  async #readValues(
    partition: number,
    entry: Readonly<IndexEntry>,
    locations: readonly RecordLocation[],
  ): Promise<(Buffer | undefined)[]> {
    const table = this.#openTable;
    const isServing = table.stateOf(partition) === 'serving';
    const cached = locations.map(({ kind }) =>
      isServing && kind ? this.#cache.get(entry, kind) : undefined,
    );
    const missing = locations.filter(({ offset }, at) => offset >= 0 && cached[at] === undefined);
    if (missing.length === 0) return cached;
    const byOffset = new Map<number, Buffer | undefined>(missing.map(({ offset }) => [offset, undefined]));
    const keep = (_key: Buffer, value: Buffer | null, offset: number): void => {
      if (value !== null && byOffset.has(offset)) byOffset.set(offset, Buffer.from(value));
    };
    const readRun = async ({ offset: first }: RecordLocation): Promise<void> => {
      for (let offset = first, readEnd = first; byOffset.has(offset); offset++)
        if (offset >= readEnd) readEnd = await table.scan(partition, offset, ONE_BATCH_BYTES, keep);
    };
    await Promise.all(missing.filter(({ offset }) => !byOffset.has(offset - 1)).map(readRun));
    return locations.map(({ offset }, at) => cached[at] ?? byOffset.get(offset));
  }

  async #readValue(partition: number, offset: number): Promise<Buffer | undefined> {
    if (offset < 0) return undefined;
    const record = await this.#openTable.read(partition, offset);
    return record?.value ?? undefined;
  }

  /** Keeps no reference to the buffers. */
  apply(partition: number, key: Buffer, value: Buffer | null, offset: number): void {
    const id = idOfKey(key);
    switch (key[0]) {
      case RECORD_KIND.SESSION:
        if (value !== null && isQualified(id)) this.#customers.start('stored-session');
        this.index.applySession(id, value, offset);
        return;
      case RECORD_KIND.SUBSCRIPTIONS:
        this.index.applySubscriptions(key, value, offset);
        return;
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
        return;
      case RECORD_KIND.DELIVERY:
        this.#sharedCheckpointsOf(partition).applyReference(id, this.index.applyDelivery(id, value, offset));
        return;
      case RECORD_KIND.RECEIVED:
        this.index.applyReceived(id, value, offset);
        if (value !== null && hasPublishScan(value)) this.unscanned.add(id);
        else this.unscanned.delete(id);
        return;
      case RECORD_KIND.HOLDER:
        if (value === null) this.clusterHolders.delete(id);
        else this.clusterHolders.add(id);
        return;
      case RECORD_KIND.WILL:
        if (value === null) this.#loadedWills?.delete(id);
        else this.#loadedWills?.set(id, Buffer.from(value));
        return;
      case RECORD_KIND.PRESENCE:
        if (value === null) this.#loadedPresence?.delete(id);
        else this.#loadedPresence?.set(id, Buffer.from(value));
        return;
      case RECORD_KIND.DEVICE:
        this.#loadedDevices?.delete(id);
        if (value !== null) this.#loadedDevices?.set(id, value.toString('latin1'));
        return;
      case RECORD_KIND.SILENCE:
        this.silences.apply(partition, id, value);
        return;
      case RECORD_KIND.ADDED:
        this.#applyAdded(id, value === null ? undefined : decodeApplied(value));
        return;
      case RECORD_KIND.SHARED:
        if (value !== null && hasQualifiedName(id)) this.#customers.start('stored-session');
        this.#applyGroup(id, { group: value ? Buffer.from(value) : undefined });
        return;
      case RECORD_KIND.SHARED_CURSORS:
        this.#applyGroup(id, { cursors: value ? Buffer.from(value) : undefined });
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

/** Empties a map of Latin-1 strings, so that a fleet's records are not in memory both encoded and decoded. */
function* drainValues(texts: Map<string, string>): Iterable<readonly [string, Buffer]> {
  for (const [id, text] of texts) {
    texts.delete(id);
    yield [id, Buffer.from(text, 'latin1')];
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
  addRecord(records, RECORD_KIND.SESSION, clientId, changes.session, encodeSession);
  for (const [chunkNumber, subscriptions] of changes.subscriptions ?? []) {
    const value = subscriptions.length === 0 ? null : encodeSubscriptions(subscriptions);
    records.push({ key: subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, chunkNumber, clientId), value });
  }
  if (changes.ended !== undefined)
    records.push({
      key: subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, ENDED_CHUNK, clientId),
      value: changes.ended.length === 0 ? null : encodeEnded(changes.ended),
    });
  if (changes.delivery?.held !== undefined)
    records.push({
      key: subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, HELD_CHUNK, clientId),
      value: isEmptyHeldRecord(changes.delivery) ? null : encodeHeld(changes.delivery),
    });
  for (const [chunkNumber, topics] of changes.owed ?? [])
    records.push({
      key: subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, chunkNumber, clientId),
      value: topics.length === 0 ? null : encodeOwed(topics),
    });
  addRecord(records, RECORD_KIND.CURSORS, clientId, changes.base, encodedOf);
  const { sharedSnapshot } = changes;
  if (sharedSnapshot !== undefined)
    records.push({
      key: recordKey(RECORD_KIND.CHECKPOINT, sharedSnapshot.id),
      value: sharedSnapshot.encoded,
    });
  addRecord(records, RECORD_KIND.DELIVERY, clientId, changes.delivery, encodeDelivery);
  addRecord(records, RECORD_KIND.RECEIVED, clientId, changes.received, encodeReceived);
  addRecord(records, RECORD_KIND.ADDED, clientId, changes.applied, encodeApplied);
  return records;
}

function addRecord<Value>(
  records: StateRecord[],
  kind: RecordKind,
  clientId: string,
  value: Value | null | undefined,
  encode: (value: Value) => Buffer,
): void {
  if (value !== undefined)
    records.push({ key: recordKey(kind, clientId), value: value === null ? null : encode(value) });
}

function encodedOf({ encoded }: PositionSnapshot): Buffer {
  return encoded;
}
