// The group coordinator. Passes requests to the group state machines and runs their effects (responses, timers and
// records) with no await between a transition and its effects.

import type { Hub, Timer } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { OwnerCharges, OwnerCounts } from '../owner-charges.ts';
import {
  createGroup,
  estimateGroupBytes,
  estimateProtocolBytes,
  type Group,
  type JoinRequest,
} from './classic/group.ts';
import { joinGroup } from './classic/join.ts';
import { heartbeat, type LeavingMember, leaveGroup, type MemberIdentity } from './classic/membership.ts';
import {
  joinTimerFired,
  memberTimerFired,
  rebalance,
  startSession,
  syncTimerFired,
} from './classic/rebalance.ts';
import {
  applyGroupRecord,
  onGroupWriteFailed,
  onGroupWritten,
  type SyncRequest,
  syncGroup,
} from './classic/sync.ts';
import type { ConsumerSettings } from './consumer/transition.ts';
import { ConsumerCoordinator } from './consumer-coordinator.ts';
import {
  type Effect,
  type GroupSettings,
  type JoinResult,
  type RecordPurpose,
  rejectJoin,
  rejectSync,
  type SyncResult,
  type TimerKey,
  type Transition,
} from './effects.ts';
import { type GroupEntry, GroupStore, isGroupInUse } from './group-store.ts';
import { encodeGroup } from './state-records.ts';

export interface CoordinatorSettings extends GroupSettings {
  readonly groupsMax: number;
  /** Limit on the groups created by one owner. */
  readonly groupsPerClientMax: number;
  readonly consumer: ConsumerSettings;
  /** Limit on one member's protocols or subscription. */
  readonly memberBytesMax: number;
  readonly assignmentBytesMax: number;
  /** Limit on the memory of all members of all groups. */
  readonly heldBytesMax: number;
  /** Limit on the memory of the offsets of all groups. */
  readonly offsetBytesMax: number;
}

const MEMBER_TIMER_PREFIX = 'member ';
/** Errors after which a member gives up its partitions or its commit. */
const MEMBERSHIP_ERRORS: ReadonlySet<ErrorCode> = new Set([
  ERROR_CODES.UNKNOWN_MEMBER_ID,
  ERROR_CODES.ILLEGAL_GENERATION,
  ERROR_CODES.FENCED_INSTANCE_ID,
  ERROR_CODES.FENCED_MEMBER_EPOCH,
  ERROR_CODES.STALE_MEMBER_EPOCH,
  ERROR_CODES.GROUP_ID_NOT_FOUND,
]);

export class GroupCoordinator {
  /** Starts to delete a group whose offsets are past their retention: one of `owner`, or of anyone if that is undefined. */
  evictGroup:
    | ((owner: string | undefined) => { entry: GroupEntry; done: Promise<void> } | undefined)
    | undefined;
  readonly #hub: Hub;
  readonly #settings: CoordinatorSettings;
  readonly #store: GroupStore;
  readonly #consumers: ConsumerCoordinator;
  readonly #groups: OwnerCounts<GroupEntry>;
  /** The memory of group ids and members. */
  readonly #heldBytes: OwnerCharges<GroupEntry>;
  readonly #timers = new Map<GroupEntry, Map<TimerKey, Timer>>();
  readonly #pendingJoins = new Map<number, (result: JoinResult) => void>();
  readonly #pendingSyncs = new Map<number, (result: SyncResult) => void>();
  #lastTicket = 0;
  #isDraining = false;

