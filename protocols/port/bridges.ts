// Bridges from the hub to other MQTT brokers. src/config/bridges.ts describes each setting.

import type { LossCounts } from './losses.ts';
import type { QueueSize } from './mqtt-inspector.ts';
import type { Partition, Span, SpanCount } from './partition.ts';

/** `out` is from the hub to the remote broker. */
export type BridgeDirection = 'in' | 'out';

export interface BridgeOptions {
  readonly name: string;
  /** Never contains credentials. */
  readonly url: string;
  /** Topic filters, without the prefixes. */
  readonly filters: Readonly<Record<BridgeDirection, readonly string[]>>;
  readonly localPrefix: string;
  readonly remotePrefix: string;
  /** Undefined: 2 with another hub, and 1 with any other broker. */
  readonly qos: 0 | 1 | 2 | undefined;
  readonly storeAndForward?: boolean;
  /** The topic of the bridge's state on the remote broker, with the prefix. */
  readonly stateTopic?: string | undefined;
  readonly protocolVersion: 4 | 5;
  readonly bridgeFlag: boolean;
  readonly clientId: string | undefined;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** `ca`, `cert` and `key` are absolute paths of PEM files. */
  readonly tls: Readonly<Record<'ca' | 'cert' | 'key' | 'serverName' | 'alpn', string | undefined>>;
  readonly cleanSession: boolean;
  readonly outgoingRetain: boolean;
  readonly retainedCheck: boolean;
  /** Outbound messages per second; 0 for no limit. */
  readonly rateMax: number;
  readonly ackTimeoutMs: number;
  readonly keepaliveSeconds: number;
  readonly reconnectDelayMaxMs: number;
  readonly inflightMax: number;
  readonly packetBytesMax: number;
}

export interface MessageProblem {
  readonly direction: BridgeDirection;
  /** The topic on the source broker. */
  readonly topic: string;
  readonly reason: string;
  readonly atMs: number;
}

export interface RefusedFilter {
  readonly filter: string;
  readonly reason: string;
}

export interface RetainedCheckView {
  readonly state: 'checking' | 'complete' | 'incomplete';
  /** Retained messages that the remote broker had dropped and the check fetched. */
  readonly recovered: number;
  readonly reason?: string;
}

/** src/admin/mqtt/bridges.ts describes the optional fields. A bridge that is not running has none of them. */
export interface BridgeView extends QueueSize {
  readonly name: string;
  readonly url: string;
  /** In a cluster, set by the node that runs the bridge. */
  readonly nodeId?: number;
  /** `connecting` lasts until the first attempt has succeeded or failed. */
  readonly state: 'connecting' | 'connected' | 'disconnected';
  readonly sinceMs: number;
  /** Why the last connection or attempt ended; undefined while connected. */
  readonly error: string | undefined;
  /** The client ID of the local session. */
  readonly session: string;
  /** Unacknowledged messages plus unread records, matching or not, in the partitions of the outbound filters. */
  readonly lag: number;
  readonly sent: number;
  readonly received: number;
  readonly dropped: number;
  /** Stored until they are dismissed. */
  readonly losses?: LossCounts;
  readonly lastRefusal?: MessageProblem | undefined;
  readonly failures?: number;
  readonly retrying?: MessageProblem | undefined;
  readonly held?: (MessageProblem & { readonly count: number }) | undefined;
  readonly takeovers?: number;
  readonly droppedOffline?: number;
  /** The maximum QoS, if it is below the configured or default one. The API has it only as a note. */
  readonly qosLimit?: number | undefined;
  readonly throttledRate?: number | undefined;
  readonly refusedFilters?: RefusedFilter[];
  readonly sessionsLost?: number;
  readonly remoteSessionExpirySeconds?: number | undefined;
  readonly retainedCheck?: RetainedCheckView | undefined;
}

export interface BridgePosition {
  readonly partition: Partition;
  /** The first offset that the remote broker may lack. */
  readonly offset: number;
}

export interface MqttBridgeAdmin {
  /** The bridges configured on this node, in name order. */
  list(): Promise<readonly BridgeView[]>;
  /** Covers the partitions of the outbound filters. Rejects if the bridge or its session is unavailable on this node. */
  positions(name: string): Promise<readonly BridgePosition[]>;
  /**
   * The first offset that the bridge may still send in each partition, without interrupting it. A partition can repeat.
   * Undefined if the bridge or its session is unavailable on this node.
   */
  backlog(name: string): Promise<readonly BridgePosition[] | undefined>;
  /** The messages that the bridge would send from each span. Rejects like {@link positions}. */
  count(name: string, spans: readonly Span[]): Promise<readonly SpanCount[]>;
  /** Stores the positions, and reconnects. Rejects like {@link positions}. */
  reset(name: string, positions: readonly BridgePosition[]): Promise<void>;
  /** Empties the queue of a local session. False if it is not that of a configured bridge. Rejects like {@link positions}. */
  dropBacklog(clientId: string): Promise<boolean>;
  /** Durably forgets the bridge's losses, and returns them. Rejects like {@link positions}. */
  dismiss(name: string): Promise<LossCounts>;
}
