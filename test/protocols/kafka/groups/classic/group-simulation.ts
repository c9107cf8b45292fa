// Drives a classic group with a simulated clock and log. Results are looked up by ticket.

import type { ErrorCode } from '../../../../../protocols/kafka/error-codes.ts';
import {
  createGroup,
  type Group,
  type JoinRequest,
} from '../../../../../protocols/kafka/groups/classic/group.ts';
import { joinGroup } from '../../../../../protocols/kafka/groups/classic/join.ts';
import {
  checkCommit,
  heartbeat,
  type LeavingMember,
  leaveGroup,
  type MemberIdentity,
} from '../../../../../protocols/kafka/groups/classic/membership.ts';
import {
  joinTimerFired,
  memberTimerFired,
  syncTimerFired,
} from '../../../../../protocols/kafka/groups/classic/rebalance.ts';
import {
  applyGroupRecord,
  onGroupWriteFailed,
  onGroupWritten,
  syncGroup,
} from '../../../../../protocols/kafka/groups/classic/sync.ts';
import type {
  Effect,
  GroupRecord,
  GroupSettings,
  JoinResult,
  RecordPurpose,
  SyncResult,
  TimerKey,
  Transition,
} from '../../../../../protocols/kafka/groups/effects.ts';

const SETTINGS: GroupSettings = {
  minSessionTimeoutMs: 6_000,
  maxSessionTimeoutMs: 1_800_000,
  initialRebalanceDelayMs: 3_000,
  membersMax: 5,
};

interface PendingRecord {
  readonly record: GroupRecord;
  readonly purpose: RecordPurpose;
}

export interface JoinOptions extends Partial<Omit<JoinRequest, 'protocols'>> {
  /** Name → metadata. */
  readonly protocols?: Readonly<Record<string, string>>;
}

export class GroupSimulation {
  nowMs = 1_000_000;
  group: Group;
  readonly settings: GroupSettings;
  readonly joins = new Map<number, JoinResult>();
  readonly syncs = new Map<number, SyncResult>();
  readonly records: PendingRecord[] = [];
  /** When set, records stay pending until the test settles them. */
  holdsRecords = false;
  readonly #timers = new Map<TimerKey, number>();
  #lastTicket = 0;
  #lastMember = 0;

  constructor(settings: Partial<GroupSettings> = {}, group = createGroup('g', 1_000_000)) {
    this.settings = { ...SETTINGS, ...settings };
    this.group = group;
  }

  /** Sends JoinGroup; returns its ticket. A member id of '' gets the next of m1, m2, … */
  join(memberId = '', options: JoinOptions = {}): number {
    const ticket = ++this.#lastTicket;
    const { protocols = { range: 'topics' }, ...rest } = options;
    const request: JoinRequest = {
      memberId,
      newMemberId: `m${++this.#lastMember}`,
      groupInstanceId: null,
      clientId: 'client',
      clientHost: '/127.0.0.1',
      protocolType: 'consumer',
      protocols: Object.entries(protocols).map(([name, metadata]) => ({
        name,
        metadata: Buffer.from(metadata),
      })),
      sessionTimeoutMs: 10_000,
      rebalanceTimeoutMs: 60_000,
      requiresKnownMemberId: false,
      supportsSkippingAssignment: false,
      ...rest,
    };
    this.#run((ctx) => joinGroup(this.group, request, ticket, ctx));
    return ticket;
  }

  sync(
    memberId: string,
    generation: number,
    assignments: Readonly<Record<string, string>> = {},
    protocol: { readonly protocolType?: string; readonly protocolName?: string } = {},
  ): number {
    const ticket = ++this.#lastTicket;
    const request = {
      memberId,
      generation,
      groupInstanceId: null,
      protocolType: null,
      protocolName: null,
      ...protocol,
      assignments: new Map(Object.entries(assignments).map(([id, text]) => [id, Buffer.from(text)] as const)),
    };
    this.#run((ctx) => syncGroup(this.group, request, ticket, ctx));
    return ticket;
  }

  heartbeat(memberId: string, generation: number, groupInstanceId: string | null = null): ErrorCode {
    return this.#run((ctx) => heartbeat(this.group, { memberId, generation, groupInstanceId }, ctx));
  }

