// The requests that keep the order of arrival.
import type { Addressed } from '../messages.ts';

export const ORDER_METHOD = {
  RESERVE: 'order.reserve',
  LOCK: 'order.lock',
  UNLOCK: 'order.unlock',
  REPORT: 'order.report',
} as const;

export interface UnlockRequest {
  /** Increases with each attempt of the sender. */
  readonly lockId: number;
  /** The partitions to release. Defaults to all. */
  readonly keys?: readonly string[];
  /** Set if the round goes ahead in other partitions. The sender's earlier batches to `keys` then need stamps below it. */
  readonly isFilled?: boolean;
}

export interface ReserveRequest {
  readonly lockId: number;
  readonly partitions: readonly Addressed[];
  readonly firstStamp: number;
  /** Exclusive. */
  readonly endStamp: number;
}

export interface ReserveReply {
  readonly isGranted: boolean;
  /** The leader's clock when the request arrived. */
  readonly stamp: number;
}

/** Asks a leader to confirm the sender's earlier appends. */
export interface LockRequest {
  /** The keys of the partitions with those appends. */
  readonly after: readonly string[];
}

export interface LockReply {
  /** Set if the node is stopping, and confirms nothing. */
  readonly isBusy?: true;
}

export interface ReportRequest {
  /** The `version` of the previous reply in this broker epoch, or 0. */
  readonly after: number;
  /** The topics whose due rounds the reply waits for. Defaults to all. */
  readonly topicIds?: readonly string[];
}

export interface ReportReply {
  readonly version: number;
  /** See `ForwardingContext`. */
  readonly catalogRevision: number;
  /** `marks` alternates offsets and stamps. */
  readonly reports: readonly (readonly [
    key: string,
    leaderEpoch: number,
    endOffset: number,
    marks: number[],
  ])[];
}
