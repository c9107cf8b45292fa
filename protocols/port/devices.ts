// MQTT devices: connected clients, offline sessions and recently seen client IDs.

import type { ErasedMessages } from './erasures.ts';
import type { LastValuesGap } from './last-values.ts';
import type { QueueSize } from './mqtt-inspector.ts';
import type { AppendRejected } from './partition.ts';
import type { Denial, Principal } from './security.ts';

/**
 * - `client-disconnect`: the client sent DISCONNECT.
 * - `connection-lost`: the socket closed without it.
 * - `hub-restarted`, `node-lost`: the process with the connection stopped without recording its end.
 */
export type DisconnectReason =
  | 'client-disconnect'
  | 'connection-lost'
  | 'keep-alive-timeout'
  | 'taken-over'
  | 'administrator'
  | 'not-authorized'
  | 'protocol-error'
  | 'limit-exceeded'
  | 'hub-error'
  | 'hub-shutdown'
  | 'hub-restarted'
  | 'node-lost'
  | 'unknown';

/**
 * - `flapping`: it lost several connections in the last minutes.
 * - `duplicate-id`: its connections keep taking each other over.
 * - `refused`: it is offline, and its last CONNECT was refused.
 * - `denied`: it is in {@link DeviceQuery.denied}.
 * - `silent`: it has had no reading within its limit of `mqtt.silent_after`.
 */
export type DeviceWarning = 'flapping' | 'duplicate-id' | 'refused' | 'denied' | 'silent';

export interface SilentDevices {
  readonly count: number;
  /** The one whose last reading is the latest. */
  readonly newest: { readonly name: string; readonly sinceMs: number } | undefined;
}

/** Why no device becomes silent. With `clock`, the hub's clock is in doubt. */
export type SilenceSuspension =
  LastValuesGap | 'clock' | 'storage' | 'failed' | 'no-last-values' | 'feature-level';

export interface DeviceOrigin {
  /** Undefined for an anonymous client. */
  readonly user: string | undefined;
  readonly address: string | undefined;
  readonly listener: string | undefined;
  /** The MQTT version: 3.1, 3.1.1 or 5. */
  readonly protocol: string | undefined;
  /** Set in a cluster. */
  readonly nodeId: number | undefined;
}

export interface DeviceConnection extends DeviceOrigin {
  /** Undefined if the stored connection lacks it. */
  readonly connectedAtMs: number | undefined;
  /** The remaining fields are undefined while the connection lasts. */
  readonly disconnectedAtMs: number | undefined;
  readonly disconnectReason: DisconnectReason | undefined;
  readonly disconnectDetail: string | undefined;
}

export interface DeviceRefusal extends DeviceOrigin {
  readonly atMs: number;
  readonly reason: string;
  /** Set if the login was not the device's own, so that the refusal is not why the device is offline. */
  readonly isOtherUser?: boolean | undefined;
}

/** Counted since the device entered the history. */
export interface DeviceCounters {
  readonly connects: number;
  readonly refusals: number;
  readonly published: number;
  readonly delivered: number;
  readonly dropped: number;
}

/** The fields of {@link DeviceConnection} describe the current or last connection. */
export interface DeviceView extends DeviceConnection, QueueSize {
  readonly clientId: string;
  readonly connected: boolean;
  readonly persistent: boolean;
  /** Set for a device of `polylog devices add`. */
  readonly addedAtMs: number | undefined;
  /** Set while the name of a removed device is blocked. */
  readonly removedAtMs?: number | undefined;
  readonly neverConnected: boolean;
  readonly lastSeenMs: number | undefined;
  /** To the second. Undefined if it has published nothing, or a crash has lost the time. */
  readonly lastMessageMs: number | undefined;
  /** In about the last minute. */
  readonly recentMessages: number;
  /** Set with the warning `silent`. */
  readonly silentSinceMs?: number | undefined;
  /** In about the last hour. */
  readonly reconnects: number;
  /** The refusal that keeps the device offline, or else the newest. */
  readonly lastRefusal: DeviceRefusal | undefined;
  readonly warnings: readonly DeviceWarning[];
  readonly counters: DeviceCounters;
}

export interface DeviceWill {
  readonly topic: string;
  readonly qos: number;
  readonly retain: boolean;
  readonly delaySeconds: number;
  readonly bytes: number;
}

/** The partition of a device's last publish, and its end offset when the device was last connected. */
export interface LastPublished {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
  /** Undefined if it is very long. */
  readonly mqttTopic?: string | undefined;
}

