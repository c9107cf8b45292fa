// Client, session and retained message administration, implemented by the MQTT front end.

import type { MqttBridgeAdmin } from './bridges.ts';
import type { DelayedPublish, DelayResolution } from './delayed.ts';
import type { MqttDeviceAdmin } from './devices.ts';
import type { MqttLastValues } from './last-values.ts';
import type { MqttRecordReader, QueueSize, RecordMapping, SubscriberView } from './mqtt-inspector.ts';
import type { AppendRejected, Partition } from './partition.ts';
import type { Principal } from './security.ts';

/** MQTT operations for the admin API and embedding applications. A message's `topic` is its MQTT topic. */
export interface MessagingDirectory {
  readonly clients: MqttClientAdmin;
  readonly devices: MqttDeviceAdmin;
  readonly sessions: MqttSessionAdmin;
  readonly subscriptions: MqttSubscriptionAdmin;
  readonly retained: MqttRetainedAdmin;
  readonly lastValues: MqttLastValues;
  readonly publisher: MessagePublisher;
  readonly mappings: MqttMappingAdmin;
  readonly subscribers: MqttSubscriberAdmin;
  readonly records: MqttRecordReader;
  readonly bridges: MqttBridgeAdmin;
  /** The publishes of this node's clients that wait for the end of a fault. */
  waitingPublishCount(): number;
  /** One message of each sender on this node whose clock is wrong. The users take turns. */
  wrongClocks(): readonly DeviceTime[];
  /** The clients of this node that have lost QoS 0 publishes in the last hour. */
  inputLosses(): readonly InputLoss[];
  /** The IDs of the clients that this node recently disconnected because they read nothing, newest first. */
  stalledClients(): readonly string[];
  /** Routes and checks a delayed message that is due, like a publish of its sender. */
  resolveDelayed(message: DelayedPublish): DelayResolution;
  /**
   * Subscribes from inside the process; access rules apply, hooks do not. Resolves once the subscription is active.
   * @param from where a replay of stored messages starts; undefined for retained and live messages
   */
  subscribe(
    principal: Principal,
    filter: string,
    from: 'earliest' | Date | undefined,
  ): Promise<LocalSubscription | SubscriptionRejected>;
}

export interface LocalSubscription {
  readonly refused?: undefined;
  /** Acknowledges each message as it is yielded. Returns the reason why the subscription ended. */
  readonly messages: AsyncGenerator<ReceivedMessage, string>;
  close(): void;
}

export interface SubscriptionRejected {
  readonly refused: 'invalid' | 'forbidden' | 'limit' | 'unavailable';
  readonly message: string;
}

export interface ReceivedMessage {
  readonly topic: string;
  readonly payload: Buffer;
  /** True for a retained message that is delivered because the subscription is new. */
  readonly retain: boolean;
  /** A repeated name has an array of values. */
  readonly userProperties: Readonly<Record<string, string | readonly string[]>>;
  readonly contentType: string | undefined;
  readonly responseTopic: string | undefined;
  readonly correlationData: Buffer | undefined;
  /** The remaining lifetime of the message. */
  readonly expirySeconds: number | undefined;
}

/** Requests a page of names in UTF-16 code unit order. */
export interface NameQuery {
  /** The last name of the previous page. */
  readonly after?: string | undefined;
  /** Case-insensitive substring filter. */
  readonly search?: string | undefined;
  readonly limit: number;
}

export interface NamePage {
  readonly names: readonly string[];
  readonly hasMore: boolean;
}

/** Connected clients. */
export interface MqttClientAdmin {
  readonly count: number;
  /** Returns IDs only, so that views are built just for the requested page. */
  ids(query: NameQuery): NamePage;
  get(clientId: string): ClientView | undefined;
  /** Returns the clients with the highest value, highest first. Clients at zero are left out. */
  top(by: 'backlog' | 'dropped', query: NameQuery): readonly ClientView[];
  subscriptions(clientId: string): readonly SubscriptionView[];
  /** Disconnects the client and resolves once its state is on disk. False if it is not connected. */
  disconnect(clientId: string): Promise<boolean>;
}

export interface ClientView extends QueueSize {
  /** Set in a cluster. */
  readonly nodeId?: number;
  readonly clientId: string;
  readonly listener: string;
  readonly remoteAddress: string;
  readonly protocolVersion: string;
  readonly connectedAtMs: number;
  /** 0 if keep alive is disabled. */
  readonly keepaliveSeconds: number;
  readonly cleanStart: boolean;
  /** Session expiry interval: 0 ends the session on disconnect, Infinity never expires. */
  readonly expirySeconds: number;
  readonly subscriptions: number;
  /** Messages sent to the client and not yet acknowledged. */
  readonly inflight: number;
  /** Number of partitions on which the client is catching up. */
  readonly partitionsBehind: number;
  /** Bytes waiting to be written to the socket. */
  readonly pendingBytes: number;
  /** Offsets left to catch up on, including those of non-matching records. */
  readonly backlog: number;
  /** Messages that this connection lost to slow reading, its packet size limit, queue limits or retention. */
  readonly dropped: number;
}

