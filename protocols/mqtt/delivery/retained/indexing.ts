// The interface and checkpoints of retained indexing, which server/standalone/ and server/cluster/retained/ implement.

import type { Scope } from '../../../mapping/scopes.ts';
import type { AppendRejected, Hub, Partition, Published } from '../../../port/index.ts';
import { encodePosition, positionKey } from './retained-record.ts';
import type { RetainedChange, RetainedTable } from './retained-table.ts';
import type { IndexBacklog } from './snapshots.ts';
import type { RetainedTailerOptions } from './tailer.ts';
import type { SourcePartition } from './topic-index.ts';

/** A checkpoint is written after this much time or this many bytes, whichever comes first. */
export const CHECKPOINT_INTERVAL_MS = 60_000;
export const CHECKPOINT_BYTES = 256 * 1024 * 1024;

export interface IndexingOptions {
  readonly hub: Hub;
  readonly table: RetainedTable;
  readonly rules: Pick<RetainedTailerOptions, 'changeOf' | 'nameOf' | 'visibilityOf' | 'retainedFrom'>;
  /** Runs a replay of records that the table may already reflect. */
  recover(replay: () => Promise<unknown> | undefined): void;
}

/** Brings the logs' retained records into the index. No promise rejects. */
export interface RetainedIndexing {
  start(): Promise<void>;
  /** Whether the index is known to have caught up with the scope's logs. */
  isSettled(scope: Scope): boolean;
  settled(scope: Scope): Promise<unknown> | undefined;
  /** See {@link RetainedMessages.prepareSubscription}. */
  prepare?(scope: Scope): Promise<void>;
  backlog(scope: Scope, indexVersion?: number): IndexBacklog | undefined;
  /** Whether the source's log cannot be read and may hold newer messages than the index. */
  isOutdated?(source: SourcePartition): boolean;
  /** Resolves when the index reflects a committed record, and will after a crash. */
  waitForOffset(partition: Partition, offset: number): Promise<Published | AppendRejected>;
  /** See {@link RetainedMessages.confirmCopied}. */
  confirmCopied?(partition: Partition): Promise<Published | AppendRejected>;
  /** In a cluster, waits until this node has applied the table. Resolves with false if a partition is unavailable. */
  confirmTable?(): Promise<boolean>;
  /** Writes tombstones or marks, which recovery will not undo. */
  store(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected>;
  close(): Promise<void>;
}

/** A topic's checkpoints share one state partition. */
export function checkpointRecord(source: SourcePartition, position: number | null) {
  return {
    partitionKey: source.topicId,
    key: positionKey(source),
    value: position === null ? null : encodePosition(position),
  };
}
