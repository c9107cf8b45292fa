// The services that the hub provides to a front end.

import type { Random as BaseRandom, Clock, Logger } from '../../storage/base/environment.ts';
import type { RecordRange, RemovalGuard } from '../../storage/base/log-types.ts';
import type { MemoryBudget } from '../../storage/base/memory-budget.ts';
import type { Arrivals } from './arrivals.ts';
import type { Authenticator, UserAdmin } from './authentication.ts';
import type { Cluster } from './cluster.ts';
import type { Delays } from './delayed.ts';
import type { Erasures } from './erasures.ts';
import type { DiskSpace, LogDirs } from './log-dirs.ts';
import type { Losses } from './losses.ts';
import type { Mapping } from './mapping.ts';
import type { Histogram } from './metrics.ts';
import type {
  AppendRejected,
  Partition,
  Published,
  ReadOptions,
  ReadRejection,
  ReadResult,
  TailerHandle,
} from './partition.ts';
import type { Queues } from './queues.ts';
import type { Quotas } from './quotas.ts';
import type { RecordCursor, RecordDraft, RecordWriter } from './records.ts';
import type { Schemas } from './schemas.ts';
import type { Access, RuleAdmin } from './security.ts';
import type { StateTable, StateTableOptions } from './state.ts';
import type { TopicIndex } from './topic-index.ts';
import type { SchemaBinding, Topics } from './topics.ts';
import type { Validation } from './validation.ts';

export interface Random extends BaseRandom {
  /** A uniformly distributed integer in [0, bound). */
  below(bound: number): number;
}

/** Clients and sinks' targets may still hold numbers that the hub issued after the backup from which it was restored. */
export interface LastRestore {
  /** How many schema IDs all restores have skipped together. It rises with each restore, and so identifies it. */
  readonly skipped: number;
  /** That of the restore before, or 0. */
  readonly previousSkipped: number;
  /** By the clock of the machine that ran the restore. */
  readonly timeMs: number;
  /** That of the restore before. Absent if there was none, or if release 0.11.0 ran this one. */
  readonly previousTimeMs?: number;
  /** The first offset of the oldest transaction that was open in the backup, by `<topic ID>/<partition>`. */
  readonly openTransactions?: Readonly<Record<string, number>>;
  /** The restored log ends, by topic ID and partition. Internal topics are omitted. */
  readonly endOffsets: ReadonlyMap<string, readonly number[]>;
  /** Likewise, the offsets of the first records after the restore. */
  readonly nextOffsets: ReadonlyMap<string, readonly number[]>;
}

export type DeviceRole = 'readings' | 'status' | 'commands' | 'broadcasts';

/** `[device_topics]`: MQTT topic filters in which the level `{user}` stands for a device's name. */
export interface DeviceTemplates extends Readonly<Record<DeviceRole, readonly string[]>> {
  /** Topics whose denial is not a problem. `{user}` may be part of a level. */
  readonly ignoredDenials?: readonly string[] | undefined;
}

export interface HubSettings {
  readonly restore?: LastRestore | undefined;
  readonly dataDirectory: string;
  /** Whether the hub last ended in a crash, or before it had recovered every partition from one. */
  readonly followsCrash?: boolean;
  /** On a node restored from a cluster's backup, the internal topics that the cluster had. */
  readonly topicsFromCluster?: readonly string[] | undefined;
  readonly defaultPartitions: number;
  /** 1 if absent. */
  readonly defaultReplicationFactor?: number;
  readonly autoCreate: boolean;
  /** The topic of `mqtt.client_events_topic`. Every writer other than the MQTT front end's events must refuse it. */
  readonly clientEventsTopic?: string | undefined;
  /** The topic of `mqtt.receipts_topic`, which is closed to other writers in the same way. */
  readonly receiptsTopic?: string | undefined;
  /** `mqtt.receipts_for`; undefined if every MQTT topic gets receipts. */
  readonly receiptFilters?: readonly string[] | undefined;
  /** `mqtt.silent_after`; undefined if no device can be silent. */
  readonly silenceLimits?: readonly SilenceLimit[] | undefined;
  /** Undefined for the default topics. Read it through `deviceTopicsOf`. */
  readonly deviceTemplates?: DeviceTemplates | undefined;
  /** All of `[[schema_binding]]`. `TopicConfig.validation` has those of one topic. */
  readonly schemaBindings?: readonly SchemaBinding[];
  /** Partition count of each internal topic. */
  readonly statePartitions: number;
}

export interface SilenceLimit {
  /** A device's name, or a prefix and `*`. */
  readonly pattern: string;
  /** Absent if the devices are exempt. */
  readonly limitMs?: number | undefined;
}

/** How long commands wait with `mqtt.keep_commands = true` alone. */
export const KEPT_LIFETIME_MS = 3_600_000;

/** `all` covers every command, `kept` those that MQTT does not queue, and `default` those of them after the upgrade. */
export type CutoffKind = 'all' | 'kept' | 'default';

/** The arrival stamp of the newest such command, and the lifetime that it has exceeded. */
export type Cutoffs = {
  readonly [Kind in CutoffKind | 'upgrade']?: { readonly stamp: number; readonly lifetimeMs: number };
};

/**
 * The commands that the hub may have reported as expired by a lifetime. They stay expired on every node, whatever the
 * settings are later.
 */
