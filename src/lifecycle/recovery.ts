/** Statistics of log recovery at startup. */
export interface Recovery {
  readonly durationMs: number;
  readonly partitions: number;
  /** Log bytes scanned during recovery. */
  readonly recoveredBytes: number;
  /** Bytes of torn writes truncated from the ends of logs. */
  readonly cutBytes: number;
  readonly previousStopWasClean: boolean;
}
