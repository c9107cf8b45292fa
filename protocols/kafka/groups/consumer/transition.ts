// The inputs and outputs of one consumer group state transition. Records are applied to memory immediately, so that
// later transitions build on them. Responses wait until the records are durable.

import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';
import { applyRecord, type ConsumerGroup, type ConsumerRecord } from './consumer-group.ts';

export interface ConsumerSettings {
  /** group.consumer.session.timeout.ms */
  readonly sessionTimeoutMs: number;
  /** group.consumer.heartbeat.interval.ms */
  readonly heartbeatIntervalMs: number;
  /** group.consumer.max.size */
  readonly membersMax: number;
}

export interface TopicInfo {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
}

export interface TopicImage {
  /** Incremented on every topic change. */
  readonly version: number;
  byName(name: string): TopicInfo | undefined;
  byId(topicId: string): TopicInfo | undefined;
}

/** Deadlines for a heartbeat, a revocation, and a classic member's JoinGroup and SyncGroup, respectively. */
export type ConsumerTimerKind = 'session' | 'rebalance' | 'join' | 'sync';

export interface ConsumerTimer {
  readonly kind: ConsumerTimerKind;
  readonly memberId: string;
  /** Undefined cancels the timer. */
  readonly delayMs: number | undefined;
  /** Do not restart the timer if it is already running. */
  readonly keepsRunning: boolean;
}

export interface ConsumerTransition {
  readonly nowMs: number;
  readonly settings: ConsumerSettings;
  readonly topics: TopicImage;
  readonly records: ConsumerRecord[];
  /** The inverse of each entry in `records`. */
  readonly undo: ConsumerRecord[];
  readonly timers: ConsumerTimer[];
}

export interface GroupFailure {
  readonly errorCode: Exclude<ErrorCode, typeof ERROR_CODES.NONE>;
  readonly errorMessage: string;
}

export function groupFailure(
  name: Exclude<keyof typeof ERROR_CODES, 'NONE'>,
  errorMessage: string,
): GroupFailure {
  return { errorCode: ERROR_CODES[name], errorMessage };
}

export function appendGroupRecord(
  group: ConsumerGroup,
  ctx: ConsumerTransition,
  record: ConsumerRecord,
): void {
  ctx.records.push(record);
  ctx.undo.push(applyRecord(group, record, ctx.nowMs));
}

export function setTimer(
  ctx: ConsumerTransition,
  kind: ConsumerTimerKind,
  memberId: string,
  delayMs: number,
): void {
  ctx.timers.push({ kind, memberId, delayMs, keepsRunning: false });
}

/** Starts the timer unless it is running. */
export function ensureTimer(
  ctx: ConsumerTransition,
  kind: ConsumerTimerKind,
  memberId: string,
  delayMs: number,
): void {
  ctx.timers.push({ kind, memberId, delayMs, keepsRunning: true });
}

export function clearTimer(ctx: ConsumerTransition, kind: ConsumerTimerKind, memberId: string): void {
  ctx.timers.push({ kind, memberId, delayMs: undefined, keepsRunning: false });
}

export function clearTimers(ctx: ConsumerTransition, memberId: string): void {
  for (const kind of ['session', 'rebalance', 'join', 'sync'] as const) clearTimer(ctx, kind, memberId);
}
