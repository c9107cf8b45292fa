// The public types of the embedded API.
import type { ReceivedMessage } from '../../protocols/port/index.ts';
import type { RecordPosition } from './errors.ts';

/** Strings are encoded as UTF-8. Do not modify a byte array before the call that received it settles. */
export type Bytes = string | Uint8Array;

export interface ProduceRecord {
  readonly key?: Bytes | null | undefined;
  /** null is a tombstone in a compacted topic. */
  readonly value: Bytes | null;
  /** Use the list form to repeat a name. */
  readonly headers?:
    | Readonly<Record<string, Bytes | null>>
    | readonly (readonly [name: string, value: Bytes | null])[]
    | undefined;
  /** Default: the key's partition, as in Kafka's Java client. Keyless records of one call share a random partition. */
  readonly partition?: number | undefined;
  /** Default: the current time. */
  readonly timestampMs?: number | undefined;
}

/** The buffers are copies, which the application may keep. */
export interface ConsumedRecord extends RecordPosition {
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[];
  /** The MQTT topic, if the record was published over MQTT. */
  readonly mqttTopic: string | undefined;
}

export interface ConsumeOptions {
  /**
   * The start position; default `earliest`. A number is an offset in every partition that is read. An object maps
   * partitions to offsets; other partitions start at their first record.
   */
  readonly from?: 'earliest' | 'latest' | number | Date | Readonly<Record<number, number>> | undefined;
  /** Default: all partitions, including those added later. */
  readonly partition?: number | undefined;
  /**
   * Whether to wait for new records; default true. If false, iteration stops at the end offsets that the partitions had
   * when `consume` was called.
   */
  readonly follow?: boolean | undefined;
  /** Aborting ends the iteration without an error. */
  readonly signal?: AbortSignal | undefined;
  /** Called when offsets from `fromOffset` up to `toOffset` (exclusive) were deleted before they could be read. */
  readonly onSkip?: ((gap: { partition: number; fromOffset: number; toOffset: number }) => void) | undefined;
}

export interface PublishOptions {
  /** The highest QoS at which subscribers receive the message; default 1. */
  readonly qos?: 0 | 1 | 2 | undefined;
  readonly retain?: boolean | undefined;
  readonly userProperties?: Readonly<Record<string, string | readonly string[]>> | undefined;
  readonly contentType?: string | undefined;
  readonly responseTopic?: string | undefined;
  readonly correlationData?: Bytes | undefined;
  readonly expirySeconds?: number | undefined;
}

export interface SubscribeOptions {
  /** Replays stored messages, instead of retained ones, before live messages. Default `latest`: no replay. */
  readonly from?: 'earliest' | 'latest' | Date | undefined;
  /** Aborting unsubscribes and ends the iteration without an error. */
  readonly signal?: AbortSignal | undefined;
}

export interface PartitionOffsets {
  readonly partition: number;
  /** The first offset that can be read. */
  readonly logStart: number;
  /** The offset at which `consume` stops or waits: the high watermark, or the start of the oldest open transaction. */
  readonly lastStable: number;
  readonly highWatermark: number;
  /** The offset of the next record to be appended. */
  readonly logEnd: number;
}

/** Reads and writes an embedded hub without a listener. Failures are `PolylogError`s. */
export interface PolylogClient {
  /**
   * Appends records and resolves with their positions once they are stored, as with `acks=all`. A missing topic is
   * created if the configuration allows it. Within a partition, records keep the order of the calls.
   */
  produce(topic: string, records: ProduceRecord | readonly ProduceRecord[]): Promise<RecordPosition[]>;
  /**
   * Iterates over committed records, in offset order within each partition, until the loop is left, the signal
   * aborts or the hub closes. Waits for a missing topic unless `follow` is false.
   */
  consume(topic: string, options?: ConsumeOptions): AsyncIterableIterator<ConsumedRecord>;
  /** Publishes an MQTT message and resolves with its position in the log once it is stored. */
  publish(topic: string, payload: Bytes, options?: PublishOptions): Promise<RecordPosition>;
  /**
   * Subscribes to an MQTT topic filter and resolves once the subscription is active. It lasts until the loop is
   * left, the signal aborts or the hub closes. As with any MQTT client, a slow subscriber can miss QoS 0 messages.
   */
  subscribe(filter: string, options?: SubscribeOptions): Promise<AsyncIterableIterator<ReceivedMessage>>;
  /** The current offsets of each partition. */
  offsets(topic: string): Promise<PartitionOffsets[]>;
}
