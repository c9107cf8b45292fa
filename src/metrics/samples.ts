// Accumulates the samples of one scrape. An undefined metric or label is a programming error and throws.

import type { Histogram, MetricLabels, MetricSink } from '../../protocols/port/index.ts';
import { escapeControlCharacters } from '../control-characters.ts';
import type { MetricDefinition } from './definitions.ts';

export interface Sample {
  /** For histograms, the full name including `_bucket`, `_sum` or `_count`. */
  readonly metricName?: string;
  readonly labels: Readonly<Record<string, string | number>>;
  value: number;
}

export class Samples implements MetricSink {
  readonly #definitions: Readonly<Record<string, MetricDefinition>>;
  readonly #prefix: string;
  /** Keyed by metric name, then by label values. */
  readonly #scalars = new Map<string, Map<string, Sample>>();
  readonly #histograms = new Map<string, Sample[]>();

  constructor(definitions: Readonly<Record<string, MetricDefinition>>, prefix: string) {
    this.#definitions = definitions;
    this.#prefix = prefix;
  }

  add(name: string, value: number, rawLabels: MetricLabels = {}): void {
    const labels = escapeLabels(rawLabels);
    this.#check(name, labels, false);
    const samples = this.#scalars.getOrInsertComputed(name, () => new Map<string, Sample>());
    const key = Object.values(labels).join('\n');
    const existing = samples.get(key);
    if (existing === undefined) samples.set(key, { labels, value });
    else existing.value += value;
  }

  /** Converts a histogram to Prometheus's cumulative buckets, sum and count. */
  addHistogram(name: string, histogram: Histogram, rawLabels: MetricLabels = {}): void {
    const labels = escapeLabels(rawLabels);
    this.#check(name, labels, true);
    const samples = this.#histograms.getOrInsert(name, []);
    const metricName = `${this.#prefix}${name}`;
    const bucket = `${metricName}_bucket`;
    let count = 0;
    for (const [index, bound] of histogram.bounds.entries()) {
      count += histogram.counts[index]!;
      samples.push({ metricName: bucket, labels: { le: bound, ...labels }, value: count });
    }
    count += histogram.counts[histogram.bounds.length]!;
    samples.push({ metricName: bucket, labels: { le: '+Inf', ...labels }, value: count });
    samples.push({ metricName: `${metricName}_sum`, labels, value: histogram.sum });
    samples.push({ metricName: `${metricName}_count`, labels, value: count });
  }

  forMetric(name: string): readonly Sample[] {
    return this.#histograms.get(name) ?? [...(this.#scalars.get(name)?.values() ?? [])];
  }

  #check(name: string, labels: MetricLabels, isHistogram: boolean): void {
    const definition = this.#definitions[name];
    if (definition === undefined || (definition.type === 'histogram') !== isHistogram)
      throw new TypeError(`unknown metric: ${name}`);
    const labelNames = Object.keys(labels);
    if (
      labelNames.length !== definition.labels.length ||
      !labelNames.every((label, index) => label === definition.labels[index])
    )
      throw new TypeError(`${name} has the labels ${definition.labels}, not ${labelNames}`);
  }
}

/** The Prometheus client escapes only backslash, quote and line feed. Clients choose some label values, such as group IDs. */
function escapeLabels(labels: MetricLabels): MetricLabels {
  return Object.fromEntries(
    Object.entries(labels).map(([name, value]) => [name, escapeControlCharacters(value, '\n')]),
  );
}
