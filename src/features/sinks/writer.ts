// The contract between the sink engine and a writer. The engine owns reading, batching, timeouts, retries and dead
// letters, so a writer makes one attempt per call.
import type {
  Clock,
  LastRestore,
  Logger,
  ParquetTarget,
  SinkOptions,
  SinkTestRecord,
} from '../../../protocols/port/index.ts';
import type { Cursor } from './cursor-table.ts';
import type { RecentOffsets } from './recent-offsets.ts';

/** The longest pause that a target can ask for. */
export const PAUSE_MAX_MS = 3_600_000;

export interface WriterContext {
  readonly sink: SinkOptions;
  /** Identifies this hub. It is the same on every node of a cluster. */
  readonly clusterId: string;
  readonly clock: Clock;
  readonly log: Logger;
  readonly restore?: LastRestore | undefined;
  /** Whether the sink has stored a cursor at this {@link FileTarget.location}. */
  hasUsed(location: string): boolean;
  openStore(target: ParquetTarget): Promise<ObjectStore>;
  /** Starts no further call for this long, because the target has asked for it. */
  pause?(delayMs: number): void;
}

/** The part of a backup target (src/backup/targets/target.ts) that a sink uses. Its errors have a `code`. */
export interface ObjectStore {
  put(key: string, bytes: Uint8Array, signal: AbortSignal): Promise<void>;
  get(key: string, range: undefined, signal: AbortSignal): Promise<Buffer>;
  list(prefix: string, signal: AbortSignal): AsyncIterable<{ readonly key: string }>;
  delete(key: string, signal: AbortSignal): Promise<void>;
  readonly hasKeptVersion?: boolean;
  close(): Promise<void>;
}

export interface SourcePartition {
  readonly topic: string;
  /** Changes when the topic is deleted and created again, which restarts its offsets at 0. */
  readonly topicId: string;
  readonly partition: number;
}

export function partitionId({ topicId, partition }: Omit<SourcePartition, 'topic'>): string {
  return `${topicId}:${partition}`;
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
  /** When the hub received the record, if the writer has {@link SinkWriter.files}. */
  arrivalMs?: number | undefined;
  readonly key: Buffer | null;
  /** Null for a tombstone. */
  readonly value: Buffer | null;
  readonly headers: readonly SinkHeader[];
  /** The fields of another protocol, such as `mqtt.qos`, which Kafka consumers see as headers. */
  readonly attributes: readonly SinkHeader[];
  /** The MQTT topic that the record was published to, here or on another hub, or the one that its key selects or that matched the `mqtt` filters. */
  mqttTopic: string | undefined;
  /** The record in the admin API's form, if the writer has a `jsonValueEncoding`. */
  readonly json?: string | undefined;
  /** With `decode`, the JSON text of each part that has a known format. */
  readonly decoded?: { readonly key?: Buffer; readonly value?: Buffer } | undefined;
  /** Set if the record cannot be decoded. A writer never receives such a record. */
  readonly fault?: RecordRejected | undefined;
}

export interface SinkBatch {
  /** At least one record, in offset order. Offsets can have gaps. */
  readonly records: readonly SinkRecord[];
  /** The cursor after this batch. It can lie beyond the last record, past records that the sink does not send. */
  readonly nextOffset: number;
  /** Set if the records had been given up. */
  readonly isResent?: true;
}

export interface WriteOutcome {
  /** The records gave the target nothing that it could reject, so the write does not show that it accepts records. */
  readonly isEmpty: boolean;
  /** Records that were omitted because they would go round in a loop. */
  readonly looped?: number;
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
  /** Requests the decoded key besides the decoded value. */
  readonly usesKeyFields?: boolean;
  /** Requests {@link SinkRecord.mqttTopic} also for a record whose key selects it, directly or by a mapping rule. */
  readonly usesMqttTopic?: boolean;
  /** Each topic has a destination of its own, so the target's answers for one say nothing about another. */
  readonly separatesTopics?: boolean;
  /** A record replaces earlier ones, so one that is sent again must be followed by all later ones. */
  readonly replacesRows?: boolean;
  /** Present if the target stores the cursors. */
  readonly cursors?: TargetCursors;
  /** Present if the writer collects records into files. Its calls then have no timeout, because its store detects a stall. */
  readonly files?: FileTarget;
  /**
   * Called before a partition's first write, and again after every failure other than a rejection, because a failed
   * write may have committed. A writer that stores cursors fences all earlier writers of the partition here.
   * @param cursor the hub's copy, which `claimPosition` needs
   */
  open(partition: SourcePartition, signal: AbortSignal, cursor?: Cursor): Promise<PartitionWriter>;
  /**
   * Checks the address, the credentials and the destination without writing or creating anything.
   * @returns a sentence that says what was verified
   */
  test(signal: AbortSignal): Promise<string>;
  /** Writes the record and rolls it back. Returns its first rows as text, by column. */
  preview?(source: SourcePartition, record: SinkRecord, signal: AbortSignal): Promise<SinkTestRecord['rows']>;
  /** Closes all connections. Called once, after every signal has aborted. */
  close(): Promise<void>;
}

