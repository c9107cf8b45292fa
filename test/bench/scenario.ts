// Loads, metrics and performance targets.

/** The generators in load/. */
export type Generator = 'kafka-load' | 'mqtt-load';

/** The metrics and their display units. */
export const METRICS = {
  recordsPerSecond: 'records/s',
  deliveredPerSecond: 'deliveries/s',
  megabytesPerSecond: 'MB/s',
  p50Ms: 'ms p50',
  p99Ms: 'ms p99',
  ms: 'ms',
  cpuMs: 'ms CPU',
  readKiB: 'KiB read',
  writtenKiB: 'KiB written',
  bytesPerRecord: 'B/record',
  brokerResidentMiB: 'MiB',
  peakResidentMiB: 'MiB peak',
  residentGrowthMiB: 'MiB growth',
  idleConnectionKiB: 'KiB/connection',
  mainThreadMicrosecondsPerRecord: 'µs of the main thread/record',
  stolenPercent: '% stolen',
} as const;

export type Metric = keyof typeof METRICS;

export interface PerformanceTarget {
  /** Compares with this peer or variant. A target without one is absolute. */
  readonly against?: string;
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
  /** Also printed. */
  readonly otherMetrics?: readonly Metric[];
  readonly targets: readonly PerformanceTarget[];
  /** Runs a single round without warm-up, to measure a fresh broker. */
  readonly isOnce?: boolean;
  /** Set if every round starts new processes, which a warm-up round would not affect. */
  readonly skipsWarmUp?: boolean;
}

export const needsWarmUp = ({ isOnce, skipsWarmUp }: Measurement): boolean => !isOnce && !skipsWarmUp;

/** The result of one load or runner. */
export interface Result extends Readonly<Partial<Record<Metric, number>>> {
  readonly records?: number;
  readonly loadCpuSeconds?: number;
  readonly brokerCpuSeconds?: number;
}

/** Time limit of a closed-loop run, so that a slow broker does not prolong the benchmark. */
export const SECONDS_MAX = 3;
