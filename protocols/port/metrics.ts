// Metric collection.

export interface Histogram {
  /** Inclusive upper bounds of the buckets, ascending. */
  readonly bounds: readonly number[];
  /** Observations per bucket, followed by the count above the last bound. */
  readonly counts: ArrayLike<number>;
  readonly sum: number;
  observe(value: number): void;
}

/** Receives samples during a scrape. Names and labels are defined in src/metrics/. */
export interface MetricSink {
  /** Lets a source omit the gauges that are costly to read. */
  readonly ignoresGauges?: boolean;
  /** Values with the same name and labels are summed. */
  add(name: string, value: number, labels?: MetricLabels): void;
  addHistogram(name: string, histogram: Histogram, labels?: MetricLabels): void;
}

export type MetricLabels = Readonly<Record<string, string>>;
