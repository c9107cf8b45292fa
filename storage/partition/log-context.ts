// The options and shared context of a partition log.

import type { RecordRange } from '../base/log-types.ts';
import type { PartitionTail } from '../cache/tail-cache.ts';
import type { DiskSpace } from '../files/disk-space.ts';
import type { AbortedTransactions } from '../indexes/aborted-transactions.ts';
import type { TransactionalLog } from '../indexes/gap-transactions.ts';
import type { OffsetIndex } from '../indexes/offset-index.ts';
import type { IndexBuilder } from '../indexes/rebuild.ts';
import type { LogConfig } from '../log-config.ts';
import type { ReplicaOptions } from '../recovery/recovery.ts';
import type { DamageListener, SegmentList } from '../segments/segment.ts';
import type { BackgroundWork } from './background-work.ts';
import type { LogLosses } from './log-losses.ts';
import type { LogState } from './log-state.ts';

export interface PartitionLogOptions {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly logId: number;
  readonly leaderEpoch: number;
  readonly config: LogConfig;
  readonly internal?: boolean;
  readonly replica?: ReplicaOptions;
  readonly directory: string;
}

/** The members of PartitionLog that its components use. */
interface PartitionView extends DamageListener, TransactionalLog {
  readonly losses: LogLosses;
  readonly isCompressing: boolean;
  readonly topicId: string;
  readonly partition: number;
  readonly logStartOffset: number;
  readonly highWatermark: number;
  readonly flushedOffset: number;
  readonly onStartMoved: (() => void) | undefined;
  readonly replica: { readonly isLeader: boolean; readonly onSealed: (() => void) | undefined } | undefined;
  probeDevice(): Promise<boolean>;
  flush(): Promise<unknown>;
  read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
  readCached(offset: number, maxBytes: number, upTo: number): RecordRange | undefined;
}

/** State shared by the components of one partition log. */
export interface LogContext {
  readonly partition: PartitionView;
  readonly state: LogState;
  /** Topic and partition number, such as `orders-3`, for errors and log events. */
  readonly name: string;
  readonly directory: string;
  /** The free space of the log directory that holds this log. */
  readonly disk: DiskSpace;
  readonly segments: SegmentList;
  readonly tail: PartitionTail;
  readonly index: OffsetIndex;
  readonly indexBuilder: IndexBuilder;
  readonly aborted: AbortedTransactions;
  readonly background: BackgroundWork;
}