export interface DeviceDetail extends DeviceView {
  /** The start of the `published` and `delivered` counts, if it is known. */
  readonly countedSinceMs: number | undefined;
  /** Undefined while offline. */
  readonly keepaliveSeconds: number | undefined;
  /** Undefined unless an offline session will expire. */
  readonly expiresAtMs: number | undefined;
  readonly inflight: number;
  /** For an offline device: a crash may have lost the record that messages up to this arrival stamp were sent. */
  readonly interruptedStamp?: number | undefined;
  /** The hub has made those with `isPrepared`, so that commands wait until the device subscribes. */
  readonly subscriptions: readonly {
    readonly filter: string;
    readonly qos: number;
    readonly isPrepared?: boolean | undefined;
  }[];
  readonly will: DeviceWill | undefined;
  readonly lastPublished: LastPublished | undefined;
  /** Newest first. */
  readonly connections: readonly DeviceConnection[];
  readonly refusals: readonly DeviceRefusal[];
}

/** A message to a device. The fields from its record are undefined if that cannot be read any more. */
export interface DeviceDelivery {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly mqttTopic: string | undefined;
  readonly timestampMs: number | undefined;
  readonly receiptId: string | undefined;
  readonly state: 'queued' | 'sent' | 'acknowledged' | 'dropped' | 'unknown';
  /** Why the message was dropped, or will be under the current access rules. */
  readonly reason: string | undefined;
  /** When it reached its state, if a node remembers that. */
  readonly stateAtMs: number | undefined;
}

export interface DeviceDeliveries {
  /** Newest first. */
  readonly items: readonly DeviceDelivery[];
  /** Whether a node did not answer, or the log was not searched completely. */
  readonly isPartial: boolean;
}

/** The result of cancelling a session's messages. */
export type Cancellation =
  | {
      readonly refused?: undefined;
      /** The messages that were waiting to be sent. */
      readonly cancelled: number;
      /** The messages that were sent and not acknowledged. They are not sent again. */
      readonly alreadySent: number;
      /** An added device's retained commands, which still wait. Absent if there is none. */
      readonly retained?: number;
    }
  | { readonly refused: 'no-session' }
  | {
      readonly refused: 'unavailable';
      readonly message: string;
      /** Nothing was dropped, and a retry would fail too. */
      readonly isAtLimit?: boolean;
    };

/** A stored command that cannot reach the device that it names. */
export interface WrongAddress {
  /** A gateway may still receive a command to an `unknown` name. */
  readonly reason: 'wrong-key' | 'removed' | 'unknown';
  readonly device: string;
  /** The Kafka topic. */
  readonly topic: string;
  /** The topic that the sender meant, or a filter for it. */
  readonly mqttTopic: string;
  readonly key?: string | undefined;
  /** Undefined if only the header `mqtt.topic` can select the device. */
  readonly rightKey?: string | undefined;
  readonly atMs: number;
}

export type DeviceOrder = 'name' | 'queued' | 'reconnects' | 'dropped' | 'last-message' | 'messages';

export interface DeviceQuery {
  /** The last client ID of the previous page. */
  readonly after?: string | undefined;
  readonly limit: number;
  /** A case-insensitive substring of the client ID, the user, the address or the customer. */
  readonly search?: string | undefined;
  readonly user?: string | undefined;
  /** A prefix of the address. */
  readonly address?: string | undefined;
  readonly state?:
    | 'connected'
    | 'offline'
    | 'never-connected'
    | 'transient'
    | 'warning'
    | DeviceWarning
    | undefined;
  readonly sort: DeviceOrder;
  /** The client IDs with a denied request. The node of the connection knows them, and need not be the coordinator. */
  readonly denied?: ReadonlySet<string> | undefined;
  /** Where devices are added, the other clients of these listeners are browser tabs, unless they have a session. */
  readonly webSocketListeners?: ReadonlySet<string>;
}

export interface DevicePage {
  readonly items: readonly DeviceView[];
  /** Only in name order. */
  readonly hasMore: boolean;
  /** Whether an order by queue size ran out of time. Repeating the query continues the work. */
  readonly isPartial: boolean;
  /** All devices, whatever the query. */
  readonly totals: Readonly<Record<'connected' | 'offline' | 'never-connected' | DeviceWarning, number>>;
  /** The departed clients and browser tabs that only the state `transient` selects. They are not in `totals`. */
  readonly transient: number;
}

/** A command at QoS 1 or 2 that is not retained and has no expiry. */
export interface PlainCommand {
  /** The MQTT topic. */
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
  /** The arrival stamp. */
  readonly stamp: number;
}

