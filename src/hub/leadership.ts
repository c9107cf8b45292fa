// The interface between a partition's handle and replication.
import type { AppendRejected, Published } from '../../protocols/port/index.ts';

/** Records from `endOffset` on are stored and replicated, but neither committed nor acknowledged until `ended`. */
export interface AppendPause {
  readonly endOffset: number;
  readonly ended: Promise<unknown>;
}

/** This node's leadership of a replicated partition, for one leader epoch. No promise rejects. */
export interface Leadership {
  /** The log end offset when the epoch began. */
  readonly epochStartOffset: number;
  /** Whether another node may have taken over without this one knowing. */
  readonly isFenced: boolean;
  /** Set while a backup notes the log ends of all leaders. */
  readonly pause: AppendPause | undefined;
  setPause(pause: AppendPause | undefined): void;
  /** Returns the reason why nothing may be appended now, if there is one. */
  checkAppend(needsMinIsr: boolean): AppendRejected | undefined;
  /**
   * Waits for the high watermark to reach `endOffset`.
   * @param write identifies the local write; consecutive appends that share it share the result
   */
  whenCommitted(write: object, endOffset: number, timeoutMs?: number): Promise<Published | AppendRejected>;
  /** Whether every in-sync follower stored this log start offset in time. */
  whenStartReplicated(logStartOffset: number): Promise<boolean>;
  /** Whether no other node had started to lead when the call was made. */
  confirm(): Promise<boolean>;
}
