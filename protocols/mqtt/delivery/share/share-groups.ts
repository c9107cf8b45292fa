// Manages shared subscriptions (section 4.8.2). A group is active while a member is connected; otherwise only its
// cursors are kept. It is deleted when its last member unsubscribes or that member's session ends.

import { assert } from '../../../../storage/base/assert.ts';
import { type FairShare, shareRefusal } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { anonymousPrincipal } from '../../../access/principals.ts';
import { stripSharePrefix } from '../../../mapping/topic-filter.ts';
import type { AppendRejected, Hub, Principal, Timer } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { Outcomes } from '../../sessions/outcomes/outcomes.ts';
import type { CursorChange } from '../../sessions/state-records/cursor-changes.ts';
import { CursorChanges } from '../../sessions/state-records/cursor-changes.ts';
import { isEpochStart } from '../../sessions/state-records/epoch-starts.ts';
import { filterOfGroup, groupKeyOf } from '../../sessions/state-records/group-key.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { decodePositions, encodePositions } from '../../sessions/state-records/log-positions.ts';
import type { GroupRecords } from '../../sessions/state-records/share-record.ts';
import { decodeGroup, encodeGroup } from '../../sessions/state-records/share-record.ts';
import { FlushQueue, Output, OutputBuffers } from '../../wire/output/output.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';
import { type GroupMember, SharedGroup } from './share-group.ts';
import { ShareNames } from './share-names.ts';

/** Flush interval for group cursors. After a crash, messages since the last flush are redelivered. */
const FLUSH_INTERVAL_MS = 1000;
/** Shorter, because a coordinator also moves without a crash. */
const CLUSTER_FLUSH_INTERVAL_MS = 100;
/** In a cluster, how long a group waits for members that have lost their coordinator. */
const REJOIN_WAIT_MS = 15_000;

/** Interval for writing all cursors. Other flushes cover only partitions with deliveries. */
const FULL_WRITE_INTERVAL_MS = 60_000;
/** The base snapshot ID after a failed write, when the snapshot on disk is unknown. */
const UNKNOWN_BASE = '';
const NO_CURSORS = encodePositions([]);

export interface SharedGroupsOptions {
  readonly hub: Hub;
  readonly dispatchers: Dispatchers;
  readonly counters: MqttCounters;
  readonly outcomes: Outcomes;
  readonly reader: DeliveryReader;
  readonly records: GroupRecords;
  groupsMax(): number;
  /** Counts the groups of all partitions that this node coordinates. */
  readonly groupsByOwner: FairShare;
  /** The owner of a persistent session, if it has one. */
  ownerOf(clientId: string): Principal | undefined;
}

interface GroupState {
  /** All cursors, encoded, while no member is connected. */
  encodedCursors: Buffer;
  /** ID of the stored base snapshot. */
  baseId: string | undefined;
  /** Cursors that differ from the base snapshot. */
  overrides: readonly LogPosition[];
  /** The group's starts in partitions whose end was unknown when it was created. */
  readonly epochStarts: readonly LogPosition[];
  unacknowledged: readonly LogPosition[];
  /** Client IDs of members with persistent sessions. */
  readonly memberIds: Set<string>;
  isStored: boolean;
  /** The user who created the group. It is not stored, so a loaded group passes to the first member that is known. */
  owner: Owner;
  /** Set while members that are not in `memberIds` may come back. */
  rejoinTimer?: Timer | undefined;
}

export class SharedGroups {
  readonly names: ShareNames;
  readonly #options: SharedGroupsOptions;
  /** By group key; see sessions/state-records/group-key.ts. */
  readonly #states = new Map<string, GroupState>();
  readonly #groups = new Map<string, SharedGroup>();
  readonly #writes = new Set<Promise<unknown>>();
  readonly #dirtyKeys = new Set<string>();
  /** If so, every group is stored, because clean members outlive their coordinator too. */
  readonly #isClustered: boolean;
  #timer: Timer | undefined;
  readonly #stopListening: () => void;

