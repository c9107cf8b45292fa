/** Statistics of log recovery at startup. */
export interface Recovery {
  readonly durationMs: number;
  readonly partitions: number;
  readonly recoveredBytes: number;
  readonly cutBytes: number;
  readonly previousStopWasClean: boolean;
}
