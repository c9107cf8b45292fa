// The contract between the sink engine and a writer. The engine owns reading, batching, timeouts, retries and dead
// letters, so a writer makes one attempt per call.
import type { Clock, Logger, SinkOptions } from '../port/index.ts';

export interface WriterContext {
  readonly sink: SinkOptions;
  /** Identifies this hub. It is the same on every node of a cluster. */
  readonly clusterId: string;
  readonly clock: Clock;
  readonly log: Logger;
}

export interface SourcePartition {
  readonly topic: string;
  /** Changes when the topic is deleted and created again, which restarts its offsets at 0. */
  readonly topicId: string;
  readonly partition: number;
}

export interface SinkHeader {
  readonly name: string;
  readonly value: Buffer | null;
}

/** A committed record. Its buffers are copies that stay valid, and must not be modified. */
export interface SinkRecord {
  readonly offset: number;
  /** -1 if the record has no timestamp. */
  readonly timestampMs: number;
  readonly key: Buffer | null;
  /** Null for a tombstone. */
  readonly value: Buffer | null;
  readonly headers: readonly SinkHeader[];
  /** The fields of another protocol, such as `mqtt.qos`, which Kafka consumers see as headers. */
  readonly attributes: readonly SinkHeader[];
  /** The MQTT topic that the record was published to, or else the one that matched the sink's `mqtt` filters. */
  readonly mqttTopic: string | undefined;
  /** The record in the admin API's form, if the writer has a `jsonValueEncoding`. */
  readonly json?: string | undefined;
}

export interface SinkBatch {
  /** At least one record, in offset order. Offsets can have gaps. */
  readonly records: readonly SinkRecord[];
  /** The cursor after this batch. It can lie beyond the last record, past records that the sink does not send. */
  readonly nextOffset: number;
}

/**
 * Creating a writer does no network I/O. Up to `concurrency` calls run at once, but only one per partition. When
 * `signal` aborts, after a timeout or because the sink stops, the call must drop its connection and reject promptly.
 *
 * A call fails with {@link RecordRejected}, {@link WriterFenced} or {@link TargetOutage}. Any other error counts as an
 * outage. Error messages are shown to users, so they must not contain secrets.
 */
export interface SinkWriter {
  /** Lowers the sink's `batch_records`. */
  readonly batchRecordsMax?: number;
  /** Requests {@link SinkRecord.json}, with this preferred encoding of values. */
  readonly jsonValueEncoding?: 'utf8' | 'base64' | 'json';
  /**
   * Called before a partition's first write, and again after every failure other than a rejection, because a failed
   * write may have committed. A writer that stores cursors fences all earlier writers of the partition here.
   */
  open(partition: SourcePartition, signal: AbortSignal): Promise<PartitionWriter>;
  /**
   * Checks the address, the credentials and the destination without writing or creating anything.
   * @returns a sentence that says what was verified
   */
  test(signal: AbortSignal): Promise<string>;
  /** Closes all connections. Called once, after every signal has aborted. */
  close(): Promise<void>;
}

/** Holds no resources of its own: the engine drops it without notice. */
export interface PartitionWriter {
  /** Present if the target stores the cursor, which then takes precedence over the hub's copy. */
  readonly cursor?: TargetCursor;
  /**
   * Resolves when the target has every record durably. A writer with a {@link cursor} stores `batch.nextOffset` in the
   * same transaction.
   */
  write(batch: SinkBatch, signal: AbortSignal): Promise<void>;
}

export interface TargetCursor {
  /** The next offset to write, as stored when the partition was opened. Undefined if none was stored. */
  readonly offset: number | undefined;
  /** Moves the cursor without writing records: past filtered or rejected records, or in either direction for a reset. */
  store(offset: number, signal: AbortSignal): Promise<void>;
}

/** The target is unreachable, overloaded or misconfigured. The engine retries without limit and skips nothing. */
export class TargetOutage extends Error {
  readonly code = 'outage';
  /** The minimum delay before the next attempt, if the target asked for one. */
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs?: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}

/**
 * The target will never accept some record of the batch. A writer with a cursor has stored nothing. The engine sends
 * the other records again, and bisects the batch if the record is unknown.
 */
export class RecordRejected extends Error {
  readonly code = 'rejected';
  /** The offset of the rejected record, if known. */
  readonly offset: number | undefined;

  constructor(message: string, offset?: number) {
    super(message);
    this.offset = offset;
  }
}

/**
 * A rejection that a wrong URL or credential could also cause. The engine skips the record only after the target has
 * accepted a later one. Only for writers without a cursor, because that record is written out of order.
 */
export class DoubtfulRejection extends RecordRejected {}

/** Another writer has opened the partition, and nothing was stored. The engine reopens it if this node still owns the sink. */
export class WriterFenced extends Error {
  readonly code = 'fenced';
}