  constructor(options: SharedGroupsOptions) {
    this.#options = options;
    this.#isClustered = options.hub.cluster.multiNode !== undefined;
    this.names = new ShareNames(options.hub);
    // A rule change can release a message that no connected member could read.
    this.#stopListening = options.hub.access.onChange(() => {
      for (const group of this.#groups.values()) group.readersChanged();
    });
    for (const [key, { group, cursors: base }] of options.records.take()) {
      // Compaction can leave a cursor record without its group record.
      if (group === undefined) continue;
      try {
        const storedGroup = decodeGroup(group, base);
        this.#states.set(key, {
          encodedCursors: encodePositions(storedGroup.cursors),
          baseId: storedGroup.base?.id,
          overrides: storedGroup.overrides,
          epochStarts: storedGroup.epochStarts,
          unacknowledged: storedGroup.unacknowledged,
          memberIds: new Set(storedGroup.memberIds),
          isStored: true,
          owner: undefined,
        });
        options.groupsByOwner.take(undefined);
        for (const clientId of storedGroup.memberIds) this.adopt(key, options.ownerOf(clientId)?.name);
        if (this.#isClustered) this.awaitRejoin(key);
      } catch (error) {
        options.hub.log.error('mqtt-shared-unreadable', { filter: key, error });
      }
    }
  }

  /** The key of the group that the principal joins with this filter. */
  keyOf(filter: string, principal: Principal): string {
    return groupKeyOf(this.#options.hub, filter, principal);
  }

  /**
   * Moves a customer's member out of a group that it joined before the hub used customers. The customer's own group
   * starts with that group's backlog. Does nothing for any other member.
   */
  separate(filter: string, clientId: string, principal: Principal): void {
    const key = this.keyOf(filter, principal);
    const common = this.#states.get(filter);
    if (key === filter || filterOfGroup(filter) !== filter || !common?.memberIds.has(clientId)) return;
    const state = this.#states.get(key) ?? this.#copy(filter, key);
    this.adopt(key, principal.name);
    state.memberIds.add(clientId);
    // Both groups are in one state partition, so a crash cannot keep only the second write.
    void this.#write(key);
    this.remove(filter, clientId);
  }

  /** Like {@link separate}, for a connected member, which may have no session. It must then join the returned group. */
  separateConnected(filter: string, clientId: string, principal: Principal): string {
    const key = this.keyOf(filter, principal);
    if (!this.#states.has(key)) this.#copy(filter, key);
    this.separate(filter, clientId, principal);
    return key;
  }

  /** Whether creating this group would exceed the user's share of the group limit. */
  isFull(key: string, owner: Owner): boolean {
    const { groupsByOwner, groupsMax } = this.#options;
    const held = owner === undefined ? undefined : groupsByOwner.heldBy(owner);
    return !this.#states.has(key) && shareRefusal(groupsMax(), groupsByOwner.total, held, 1) !== undefined;
  }

  /** Counts a group that has no owner towards a member's user. */
  adopt(key: string, owner: Owner): void {
    const state = this.#states.get(key);
    if (state === undefined || state.owner !== undefined) return;
    state.owner = owner;
    this.#options.groupsByOwner.release(undefined);
    this.#options.groupsByOwner.take(owner);
  }

  has(key: string): boolean {
    return this.#states.has(key);
  }

  /** The groups of which the client's persistent session is a member. */
  keysOf(clientId: string): string[] {
    const keys: string[] = [];
    for (const [key, { memberIds }] of this.#states) if (memberIds.has(clientId)) keys.push(key);
    return keys;
  }

  connectedMembers(): (readonly [key: string, member: GroupMember])[] {
    return [...this.#groups].flatMap(([key, { members }]) => members.map((member) => [key, member] as const));
  }

  persistentMemberIds(): Set<string> {
    return new Set([...this.#states.values()].flatMap(({ memberIds }) => [...memberIds]));
  }

  /** Creates the group at the log end if needed. Returns a promise if it must be stored before SUBACK. */
  prepare(
    key: string,
    clientId: string,
    isPersistent: boolean,
    owner: Owner,
  ): undefined | Promise<undefined | AppendRejected> {
    const state = this.#states.get(key) ?? this.#create(key);
    this.adopt(key, owner);
    const isAdded = isPersistent && !state.memberIds.has(clientId);
    if (isAdded) state.memberIds.add(clientId);
    return isAdded || this.#isClustered ? this.#write(key) : undefined;
  }

  activate(key: string): SharedGroup {
    const group = this.#groups.get(key);
    assert(group?.memberCount !== 0, 'a member joins a group in the step that activates it');
    return group ?? this.#open(key);
  }

  /** Removes a connected member. A persistent one remains an offline member. */
  disconnect(key: string, member: GroupMember): void {
    this.#groups.get(key)?.leave(member);
    this.#releaseIfIdle(key);
  }

  /** Removes a member that has unsubscribed, was rejected or whose session has ended. */
  remove(key: string, clientId: string, member?: GroupMember): void {
    const state = this.#states.get(key);
    if (state === undefined) return;
    state.memberIds.delete(clientId);
    if (member !== undefined) this.#groups.get(key)?.leave(member);
    this.#onMembersRemoved(key, state);
  }

  /** Calls {@link separate} for each persistent member whose owner is known. */
  separateAll(): void {
    for (const [key, { memberIds }] of this.#states)
      for (const clientId of memberIds) {
        const owner = this.#options.ownerOf(clientId);
        if (owner !== undefined) this.separate(key, clientId, owner);
      }
  }

  /** Removes the persistent members whose session has ended, with one write per group. */
  removeEnded(hasEnded: (clientId: string) => boolean): void {
    for (const [key, state] of this.#states) {
      const ended = [...state.memberIds].filter(hasEnded);
      for (const clientId of ended) state.memberIds.delete(clientId);
      if (ended.length > 0) this.#onMembersRemoved(key, state);
    }
  }

  #onMembersRemoved(key: string, state: GroupState): void {
    this.#releaseIfIdle(key);
    if (state.isStored) this.#write(key);
    // The group may hold messages that only a removed member could read.
    this.readersChanged(key);
  }

  readersChanged(key: string): void {
    this.#groups.get(key)?.readersChanged();
  }

  /** Keeps the group, and the messages that no connected member may read, for {@link REJOIN_WAIT_MS}. */
  awaitRejoin(key: string): void {
    const state = this.#states.get(key);
    if (state === undefined) return;
    state.rejoinTimer?.cancel();
    state.rejoinTimer = this.#options.hub.clock.setTimer(REJOIN_WAIT_MS, () => {
      state.rejoinTimer = undefined;
      this.#releaseIfIdle(key);
      this.readersChanged(key);
    });
  }

  /** Flushes pending changes and closes the groups. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    this.#flushDirty();
    while (this.#writes.size > 0) await Promise.all(this.#writes);
    this.unload();
  }

  /** Drops all state without writing. */
  unload(): void {
    this.#stopListening();
    this.#timer?.cancel();
    for (const { rejoinTimer, owner } of this.#states.values()) {
      rejoinTimer?.cancel();
      this.#options.groupsByOwner.release(owner);
    }
    for (const group of this.#groups.values()) {
      group.close();
      this.#options.dispatchers.removeSession(group);
    }
    this.#states.clear();
    this.#groups.clear();
  }

  #copy(fromKey: string, key: string): GroupState {
    const { encodedCursors, epochStarts, unacknowledged } = this.#states.get(fromKey)!;
    const group = this.#groups.get(fromKey);
    const cursors = group?.cursors() ?? decodePositions(encodedCursors);
    return this.#add(key, cursors, epochStarts, group?.unacknowledged() ?? unacknowledged);
  }

  #create(key: string): GroupState {
    const cursors: LogPosition[] = [];
    const epochStarts: LogPosition[] = [];
    for (const topic of this.#options.hub.topics.list()) {
      if (topic.internal) continue;
      for (const partition of topic.partitions) {
        const start = this.#options.dispatchers.startPosition(partition);
        (isEpochStart(start) ? epochStarts : cursors).push(start);
      }
    }
    return this.#add(key, cursors, epochStarts, []);
  }

  #add(
    key: string,
    cursors: readonly LogPosition[],
    epochStarts: readonly LogPosition[],
    unacknowledged: readonly LogPosition[],
  ): GroupState {
    const state: GroupState = {
      encodedCursors: encodePositions(cursors),
      baseId: undefined,
      overrides: cursors,
      epochStarts,
      unacknowledged,
      memberIds: new Set(),
      isStored: false,
      owner: undefined,
    };
    this.#options.groupsByOwner.take(undefined);
    this.#states.set(key, state);
    return state;
  }

  #open(key: string): SharedGroup {
    const { hub, dispatchers, counters, reader } = this.#options;
    const state = this.#states.get(key) ?? this.#create(key);
    const cursors = decodePositions(state.encodedCursors);
    const mayJoin = this.names.createMembershipCheck(filterOfGroup(key));
    const group = new SharedGroup({
      session: {
        clientId: key,
        version: 5,
        principal:
          state.owner === undefined
            ? anonymousPrincipal('', '')
            : { name: state.owner, listener: '', remoteAddress: '' },
        access: hub.access,
        log: hub.log,
        output: new Output(NULL_SINK, NO_BUFFERS, NO_QUEUE),
        counters,
        outcomes: this.#options.outcomes,
        inflightMax: 0,
        packetBytesMax: Number.MAX_SAFE_INTEGER,
        outputBytesMax: 0,
        topicAliasMaximum: 0,
      },
      hub,
      dispatchers,
      reader,
      unacknowledged: state.unacknowledged,
      mayJoin,
      hasOfflineReader: (...message) => this.#hasOfflineReader(state, mayJoin, ...message),
      onDirty: () => this.#markDirty(key),
    });
    group.lag = dispatchers.createGroupLag(group);
    this.#groups.set(key, group);
    const subscription = {
      filter: stripSharePrefix(key),
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      identifier: 0,
      starts: [...cursors, ...state.epochStarts],
    } as const;
    dispatchers.restore(group, [subscription], cursors);
    group.cursorChanges = new CursorChanges(dispatchers.cursorSources, group, state.baseId, state.overrides);
    if (state.baseId === UNKNOWN_BASE) group.cursorChanges.invalidateBase();
    state.encodedCursors = NO_CURSORS;
    state.overrides = [];
    // `CatchUp` applies the queue limits before it sends anything.
    group.lag.start();
    return group;
  }

  #hasOfflineReader(
    { memberIds, rejoinTimer }: GroupState,
    mayJoin: (principal: Principal) => boolean,
    connected: readonly GroupMember[],
    mqttTopic: string,
    kafkaTopic: string | undefined,
    stamp: number | undefined,
  ): boolean {
    if (rejoinTimer !== undefined) return true;
    const { hub, ownerOf } = this.#options;
    for (const clientId of memberIds) {
      const owner = ownerOf(clientId);
      // The rights of an unowned session are unknown until a user adopts it.
      const mayRead =
        owner === undefined ||
        (mayJoin(owner) && hub.access.allowsMqtt(owner, 'read', mqttTopic, kafkaTopic, stamp));
      if (mayRead && !connected.some((member) => member.clientId === clientId)) return true;
    }
    return false;
  }

  /** Deactivates a group with no connected members, and deletes one with no members at all. */
  #releaseIfIdle(key: string): void {
    const state = this.#states.get(key);
    if (state === undefined) return;
    const group = this.#groups.get(key);
    if (group !== undefined && group.memberCount > 0) return;
    this.#dirtyKeys.delete(key);
    const isKept = state.memberIds.size > 0 || state.rejoinTimer !== undefined;
    if (group !== undefined) {
      if (isKept) this.#write(key, true);
      state.encodedCursors = encodePositions(group.cursors());
      group.close();
      this.#options.dispatchers.removeSession(group);
      this.#groups.delete(key);
    }
    if (isKept) return;
    this.#states.delete(key);
    this.#options.groupsByOwner.release(state.owner);
    if (state.isStored)
      this.#trackWrite(this.#options.records.write(key, { group: null, cursors: null }), state);
  }

  #markDirty(key: string): void {
    if (!this.#isClustered && (this.#states.get(key)?.memberIds.size ?? 0) === 0) return;
    this.#dirtyKeys.add(key);
    this.#timer ??= this.#options.hub.clock.setTimer(
      this.#isClustered ? CLUSTER_FLUSH_INTERVAL_MS : FLUSH_INTERVAL_MS,
      () => this.#flushDirty(),
    );
  }

  #flushDirty(): void {
    this.#timer = undefined;
    for (const key of this.#dirtyKeys) this.#write(key);
    this.#dirtyKeys.clear();
  }

  /** @param writeAll whether to write every cursor; see sessions/state-records/cursor-changes.ts */
  #write(key: string, writeAll = false): Promise<undefined | AppendRejected> {
    const state = this.#states.get(key);
    if (state === undefined) return Promise.resolve(undefined);
    const group = this.#groups.get(key);
    state.unacknowledged = group?.unacknowledged() ?? state.unacknowledged;
    state.isStored = true;
    const change =
      group?.cursorChanges && takeChange(group.cursorChanges, writeAll, this.#options.hub.clock.monotonic());
    const base = change?.base;
    if (base !== undefined) state.baseId = base?.id;
    // An inactive group with an unknown base writes every cursor as an override, which is valid against any base.
    if (group === undefined && state.baseId === UNKNOWN_BASE)
      state.overrides = decodePositions(state.encodedCursors);
    const { epochStarts, unacknowledged, memberIds } = state;
    const overrides = change?.cursors ?? state.overrides;
    if (writeAll) state.overrides = overrides;
    const value = encodeGroup({ overrides, epochStarts, unacknowledged, memberIds });
    return this.#trackWrite(
      this.#options.records.write(key, { group: value, cursors: base?.encoded }),
      state,
    );
  }

  #trackWrite(
    write: Promise<undefined | AppendRejected>,
    state: GroupState,
  ): Promise<undefined | AppendRejected> {
    const { log } = this.#options.hub;
    const trackedWrite = write.then((failure) => {
      this.#writes.delete(trackedWrite);
      if (failure === undefined) return undefined;
      // A stale cursor only causes redelivery.
      if (failure.refused !== 'not-leader') log.error('mqtt-shared-not-stored', failure);
      state.baseId = UNKNOWN_BASE;
      for (const group of this.#groups.values()) group.cursorChanges?.invalidateBase();
      return failure;
    });
    this.#writes.add(trackedWrite);
    return trackedWrite;
  }
}

function takeChange(changes: CursorChanges, writeAll: boolean, nowMs: number): CursorChange {
  return changes.take(writeAll || changes.isOlderThan(nowMs, FULL_WRITE_INTERVAL_MS), nowMs);
}

/** A group has no socket of its own. */
const NULL_SINK = { writableLength: 0, write: () => true, cork: () => undefined, uncork: () => undefined };
const NO_BUFFERS = new OutputBuffers();
const NO_QUEUE = new FlushQueue(() => undefined);
