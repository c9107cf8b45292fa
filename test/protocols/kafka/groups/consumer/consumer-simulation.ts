// Drives a consumer group with a simulated clock and clients that track their epoch and partitions.

import type { JoinRequest } from '../../../../../protocols/kafka/groups/classic/group.ts';
import {
  heartbeatClassic,
  joinClassic,
  syncClassic,
} from '../../../../../protocols/kafka/groups/consumer/classic-members.ts';
import {
  type Assignment,
  applyRecord,
  type ConsumerGroup,
  type ConsumerRecord,
  createConsumerGroup,
  NO_PARTITIONS,
} from '../../../../../protocols/kafka/groups/consumer/consumer-group.ts';
import {
  type HeartbeatRequest,
  type HeartbeatResult,
  heartbeat,
} from '../../../../../protocols/kafka/groups/consumer/heartbeat.ts';
import {
  type LeaveRequest,
  leave,
  timerFired,
} from '../../../../../protocols/kafka/groups/consumer/members.ts';
import type {
  ConsumerSettings,
  ConsumerTimerKind,
  ConsumerTransition,
  GroupFailure,
  TopicInfo,
} from '../../../../../protocols/kafka/groups/consumer/transition.ts';

const SETTINGS: ConsumerSettings = { sessionTimeoutMs: 45_000, heartbeatIntervalMs: 5_000, membersMax: 8 };

export const FIRST_TOPIC_ID = '00000000-0000-0000-0000-000000000001';

class Topics {
  version = 1;
  readonly all = new Map<string, TopicInfo>();
  #ids = 0;

  set(name: string, partitions: number): void {
    const topicId = this.all.get(name)?.topicId ?? `00000000-0000-0000-0000-00000000000${++this.#ids}`;
    this.all.set(name, { name, topicId, partitions });
    this.version++;
  }

  delete(name: string): void {
    this.all.delete(name);
    this.version++;
  }

  byName(name: string): TopicInfo | undefined {
    return this.all.get(name);
  }

  byId(topicId: string): TopicInfo | undefined {
    return [...this.all.values()].find((topic) => topic.topicId === topicId);
  }
}

export class Client {
  epoch = 0;
  owned: Assignment = NO_PARTITIONS;
  readonly memberId: string;

  constructor(memberId: string) {
    this.memberId = memberId;
  }
}

export class ConsumerSimulation {
  nowMs = 1_000_000;
  group: ConsumerGroup;
  readonly topics = new Topics();
  readonly log: ConsumerRecord[] = [];
  readonly clients = new Map<string, Client>();
  /** Undo records of the last transition. */
  lastUndo: readonly ConsumerRecord[] = [];
  readonly #settings: ConsumerSettings;
  readonly #timers = new Map<string, { readonly kind: ConsumerTimerKind; memberId: string; dueMs: number }>();

  constructor(topics: Readonly<Record<string, number>> = { t: 4 }, settings: Partial<ConsumerSettings> = {}) {
    this.group = createConsumerGroup('g', this.nowMs);
    this.#settings = { ...SETTINGS, ...settings };
    for (const [name, partitions] of Object.entries(topics)) this.topics.set(name, partitions);
  }

  /** Joins with a subscription to `t` by default. */
  join(memberId: string, more: Partial<HeartbeatRequest> = {}): HeartbeatResult | GroupFailure {
    const client = new Client(memberId);
    const subscription = { topicNames: ['t'], rebalanceTimeoutMs: 60_000, owned: NO_PARTITIONS };
    const response = this.send(memberId, { memberEpoch: 0, ...subscription, ...more });
    if (!('errorCode' in response)) {
      this.clients.set(memberId, client);
      client.epoch = response.memberEpoch;
      client.owned = response.assignment ?? NO_PARTITIONS;
    }
    return response;
  }

  /** Sends a heartbeat with the owned partitions, and applies the returned assignment immediately. */
  sendHeartbeat(memberId: string, more: Partial<HeartbeatRequest> = {}): HeartbeatResult | GroupFailure {
    const client = this.clients.get(memberId) ?? new Client(memberId);
    const response = this.send(memberId, { memberEpoch: client.epoch, owned: client.owned, ...more });
    if ('errorCode' in response) return response;
    client.epoch = response.memberEpoch;
    client.owned = response.assignment ?? client.owned;
    return response;
  }

  /** Sends heartbeats until the group converges. Returns the number of iterations. */
  settle(): number {
    for (let round = 0; round < 20; round++) {
      const written = this.log.length;
      for (const memberId of this.clients.keys()) this.sendHeartbeat(memberId);
      if (this.log.length === written) return round;
    }
    throw new Error('the group does not settle');
  }