/** Holds no resources of its own: the engine drops it without notice. */
export interface PartitionWriter {
  /** Present if the target stores the cursor, which then takes precedence over the hub's copy. */
  readonly cursor?: TargetCursor;
  /** If present, {@link write} stores nothing, and only adds the records to these files. */
  readonly files?: OpenFiles;
  /**
   * Resolves when the target has every record durably. A writer with a {@link cursor} stores `batch.nextOffset` in the
   * same transaction.
   */
  write(batch: SinkBatch, signal: AbortSignal): Promise<WriteOutcome | undefined>;
  /** A writer with a {@link cursor} stores with its next move that the record was given up. */
  giveUp?(offset: number): void;
  /** Like {@link write}, but rolls back. Required with a {@link cursor}, which cannot take records out of order. */
  rehearse?(batch: SinkBatch, signal: AbortSignal): Promise<WriteOutcome | undefined>;
}

export interface FileTarget {
  /** Identifies the directory or prefix. */
  readonly location: string;
  /** A fault of the target that does not stop the sink. */
  warning(): string | undefined;
  /** Throws if the target has vanished. Makes one read. */
  checkPresent(signal: AbortSignal): Promise<void>;
  /** Throws if {@link SinkWriter.test} would, and may run beside it. */
  checkWritable(signal: AbortSignal): Promise<void>;
  /** No row of the partition has this offset or a higher one. Fences nothing. */
  writtenEnd(partition: SourcePartition, cursor: Cursor, signal: AbortSignal): Promise<number>;
}

/** A partition's next files. The engine commits or discards them before it writes another partition. */
export interface OpenFiles {
  /** As {@link FileTarget.writtenEnd}, when the partition was opened. */
  readonly writtenEnd: number;
  isFull(): boolean;
  /**
   * Stores the files and the cursor together.
   * @param resent the given-up records that the files contain
   */
  commit(nextOffset: number, resent: readonly number[], signal: AbortSignal): Promise<void>;
  discard(): void;
}

export interface TargetCursors {
  /** The sink's stored offsets by {@link partitionId}. Fences nothing. */
  read(signal: AbortSignal): Promise<ReadonlyMap<string, number>>;
  /** Set by the engine. Called when a connection is made or lost, because the next may reach a server with older data. */
  onConnectionChange?: () => void;
}

/** As stored when the partition was opened. */
export interface StoredCursor {
  /** The next offset to write. Undefined if none was stored. */
  readonly offset: number | undefined;
  /** The records that were given up, which the hub may not know after a restore. */
  readonly rejected?: RecentOffsets;
  /** Given-up records that the target has since stored, which the hub may not know after a failure or a restore. */
  readonly resent?: readonly number[];
  /** `resent` may be incomplete below this offset. */
  readonly uncertainEnd?: number | undefined;
}

export interface TargetCursor extends StoredCursor {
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

/** The call took longer than the sink's timeout. The engine then tries smaller batches. */
export class TargetTimeout extends TargetOutage {}

/** The destination is missing, but the target may be creating it. The engine reports this only if it lasts. */
export class DestinationMissing extends TargetOutage {}

/**
 * The target refused the content of the batch. A writer with a cursor has stored nothing. The engine bisects the batch if
 * the record is unknown, and gives a record up only while the target accepts others.
 */
export class RecordRejected extends Error {
  readonly code = 'rejected';
  /** The offset of the rejected record, if known. */
  readonly offset: number | undefined;
  /** A clause for the log and for all viewers, such as a status. Unlike the message, it never quotes the record. */
  readonly summary: string;

  constructor(message: string, offset?: number, summary = 'no reason given') {
    super(message);
    this.offset = offset;
    this.summary = summary;
  }
}

/** The target refused the batch for its size. */
export class TooLarge extends RecordRejected {}

/** Another writer has opened the partition, and nothing was stored. The engine reopens it if this node still owns the sink. */
export class WriterFenced extends Error {
  readonly code = 'fenced';
}
