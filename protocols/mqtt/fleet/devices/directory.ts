// Access to the nodes that know a device. On a single node, every call is local.

import type {
  ClientDenials,
  Denial,
  DeviceDetail,
  DeviceRefusal,
  Principal,
  QueueSize,
} from '../../../port/index.ts';
import type { StoredQueue } from '../../delivery/backlog/queues.ts';
import type { MessageCounts } from '../../sessions/live/message-counts.ts';
import type { RecentOutcome } from '../../sessions/outcomes/recent-outcomes.ts';
import type { StoredInFlight } from '../../sessions/state-records/delivery-record.ts';
import type { HeldCommand } from '../../sessions/state-records/held-record.ts';
import type { Activity } from './departure.ts';

/** The state of an open connection, which only its node has. */
export interface LiveDevice extends Activity, QueueSize {
  readonly clientId: string;
  /** Present if the query asked for it. */
  readonly detail?: Pick<DeviceDetail, 'keepaliveSeconds' | 'inflight' | 'subscriptions' | 'will'>;
}

/** Selects connections by client ID, or those with the highest values. */
export type LiveQuery =
  | { readonly clientIds: readonly string[]; readonly withDetail?: boolean }
  | { readonly top: 'queued' | 'dropped' };

export type LiveMessages = readonly [clientId: string, messages: MessageCounts];

export interface SessionPositions extends StoredQueue {
  readonly inFlight?: readonly StoredInFlight[];
  readonly held?: readonly HeldCommand[] | undefined;
  readonly owner: Principal | undefined;
}

/** One node's knowledge of the messages to a client. */
export interface NodeDeliveries {
  readonly recent: readonly RecentOutcome[];
  /** Set on the node that has the connection. */
  readonly connected?: SessionPositions;
}

/** The answers of this node. */
export interface LocalDevices {
  live(query: LiveQuery): Promise<LiveDevice[]>;
  messages(clientIds: readonly string[]): LiveMessages[];
  /** For a client ID that this node coordinates. */
  read(clientId: string): Promise<DeviceDetail | undefined>;
  deliveries(clientId: string): NodeDeliveries;
  denials(clientId: string): Denial[];
}

export interface DeviceDirectory {
  /** Must be called before any query. */
  serve(local: LocalDevices): void;
  /** Leaves out the connections of nodes that do not answer. */
  live(query: LiveQuery): Promise<LiveDevice[]>;
  /** Like {@link live}, but cheap enough for a whole fleet. */
  messages(clientIds: readonly string[]): Promise<LiveMessages[]>;
  read(clientId: string): Promise<DeviceDetail | undefined>;
  /** Asks every node, because the client may have used any. Undefined for a node that does not answer. */
  deliveries(clientId: string): Promise<(NodeDeliveries | undefined)[]>;
  /** Asks every node, and leaves out those that do not answer. */
  denials(clientId: string): Promise<Denial[]>;
  /** Adds a refusal to the device's history, if its coordinator can be reached. */
  refused(clientId: string, refusal: DeviceRefusal, claimedUser: string | undefined): void;
  /** Has the denials stored with the device, in the same way. */
  denied(clientId: string, denials: ClientDenials): void;
  close(): void;
}
