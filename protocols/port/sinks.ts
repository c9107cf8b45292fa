// Sinks, which copy committed records to other systems. src/config/sinks.ts describes each setting.
import type { Partition, Span, SpanCount } from './partition.ts';
import type { RecordPosition } from './queues.ts';

export interface SinkOptions {
  readonly name: string;
  /** Topic names, and prefixes followed by `*`. */
  readonly topics: readonly string[];
  /** MQTT topic filters. If empty, every record matches. */
  readonly mqttFilters: readonly string[];
  /** A condition on the fields of a record, as in `consume --where`. */
  readonly where: string | undefined;
  readonly from: 'earliest' | 'latest';
  readonly deadLetterTopic: string | undefined;
  /** Sends values of registered schemas and of Sparkplug B as JSON. */
  readonly decodes: boolean;
  readonly batchRecordsMax: number;
  readonly batchBytesMax: number;
  readonly lingerMs: number;
  /** Maximum concurrent calls to the writer, each for a different partition. */
  readonly concurrency: number;
  readonly timeoutMs: number;
  readonly retryDelayMaxMs: number;
  readonly target: SinkTarget;
}

export type SinkTarget = HttpTarget | PostgresTarget | KafkaTarget | ParquetTarget;

interface TargetConnection {
  /** Without user and password. Never display it: its path or query can hold a token. */
  readonly url: string;
  /** The part of the URL that is safe to display. */
  readonly displayUrl: string;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** Undefined for an unencrypted connection. `ca`, `cert` and `key` are absolute paths of PEM files. */
  readonly tls: Readonly<Record<'ca' | 'cert' | 'key' | 'serverName', string | undefined>> | undefined;
}

export interface HttpTarget extends TargetConnection {
  readonly kind: 'http';
  readonly format: 'json' | 'ndjson' | 'raw';
  readonly valueEncoding: 'utf8' | 'base64' | 'json';
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly hmacSecret: string | undefined;
  /** The statuses that reject a record, besides 400, 413 and 422. */
  readonly rejectStatuses: readonly number[];
}

export interface PostgresHost {
  /** A name, an address, or the directory of a Unix socket. */
  readonly host: string;
  readonly port: number;
}

export interface PostgresTarget extends TargetConnection, PostgresHost {
  readonly kind: 'postgres';
  /** Tried in order if the first host is unreachable or read-only. */
  readonly otherHosts: readonly PostgresHost[];
  readonly database: string | undefined;
  /** Applies without `tls`. `prefer` and `allow` do not verify the certificate, as in libpq. */
  readonly optionalTls: 'prefer' | 'allow' | undefined;
  readonly channelBinding: 'disable' | 'prefer' | 'require';
  /** For each host. */
  readonly connectTimeoutMs: number | undefined;
  readonly applicationName: string | undefined;
  /** libpq's `options`, which are sent to the server when connecting. */
  readonly serverOptions: string | undefined;
  readonly table: string;
  /** If empty, the writer uses its default columns. */
  readonly columns: readonly PostgresColumn[];
  /** The columns that identify a row. If empty, every record is inserted. */
  readonly upsert: readonly string[];
  /** The path of an array in the value, each element of which becomes a row. */
  readonly rowsFrom: readonly string[] | undefined;
  readonly timeZone: string;
}

export interface PostgresColumn {
  readonly name: string;
  readonly from: ColumnSource;
}

/** Its `url` names a directory or an S3 prefix. */
export interface ParquetTarget extends TargetConnection, Pick<PostgresTarget, 'rowsFrom' | 'timeZone'> {
  readonly kind: 'parquet';
  /** If empty, the files have the default columns. */
  readonly columns: readonly ParquetColumn[];
  /** The first that matches a record's MQTT topic applies. */
  readonly dayRules: readonly ParquetDayRule[];
  readonly endpoint: string | undefined;
  readonly addressing: string | undefined;
  readonly oldVersions: 'keep' | 'delete' | undefined;
  readonly region: string | undefined;
  readonly credentials: 'keys' | 'aws' | undefined;
  readonly accessKeyId: string | undefined;
  readonly secretAccessKey: string | undefined;
  readonly sessionToken: string | undefined;
}

/** A `[[readings]]` rule, as it dates the rows of one sink. */
export interface ParquetDayRule {
  readonly match: string;
  readonly latenessMs: number;
  /** The indexes of the columns that hold the rule's `time`. The first that is not null dates the row. */
  readonly columns: readonly number[];
}

export interface ParquetColumn extends PostgresColumn {
  readonly type: 'string' | 'boolean' | 'int64' | 'double' | 'timestamp';
}

export type ColumnSource =
  | { readonly part: 'topic' | 'partition' | 'offset' | 'time' | 'mqtt_topic' | 'headers' }
  /** `path` leads to a JSON field. It is empty for the whole key or value. */
  | { readonly part: 'key' | 'value'; readonly path: readonly string[] }
  /** A level of the MQTT topic, counted from 1. */
  | { readonly part: 'level'; readonly level: number }
  | { readonly part: 'header'; readonly name: string };

export interface KafkaTarget extends TargetConnection {
  readonly kind: 'kafka';
  /** `host:port` of each bootstrap broker. */
  readonly brokers: readonly string[];
  readonly topicPrefix: string;
  readonly keepsPartitions: boolean;
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd';
  readonly mechanism: 'plain' | 'scram-sha-256' | 'scram-sha-512';
}

export interface SinkRejection {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly reason: string;
  readonly atMs: number;
}

