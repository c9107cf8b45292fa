// Requests from a member's node to the coordinator of its shared group. Any of them may be repeated.
import type { Principal } from '../../../../port/index.ts';
import type { LogPosition } from '../../../sessions/state-records/log-positions.ts';
import type { QoS } from '../../../wire/packets/publish.ts';

/** How long the coordinator holds a poll for which it has no leases. */
export const POLL_WAIT_MS = 20_000;
/** A member without a pending poll for this long loses its leases. */
export const MEMBER_TIMEOUT_MS = 5000;
export const SESSIONS_ENDED_METHOD = 'mqtt-share/sessions-ended';

/** A message lent to one member. IDs increase from 1 for each member ID. */
export interface Lease extends LogPosition {
  readonly id: number;
}

export interface JoinRequest {
  readonly clientId: string;
  readonly principal: Principal;
  readonly isPersistent: boolean;
  /** The maximum number of unsettled leases. */
  readonly credit: number;
}

export interface PollRequest {
  readonly memberId: string;
  readonly lastLeaseId: number;
  readonly qos: QoS;
}

export interface Settlement {
  readonly memberId: string;
  readonly completed: readonly number[];
  /** Leases that the member may not read. */
  readonly returned: readonly number[];
}

export interface LeaveRequest extends Settlement {
  readonly clientId: string;
  readonly isUnsubscribed: boolean;
}

/** Request and reply by method name. */
export interface ShareMethods {
  join: [JoinRequest, { readonly memberId: string } | 'full'];
  poll: [PollRequest, readonly Lease[] | 'unknown-member'];
  settle: [Settlement, true];
  leave: [LeaveRequest, true];
}

export interface ShareRequest<Name extends keyof ShareMethods> {
  readonly filter: string;
  readonly body: ShareMethods[Name][0];
}

export function shareMethod(name: keyof ShareMethods): string {
  return `mqtt-share/${name}`;
}
