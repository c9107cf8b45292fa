// Read-only MQTT views of the log and its readers, for monitoring.
import type { Partition } from './partition.ts';
import type { RecordCursor } from './records.ts';

/** Reads the cursor's current record as an MQTT message. */
export interface MqttRecordReader {
  topicOf(cursor: RecordCursor, kafkaTopic: string, partition?: number): string;
  mappingOf(cursor: RecordCursor, kafkaTopic: string, partition?: number): RecordMapping;
  messageOf(cursor: RecordCursor, kafkaTopic: string, partition?: number): RecordMessage;
  /** The user who sent a retained message, or a command of the admin API. Undefined for other records. */
  senderOf(cursor: RecordCursor): string | undefined;
  /** Whether an MQTT topic matches a valid filter. */
  matches(filter: string, topic: string): boolean;
}

/** The MQTT message that a record is delivered as. */
export interface RecordMapping {
  /** A mapping rule or `mqtt.copied_headers` overrides the record's retain flag. */
  readonly ignoresRetain: boolean;
  readonly messageTopic: string;
  /** The source of `messageTopic`: a record header, a rule, the record key or the Kafka topic name. */
  readonly by: 'header' | 'rule' | 'key' | 'name';
  /** Index of the rule that controls delivery, or -1. */
  readonly rule: number;
  readonly delivers: boolean;
  /** Maximum QoS of the delivery. */
  readonly qos: number;
}

export interface MessageProperties {
  userProperties: { name: string; value: string }[];
  contentType?: string;
  responseTopic?: string;
  correlationData?: Buffer;
  /** Counted from the record's timestamp. */
  expirySeconds?: number;
  payloadFormat?: 'bytes' | 'utf8';
}

/** A record as an MQTT 5 subscriber receives it, without the payload. */
export interface RecordMessage extends Readonly<MessageProperties> {
  readonly topic: string;
  /** The source of `topic`. */
  readonly by: 'header' | 'rule' | 'key' | 'name';
  /** Index of the mapping rule, or -1. */
  readonly rule: number;
  readonly delivers: boolean;
  readonly expired: boolean;
  /** Time until the message expires; Infinity if it does not. */
  readonly remainingMs: number;
  readonly qos: number;
  readonly retain: boolean;
}

/** Messages that a session has yet to receive or acknowledge. */
export interface QueueSize {
  readonly queued: number;
  /** Whether `queued` is only an upper bound. */
  readonly queuedIsEstimate: boolean;
}

/** A persistent session or a connected client. */
export interface SubscriberView extends QueueSize {
  readonly connected: boolean;
  readonly persistent: boolean;
  readonly filters: readonly string[];
  /** The next offset to deliver in each partition that the filters map to. */
  readonly positions: readonly { readonly partition: Partition; readonly offset: number }[];
  /** The queued messages, apart from those in flight, in the partitions that have any. */
  readonly queuedByPartition: ReadonlyMap<Partition, number>;
}
