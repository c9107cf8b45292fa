// Runs the KIP-848 state machine in consumer/. Owns its timers, record queue, topic metadata and regex resolution, and
// migrates groups between protocols. Responses are sent once the resulting records are durable.

import { resourceOwner } from '../../access/owners.ts';
import type { Hub, Principal, StateRecord, Timer } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode, errorName } from '../error-codes.ts';
import { createGroup, type Group, type JoinRequest } from './classic/group.ts';
import type { LeavingMember, MemberIdentity } from './classic/membership.ts';
import type { SyncRequest } from './classic/sync.ts';
import { heartbeatClassic, joinClassic, leaveClassic, syncClassic } from './consumer/classic-members.ts';
import {
  applyRecord,
  type ConsumerGroup,
  createConsumerGroup,
  groupTombstones,
  shouldDowngrade,
} from './consumer/consumer-group.ts';
import {
  checkHeartbeat,
  type HeartbeatRequest,
  type HeartbeatResult,
  heartbeat,
} from './consumer/heartbeat.ts';
import {
  type LeaveRequest,
  leave,
  startSessions,
  timerFired,
  updateResolvedRegexes,
} from './consumer/members.ts';
import { toClassicGroupRecord, upgrade, upgradeProblem } from './consumer/migration.ts';
import { encodeConsumerRecord } from './consumer/records.ts';
import {
  appendGroupRecord,
  type ConsumerSettings,
  type ConsumerTimer,
  type ConsumerTimerKind,
  type ConsumerTransition,
  type GroupFailure,
  groupFailure,
} from './consumer/transition.ts';
import type { GroupRecord, JoinResult, SyncResult } from './effects.ts';
import type { GroupEntry, GroupStore } from './group-store.ts';
import { RecordQueue } from './record-queue.ts';
import { RegexAccess } from './regex-access.ts';
import { RegexResolver } from './regex-resolver.ts';
import { encodeGroup } from './state-records.ts';
import { HubTopics } from './topic-image.ts';

/** Operations delegated to the classic group coordinator. */
export interface ClassicCoordinator {
  availability(groupId: string): ErrorCode;
  /** Finds or creates a group. Returns an error code if there is no room. */
  claim(groupId: string, owner: string): GroupEntry | ErrorCode;
  /** Checks a member's size against the memory limits. */
  checkMemberSize(groupId: string, owner: string, memberBytes: number): ErrorCode;
  /** Makes waiting members rejoin, and cancels the group's timers. */
  release(entry: GroupEntry): void;
  /** Takes over a downgraded group and starts a rebalance. */
  adopt(entry: GroupEntry, record: GroupRecord): void;
  /** Restarts the group's timers after a rollback. */
  resume(entry: GroupEntry): void;
  /** Updates memory accounting after a membership change. */
  updateMemoryUsage(entry: GroupEntry): void;
}

type MigrationChanges = { readonly records: StateRecord[]; readonly undo: (() => void)[] };

export class ConsumerCoordinator {
  readonly #hub: Hub;
  readonly #settings: ConsumerSettings;
  readonly #store: GroupStore;
  readonly #classic: ClassicCoordinator;
  readonly #queue: RecordQueue;
  readonly #topics: HubTopics;
  readonly #resolver: RegexResolver;
  readonly #regexAccess: RegexAccess;
  readonly #timers = new Map<GroupEntry, Map<string, Timer>>();

  constructor(hub: Hub, settings: ConsumerSettings, store: GroupStore, classic: ClassicCoordinator) {
    this.#hub = hub;
    this.#settings = settings;
    this.#store = store;
    this.#classic = classic;
    this.#queue = new RecordQueue(store, (entry) => this.#onRollback(entry));
    this.#topics = new HubTopics(hub, ({ name }) => this.#topicChanged(name));
    this.#resolver = new RegexResolver(hub);
    this.#regexAccess = new RegexAccess(hub.access);
  }

