// The services that the hub provides to a front end.

import type { Random as BaseRandom, Clock, Log } from '../../storage/base/environment.ts';
import type { RecordRange } from '../../storage/base/log-types.ts';
import type { Cluster } from './cluster.ts';
import type { Histogram } from './metrics.ts';
import type { Followed, Partition, Published, ReadRefusal, Refused } from './partition.ts';
import type { RecordCursor, RecordWriter } from './records.ts';
import type { Access } from './security.ts';
import type { StateTable, StateTableOptions } from './state.ts';
import type { Topics } from './topics.ts';

export interface Random extends BaseRandom {
  /** Uniform in [0, bound). */
  below(bound: number): number;
}

/** What whoever asks for the configuration of the hub is told. */
export interface HubSettings {
  readonly dataDirectory: string;
  /** Partitions of a topic that is made without saying how many. */
  readonly defaultPartitions: number;
  readonly autoCreate: boolean;
  /** Of each internal topic. */
  readonly statePartitions: number;
}

export interface DiskSpace {
  readonly totalBytes: number;
  readonly usableBytes: number;
}

export interface Hub {
  readonly topics: Topics;
  readonly settings: HubSettings;
  readonly cluster: Cluster;
  readonly access: Access;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;

  cursor(): RecordCursor;

  /** Of durations in seconds, for what is measured all the time: a few additions each. */
  histogram(): Histogram;

  /**
   * Says that the caller keeps so many bytes of records more, or less (below 0), because they are likely to be asked for
   * soon. The newest records, in the store's memory, make way for them, down to a quarter of what those may take.
   */
  keepElsewhere(bytes: number): void;

  /** Of the file system that the data is on; undefined when it does not tell. Never rejects. */
  diskSpace(): Promise<DiskSpace | undefined>;

  /** The partition of a key among so many: murmur2, as Kafka's default partitioner does it for a key that is not null. */
  partitionFor(key: Uint8Array, partitions: number): number;

  /**
   * Appends one record to a topic's partition, acknowledged as 'flushed' is when the promise resolves. `fill` is called
   * before `publish` returns and writes exactly one record; if it throws, nothing is appended and `publish`
   * throws the same error. Records published in one tick to one
   * partition share a batch, and callers whose records share a flush get **the same promise object**, so that
   * a connection can acknowledge them together. Never rejects.
   */
  publish(partition: Partition, fill: (writer: RecordWriter) => void): Promise<Published | Refused>;

  /**
   * Hands over committed records of a partition from `fromOffset` on (default: what it reads up to, now), range
   * by range, in order. The next range is read after `onRange` has returned (or its promise resolved). When
   * retention overtakes the follower it goes on at the log start and says so through `onSkip`.
   */
  follow(
    partition: Partition,
    options: {
      readonly fromOffset?: number;
      readonly maxBytes?: number;
      /** How far it reads; 'lastStable' if absent. Either way the ranges are `committedOnly`. */
      readonly visibility?: 'lastStable' | 'highWatermark';
      onRange(range: RecordRange): void | Promise<void>;
      onSkip?(fromOffset: number, toOffset: number): void;
      onError?(refusal: ReadRefusal, message: string): void;
    },
  ): Followed;

  /** Opens (creating it when missing) an internal topic as a state table and replays it. */
  stateTable(options: StateTableOptions): Promise<StateTable>;
}
