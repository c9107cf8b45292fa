// The retained messages as the last values see them. One stands in for its record once that has left the log.
import type { LastValue, Partition } from '../../../port/index.ts';
import type { Origin } from '../../sessions/subscriptions/log-source.ts';
import type { StoredParts } from '../../wire/records/message-view.ts';

export type RecordPosition = Pick<LastValue, 'topic' | 'partition' | 'offset'>;

export interface RetainedValue {
  /** The topic as an MQTT string. */
  readonly topic: Buffer;
  readonly message: StoredParts;
  readonly origin: Origin;
  readonly expired: boolean;
}

export interface RetainedValues {
  /** Whether a record of the partition can outdate a loaded message. */
  dependOn(partition: Partition): boolean;
  /** A node of a cluster loads the retained messages in the background. Resolves with whether it has them all. */
  confirmLoaded(): Promise<boolean>;
  /** True for every topic until {@link confirmLoaded} has succeeded. */
  mayHave(topic: string): boolean;
  /** The topic's retained message, unless it is marked as superseded. `valueBytes` is an upper bound. */
  standInOf(topic: string): LastValue | undefined;
  /** Durably notes that a later record has followed each message. Never rejects, and logs a failure. */
  markSuperseded(messages: readonly LastValue[]): Promise<void>;
  /** Whether {@link standInOf} is the copy of this record. */
  isCopyOf(record: RecordPosition): boolean;
  /** Returns undefined unless the record's copy is retained. */
  read(record: RecordPosition): Promise<RetainedValue | 'unavailable' | undefined>;
  /** The stand-ins whose records precede the start of their log. */
  withoutRecords(): AsyncGenerator<LastValue>;
}