/** src/admin/sinks/routes.ts describes the fields. */
export interface SinkView {
  readonly name: string;
  readonly kind: SinkTarget['kind'];
  readonly url: string;
  readonly topics: string[];
  /** Null unless this node runs the sink. */
  readonly nodeId: number | null;
  readonly state: 'waiting' | 'starting' | 'running' | 'retrying' | 'paused';
  readonly sinceMs: number;
  readonly error: string | null;
  readonly partitions: number;
  readonly lag: number | null;
  readonly waiting: number;
  readonly files?: SinkFiles;
  readonly written: number;
  readonly deadLettered: number;
  readonly skipped: number;
  readonly lost: number;
  readonly looped: number;
  readonly filtered: number;
  readonly held: number;
  readonly givenUp: number;
  readonly undismissed: SinkLosses;
  readonly unmatchedTopics: string[];
  readonly countsSinceMs: number;
  readonly failures: number;
  readonly lastError: { readonly message: string; readonly atMs: number } | null;
  readonly lastRejection: SinkRejection | null;
}

export interface SinkFiles {
  readonly lastAtMs: number | null;
  readonly nextAtMs: number | null;
  readonly warning: string | null;
}

export interface SinkFlushState {
  /** Whether the flush has ended. */
  readonly isStored: boolean;
  /** The records that were skipped or dead-lettered since it started. */
  readonly rejected: number;
}

export interface SinkPosition {
  readonly partition: Partition;
  /** The next offset to send. */
  readonly offset: number;
}

/** Rejected records, from `offset` on, that wait for the target to accept another record. */
export interface SinkHold extends SinkPosition {
  readonly endOffset: number;
  readonly records: number;
}

/** The outcome of named records that were queued again. */
export interface SinkRedrive {
  readonly count: number;
  readonly rejected: number;
  /** The records that had not been tried when the wait ended. */
  readonly waiting: number;
}

/** Counts that are stored until they are dismissed. */
export interface SinkLosses {
  readonly lost: number;
  readonly deadLetters: number;
}

/** The given-up records to forget, and the amounts to subtract from the counts. */
export interface SinkDismissal extends SinkLosses {
  readonly records: readonly RecordPosition[];
}

export interface SinkGivenUpRecord {
  readonly offset: number;
  /** Never quotes the record. */
  readonly reason: string;
}

export interface SinkTestRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly rows: Record<string, string | null>[];
  readonly error: string | null;
}

export interface SinkTestResult {
  readonly ok: boolean;
  readonly message: string;
  /** The records that were written and rolled back, if the target allows that. */
  readonly records?: SinkTestRecord[];
}

export interface SinkAdmin {
  /** The sinks configured on this node, in name order. */
  list(): readonly SinkView[];
  /** The node that should run the sink, or -1 if there is none now. This node if sinks cannot run yet. */
  ownerOf(name: string): number;
  /** False if this node is the owner, there is none, or the owner lacks the sink's declaration. */
  mayRunElsewhere(name: string): Promise<boolean>;
  /**
   * Checks the target from this node, without changing it. Undefined for an unknown sink.
   * @param mayRead selects the topics whose records may be tried and shown; by default none
   */
  test(name: string, mayRead?: (topic: string) => boolean): Promise<SinkTestResult | undefined>;
  /** Empty unless this node runs the sink. */
  holds(name: string): readonly SinkHold[];
  /** Treats the held records below these offsets as being at fault, unless the target accepts them at the next attempt. */
  release(name: string, ends: readonly SinkPosition[]): void;
  /** The records that the sink would send from each span. */
  count(name: string, spans: readonly Span[]): Promise<readonly SpanCount[]>;
  /** The rejected records that were given up or dead-lettered, in ascending order. */
  givenUp(name: string, partition: Partition): readonly SinkGivenUpRecord[];
  /** Durably queues given-up records to be sent again. Returns their number, or the reason if it failed. */
  redrive(name: string, partitions: readonly Partition[], countMax: number): Promise<number | string>;
  /** Like {@link redrive} for these records only. It waits a few seconds for their outcome. */
  redriveRecords(name: string, records: readonly SinkPosition[]): Promise<SinkRedrive | string>;
  /** Durably forgets undelivered records, by default all. Returns like {@link redrive}. */
  dismiss(name: string, partitions: readonly Partition[], only?: SinkDismissal): Promise<number | string>;
  /** Durably pauses or resumes the sink. After a pause, no write is in progress. Returns the reason if it failed. */
  setPaused(name: string, isPaused: boolean): Promise<string | undefined>;
  /**
   * Writes the records that wait now. Returns within a few seconds, or with the reason why they cannot be stored.
   * @param continues waits for the flush in progress instead of starting another
   */
  flush(name: string, continues: boolean): Promise<SinkFlushState | string>;
  /** Returns why the cursors must not be moved there, if that would repeat rows in files. */
  checkReset(name: string, positions: readonly SinkPosition[]): Promise<string | undefined>;
  /** Undefined unless this node runs the sink. */
  positions(name: string): readonly SinkPosition[] | undefined;
  /**
   * Moves cursors durably, even during an outage of the target.
   * @returns the reason if it failed
   */
  reset(name: string, positions: readonly SinkPosition[]): Promise<string | undefined>;
  /** Durably deletes the cursors of a sink that is no longer configured. Only its owner can. */
  delete(name: string): Promise<'deleted' | 'declared' | 'unknown' | { readonly problem: string }>;
}