  /** Handles ConsumerGroupHeartbeat from an existing or joining member. */
  async heartbeat(
    groupId: string,
    request: HeartbeatRequest,
    principal: Principal,
  ): Promise<HeartbeatResult | GroupFailure> {
    const owner = resourceOwner(this.#hub.access, principal);
    const matchedTopics = await this.#resolveRegex(groupId, request.topicRegex, owner);
    if ('errorCode' in matchedTopics) return this.#checkMembership(groupId, request) ?? matchedTopics;
    const rejection = this.#checkAdmission(groupId, request, owner);
    if (rejection !== undefined) return rejection;
    const existingEntry = this.#store.get(groupId);
    if (existingEntry === undefined && request.memberEpoch !== 0) return noSuchGroup(groupId);
    const entry = this.#classic.claim(groupId, owner);
    if (entry === ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS)
      return groupFailure('COORDINATOR_LOAD_IN_PROGRESS', 'The hub is short of memory.');
    if (typeof entry === 'number')
      return groupFailure('POLICY_VIOLATION', 'The maximum number of groups has been reached.');
    const migration: MigrationChanges = { records: [], undo: [] };
    const ctx = this.#newContext();
    const problem = entry.consumer === undefined ? this.#upgrade(entry, request, ctx, migration) : undefined;
    if (problem !== undefined) return problem;
    const group = this.#requireConsumerGroup(entry);
    const visibleTopics = this.#regexAccess.visibleTo(principal, matchedTopics);
    const result = heartbeat(group, { ...request, matchedTopics: visibleTopics }, ctx);
    const staleRegex =
      'errorCode' in result ? undefined : this.#regexAccess.onHeartbeat(group, result.memberId, principal);
    if (staleRegex !== undefined) void this.#refreshRegex(entry, group, staleRegex, undefined);
    return this.#commitAndRespond(entry, group, ctx, result, migration);
  }

  /** Membership errors take precedence over an invalid regex. */
  #checkMembership(groupId: string, request: HeartbeatRequest): GroupFailure | undefined {
    const group = this.#store.get(groupId)?.consumer;
    return group === undefined ? undefined : checkHeartbeat(group, request, this.#newContext());
  }

  #checkAdmission(groupId: string, request: HeartbeatRequest, owner: string): GroupFailure | undefined {
    const errorCode = this.#classic.availability(groupId);
    if (errorCode !== ERROR_CODES.NONE) return { errorCode, errorMessage: '' };
    // An unchanged subscription needs no more memory.
    const memberBytes = estimateSubscriptionBytes(request);
    const rejection =
      memberBytes === 0 ? ERROR_CODES.NONE : this.#classic.checkMemberSize(groupId, owner, memberBytes);
    if (rejection === ERROR_CODES.NONE) return undefined;
    return { errorCode: rejection, errorMessage: 'The subscription exceeds the group memory limit.' };
  }

