// Messages that are stored now and appended to their topic when they are due.
import type { AppendRejected, Partition, Published } from './partition.ts';
import type { Principal } from './security.ts';
import type { ValueVerdict } from './validation.ts';

export interface DelayLimits {
  readonly delayMaxMs: number;
  /** Stored bytes of one user's pending messages. */
  readonly userBytesMax: number;
  /** Pending messages of all users. */
  readonly countMax: number;
}

interface DelayedBase {
  /** The target: an MQTT topic or a Kafka topic, according to `protocol`. */
  readonly topic: string;
  readonly dueMs: number;
  readonly principal: Principal;
}

export interface DelayedPublish extends DelayedBase {
  readonly protocol: 'mqtt';
  readonly clientId: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** Encoded MQTT 5 properties of a PUBLISH or a will. */
  readonly properties: Buffer;
  readonly value: Buffer;
}

export interface DelayedRecord extends DelayedBase {
  readonly protocol: 'kafka';
  /** If undefined, the key selects the partition when the record is due. */
  readonly partition: number | undefined;
  readonly key: Buffer | null;
  readonly headers: readonly { readonly name: Buffer; readonly value: Buffer | null }[];
  readonly value: Buffer | null;
}

export type DelayedMessage = DelayedPublish | DelayedRecord;

export interface DelayRefusal {
  /** Only `unavailable` is transient. */
  readonly refused: 'invalid' | 'forbidden' | 'too-large' | 'limit' | 'unavailable';
  readonly message: string;
  /** The write to the rejects topic. The message must stay stored until it resolves. */
  readonly kept?: Promise<Published> | undefined;
}

/** A record of the delay topic. */
export interface DelayRecord {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface DelayAdmission {
  readonly refused?: undefined;
  /** One per message, to be appended to {@link DelayQueue.partition} in the same tick. */
  readonly records: readonly DelayRecord[];
  /** Counts the records towards the limits until `write` settles. */
  holdUntil(write: Promise<unknown>): void;
}

/** The place to which a due message can be appended in this tick. */
export interface DelayTarget {
  readonly refused?: undefined;
  readonly partition: Partition;
  /** Set if the message needs a check before it is appended; see `Validation.check`. */
  readonly check: (() => ValueVerdict | Promise<void>) | undefined;
  /**
   * Appends the message with its ID, by which a scan of the log recognises it.
   * @param verdict the result of {@link check}, which may come from an earlier resolution to the same partition
   */
  append(id: string, verdict: ValueVerdict | undefined): Promise<Published | AppendRejected> | DelayRefusal;
}

/** A promise means that the topic is being created. Unless it resolves with a refusal, ask again. Never rejects. */
export type DelayResolution = DelayTarget | DelayRefusal | Promise<DelayRefusal | undefined>;

export interface DelayedView {
  /** IDs sort in the order of delivery. */
  readonly id: string;
  readonly protocol: 'mqtt' | 'kafka';
  readonly topic: string;
  readonly user: string;
  readonly clientId: string | null;
  readonly acceptedAtMs: number;
  readonly dueMs: number;
  readonly bytes: number;
}

export interface DelaySummary {
  readonly pending: number;
  readonly bytes: number;
  readonly nextDueMs: number | null;
  readonly delivered: number;
  readonly cancelled: number;
  readonly dropped: number;
  /** Why some due messages cannot be appended now. */
  readonly overdueReason: string | null;
  readonly lastDropAtMs: number | null;
}

export interface DelayedQuery {
  /** An ID. */
  readonly after: string | undefined;
  readonly limit: number;
  matches(view: DelayedView, message: DelayedMessage): boolean;
  /** Called for each listed message, so that a page need not hold the payloads. */
  onListed?(id: string, message: DelayedMessage): void;
}

/** The queue has one partition. Its leader delivers the messages, and alone can describe, list and cancel them. */
export interface DelayQueue {
  readonly partition: Partition;
  /** Checks the messages of one principal against the limits, and Kafka records against their targets. All or none pass. */
  admit(messages: readonly DelayedMessage[]): DelayAdmission | DelayRefusal;
  /** After `unavailable`, requests a capacity grant from the leader. On success, call `admit` again. Never rejects. */
  requestRoom(message: DelayedMessage): Promise<DelayRefusal | undefined>;
  /** Undefined unless this node is the leader and has loaded the queue. The other methods require that too. */
  summary(): DelaySummary | undefined;
  /** A page can be short of the limit although `next` is set. Rejects if the log cannot be read. */
  list(query: DelayedQuery): Promise<{ readonly items: DelayedView[]; readonly next: string | undefined }>;
  /** Rejects if the log cannot be read. */
  get(id: string): Promise<{ readonly view: DelayedView; readonly message: DelayedMessage } | undefined>;
  /** `busy`: an append has begun, or another cancellation. */
  cancel(id: string): Promise<'cancelled' | 'not-found' | 'busy' | AppendRejected>;
}

export interface Delays {
  /** Undefined until the delay topic exists and this node has opened it. */
  readonly queue: DelayQueue | undefined;
  /** Opens the queue, and creates its topic if needed. Never rejects. */
  open(): Promise<DelayRefusal | undefined>;
}
