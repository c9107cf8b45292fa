// Keyed state stored in compacted internal topics.
import type { StateKeyFilter, StatePartitionState } from '../../storage/base/log-types.ts';
import type { AppendRejected } from './partition.ts';

export interface StateRecord {
  readonly key: Buffer;
  /** Null for a tombstone. */
  readonly value: Buffer | null;
  /**
   * The arrival stamp of the record that caused this one. It is passed to `apply`.
   */
  readonly stamp?: number | undefined;
}

/** Keyed state on a compacted topic. `apply` runs for each committed record in offset order, on replay and live. */
export interface StateTable {
  readonly topic: string;
  readonly partitions: number;
  /** Hashes the ID with murmur2, like Kafka's default partitioner. */
  partitionOf(id: string): number;
  stateOf(partition: number): StatePartitionState;
  /** The partition's leader epoch, which is the coordinator epoch. In a cluster, a change unloads the partition first. */
  epochOf(partition: number): number;
  /**
   * Confirms that no other node had taken over the partition when the call was made, so that state in memory includes
   * every acknowledged write. False if the partition is not serving or that cannot be confirmed. Never rejects.
   */
  confirm(partition: number): Promise<boolean>;
  /** Only in a mirrored table: waits until the records below `endOffset` are applied. False if they cannot be read. */
  whenApplied?(partition: number, endOffset: number): Promise<boolean>;
  /** Resolves after the records are flushed and applied. They form one batch, so all or none survive a crash. */
  write(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected>;
  /** Like {@link write}, but a power loss can lose the records until {@link flush}, or for a minute. */
  writeDeferred?(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected>;
  /** Makes all applied records durable. Present if {@link writeDeferred} is. */
  flush?(): Promise<undefined | AppendRejected>;
  /**
   * Reads the record at an offset passed to `apply`, so that large or rarely used values need not stay in memory.
   * Undefined if it was compacted away, in which case `apply` has seen a later offset for the key. Rejects if the log
   * cannot be read. The error's `code` is `closed` if the partition is not serving or its leader is changing: the data
   * is intact, and the read can be repeated. A takeover can close the log before `onState` reports it.
   */
  read(partition: number, offset: number): Promise<StateRecord | undefined>;
  /**
   * Visits records in offset order, including superseded ones. `onRecord` must be synchronous, and its buffers are
   * valid only during the call. Rejects like {@link read}, or with the error that `onRecord` throws.
   * @param maxBytes read limit; the first batch is always read whole
   * @returns the offset to continue from, which is the high watermark when the scan is complete
   */
  scan(
    partition: number,
    fromOffset: number,
    maxBytes: number,
    onRecord: (key: Buffer, value: Buffer | null, offset: number) => void,
  ): Promise<number>;
  /** Visits only the records that `keyFilter` accepts. */
  scan(
    partition: number,
    fromOffset: number,
    maxBytes: number,
    onRecord: (key: Buffer, value: Buffer | null, offset: number) => void,
    keyFilter?: StateKeyFilter,
  ): Promise<number>;
}

export interface StateTableOptions {
  readonly topic: string;
  /** The partition count of a new topic. Defaults to `settings.statePartitions`. */
  readonly partitions?: number;
  /** In a cluster, every node applies and can read all partitions, and `onState` is not called. Only leaders write. */
  readonly isMirrored?: boolean;
  /**
   * Set if `apply` keeps no reference to its buffers, which then need not be copies.
   */
  readonly borrowsRecords?: boolean;
  apply(
    partition: number,
    key: Buffer,
    value: Buffer | null,
    offset: number,
    timestampMs: number,
    stamp?: number,
  ): void;
  /** Called when a partition has been replayed (`serving`), or is unloaded and its state must be dropped (`gone`). */
  onState?(partition: number, state: StatePartitionState): void;
}
