// Keyed state stored in compacted internal topics.
import type { StatePartitionState } from '../../storage/base/log-types.ts';
import type { Refused } from './partition.ts';

export interface StateRecord {
  readonly key: Buffer;
  /** null = tombstone. */
  readonly value: Buffer | null;
}

/**
 * Keyed state on a compacted internal topic: decide → record → apply. `apply` runs for each record once it is
 * committed, in offset order, by the same path at start-up and live.
 */
export interface StateTable {
  readonly topic: string;
  readonly partitions: number;
  /** murmur2 of the key, as Kafka's default partitioner. */
  partitionOf(id: string): number;
  stateOf(partition: number): StatePartitionState;
  /** Resolves after the records are flushed *and* applied. All go out in one batch, so all or none survive a crash. */
  write(partition: number, records: readonly StateRecord[]): Promise<undefined | Refused>;
  /**
   * The record at an offset that `apply` was given: so that what is large, or seldom wanted, stays in the log. Undefined
   * when it is gone, because a later record of its key has taken its place; then `apply` knows a later offset.
   * Rejects when the log cannot be read, or the partition is not serving.
   */
  read(partition: number, offset: number): Promise<StateRecord | undefined>;
  /**
   * Hands over the records of a stretch of the partition's log, in their order, also those that later ones have taken the
   * place of. `onRecord` must not await; key and value are views of memory that is used again when it has returned.
   * @param maxBytes of the stretch; one batch comes whole
   * @returns where to read on: the end of what is committed when there is nothing more. Rejects as {@link read} does, and
   * with what `onRecord` throws.
   */
  scan(
    partition: number,
    fromOffset: number,
    maxBytes: number,
    onRecord: (key: Buffer, value: Buffer | null, offset: number) => void,
  ): Promise<number>;
}

export interface StateTableOptions {
  readonly topic: string;
  apply(partition: number, key: Buffer, value: Buffer | null, offset: number, timestampMs: number): void;
  /** The partition has been replayed (serving) or is leaving (gone): its state must be dropped. */
  onState?(partition: number, state: StatePartitionState): void;
}
