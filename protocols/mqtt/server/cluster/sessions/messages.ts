// Requests between a session's coordinator and the node with its connection. Every request may be repeated or arrive
// late. A coordinator replies with undefined if the caller must try again.

import type { Cancellation, PeerIdentity, Principal, StateRecord } from '../../../../port/index.ts';
import type { Departure } from '../../../fleet/devices/departure.ts';
import type { ConnectFields } from '../../../sessions/persistence/session-rules.ts';
import type { SessionContents } from '../../../sessions/persistence/session-store.ts';
import type { ClientIdUse } from '../../sessions.ts';
import type { AttachedRecords } from './attached-records.ts';

export interface SessionRef {
  readonly clientId: string;
}

export interface ConnectionRef extends SessionRef {
  readonly connectionId: string;
}

export type AttachRequest = ConnectFields & ConnectionRef;

export interface Attached {
  readonly isResumed: boolean;
  readonly brokerEpoch: number;
  /** Undefined for a session that ends with its connection. */
  readonly records: AttachedRecords | undefined;
}

export type AttachReply = Attached | { readonly reasonCode: number; readonly message: string };

/** Also moves the connection to its node's current broker epoch. Without records, it does nothing else. */
export interface WriteRequest extends ConnectionRef {
  /** Increases with each write of the connection. */
  readonly sequence: number;
  readonly records: readonly StateRecord[];
}

/** A fenced connection has been `taken-over` by another, or has `ended` without a successor. */
export type WriteReply = { readonly brokerEpoch: number } | 'taken-over' | 'ended';

/** How a connection ended. */
export interface Ending {
  readonly keepsWill: boolean;
  /** DISCONNECT can change the interval. */
  readonly expirySeconds?: number | undefined;
  /** Absent if CONNACK was not sent. */
  readonly departure?: Departure | undefined;
}

/** Sent once none of the connection's QoS 2 publishes can still be appended. */
export interface ReleaseRequest extends ConnectionRef, Ending {
  readonly records: readonly StateRecord[];
}

export interface PeekRequest extends SessionRef {
  /** Costs a round trip to the followers. Without it, a deposed coordinator can answer. */
  readonly isLinearizable: boolean;
}

export interface PeekedSession extends SessionContents {
  readonly owner: Principal | undefined;
}

/** Request and reply by method name. */
export interface CoordinatorMethods {
  attach: [AttachRequest, AttachReply];
  write: [WriteRequest, WriteReply];
  release: [ReleaseRequest, true];
  peek: [PeekRequest, { readonly session: PeekedSession | undefined }];
  use: [SessionRef, { readonly use: ClientIdUse | undefined }];
  cancel: [SessionRef, Cancellation];
  terminate: [SessionRef, { readonly existed: boolean }];
}

export interface CoordinatorRequest<Body> {
  readonly leaderEpoch: number;
  readonly body: Body;
}

export type RevocationCause = 'takeover' | 'admin';
/** `half-closed`: connecting, but the client has abandoned the CONNECT. */
export type ConnectionStatus = 'connecting' | 'half-closed' | 'attached' | 'unknown';

export interface Revoked extends Ending {
  /** Whether publishes of the connection are still being forwarded. */
  readonly isPublishing: boolean;
}

export interface HolderMethods {
  /** With `pollsInput`, the reply reflects a close that reached the node's host before the request. */
  status: [{ readonly connectionId: string; readonly pollsInput: boolean }, ConnectionStatus];
  /** Closes the connection, and replies when it has been released or {@link REVOCATION_WAIT_MS} has passed. */
  revoke: [{ readonly connectionId: string; readonly cause: RevocationCause }, Revoked];
  /** Makes the node check which of its connections in a state partition are still holders. */
  verify: [{ readonly partition: number }, true];
  /** Makes the node see that a broker epoch has ended, and so refuse its writes. */
  evicted: [PeerIdentity, boolean];
}

export const REVOCATION_WAIT_MS = 1000;

export function peerMethod(name: keyof CoordinatorMethods | keyof HolderMethods): string {
  return `mqtt.session.${name}`;
}