  send(memberId: string, request: Partial<HeartbeatRequest>): HeartbeatResult | GroupFailure {
    const nothing = {
      instanceId: null,
      rackId: null,
      rebalanceTimeoutMs: null,
      topicNames: null,
      topicRegex: null,
    };
    const whole: HeartbeatRequest = {
      memberId,
      memberEpoch: 0,
      clientId: 'client',
      clientHost: '/127.0.0.1',
      matchedTopics: [],
      ...nothing,
      serverAssignor: null,
      owned: null,
      ...request,
    };
    return this.run((ctx) => heartbeat(this.group, whole, ctx));
  }

  leave(memberId: string, memberEpoch = -1, instanceId: string | null = null): LeaveRequest | GroupFailure {
    const response = this.run((ctx) => leave(this.group, { memberId, instanceId, memberEpoch }, ctx));
    if (!('errorCode' in response)) this.clients.delete(memberId);
    return response;
  }

  joinClassic(memberId: string, more: Partial<JoinRequest> = {}) {
    const request: JoinRequest = {
      memberId,
      newMemberId: `new-${memberId}`,
      groupInstanceId: null,
      clientId: 'client',
      clientHost: '/h',
      protocolType: 'consumer',
      protocols: [],
      sessionTimeoutMs: 10_000,
      rebalanceTimeoutMs: 60_000,
      requiresKnownMemberId: false,
      supportsSkippingAssignment: false,
      ...more,
    };
    return this.run((ctx) => joinClassic(this.group, request, ctx));
  }

  syncClassic(memberId: string, generation: number) {
    const request = { groupInstanceId: null, protocolType: null, protocolName: null, assignments: new Map() };
    return this.run((ctx) => syncClassic(this.group, { memberId, generation, ...request }, ctx));
  }

  sendClassicHeartbeat(memberId: string, generation: number): number {
    return this.run((ctx) =>
      heartbeatClassic(this.group, { memberId, groupInstanceId: null, generation }, ctx),
    );
  }

  pass(durationMs: number): void {
    const endMs = this.nowMs + durationMs;
    for (;;) {
      const due = [...this.#timers]
        .filter(([, { dueMs }]) => dueMs <= endMs)
        .sort((a, b) => a[1].dueMs - b[1].dueMs);
      const [key, timer] = due[0] ?? [];
      if (key === undefined || timer === undefined) break;
      this.nowMs = Math.max(this.nowMs, timer.dueMs);
      this.#timers.delete(key);
      this.run((ctx) => timerFired(this.group, timer.kind, timer.memberId, ctx));
    }
    this.nowMs = endMs;
  }

  run<Result>(decide: (ctx: ConsumerTransition) => Result): Result {
    const { nowMs, topics } = this;
    const ctx: ConsumerTransition = {
      nowMs,
      settings: this.#settings,
      topics,
      records: [],
      undo: [],
      timers: [],
    };
    const result = decide(ctx);
    this.log.push(...ctx.records);
    this.lastUndo = ctx.undo;
    for (const { kind, memberId, delayMs, keepsRunning } of ctx.timers) {
      const key = `${kind} ${memberId}`;
      if (delayMs === undefined) this.#timers.delete(key);
      else if (!(keepsRunning && this.#timers.has(key)))
        this.#timers.set(key, { kind, memberId, dueMs: nowMs + delayMs });
    }
    return result;
  }

  /** The group as it is after a restart. */
  replayed(): ConsumerGroup {
    const group = createConsumerGroup('g', this.nowMs);
    for (const record of this.log) applyRecord(group, record, this.nowMs);
    return group;
  }

  /** Member → its partitions, as `t:0,1 u:2`. */
  assigned(): Record<string, string> {
    const shown: Record<string, string> = {};
    for (const memberId of this.group.members.keys())
      shown[memberId] = this.show(this.group.currentAssignments.get(memberId)?.assigned ?? NO_PARTITIONS);
    return shown;
  }

  show(assignment: Assignment): string {
    return [...assignment]
      .map(([topicId, partitions]) => `${this.topics.byId(topicId)?.name ?? 'gone'}:${partitions.join()}`)
      .sort()
      .join(' ');
  }
}

/** Encodes a classic consumer's subscription and owned partitions. */
export function subscription(
  topics: readonly string[],
  owned: Readonly<Record<string, number[]>> = {},
): Buffer {
  const bytes: number[] = [0, 1];
  const int32 = (value: number): number => bytes.push(0, 0, value >> 8, value & 0xff);
  const text = (value: string): void => {
    bytes.push(0, value.length, ...Buffer.from(value));
  };
  int32(topics.length);
  for (const topic of topics) text(topic);
  bytes.push(0xff, 0xff, 0xff, 0xff);
  int32(Object.keys(owned).length);
  for (const [topic, partitions] of Object.entries(owned)) {
    text(topic);
    int32(partitions.length);
    for (const partition of partitions) int32(partition);
  }
  return Buffer.from(bytes);
}