/** Persistent sessions, and connected clients that have subscriptions. */
export interface MqttSubscriberAdmin {
  ids(query: NameQuery): NamePage;
  /** Rejects if the log cannot be read. @param onlyTopic limits the positions to one Kafka topic */
  read(clientId: string, onlyTopic?: string): Promise<SubscriberView | undefined>;
}

/** Persistent sessions. */
export interface MqttSessionAdmin {
  readonly count: number;
  ids(query: NameQuery): NamePage;
  get(clientId: string): SessionView | undefined;
  /** On a client's coordinator in a cluster, the live node that has its connection. */
  connectedNodeOf?(clientId: string): number | undefined;
  /** Reads an offline session's details from the log. Rejects if the read fails. */
  read(clientId: string): Promise<SessionDetail | undefined>;
  /** Disconnects the client and deletes its session. False if the session does not exist. */
  end(clientId: string): Promise<boolean | AppendRejected>;
}

export interface SessionView {
  readonly clientId: string;
  readonly connected: boolean;
  /** Infinity if the session never expires. */
  readonly expirySeconds: number;
  /** Infinity if the session never expires or its client is connected. */
  readonly expiresAtMs: number;
  readonly subscriptions: number;
  readonly inflight: number;
}

export interface SessionDetail extends SessionView, QueueSize {
  /** QoS 1 and 2 messages deleted before delivery, over the life of the session. */
  readonly lostToRetention: number;
  /** Whether other deleted records may have held messages for the session. */
  readonly hasUnknownLoss?: boolean;
  readonly filters: readonly SubscriptionView[];
  /** Next offset to deliver, per partition. Empty without subscriptions. */
  readonly cursors: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly offset: number;
  }[];
}

export interface MqttSubscriptionAdmin {
  /** Sorted by client ID, then filter. Rejects as `StateTable.read` does. */
  find(query: SubscriptionQuery): Promise<SubscriptionPage>;
}

export interface SubscriptionQuery {
  /** Returns only the subscriptions that match this MQTT topic. */
  readonly topic?: string | undefined;
  readonly after?: SubscriptionKey | undefined;
  readonly limit: number;
}

export interface SubscriptionKey {
  readonly clientId: string;
  readonly filter: string;
}

/** The scan per page is bounded, so a short or empty page is not necessarily the last. */
export interface SubscriptionPage {
  readonly items: readonly SubscriptionView[];
  /** Undefined on the last page. */
  readonly next: SubscriptionKey | undefined;
}

export interface SubscriptionView extends SubscriptionKey {
  readonly connected: boolean;
  readonly qos: number;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Subscription identifier, or 0 if there is none. */
  readonly identifier: number;
  /** Share name of a shared subscription. */
  readonly share: string | undefined;
}

export interface MqttRetainedAdmin {
  readonly count: number;
  /** Total size of the retained messages in the log. */
  readonly byteLength: number;
  /** Sorted by topic in UTF-16 code unit order. Rejects if the log cannot be read. */
  find(query: RetainedQuery): Promise<RetainedPage>;
  /**
   * Durably deletes the retained messages that match, and returns their count. Skips those that `principal` may not write.
   * @param topicId as in {@link RetainedQuery}
   */
  clear(filter: string, principal?: Principal, topicId?: string): Promise<number | AppendRejected>;
  /** Yields the matching topics on which the principal may perform the operation, in no particular order. */
  topics(
    filter: string,
    principal: Principal,
    operation: 'read' | 'write',
    topicId?: string,
  ): AsyncIterable<string>;
  /** Returns why a topic filter is invalid, or undefined if it is valid. */
  illegalFilter(filter: string): string | undefined;
}

export interface RetainedQuery extends NameQuery {
  /** Omits the messages that this principal may not read. */
  readonly principal?: Principal;
  /** Undefined selects every topic, also those that begin with `$`, which `#` does not match. */
  readonly filter: string | undefined;
  /** Selects the messages of this Kafka topic, even if it has been deleted. Wildcards then also match `$`. */
  readonly topicId?: string | undefined;
  /** Limit on a page's total payload bytes. The message that reaches the limit is still included. */
  readonly bytesMax: number;
  /** Called with the size of the page's messages before they are read. If it returns false, the page is empty. */
  reserve?(bytes: number): Promise<boolean>;
}

export interface RetainedPage {
  readonly items: readonly RetainedMessageView[];
  readonly hasMore: boolean;
}

export interface RetainedMessageView {
  readonly topic: string;
  readonly qos: number;
  readonly payload: Buffer;
  readonly timestampMs: number;
  /** Infinity if the message never expires. */
  readonly expiresAtMs: number;
  /** Undefined if the publisher was not an MQTT client. */
  readonly clientId: string | undefined;
}

export interface MessagePublisher {
  /**
   * Resolves once the message is on disk and, if requested, retained. Messages to one topic keep the call order. Never
   * rejects.
   */
  publish(principal: Principal, message: MessageToPublish): Promise<MessagePublished | MessageNotPublished>;
}

