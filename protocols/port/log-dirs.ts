// The directories in which this node keeps partition logs: the default one, and the volumes of its pool.
import type { Partition } from './partition.ts';

export interface DiskSpace {
  readonly totalBytes: number;
  readonly usableBytes: number;
}

export interface LogDirView {
  /** The data directory, or the shared directory of a shared-volume cluster, is named `default`. */
  readonly name: string;
  /** Empty for a volume that holds partitions but is missing from the configuration. */
  readonly path: string;
  /** Whether it takes the new partitions of topics that name no volume. */
  readonly isDefault: boolean;
  readonly isCordoned: boolean;
  /** The reason why it is offline. */
  readonly problem: string | undefined;
  readonly reserveBytes: number;
  readonly isBelowReserve: boolean;
  /** The estimated time until the reserve is reached, and the length of its history. Undefined unless space is falling. */
  readonly forecast: { readonly fullInMs: number; readonly observedMs: number } | undefined;
  /** The limit on `logBytes`, and the part above it that this node cannot delete. */
  readonly retentionBytes: number | undefined;
  readonly excessBytes: number;
  /** The partitions that this node has on it, and their size. */
  readonly partitions: number;
  readonly logBytes: number;
}

export interface LogDirMove {
  readonly topic: string;
  readonly partition: number;
  readonly from: string;
  readonly to: string;
  readonly copiedBytes: number;
  /** 0 until the copy has begun. */
  readonly totalBytes: number;
  /** The reason why the last attempt failed. The move is retried. */
  readonly error: string | undefined;
}

export interface MoveRefusal {
  readonly refused: 'unknown-volume' | 'cordoned' | 'no-replica' | 'internal-topic' | 'storage';
  readonly message: string;
}

export interface LogDirs {
  /** The default directory comes first. */
  list(): readonly LogDirView[];
  /** Undefined if the directory is offline or the query fails. Never rejects. */
  space(name: string): Promise<DiskSpace | undefined>;
  /** The directory that holds the partition, or undefined if this node has no replica of it. */
  nameOf(partition: Partition): string | undefined;
  /** This node's unfinished moves. */
  moves(): readonly LogDirMove[];
  /** Durably starts to move this node's replica. Naming its current directory cancels a move. Never rejects. */
  move(partition: Partition, name: string): Promise<MoveRefusal | undefined>;
}
