// Sinks, which copy committed records to other systems. src/config/sinks.ts describes each setting.
import type { Partition } from './partition.ts';

export interface SinkOptions {
  readonly name: string;
  /** Topic names, and prefixes followed by `*`. */
  readonly topics: readonly string[];
  /** MQTT topic filters. If empty, every record matches. */
  readonly mqttFilters: readonly string[];
  readonly from: 'earliest' | 'latest';
  readonly deadLetterTopic: string | undefined;
  readonly batchRecordsMax: number;
  readonly batchBytesMax: number;
  readonly lingerMs: number;
  /** Maximum concurrent calls to the writer, each for a different partition. */
  readonly concurrency: number;
  readonly timeoutMs: number;
  readonly retryDelayMaxMs: number;
  readonly target: SinkTarget;
}

export type SinkTarget = HttpTarget | PostgresTarget | KafkaTarget;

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
}

export interface PostgresTarget extends TargetConnection {
  readonly kind: 'postgres';
  /** A name, an address, or the directory of a Unix socket. */
  readonly host: string;
  readonly port: number;
  readonly database: string | undefined;
  readonly table: string;
  /** If empty, the writer uses its default columns. */
  readonly columns: readonly PostgresColumn[];
}

export interface PostgresColumn {
  readonly name: string;
  readonly from: ColumnSource;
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
  readonly state: 'waiting' | 'starting' | 'running' | 'retrying';
  readonly sinceMs: number;
  readonly error: string | null;
  readonly partitions: number;
  readonly lag: number | null;
  readonly written: number;
  readonly deadLettered: number;
  readonly skipped: number;
  readonly lost: number;
  readonly failures: number;
  readonly lastError: { readonly message: string; readonly atMs: number } | null;
  readonly lastRejection: SinkRejection | null;
}

export interface SinkPosition {
  readonly partition: Partition;
  /** The next offset to send. */
  readonly offset: number;
}

export interface SinkAdmin {
  /** The sinks configured on this node, in name order. */
  list(): readonly SinkView[];
  /** The node that should run the sink, or -1 if there is none now. This node if sinks cannot run yet. */
  ownerOf(name: string): number;
  /** False if this node is the owner, there is none, or the owner lacks the sink's declaration. */
  mayRunElsewhere(name: string): Promise<boolean>;
  /** When this node last saw one of the sink's records rejected or lost. */
  lastDropAtMs(name: string): number | undefined;
  /** Checks the target from this node, without writing. Undefined for an unknown sink. */
  test(name: string): Promise<{ readonly ok: boolean; readonly message: string } | undefined>;
  /** Undefined unless this node runs the sink. */
  positions(name: string): readonly SinkPosition[] | undefined;
  /**
   * Moves cursors durably, even during an outage of the target.
   * @returns the reason if it failed
   */
  reset(name: string, positions: readonly SinkPosition[]): Promise<string | undefined>;
}
