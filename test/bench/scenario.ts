// Declarative scenarios: a load, its primary metric and its performance targets. See probe.ts for scenarios in code.

/** The generators in load/ and Apache Kafka's performance tools. */
export type Generator = 'kafka-load' | 'transaction-load' | 'mqtt-load' | 'producer-perf' | 'consumer-perf';

/** The metrics and their display units. */
export const METRICS = {
  recordsPerSecond: 'records/s',
  deliveredPerSecond: 'deliveries/s',
  megabytesPerSecond: 'MB/s',
  batchesPerFlush: 'batches/flush',
  p50Ms: 'ms p50',
  p99Ms: 'ms p99',
  p99BeyondFlushMs: 'ms p99 above flush',
  ms: 'ms',
  cpuMs: 'ms CPU',
  startCpuMs: 'ms CPU to start',
  cpuMicrosecondsPerOperation: 'µs CPU/operation',
  writtenBytesPerOperation: 'B written/operation',
  readBytesPerOperation: 'B read/operation',
  movedMs: 'ms until moved',
  moreMs: 'ms extra',
  readKiB: 'KiB read',
  writtenKiB: 'KiB written',
  bytesPerRecord: 'B/record',
  diskPercent: '% of the records on disk',
  indexPercent: '% of the log',
  brokerResidentMiB: 'MiB',
  peakResidentMiB: 'MiB peak',
  residentGrowthMiB: 'MiB growth',
  idleConnectionKiB: 'KiB/connection',
  partitionKiB: 'KiB/partition',
  openFiles: 'files',
  segmentFiles: 'segment files',
  megabytes: 'MB',
  cpuPercent: '% CPU',
  mainThreadMicrosecondsPerRecord: 'µs of the main thread/record',
  evictions: 'evictions',
  kilobytes: 'kB',
  heapGrowthMiB: 'MiB heap growth',
} as const;

export type Metric = keyof typeof METRICS;

export interface PerformanceTarget {
  /** Compares with this peer or variant. A target without any `against*` field is absolute. */
  readonly against?: string;
  /** Compares with the hub's result in this earlier row. */
  readonly againstRow?: string;
  /** Compares with the slowest baseline of the row. */
  readonly againstSlowest?: true;
  readonly metric: Metric;
  /** Bounds on the ratio or absolute value. */
  readonly atLeast?: number;
  readonly atMost?: number;
}

export interface Load {
  readonly generator: Generator;
  /** Arguments other than the port, topic, process ID and record count. */
  readonly args: readonly string[];
  /** A concurrent generator that receives all records of the load. Its result is reported. */
  readonly receiver?: { readonly generator: Generator; readonly args: readonly string[] };
}

export interface Measurement {
  readonly name: string;
  readonly metric: Metric;
  /** Also printed, and compared by `--against`. */
  readonly otherMetrics?: readonly Metric[];
  readonly targets: readonly PerformanceTarget[];
  /** Runs a single round without warm-up, to measure a fresh broker. */
  readonly isOnce?: boolean;
  /** Set if every round starts new processes, which a warm-up round would not affect. */
  readonly skipsWarmUp?: boolean;
  /** Takes minutes, so it runs only if `--only` selects it. */
  readonly isLong?: boolean;
}

export const needsWarmUp = ({ isOnce, skipsWarmUp }: Measurement): boolean => !isOnce && !skipsWarmUp;

export interface LoadScenario extends Measurement {
  /** A load that fills the topic first. */
  readonly prepare?: Load;
  readonly load: Load;
  /** Maximum records (or transactions) per run. Unthrottled loads also stop after {@link SECONDS_MAX} × `--scale`. */
  readonly records: number;
  readonly skipPeers?: readonly string[];
  /** Baseline loads that run against the hub earlier in each round. */
  readonly variants?: Readonly<Record<string, Pick<LoadScenario, 'load' | 'prepare'>>>;
  /** Limits the rate to `share` of what the variant `of` achieved in the same round. */
  readonly throttle?: { readonly of: string; readonly share: number };
  /**
   * The unit that the plain Node baseline writes and fdatasyncs: everything the clients keep in flight, which is the
   * most one flush can cover. With `throttle`, all pending records share a flush.
   */
  readonly baseline?: Group;
}

export interface Group {
  readonly groupBytes: number;
  readonly groupRecords: number;
}

/** The result of one load or runner. */
export interface Result extends Readonly<Partial<Record<Metric, number>>> {
  readonly records?: number;
  readonly loadCpuSeconds?: number;
  readonly brokerCpuSeconds?: number;
  readonly series?: readonly SeriesPoint[];
}

export interface SeriesPoint {
  readonly atSeconds: number;
  readonly residentMiB: number;
  readonly cpuPercent: number;
}

export const PLAIN_NODE = 'plain Node';

/** Time limit of a closed-loop run, so that a slow broker does not prolong the benchmark. */
export const SECONDS_MAX = 3;
