// The requests that keep the order of arrival. Release 0.5.0 answers them with `unknown-method`.
import type { Membership } from '../../metadata/view.ts';
import type { Addressed } from '../messages.ts';

export const ORDER_METHOD = {
  RESERVE: 'order.reserve',
  LOCK: 'order.lock',
  UNLOCK: 'order.unlock',
  REPORT: 'order.report',
} as const;

/** Release 0.5.0 keeps no order. Release 0.6.0 has one lock for all its partitions, and knows no groups or reservations. */
export function orderProtocolOf({ nodes }: Membership, nodeId: number): 'none' | 'node-lock' | 'current' {
  const level = nodes.get(nodeId)?.value.featureLevel ?? Number.POSITIVE_INFINITY;
  return level < 6 ? 'none' : level === 6 ? 'node-lock' : 'current';
}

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

export interface LockRequest {
  readonly lockId: number;
  /** Only release 0.6.0 locks any. Later releases use the request to confirm their appends. */
  readonly partitions: readonly Addressed[];
  /** The keys of further partitions in which the sender's earlier batches go first. Defaults to all. */
  readonly after?: readonly string[];
}

export interface LockReply {
  /** The keys of the partitions that the node does not lead in the requested epoch. */
  readonly unled: readonly string[];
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
  /** See `ForwardingContext`. Absent in release 0.6.0. */
  readonly catalogRevision?: number;
  /** `marks` alternates offsets and stamps. */
  readonly reports: readonly (readonly [
    key: string,
    leaderEpoch: number,
    endOffset: number,
    marks: number[],
  ])[];
}
