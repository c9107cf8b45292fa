// Sinks, which copy committed records to other systems. src/config/sinks.ts describes each setting.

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
  readonly table: string;
  /** If empty, the writer uses its default columns. */
  readonly columns: readonly PostgresColumn[];
}

export interface PostgresColumn {
  readonly name: string;
  readonly from: string;
}

export interface KafkaTarget extends TargetConnection {
  readonly kind: 'kafka';
  /** `host:port` of each bootstrap broker. */
  readonly brokers: readonly string[];
  readonly topicPrefix: string;
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd';
  readonly mechanism: 'plain' | 'scram-sha-256' | 'scram-sha-512';
}