  commit(identity: Partial<MemberIdentity>): ErrorCode {
    const whole = { memberId: '', groupInstanceId: null, generation: -1, ...identity };
    return this.#run((ctx) => checkCommit(this.group, whole, ctx));
  }

  leave(...leavers: (string | LeavingMember)[]): ErrorCode[] {
    const whole = leavers.map((leaver) =>
      typeof leaver === 'string' ? { memberId: leaver, groupInstanceId: null } : leaver,
    );
    return this.#run((ctx) => leaveGroup(this.group, whole, ctx));
  }

  /** Advances the clock and fires due timers in order. */
  pass(durationMs: number): void {
    const endMs = this.nowMs + durationMs;
    for (;;) {
      const due = [...this.#timers].filter(([, atMs]) => atMs <= endMs).sort((a, b) => a[1] - b[1])[0];
      if (due === undefined) break;
      const [key, atMs] = due;
      this.nowMs = Math.max(this.nowMs, atMs);
      this.#timers.delete(key);
      this.#run((ctx) => {
        if (key === 'join') joinTimerFired(this.group, ctx);
        else if (key === 'sync') syncTimerFired(this.group, ctx);
        else memberTimerFired(this.group, key.slice('member '.length), ctx);
      });
    }
    this.nowMs = endMs;
  }

  /** Completes or fails the oldest pending write. */
  settleRecord(errorCode?: ErrorCode): void {
    const { record, purpose } = this.records.shift()!;
    if (errorCode === undefined) applyGroupRecord(this.group, record, this.nowMs);
    this.#run((ctx) => {
      if (errorCode === undefined) onGroupWritten(this.group, record, purpose, ctx);
      else onGroupWriteFailed(this.group, record, purpose, errorCode, ctx);
    });
  }

  joinResult(joinTicket: number): JoinResult {
    const response = this.joins.get(joinTicket);
    if (response === undefined) throw new Error(`join ${joinTicket} has no result`);
    return response;
  }

  assignmentTo(syncTicket: number): string {
    const response = this.syncs.get(syncTicket);
    return response === undefined
      ? 'waits'
      : response.errorCode !== 0
        ? `${response.errorCode}`
        : `${response.assignment}`;
  }

  /** `count` members in a stable group of generation 1, each assigned its own id. */
  static stable(count: number, settings: Partial<GroupSettings> = {}): GroupSimulation {
    const simulation = new GroupSimulation(settings);
    for (let index = 0; index < count; index++) simulation.join();
    simulation.pass(simulation.settings.initialRebalanceDelayMs * 2);
    simulation.syncAll();
    return simulation;
  }

  /** Syncs all members, starting with the leader. */
  syncAll(): void {
    const { members, leaderId, generation } = this.group;
    const ids = [...members.keys()];
    this.sync(leaderId!, generation, Object.fromEntries(ids.map((id) => [id, `for ${id}`])));
    for (const id of ids) if (id !== leaderId) this.sync(id, generation);
  }

  #run<Result>(decide: (ctx: Transition) => Result): Result {
    const ctx: Transition = { nowMs: this.nowMs, settings: this.settings, effects: [] };
    const result = decide(ctx);
    for (const effect of ctx.effects) this.#runEffects(effect);
    while (!this.holdsRecords && this.records.length > 0) this.settleRecord();
    return result;
  }

  #runEffects(effect: Effect): void {
    switch (effect.kind) {
      case 'join-result':
        if (this.joins.has(effect.ticket)) throw new Error(`join ${effect.ticket} completed twice`);
        this.joins.set(effect.ticket, effect.result);
        break;
      case 'sync-result':
        if (this.syncs.has(effect.ticket)) throw new Error(`sync ${effect.ticket} completed twice`);
        this.syncs.set(effect.ticket, effect.result);
        break;
      case 'set-timer':
        this.#timers.set(effect.key, this.nowMs + effect.delayMs);
        break;
      case 'clear-timer':
        this.#timers.delete(effect.key);
        break;
      case 'record':
        this.records.push(effect);
        break;
    }
  }
}