  async #resolveRegex(
    groupId: string,
    regex: string | null,
    owner: string,
  ): Promise<readonly string[] | GroupFailure> {
    if (regex === null || regex === '' || this.#store.get(groupId)?.consumer?.regexes.has(regex)) return [];
    const versionBefore = this.#topics.version;
    const matchResult = await this.#resolver.match(owner, regex);
    if (matchResult.problem !== undefined)
      return groupFailure('INVALID_REGULAR_EXPRESSION', `The regular expression ${matchResult.problem}.`);
    // Retry if topics changed meanwhile: the group does not have the regex yet, so it missed the notification.
    return versionBefore === this.#topics.version
      ? matchResult.topics
      : this.#resolveRegex(groupId, regex, owner);
  }

  async leave(groupId: string, request: LeaveRequest): Promise<LeaveRequest | GroupFailure> {
    const errorCode = this.#classic.availability(groupId);
    if (errorCode !== ERROR_CODES.NONE) return { errorCode, errorMessage: '' };
    const entry = this.#store.get(groupId);
    if (entry?.consumer === undefined) return noSuchGroup(groupId);
    const group = entry.consumer;
    const ctx = this.#newContext();
    return this.#commitAndRespond(entry, group, ctx, leave(group, request, ctx));
  }

  /** @param rejoin forwards the request if the join downgraded the group to the classic protocol */
  async joinClassic(
    entry: GroupEntry,
    request: JoinRequest,
    rejoin: (memberId: string) => Promise<JoinResult>,
  ): Promise<JoinResult> {
    const group = this.#requireConsumerGroup(entry);
    const ctx = this.#newContext();
    const result = joinClassic(group, request, ctx);
    const errorCode = await this.#commit(entry, group, ctx);
    if (errorCode !== ERROR_CODES.NONE) return { ...result, errorCode, memberId: request.memberId };
    const isClassicNow = result.errorCode === ERROR_CODES.NONE && entry.consumer === undefined;
    return isClassicNow ? rejoin(result.memberId) : result;
  }

  async syncClassic(entry: GroupEntry, request: SyncRequest): Promise<SyncResult> {
    const group = this.#requireConsumerGroup(entry);
    const ctx = this.#newContext();
    const result = syncClassic(group, request, ctx);
    const errorCode = await this.#commit(entry, group, ctx);
    return errorCode === ERROR_CODES.NONE ? result : { ...result, errorCode, assignment: Buffer.alloc(0) };
  }

  /** Does not wait for the write, because the response exposes none of the state that may have changed. */
  heartbeatClassic(entry: GroupEntry, identity: MemberIdentity): ErrorCode {
    const group = this.#requireConsumerGroup(entry);
    const ctx = this.#newContext();
    const code = heartbeatClassic(group, identity, ctx);
    void this.#commit(entry, group, ctx);
    return code;
  }

  leaveClassic(entry: GroupEntry, leavingMembers: readonly LeavingMember[]): readonly ErrorCode[] {
    const group = this.#requireConsumerGroup(entry);
    const ctx = this.#newContext();
    const codes = leaveClassic(group, leavingMembers, ctx);
    void this.#commit(entry, group, ctx);
    return codes;
  }

  /** Deletes an empty group, so that its id can be reused with either protocol. */
  erase(entry: GroupEntry, records: readonly StateRecord[] = []): Promise<ErrorCode> {
    const group = this.#requireConsumerGroup(entry);
    const ctx = this.#newContext();
    for (const record of groupTombstones(group)) appendGroupRecord(group, ctx, record);
    entry.consumer = undefined;
    const undo = [() => this.#restore(entry, group)];
    return this.#commit(entry, group, ctx, { records: [...records], undo });
  }

  /** Activates a loaded group: starts sessions, and resolves regexes again because topics may have changed. */
  activate(entry: GroupEntry, group: ConsumerGroup): void {
    const ctx = this.#newContext();
    startSessions(group, ctx);
    void this.#commit(entry, group, ctx);
    for (const regex of group.regexes.keys()) void this.#refreshRegex(entry, group, regex, undefined);
  }

  cancelTimers(entry: GroupEntry): void {
    for (const timer of this.#timers.get(entry)?.values() ?? []) timer.cancel();
    this.#timers.delete(entry);
  }

  close(): void {
    for (const entry of [...this.#timers.keys()]) this.cancelTimers(entry);
    this.#topics.close();
  }

  #newContext(): ConsumerTransition {
    return {
      nowMs: this.#hub.clock.now(),
      settings: this.#settings,
      topics: this.#topics,
      records: [],
      undo: [],
      timers: [],
    };
  }

  #requireConsumerGroup(entry: GroupEntry): ConsumerGroup {
    if (entry.consumer === undefined) throw new Error(`Group ${entry.groupId} is not a consumer group`);
    return entry.consumer;
  }

  async #commitAndRespond<Result extends object>(
    entry: GroupEntry,
    group: ConsumerGroup,
    ctx: ConsumerTransition,
    result: Result | GroupFailure,
    migration?: MigrationChanges,
  ): Promise<Result | GroupFailure> {
    const code = await this.#commit(entry, group, ctx, migration);
    if (code === ERROR_CODES.NONE) return result;
    return { errorCode: code, errorMessage: `The group's state could not be written: ${errorName(code)}.` };
  }

  #commit(
    entry: GroupEntry,
    group: ConsumerGroup,
    ctx: ConsumerTransition,
    migration?: MigrationChanges,
  ): Promise<ErrorCode> {
    const changes = migration ?? { records: [], undo: [] };
    if (entry.consumer === group && ctx.records.length > 0 && shouldDowngrade(group))
      this.#downgrade(entry, group, ctx, changes);
    if (entry.consumer === group) this.#setTimers(entry, ctx.timers);
    const records = ctx.records.map((record) => encodeConsumerRecord(entry.groupId, record));
    const undo = ctx.undo.map((record) => () => void applyRecord(group, record, ctx.nowMs));
    if (records.length > 0) this.#classic.updateMemoryUsage(entry);
    // Undo steps run in reverse order, so a migration is undone last.
    return this.#queue.write(entry, [...changes.records, ...records], [...changes.undo, ...undo]);
  }

  #upgrade(
    entry: GroupEntry,
    request: HeartbeatRequest,
    ctx: ConsumerTransition,
    migration: MigrationChanges,
  ): GroupFailure | undefined {
    const classicGroup = entry.group;
    const problem = upgradeProblem(classicGroup, this.#settings.membersMax - 1);
    if (request.memberEpoch !== 0 || problem !== undefined)
      return {
        errorCode: ERROR_CODES.GROUP_ID_NOT_FOUND,
        errorMessage: `Group ${entry.groupId} is not a consumer group${problem === undefined ? '' : `: ${problem}`}.`,
      };
    const group = createConsumerGroup(entry.groupId, ctx.nowMs);
    if (classicGroup.members.size > 0) upgrade(classicGroup, group, ctx);
    this.#classic.release(entry);
    entry.group = createGroup(entry.groupId, ctx.nowMs);
    entry.consumer = group;
    if (classicGroup.isRecorded) migration.records.push(encodeGroup(entry.groupId, null));
    migration.undo.push(() => this.#restoreClassic(entry, classicGroup));
    return undefined;
  }

  /** Converts the group to the classic protocol after its last consumer-protocol member has left. */
  #downgrade(
    entry: GroupEntry,
    group: ConsumerGroup,
    ctx: ConsumerTransition,
    migration: MigrationChanges,
  ): void {
    const record = toClassicGroupRecord(group, this.#topics, ctx.nowMs);
    for (const tombstone of groupTombstones(group)) appendGroupRecord(group, ctx, tombstone);
    this.cancelTimers(entry);
    entry.consumer = undefined;
    migration.records.push(encodeGroup(entry.groupId, record));
    migration.undo.push(() => this.#restore(entry, group));
    this.#classic.adopt(entry, record);
  }

  #restore(entry: GroupEntry, group: ConsumerGroup): void {
    this.#classic.release(entry);
    entry.group = createGroup(entry.groupId, this.#hub.clock.now());
    entry.consumer = group;
  }

  #restoreClassic(entry: GroupEntry, group: Group): void {
    this.cancelTimers(entry);
    entry.consumer = undefined;
    entry.group = group;
  }

  #onRollback(entry: GroupEntry): void {
    if (this.#store.get(entry.groupId) !== entry) return;
    if (entry.consumer === undefined) this.#classic.resume(entry);
    else {
      const ctx = this.#newContext();
      startSessions(entry.consumer, ctx);
      this.#setTimers(entry, ctx.timers);
    }
    this.#classic.updateMemoryUsage(entry);
  }

  #setTimers(entry: GroupEntry, effects: readonly ConsumerTimer[]): void {
    const timers = this.#timers.get(entry) ?? new Map<string, Timer>();
    if (effects.length > 0) this.#timers.set(entry, timers);
    for (const { kind, memberId, delayMs, keepsRunning } of effects) {
      const key = `${kind} ${memberId}`;
      if (keepsRunning && timers.has(key)) continue;
      timers.get(key)?.cancel();
      timers.delete(key);
      if (delayMs === undefined) continue;
      const timer = this.#hub.clock.setTimer(delayMs, () => {
        timers.delete(key);
        this.#timerFired(entry, kind, memberId);
      });
      timers.set(key, timer);
    }
  }

  #timerFired(entry: GroupEntry, kind: ConsumerTimerKind, memberId: string): void {
    const group = entry.consumer;
    if (group === undefined || this.#store.get(entry.groupId) !== entry) return;
    const ctx = this.#newContext();
    timerFired(group, kind, memberId, ctx);
    if (ctx.records.length > 0)
      this.#hub.log.info('group-member-removed', { group: entry.groupId, member: memberId, after: kind });
    void this.#commit(entry, group, ctx);
  }

  #topicChanged(name: string): void {
    for (const entry of this.#store.entries()) {
      const group = entry.consumer;
      if (group === undefined) continue;
      for (const regex of group.regexes.keys()) void this.#refreshRegex(entry, group, regex, name);
    }
  }

  /** @param name the topic that was created or deleted, or undefined to check all topics */
  async #refreshRegex(
    entry: GroupEntry,
    group: ConsumerGroup,
    regex: string,
    name: string | undefined,
  ): Promise<void> {
    const matchResult = await this.#resolver.match(
      entry.owner ?? '',
      regex,
      name === undefined ? undefined : [name],
    );
    if (this.#store.get(entry.groupId) !== entry) return;
    const previousTopics = group.regexes.get(regex)?.topics;
    if (matchResult.problem !== undefined || previousTopics === undefined || entry.consumer !== group) return;
    const topics =
      name === undefined
        ? matchResult.topics
        : [...new Set([...previousTopics.filter((topic) => topic !== name), ...matchResult.topics])].sort();
    const ctx = this.#newContext();
    updateResolvedRegexes(
      group,
      new Map([[regex, this.#regexAccess.visibleToGroup(group, regex, topics)]]),
      ctx,
    );
    void this.#commit(entry, group, ctx);
  }
}

/**
 * Estimates the memory of a subscription. A name is estimated at three bytes per character, because it is stored both in the
 * topic list and in a lookup key.
 */
function estimateSubscriptionBytes({ topicNames, topicRegex }: HeartbeatRequest): number {
  let bytes = topicRegex?.length ?? 0;
  for (const name of topicNames ?? []) bytes += TOPIC_NAME_BYTES + 3 * name.length;
  return bytes;
}

function noSuchGroup(groupId: string): GroupFailure {
  return groupFailure('GROUP_ID_NOT_FOUND', `Consumer group ${groupId} not found.`);
}

const TOPIC_NAME_BYTES = 32;
