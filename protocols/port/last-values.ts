// The newest committed record of each MQTT topic, as positions in the log.
import type { Partition, ReadOptions, ReadResult } from './partition.ts';
import type { RecordCursor } from './records.ts';
import type { Principal } from './security.ts';

export interface LastValue {
  /** The MQTT topic. */
  readonly topic: string;
  readonly partition: Partition;
  readonly offset: number;
  readonly timestampMs: number;
  /** The record's arrival stamp; 0 if it has none. */
  readonly stamp: number;
  /** The size of the payload, or a little more if the record has left the log. */
  readonly valueBytes: number;
}

/** The retained message that stands in for a value's record, which has left the log. */
export interface RetainedLastValue {
  readonly payload: Buffer;
  readonly qos: number;
  readonly expired: boolean;
}

/**
 * Why values may be missing or outdated.
 * - `indexing`: older records are still being read.
 * - `unavailable`: a partition cannot be read.
 * - `memory-limit`: the index had no room for some topics.
 */
export type LastValuesGap = 'indexing' | 'unavailable' | 'memory-limit';

export interface LastValueQuery {
  /** A valid topic filter. */
  readonly filter: string;
  /** Lets a leading wildcard match the topics that start with `$`. */
  readonly includesDollarTopics?: boolean;
  /** Only the records that this principal may read count. */
  readonly principal: Principal;
  /** The last topic of the previous page. Followed by U+0000, it also excludes the topics below it. */
  readonly after?: string | undefined;
  /** A case-insensitive substring of the topic. */
  readonly search?: string | undefined;
  /** Inclusive and exclusive bounds on the time since {@link MqttLastValues.arrivalMs}. */
  readonly ageMsMin?: number | undefined;
  readonly ageMsMax?: number | undefined;
  readonly limit: number;
  /** Ends the search early, with an incomplete result. */
  isCancelled?(): boolean;
}

export interface LastValuesStatus {
  /** A topic counts once for each partition that has it. */
  readonly topics: number;
  readonly bytes: number;
  readonly bytesMax: number;
  readonly unindexedRecords: number;
  /** The gap that is known without reading the log. */
  readonly gap: LastValuesGap | undefined;
}

/** Every node has the whole index. It is empty unless {@link isEnabled}. */
export interface MqttLastValues {
  /** The setting `mqtt.last_values`. */
  readonly isEnabled: boolean;
  status(): LastValuesStatus;
  /**
   * Brings the index up to date with every acknowledged write, and waits for that for 24 seconds at most. Call it
   * once before the {@link find} calls of a request. Never rejects.
   * @param filter limits the wait and the result to the Kafka topics that it can reach
   */
  refresh(filter?: string): Promise<LastValuesGap | undefined>;
  /**
   * Returns up to `limit` values without reading the log. They are sorted level by level, so a topic directly precedes
   * those below it. Compaction may have removed a value's record, which only {@link read} detects.
   */
  find(query: LastValueQuery): Promise<LastValue[]>;
  /** When the value arrived at this hub, whatever its timestamp. A record of an old release has only that. */
  arrivalMs(value: LastValue): number;
  /**
   * Visits the records that still exist, in log order. The cursor is valid only during the call.
   * @param read replaces `Partition.read`
   * @param visitRetained visits the other values, if their messages are retained
   * @returns false if a partition could not be read
   */
  read(
    values: readonly LastValue[],
    visit: (value: LastValue, record: RecordCursor) => void,
    read?: (partition: Partition, options: ReadOptions) => Promise<ReadResult>,
    visitRetained?: (value: LastValue, message: RetainedLastValue) => void,
  ): Promise<boolean>;
}
