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
  /** Whether the topic's retained message is the copy of this record. */
  isCopyOf(record: RecordPosition): boolean;
  /** Returns undefined unless the record's copy is retained. */
  read(record: RecordPosition): Promise<RetainedValue | 'unavailable' | undefined>;
  /** The messages whose records precede the start of their log. `valueBytes` is an upper bound. */
  withoutRecords(): AsyncGenerator<LastValue>;
}
