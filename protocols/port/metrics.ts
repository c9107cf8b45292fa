// Metric collection.

/** How often a number was how large. */
export interface Histogram {
  /** Ascending: each is the largest number that its range takes. */
  readonly bounds: readonly number[];
  /** One more than there are bounds: the last is of numbers above all of them. */
  readonly counts: ArrayLike<number>;
  readonly sum: number;
  observe(value: number): void;
}

/** Takes what somebody has counted when an operator asks; src/metrics/ says which names there are, and their labels. */
export interface MetricSink {
  /** Numbers of one name and the same labels are added up. */
  add(name: string, value: number, labels?: MetricLabels): void;
  addHistogram(name: string, histogram: Histogram, labels?: MetricLabels): void;
}

export type MetricLabels = Readonly<Record<string, string>>;