export interface MessageToPublish {
  readonly topic: string;
  readonly payload: Buffer;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** Ordered; names may repeat. */
  readonly userProperties: readonly (readonly [name: string, value: string])[];
  readonly contentType?: string | undefined;
  readonly responseTopic?: string | undefined;
  readonly correlationData?: Buffer | undefined;
  readonly expirySeconds?: number | undefined;
  /** Payload Format Indicator: the payload is UTF-8 text. */
  readonly isText?: boolean | undefined;
  /** The publishing client; absent for an operator's message. */
  readonly clientId?: string | undefined;
  /** Stored in the record, so that the publisher can recognise it when it reads the log. */
  readonly origin?: Buffer | undefined;
  /** Not for a retained or delayed message. */
  readonly asLeader?: LeaderAppend | undefined;
}

/** Makes a publish fail as `unavailable`, unless it goes to this partition and this node leads that in this epoch. */
export interface LeaderAppend {
  readonly partition: Partition;
  readonly leaderEpoch: number;
  readonly timestampMs: number;
}

export interface MessagePublished {
  readonly refused?: undefined;
  /** The Kafka topic. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

export interface MessageNotPublished {
  /** `invalid`: the message breaks a protocol rule. `limit`: a quota is exhausted. `schema`: validation failed. */
  readonly refused: 'invalid' | 'forbidden' | 'limit' | 'too-large' | 'storage' | 'unavailable' | 'schema';
  readonly message: string;
  /** With `schema`; see `InvalidValue.field`. */
  readonly field?: string;
}

/** Explains the mapping between MQTT topics and Kafka topics. */
export interface MqttMappingAdmin {
  /** Mapping rules in order of precedence. */
  list(): readonly MappingView[];
  /** The settings that determine a record's MQTT topic, as text that a worker thread can compile. */
  routing(): string;
  /** Returns an error message if the topic is invalid. */
  ofTopic(topic: string, clientId: string, user?: string): TopicMapping | string;
  /** @param onlyTopic limits the result to one Kafka topic */
  ofFilter(filter: string, onlyTopic?: string): FilterMapping | string;
  /**
   * @param topicHeader the MQTT topic stored in the record, if any
   * @param looksCopied the record has an `mqtt.client-id` header and one `mqtt.topic`, which is not its response topic
   */
  ofRecord(
    topic: string,
    key: Buffer | null,
    topicHeader: Buffer | undefined,
    looksCopied?: boolean,
  ): RecordMapping;
}

export interface MappingView {
  readonly match: string;
  readonly preset: string | undefined;
  readonly escape?: 'minimal' | undefined;
  readonly topic: string | undefined;
  readonly key: string;
  readonly qos: number;
  readonly retain: 'store' | 'ignore';
  readonly direction: 'both' | 'in' | 'out';
  readonly isolation: 'read_committed' | 'read_uncommitted';
  readonly replay: boolean;
  /** The rule's `file:line` in the configuration. */
  readonly declaredAt: string | undefined;
}

/** The destination of messages published to an MQTT topic. */
export interface TopicMapping {
  /** Index of the matching rule, or -1. */
  readonly rule: number;
  /** The Kafka topic; undefined if the rule produces an invalid name. */
  readonly topic: string | undefined;
  /** -1 if the Kafka topic does not exist yet. */
  readonly partition: number;
  readonly key: string;
  /** Whether clients may publish to the MQTT topic. */
  readonly publishes: boolean;
  /** Whether subscribers receive its messages. */
  readonly delivers: boolean;
}

/** The Kafka topics that can hold the messages of a filter. */
export interface FilterMapping {
  readonly topics: readonly {
    readonly topic: string;
    /** Indexes of the rules that map to this topic, in order; -1 stands for the default mapping. Empty if none does. */
    readonly rules: readonly number[];
    readonly partitions: readonly number[];
  }[];
}

/** Publishes of one client that the hub has not stored, and could not answer with an error. */
export interface InputLoss {
  readonly clientId: string;
  /** The user, on a hub with logins. */
  readonly owner: string | undefined;
  readonly count: number;
  /** A connection was reset while the hub was not reading it, so the kernel may have discarded further publishes. */
  readonly mayBeMore: boolean;
  /** The latest cause. `throttled` and `unhandled` mean that the connection ended first. The others can include QoS 1 and 2 in MQTT 3. */
  readonly cause: 'throttled' | 'unhandled' | 'refused' | 'denied';
  /** The start of the error message, for `refused`. */
  readonly reason?: string;
}

/** The time that a sender stated for one message. */
export interface DeviceTime {
  /** The user, on a hub with logins. */
  readonly owner: string | undefined;
  readonly clientId: string;
  /** Undefined if it is too long to keep. */
  readonly mqttTopic: string | undefined;
  readonly kafkaTopic: string;
  readonly timestampMs: number;
  readonly arrivalMs: number;
}
