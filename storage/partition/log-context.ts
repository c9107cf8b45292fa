// What a log is opened with, and what its parts have in common: each is given that and what it needs besides.

import type { PartitionTail } from '../cache/tail-cache.ts';
import type { AbortedTransactions } from '../indexes/aborted-transactions.ts';
import type { OffsetIndex } from '../indexes/offset-index.ts';
import type { IndexCompletion } from '../indexes/rebuild.ts';
import type { LogConfig } from '../log-config.ts';
import type { SegmentList } from '../segments/segment.ts';
import type { BackgroundWork } from './background-work.ts';

export interface PartitionLogOptions {
  readonly topic: string;
  readonly partition: number;
  readonly logId: number;
  readonly leaderEpoch: number;
  readonly config: LogConfig;
  readonly internal?: boolean;
  readonly directory: string;
}

export interface LogBody {
  /** For messages: `topic-3`. */
  readonly name: string;
  readonly directory: string;
  /** Of this opening. */
  readonly leaderEpoch: number;
  readonly segments: SegmentList;
  readonly tail: PartitionTail;
  readonly index: OffsetIndex;
  readonly completion: IndexCompletion;
  readonly aborted: AbortedTransactions;
  readonly background: BackgroundWork;
}
