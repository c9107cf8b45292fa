// Sessions as the rest of the front end sees them, on a single node (server/standalone/) or in a cluster (server/cluster/sessions/).

import type { AppendRejected, Cancellation, Principal } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { EndedSessions } from '../delivery/durable/ended-sessions.ts';
import type { RestoreOptions } from '../delivery/durable/restore-session.ts';
import type { Departure } from '../fleet/devices/departure.ts';
import type { Devices } from '../fleet/devices/devices.ts';
import type { Hooks } from '../hooks.ts';
import type { MqttOptions } from '../options.ts';
import type { Session } from '../sessions/live/session.ts';
import type { IndexEntry, SessionSummary } from '../sessions/persistence/session-index.ts';
import type { SessionLimits } from '../sessions/persistence/session-limits.ts';
import type { ConnectFields } from '../sessions/persistence/session-rules.ts';
import type { SessionContents, SessionStore, StoredRecords } from '../sessions/persistence/session-store.ts';
import type { PublishFlow } from '../sessions/publish/publish-flow.ts';

/** In a cluster, the synchronous queries cover only the sessions that this node coordinates. */
export interface Sessions {
  readonly limits: SessionLimits;
  /** Persistent sessions, connected or offline. */
  readonly count: number;
  readonly offlineCount: number;
  /** How long a shutdown waits for a bridge to store its session; 0 for no limit. */
  readonly stopWaitMs: number;
  /** Session writes that are queued for a coordinator. Absent on a single node. */
  readonly waitingWriteCount?: number;
  /** Takes the client ID from its previous connection. Undefined if the client has left or been rejected. @throws MqttError */
  connect(request: ConnectRequest): Grant | undefined | Promise<Grant | undefined>;
  /** Whether these packets after CONNECT must be handled although their client has closed the socket. */
  keepsConnectAlive(bytes: Buffer, start: number, end: number): boolean;
  /** Returns a promise if UNSUBSCRIBE must wait. */
  prepareUnsubscribe(session: Session, publishes: PublishFlow): undefined | Promise<void>;
  /** Whether this node manages the client ID's session. */
  coordinates(clientId: string): boolean;
  /** Reports most changes of {@link coordinates}. Self-fencing raises no event. Absent if it never changes. */
  onCoordinationChange?(listener: () => void): void;
  clientIds(): Iterable<string>;
  /** The stores of the sessions that this node manages. */
  stores(): readonly SessionStore[];
  /** Undefined unless this node has loaded the client ID's state partition. */
  storeOf(clientId: string): SessionStore | undefined;
  /** Runs a task between the other operations on a client ID that this node manages. */
  serialize(clientId: string, task: () => Promise<void>): Promise<void>;
  summaryOf(clientId: string): SessionSummary | undefined;
  entryOf(clientId: string): Readonly<IndexEntry> | undefined;
  /** The node that has the client's connection; undefined on a single node. */
  connectedNodeOf(clientId: string): number | undefined;
  /**
   * Reads any stored session without changing it. Rejects if it is unavailable.
   * It first waits for the final state of a connection that has just closed on this node.
   */
  peek(clientId: string): Promise<SessionContents | undefined>;
  /** Undefined if the client ID has neither a session nor a connection. @throws MqttError if that is unknown */
  useOf(clientId: string): Promise<ClientIdUse | undefined>;
  /** Disconnects and deletes any session. Returns false if there is none. */
  terminate(clientId: string): Promise<boolean | AppendRejected>;
  /** Disconnects any client, and drops its session's messages. Rejects if the session cannot be read. */
  cancel(clientId: string): Promise<Cancellation>;
  /** Waits for the final state of the client's closed connections to be stored. */
  settled(clientId: string): Promise<void>;
  /** Schedules the end of the sessions whose owner has been deleted. */
  onUserDeleted(users?: readonly string[]): void;
  /** Finishes the pending writes. Call after all clients have disconnected. */
  close(): Promise<void>;
}

export interface ClientIdUse {
  /** Undefined if the session was stored while security was disabled. */
  readonly owner: Principal | undefined;
}

/** The caller must restore or release the attachment, because later CONNECTs with its client ID may wait for that. */
export interface Grant {
  readonly attachment: Attachment;
  /** Undefined for a session that ends with its connection. */
  readonly records?: StoredRecords | undefined;
  readonly isResumed: boolean;
}

/** One connection's hold on its client ID. */
export interface Attachment {
  /** Loads the granted records into the new session, and starts to save its changes. */
  restore(session: Session, records: StoredRecords | undefined): void;
  /** Returns a promise if a publish must wait, because another connection may have taken the client ID. */
  confirmHolder?(): Promise<void> | undefined;
  /** Gives the client ID to another connection. Returns whether this one can stay open. */
  giveWay?(): boolean;
  /** Stores the session's final state, and publishes, schedules or discards its will. */
  release(keepsWill: boolean, publishes?: PublishFlow, departure?: Departure): void;
}

export interface ConnectRequest extends ConnectFields {
  readonly client: SessionClient;
  /** Rejects the client and returns false if CONNACK would exceed its Maximum Packet Size. */
  checkConnack(): boolean;
  /** @throws MqttError if the stored subscriptions do not fit in memory. */
  checkResumption(records: StoredRecords | undefined): void;
}

/** The sessions' view of a connection. */
export interface SessionClient {
  readonly context: { readonly hooks: Hooks };
  readonly listener: string;
  readonly remoteAddress: string;
  /** Undefined until CONNECT has been accepted. */
  readonly session: Session | undefined;
  /** True until CONNECT is accepted or the connection ends. */
  readonly isAwaitingConnect: boolean;
  /**
   * True if the client is known to have closed the socket before CONNACK, so it may since have opened a newer connection.
   * See also {@link Sessions.keepsConnectAlive}.
   */
  readonly isAbandoned: boolean;
  /** Resolves when {@link isAbandoned} reflects all input that reached this host before the call. */
  pollInput(): Promise<void>;
  /** Handles the input that the hub has held back, before a takeover. Returns undefined if there can be none. */
  finishInput(): Promise<void> | undefined;
  /** Disconnects the client because another connection uses its client ID. */
  takeOver(): void;
  /** Unregisters the session now, if the client has left and that waits for its turn. */
  finishDeparture(): void;
  /** Closes the connection with an error. */
  fail(error: unknown): void;
}

export interface SessionsOptions extends RestoreOptions {
  /** Connected clients by client identifier. */
  readonly clients: Pick<ReadonlyMap<string, SessionClient>, 'get' | 'has'>;
  readonly devices: Devices;
  readonly counters: MqttCounters;
  readonly ended: EndedSessions;
  readonly settings: MqttOptions;
  /** Discards a session's progress through retained messages. */
  forgetRetained(clientId: string): void;
  /** Called after a session's records have been deleted. */
  onEnded(clientId: string): void;
  /** Called whenever a write that a shutdown would wait for has finished. */
  onProgress(): void;
}