export interface CommandCutoffs {
  /** Replaced after each change. No cutoff ever falls. */
  readonly current: Cutoffs;
  /** Stores a higher cutoff, unless only an unconfirmed jump of the clock has made the stamp that old. Never rejects. */
  raise(kind: CutoffKind, stamp: number, lifetimeMs: number): Promise<void>;
  /** Stores the stamp from which the default lifetime applies, unless one is stored. Never rejects. */
  noteUpgrade(): Promise<void>;
}

export interface Security {
  readonly access: Access;
  readonly authenticator: Authenticator;
  readonly users: UserAdmin;
  readonly rules: RuleAdmin;
  readonly quotas: Quotas;
}

export interface Hub extends Security {
  readonly topics: Topics;
  readonly mapping: Mapping;
  readonly topicIndex: TopicIndex;
  readonly arrivals: Arrivals;
  readonly commandCutoffs: CommandCutoffs;
  /** Records with a higher arrival stamp age from their arrival. The others keep the age of their timestamps. */
  readonly retentionCutoff: { readonly stamp: number };
  readonly erasures: Erasures;
  readonly losses: Losses;
  readonly settings: HubSettings;
  readonly cluster: Cluster;
  readonly logDirs: LogDirs;
  readonly schemas: Schemas;
  readonly queues: Queues;
  readonly validation: Validation;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** The memory for requests and responses, which the Kafka front end and the admin API share. */
  readonly memory: MemoryBudget;
  /** Set by its service before any service starts. */
  delays?: Delays;
  /** Files of this node for data that can be derived from the logs again. A crash may lose them, and backups omit them. */
  readonly cacheFiles?: {
    /** Undefined if the file is missing or damaged. */
    read(name: string): Promise<Buffer | undefined>;
    write(name: string, pieces: readonly Buffer[]): Promise<void>;
  };
  /** The data directory's free space, for caches that must yield to the logs. */
  readonly cacheSpace?: {
    /** Whether `bytes` are free beyond the disk reserve. Never rejects. */
    hasRoom(bytes: number): Promise<boolean>;
    /** Calls the listener when free space is near the reserve. Returns a function that unsubscribes. */
    onScarce(listener: () => void): () => void;
  };

  cursor(): RecordCursor;

  /** Allocates room for the encoded records and for their staged source. */
  draft(byteLengthHint: number, stagedBytes: number): RecordDraft;

  /** Creates a histogram of durations in seconds, cheap enough for hot paths. */
  histogram(): Histogram;

  /**
   * Reports that the caller's record cache grew by `bytes` (shrank, if negative). The store's cache of recently written
   * records shrinks to compensate, down to a quarter of its limit.
   */
  keepElsewhere(bytes: number): void;

  /** Space on the data directory's file system, or undefined if unknown. Never rejects. */
  diskSpace(): Promise<DiskSpace | undefined>;

  /** The partition that Kafka's default partitioner (murmur2) selects for a non-null key. */
  partitionFor(key: Uint8Array, partitions: number): number;

  /**
   * Appends one record and resolves as with `acks: 'flushed'`. `fill` runs synchronously and must write exactly one
   * record; if it throws, nothing is appended and the error is rethrown. Records published to a partition in one tick
   * share a batch. Callers that share a flush get the same promise object, so a connection can acknowledge them
   * together. In a cluster, the batch is forwarded to the leader and appended once. Never rejects.
   */
  publish(partition: Partition, fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected>;

  /**
   * Tails a partition from `fromOffset` (default: the current end), delivering committed records in order. The next
   * range is read after `onRange` completes. If the position falls below the log start offset, the tailer calls
   * `onSkip` and resumes there.
   */
  follow(
    partition: Partition,
    options: {
      readonly fromOffset?: number;
      readonly maxBytes?: number;
      /** Upper bound of reads; 'lastStable' by default. Either way, cursors skip control and aborted batches. */
      readonly visibility?: 'lastStable' | 'highWatermark';
      /** Replaces `partition.read`. Cached records within `maxBytes` are delivered without it. */
      read?(options: ReadOptions): Promise<ReadResult>;
      /**
       * May be called before a read, when the records up to `endOffset` have become readable. Returning true says that the
       * caller has handled all of them from its own copy, and skips the read.
       */
      onReadable?(endOffset: number): boolean;
      onRange(range: RecordRange): void | Promise<void>;
      onSkip?(fromOffset: number, toOffset: number): void;
      /**
       * A reopened log has lost its unflushed tail, so it now ends at `toOffset`. The caller must
       * close the tailer, whose range in progress may be lost, and start another.
       */
      onRewind?(toOffset: number): void;
      onError?(rejection: ReadRejection, message: string): void;
    },
  ): TailerHandle;

  /**
   * Makes this node's removals of records wait for `guard`, until the hub closes. A single node removes nothing during
   * startup, so a guard that a front end adds when it opens also covers the records of the previous run.
   */
  guardRemovals(guard: RemovalGuard): void;

  /** Opens an internal topic as a state table and replays it. Creates the topic if needed. */
  stateTable(options: StateTableOptions): Promise<StateTable>;
  /** Whether this node leads a partition of a state table that it does not serve yet. */
  isLoadingState?(): boolean;
}