/** `mqtt.keep_commands` and `mqtt.command_lifetime`. */
export interface CommandLifetimes {
  /** The longest wait for this added device, or for any. Infinite if there is no limit. */
  durationMs(command: PlainCommand, clientId?: string): Promise<number>;
  /** The wait for a device that starts clean. */
  keptMs(command: PlainCommand): number;
  /** Makes an expiry final. Returns whether the command has expired for the devices that start clean. */
  end(command: PlainCommand): Promise<boolean>;
  /** Whether an offline device may get the command although {@link end} has returned true. */
  stillWaits(command: PlainCommand, clientId: string): Promise<boolean>;
}

/** The numbers of topics on which a removed device has left a retained message, and a last value. */
export interface LeftoverMessages {
  readonly retained: number;
  readonly lastValues: number;
}

export interface MqttDeviceAdmin {
  /** In a cluster, lists the devices that this node coordinates. */
  list(query: DeviceQuery): Promise<DevicePage>;
  /** Asks the coordinator in a cluster. Rejects if the session cannot be read, with the code `closed` if that may pass. */
  read(clientId: string): Promise<DeviceDetail | undefined>;
  /**
   * Whether a stored session subscribes to a command's topic, but no longer waits for it. Any receipt of the session for
   * it has then been written. Rejects if the session cannot be read.
   */
  isPast(clientId: string, command: Omit<PlainCommand, 'stamp'>): Promise<boolean>;
  /** The recent denials of a client ID on the nodes that answer. */
  denials(clientId: string): Promise<Denial[]>;
  /** The wrong addresses of the last hour in the partitions that this node leads, newest first. */
  wrongAddresses(): readonly WrongAddress[];
  /** The client IDs of this node's offline sessions that retention has overtaken. */
  overtaken(): Promise<string[]>;
  /** This node's added devices that have missed a command in the last hour, because they have no session. */
  missedCommands(): Promise<{ readonly names: readonly string[]; readonly keepsCommands: boolean }>;
  /** The devices that have lost a command to the default lifetime on this node in the last hour, newest first. */
  expiredByDefault(): readonly string[];
  readonly lifetimes: CommandLifetimes;
  /** The devices for which this node has given up a large command in the last hour, newest first. */
  oversizedCommands(): readonly { readonly name: string; readonly bytes: number }[];
  /**
   * Waits until commands queue for those of the devices that are added, and the removed ones have no session or status.
   * False after 10 s; the work then continues.
   * @param onLimit called for each device that a limit leaves without a session, which is not waited for
   */
  settle(names: readonly string[], onLimit?: (name: string, message: string) => void): Promise<boolean>;
  /** Finds the new devices whose sessions would not fit, and holds the room for the others until `release`. */
  reserve(names: readonly string[]): DeviceReservation;
  /** Counts the messages on a device's own topics up to the time of its removal. */
  countLeftovers(name: string, removedAtMs: number): Promise<LeftoverMessages>;
  /** The topics that match a filter and have a retained message. Undefined if some are not loaded. */
  retainedTopics(filters: readonly string[]): Promise<string[] | undefined>;
  /** Deletes the retained ones among the leftovers. */
  deleteLeftovers(name: string, removedAtMs: number): Promise<AppendRejected | undefined>;
  /** Deletes the retained messages of the filters that an erasure includes. Resolves with whether none is left. @internal */
  eraseRetained(filters: readonly string[], includes: ErasedMessages['includes']): Promise<boolean>;
  /** Among the devices that this node coordinates. */
  silent(): SilentDevices;
  silenceSuspension(): SilenceSuspension | undefined;
  /** The added or removed devices whose sessions this node cannot update, with the cause. */
  changeProblem(): string | undefined;
  /** Why some of this node's client events cannot be written now. */
  eventProblem(): string | undefined;
  receiptProblem(): string | undefined;
  /** The recent messages to a device, on the topics that the caller may read. */
  deliveries(clientId: string, caller: Principal): Promise<DeviceDeliveries>;
  /** Disconnects the client, and drops the messages of its persistent session. */
  cancel(clientId: string): Promise<Cancellation>;
}

/** The setting that leaves no room for a device's session. The numbers are in the setting's unit. */
export interface SessionShortage {
  readonly setting: 'server.memory_limit' | 'mqtt.sessions_max';
  /** The value that the other sessions need. */
  readonly used: number;
  /** How much more this device needs. */
  readonly needed: number;
}

export interface DeviceReservation {
  readonly refused: ReadonlyMap<string, SessionShortage>;
  release(): void;
}