  private constructor(hub: Hub, settings: CoordinatorSettings) {
    this.#hub = hub;
    this.#settings = settings;
    this.#groups = new OwnerCounts(
      hub,
      () => settings.groupsMax,
      () => settings.groupsPerClientMax,
    );
    this.#heldBytes = new OwnerCharges(() => settings.heldBytesMax);
    this.#store = new GroupStore(
      hub,
      {
        onLoaded: (entry) => this.#activate(entry),
        onRemoved: (entry) => this.#drop(entry),
      },
      () => settings.offsetBytesMax,
    );
    this.#consumers = new ConsumerCoordinator(hub, settings.consumer, this.#store, {
      availability: (groupId) => this.availability(groupId),
      claim: (groupId, owner) => this.claim(groupId, owner),
      checkMemberSize: (groupId, owner, memberBytes) => this.#checkMemberSize(groupId, owner, memberBytes),
      release: (entry) => this.#failPendingRequests(entry, ERROR_CODES.REBALANCE_IN_PROGRESS),
      adopt: (entry, record) => {
        entry.group = createGroup(entry.groupId, hub.clock.now());
        applyGroupRecord(entry.group, record, hub.clock.now());
        this.#activate(entry);
        this.#transition(entry, (ctx) => rebalance(entry.group, ctx));
      },
      resume: (entry) => this.#activate(entry),
      updateMemoryUsage: (entry) => this.#updateHeldBytes(entry),
    });
  }

  static async open(hub: Hub, settings: CoordinatorSettings): Promise<GroupCoordinator> {
    const coordinator = new GroupCoordinator(hub, settings);
    await coordinator.#store.load();
    return coordinator;
  }

  get store(): GroupStore {
    return this.#store;
  }

  newMemberId(prefix: string): string {
    return `${prefix.slice(0, 200)}-${this.#hub.random.uuid()}`;
  }

  join(groupId: string, request: JoinRequest, owner?: string): Promise<JoinResult> {
    return new Promise((resolve) => {
      const fail = (code: ErrorCode): void => {
        const ctx = this.#newContext();
        rejectJoin(ctx, this.#issueTicket(this.#pendingJoins, resolve), code, request.memberId);
        this.#runEffects(undefined, ctx.effects);
      };
      const error = this.#checkJoin(groupId, request, owner);
      if (error !== ERROR_CODES.NONE) return fail(error);
      // Only a new member can create a group. If a member has an id but its group is missing, the group was deleted.
      const isNewMember = request.memberId === '';
      const entry = isNewMember ? this.claim(groupId, owner) : this.#store.get(groupId);
      if (entry === undefined) return fail(ERROR_CODES.UNKNOWN_MEMBER_ID);
      if (typeof entry === 'number') return fail(entry);
      if (entry.consumer !== undefined && entry.consumer.members.size > 0) {
        const rejoin = (memberId: string) => this.join(groupId, { ...request, memberId }, owner);
        return resolve(this.#consumers.joinClassic(entry, request, rejoin));
      }
      // An empty consumer group can be reused with the classic protocol.
      if (entry.consumer !== undefined) void this.#consumers.erase(entry);
      this.#transition(entry, (ctx) =>
        joinGroup(entry.group, request, this.#issueTicket(this.#pendingJoins, resolve), ctx),
      );
      this.#updateHeldBytes(entry);
    });
  }

  #checkJoin(groupId: string, request: JoinRequest, owner: string | undefined): ErrorCode {
    const availability = this.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    const { minSessionTimeoutMs, maxSessionTimeoutMs } = this.#settings;
    if (request.sessionTimeoutMs < minSessionTimeoutMs || request.sessionTimeoutMs > maxSessionTimeoutMs)
      return ERROR_CODES.INVALID_SESSION_TIMEOUT;
    return this.#checkMemberSize(groupId, owner, estimateProtocolBytes(request.protocols));
  }

  #checkMemberSize(groupId: string, owner: string | undefined, memberBytes: number): ErrorCode {
    if (memberBytes > this.#settings.memberBytesMax) return ERROR_CODES.MESSAGE_TOO_LARGE;
    return this.#heldBytes.fits(this.#store.get(groupId)?.owner ?? owner, memberBytes)
      ? ERROR_CODES.NONE
      : ERROR_CODES.GROUP_MAX_SIZE_REACHED;
  }

  sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    return new Promise((resolve) => {
      const error = this.#checkSync(groupId, request);
      const entry = this.#store.get(groupId);
      if (error === ERROR_CODES.NONE && entry?.consumer !== undefined)
        return resolve(this.#consumers.syncClassic(entry, request));
      if (error === ERROR_CODES.NONE && entry !== undefined) {
        this.#transition(entry, (ctx) =>
          syncGroup(entry.group, request, this.#issueTicket(this.#pendingSyncs, resolve), ctx),
        );
        return;
      }
      const ctx = this.#newContext();
      const code = error === ERROR_CODES.NONE ? ERROR_CODES.UNKNOWN_MEMBER_ID : error;
      rejectSync(ctx, this.#issueTicket(this.#pendingSyncs, resolve), code);
      this.#runEffects(undefined, ctx.effects);
    });
  }

  #checkSync(groupId: string, request: SyncRequest): ErrorCode {
    const availability = this.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    let assignmentBytes = 0;
    for (const assignment of request.assignments.values()) assignmentBytes += assignment.length;
    if (assignmentBytes > this.#settings.assignmentBytesMax) return ERROR_CODES.MESSAGE_TOO_LARGE;
    // Only the leader sends assignments.
    if (assignmentBytes === 0) return ERROR_CODES.NONE;
    const entry = this.#store.get(groupId);
    for (const member of entry?.group.members.values() ?? []) assignmentBytes -= member.assignment.length;
    return assignmentBytes <= 0 || this.#heldBytes.fits(entry?.owner, assignmentBytes)
      ? ERROR_CODES.NONE
      : ERROR_CODES.GROUP_MAX_SIZE_REACHED;
  }

  heartbeat(groupId: string, identity: MemberIdentity): ErrorCode {
    const availability = this.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    const entry = this.#store.get(groupId);
    if (entry === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    if (entry.consumer !== undefined) return this.#consumers.heartbeatClassic(entry, identity);
    return this.#transition(entry, (ctx) => heartbeat(entry.group, identity, ctx));
  }

  /** Returns a top-level error, or one code per member. */
  leave(groupId: string, leavingMembers: readonly LeavingMember[]): ErrorCode | readonly ErrorCode[] {
    const availability = this.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    const entry = this.#store.get(groupId);
    if (entry === undefined) return leavingMembers.map(() => ERROR_CODES.UNKNOWN_MEMBER_ID);
    if (entry.consumer !== undefined) return this.#consumers.leaveClassic(entry, leavingMembers);
    const codes = this.#transition(entry, (ctx) => leaveGroup(entry.group, leavingMembers, ctx));
    this.#updateHeldBytes(entry);
    return codes;
  }

  get consumers(): ConsumerCoordinator {
    return this.#consumers;
  }

  availability(groupId: string): ErrorCode {
    return this.#isDraining ? ERROR_CODES.NOT_COORDINATOR : this.#store.availability(groupId);
  }

  /** Whether these results reject a member on the authority of a coordinator that may have been deposed. */
  async isUnconfirmedRejection(groupId: string, codes: readonly ErrorCode[]): Promise<boolean> {
    if (this.#hub.cluster.multiNode === undefined || !codes.some((code) => MEMBERSHIP_ERRORS.has(code)))
      return false;
    return !(await this.#store.table.confirm(this.#store.partitionOf(groupId)));
  }

  /** Finds or creates a group, which `owner` gets if it has no owner. Returns an error code if there is no room. */
  claim(groupId: string, owner: string | undefined): GroupEntry | ErrorCode {
    const existingEntry = this.#store.get(groupId);
    if (existingEntry?.owner !== undefined) return existingEntry;
    if (existingEntry === undefined && !this.#makeRoom(groupId, owner)) {
      this.#hub.log.warn('group-not-created', {
        group: groupId,
        client: owner,
        max: this.#settings.groupsMax,
      });
      return this.#groups.refusalCode(owner);
    }
    const entry = existingEntry ?? this.#store.create(groupId);
    entry.owner = owner;
    this.#updateHeldBytes(entry);
    return entry;
  }

  /** Whether a new group fits, after evicting others if necessary. */
  #makeRoom(groupId: string, owner: string | undefined): boolean {
    while (!(this.#groups.fits(owner, 1) && this.#heldBytes.fits(owner, idBytes(groupId)))) {
      // A memory shortage passes, and the client retries.
      if (this.#groups.refusalCode(owner) !== ERROR_CODES.POLICY_VIOLATION) return false;
      const eviction = this.evictGroup?.(this.#groups.isWithinOwnerMax(owner, 1) ? undefined : owner);
      if (eviction === undefined) return false;
      const { entry, done } = eviction;
      this.#groups.set(entry, 0);
      this.#heldBytes.set(entry, 0);
      // The group counts again if it has survived.
      void done.then(() => this.#updateHeldBytes(entry));
    }
    return true;
  }

  /** Runs a state transition and its effects. */
  transition<Result>(entry: GroupEntry, decide: (group: Group, ctx: Transition) => Result): Result {
    return this.#transition(entry, (ctx) => decide(entry.group, ctx));
  }

  /** Fails pending and future requests with NOT_COORDINATOR. */
  drain(): void {
    this.#isDraining = true;
    const ctx = this.#newContext();
    for (const ticket of this.#pendingJoins.keys()) rejectJoin(ctx, ticket, ERROR_CODES.NOT_COORDINATOR, '');
    for (const ticket of this.#pendingSyncs.keys()) rejectSync(ctx, ticket, ERROR_CODES.NOT_COORDINATOR);
    this.#runEffects(undefined, ctx.effects);
    this.close();
  }

  close(): void {
    for (const timers of this.#timers.values()) for (const timer of timers.values()) timer.cancel();
    this.#timers.clear();
    this.#consumers.close();
  }

  #newContext(): Transition {
    return { nowMs: this.#hub.clock.now(), settings: this.#settings, effects: [] };
  }

  #issueTicket<Result>(
    resolvers: Map<number, (result: Result) => void>,
    resolve: (result: Result) => void,
  ): number {
    const ticket = ++this.#lastTicket;
    resolvers.set(ticket, resolve);
    return ticket;
  }

  #transition<Result>(entry: GroupEntry, decide: (ctx: Transition) => Result): Result {
    const ctx = this.#newContext();
    const result = decide(ctx);
    this.#runEffects(entry, ctx.effects);
    this.removeIfUnused(entry);
    return result;
  }

  #updateHeldBytes(entry: GroupEntry): void {
    if (this.#store.get(entry.groupId) !== entry) return;
    const { groupId, group, consumer } = entry;
    this.#groups.set(entry, 1);
    this.#heldBytes.set(entry, idBytes(groupId) + estimateGroupBytes(group) + (consumer?.heldBytes ?? 0));
  }

  /** Removes a group that has no members and no persisted state. */
  removeIfUnused(entry: GroupEntry): void {
    if (!isGroupInUse(entry) && this.#store.get(entry.groupId) === entry) this.#store.remove(entry);
  }

  #runEffects(entry: GroupEntry | undefined, effects: readonly Effect[]): void {
    for (const effect of effects) {
      switch (effect.kind) {
        case 'join-result':
          this.#pendingJoins.get(effect.ticket)?.(effect.result);
          this.#pendingJoins.delete(effect.ticket);
          break;
        case 'sync-result':
          this.#pendingSyncs.get(effect.ticket)?.(effect.result);
          this.#pendingSyncs.delete(effect.ticket);
          break;
        case 'set-timer':
          if (entry !== undefined) this.#setTimer(entry, effect.key, effect.delayMs);
          break;
        case 'clear-timer':
          if (entry !== undefined) this.#clearTimer(entry, effect.key);
          break;
        case 'record':
          if (entry !== undefined) void this.#writeGroupRecord(entry, effect.record, effect.purpose);
          break;
        default:
          effect satisfies never;
      }
    }
  }

  async #writeGroupRecord(
    entry: GroupEntry,
    record: Parameters<typeof onGroupWritten>[1],
    purpose: RecordPurpose,
  ): Promise<void> {
    const { group } = entry;
    entry.recordsInFlight++;
    const code = await this.#store.write(entry, [encodeGroup(group.groupId, record)]);
    entry.recordsInFlight--;
    // The group may have migrated to the other protocol during the write.
    if (this.#store.get(group.groupId) !== entry || entry.group !== group || this.#isDraining) return;
    this.#transition(entry, (ctx) => {
      if (code === ERROR_CODES.NONE) onGroupWritten(group, record, purpose, ctx);
      else onGroupWriteFailed(group, record, purpose, code, ctx);
    });
    this.#updateHeldBytes(entry);
  }

  #setTimer(entry: GroupEntry, key: TimerKey, delayMs: number): void {
    this.#clearTimer(entry, key);
    const timers = this.#timers.getOrInsertComputed(entry, () => new Map<TimerKey, Timer>());
    const timer = this.#hub.clock.setTimer(delayMs, () => {
      timers.delete(key);
      this.#transition(entry, (ctx) => timerFired(entry.group, key, ctx));
      this.#updateHeldBytes(entry);
    });
    timers.set(key, timer);
  }

  #clearTimer(entry: GroupEntry, key: TimerKey): void {
    const timers = this.#timers.get(entry);
    timers?.get(key)?.cancel();
    timers?.delete(key);
  }

  /** Gives every member a full session timeout after a restart. */
  #activate(entry: GroupEntry): void {
    if (entry.consumer !== undefined) this.#consumers.activate(entry, entry.consumer);
    this.#transition(entry, (ctx) => {
      for (const member of entry.group.members.values()) startSession(member, ctx);
    });
    this.#updateHeldBytes(entry);
  }

  #drop(entry: GroupEntry): void {
    this.#heldBytes.set(entry, 0);
    this.#groups.set(entry, 0);
    this.#consumers.cancelTimers(entry);
    this.#failPendingRequests(entry, ERROR_CODES.NOT_COORDINATOR);
    entry.group.state = 'dead';
  }

  /** Fails the group's pending requests and cancels its timers. */
  #failPendingRequests(entry: GroupEntry, code: ErrorCode): void {
    for (const timer of this.#timers.get(entry)?.values() ?? []) timer.cancel();
    this.#timers.delete(entry);
    const ctx = this.#newContext();
    const { group } = entry;
    for (const { ticket } of group.replacements.values()) rejectJoin(ctx, ticket, code, '');
    group.replacements.clear();
    for (const member of group.members.values()) {
      const { joinTicket, syncTicket, memberId } = member;
      if (joinTicket !== undefined) rejectJoin(ctx, joinTicket, code, memberId);
      if (syncTicket !== undefined) rejectSync(ctx, syncTicket, code);
      member.joinTicket = undefined;
      member.syncTicket = undefined;
    }
    this.#runEffects(undefined, ctx.effects);
  }
}

function idBytes(groupId: string): number {
  return 2 * groupId.length;
}

function timerFired(group: Group, key: TimerKey, ctx: Transition): void {
  if (key === 'join') joinTimerFired(group, ctx);
  else if (key === 'sync') syncTimerFired(group, ctx);
  else memberTimerFired(group, key.slice(MEMBER_TIMER_PREFIX.length), ctx);
}
