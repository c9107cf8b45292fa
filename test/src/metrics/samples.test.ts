// Sample accumulation and validation.
import { describe, expect, it } from 'vitest';
import type { MetricDefinition } from '../../../src/metrics/definitions.ts';
import { Samples } from '../../../src/metrics/samples.ts';
import { Histogram } from '../../../storage/base/histogram.ts';

const definitions: Record<string, MetricDefinition> = {
  things: { type: 'gauge', help: 'Things', labels: ['kind'] },
  seconds: { type: 'histogram', help: 'Seconds', labels: [] },
};

const samples = () => new Samples(definitions, 'hub_');

describe('samples', () => {
  it('adds up numbers with the same labels', () => {
    const collected = samples();
    collected.add('things', 1, { kind: 'a' });
    collected.add('things', 2, { kind: 'b' });
    collected.add('things', 3, { kind: 'a' });
    expect(collected.forMetric('things')).toEqual([
      { labels: { kind: 'a' }, value: 4 },
      { labels: { kind: 'b' }, value: 2 },
    ]);
  });

  it('is empty for a metric without samples', () => {
    expect(samples().forMetric('things')).toEqual([]);
  });

  it('produces cumulative buckets, a sum and a count', () => {
    const histogram = new Histogram([1, 10]);
    for (const value of [0.5, 1, 5, 50]) histogram.observe(value);
    const collected = samples();
    collected.addHistogram('seconds', histogram);
    expect(collected.forMetric('seconds')).toEqual([
      { metricName: 'hub_seconds_bucket', labels: { le: 1 }, value: 2 },
      { metricName: 'hub_seconds_bucket', labels: { le: 10 }, value: 3 },
      { metricName: 'hub_seconds_bucket', labels: { le: '+Inf' }, value: 4 },
      { metricName: 'hub_seconds_sum', labels: {}, value: 56.5 },
      { metricName: 'hub_seconds_count', labels: {}, value: 4 },
    ]);
  });

  it.each([
    ['an unknown name', 'stuff', { kind: 'a' }],
    ['a histogram', 'seconds', {}],
    ['a missing label', 'things', {}],
    ['an unknown label', 'things', { sort: 'a' }],
    ['an extra label', 'things', { kind: 'a', sort: 'b' }],
  ])('rejects %s', (_title, name, labels) => {
    expect(() => samples().add(name, 1, labels)).toThrow(TypeError);
  });
});
