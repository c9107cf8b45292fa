// The requests that keep the order of arrival. Release 0.5.0 answers them with `unknown-method`.
import type { Addressed } from '../messages.ts';

export const ORDER_METHOD = {
  LOCK: 'order.lock',
  UNLOCK: 'order.unlock',
  REPORT: 'order.report',
} as const;

export interface UnlockRequest {
  /** Increases with each attempt of the sender. */
  readonly lockId: number;
}

export interface LockRequest extends UnlockRequest {
  readonly partitions: readonly Addressed[];
}

export interface LockReply {
  /** The keys of the partitions that the node does not lead in the requested epoch. */
  readonly unled: readonly string[];
}

export interface ReportRequest {
  /** The `version` of the previous reply in this broker epoch, or 0. */
  readonly after: number;
}

export interface ReportReply {
  readonly version: number;
  /** `marks` alternates offsets and stamps. */
  readonly reports: readonly (readonly [
    key: string,
    leaderEpoch: number,
    endOffset: number,
    marks: number[],
  ])[];
}
