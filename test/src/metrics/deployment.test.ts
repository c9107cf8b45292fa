// The shipped dashboard and alert rules use only defined metrics and labels.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { METRICS, PREFIX } from '../../../src/metrics/definitions.ts';
import { processRegistry } from '../../../src/metrics/metrics.ts';

const deploy = (name: string): string =>
  readFileSync(join(import.meta.dirname, '../../../config/deploy', name), 'utf8');

const SUFFIXES = ['_bucket', '_sum', '_count'];
const processMetrics = new Set(
  processRegistry()
    .getMetricsAsArray()
    .map(({ name }) => name),
);

/** Extracts the metrics and label selectors from PromQL. */
function referencedMetrics(
  expression: string,
): { readonly name: string; readonly labels: readonly string[] }[] {
  return [...expression.matchAll(/\b((?:polylog|nodejs|process)_[a-z0-9_]+)(?:\{([^}]*)\})?/g)].map(
    ([, name, labels]) => ({
      name: name!,
      labels: [...(labels ?? '').matchAll(/(\w+)\s*[=!]/g)].map(([, label]) => label!),
    }),
  );
}

function validate({ name, labels }: ReturnType<typeof referencedMetrics>[number]): string | undefined {
  if (!name.startsWith(PREFIX)) return processMetrics.has(name) ? undefined : `unknown metric ${name}`;
  const shortName = name.slice(PREFIX.length);
  const suffix = SUFFIXES.find(
    (entry) => shortName.endsWith(entry) && shortName.slice(0, -entry.length) in METRICS,
  );
  const base = suffix === undefined ? shortName : shortName.slice(0, -suffix.length);
  if (!Object.hasOwn(METRICS, base)) return `unknown metric ${name}`;
  const metric = METRICS[base as keyof typeof METRICS];
  if ((metric.type === 'histogram') !== (suffix !== undefined)) return `${name} is a ${metric.type}`;
  const known: readonly string[] = [...metric.labels, 'instance', 'job', 'le'];
  const unknown = labels.filter((label) => !known.includes(label));
  return unknown.length === 0 ? undefined : `${name} has no label ${unknown}`;
}

describe.each(['grafana.json', 'alerts.yml'])('%s', (file) => {
  const references = referencedMetrics(deploy(file).replaceAll('\\"', '"'));

  it('references metrics', () => expect(references.length).toBeGreaterThan(9));

  it('references only defined metrics and labels', () => {
    expect(references.map(validate).filter((entry) => entry !== undefined)).toEqual([]);
  });
});

it('detects unknown metrics, unknown labels and wrong types', () => {
  const references = referencedMetrics(
    'rate(polylog_nothing_total{x="1"}[1m]) + polylog_groups{color="red"} + polylog_request_seconds',
  );
  expect(references.map(validate)).toEqual([
    'unknown metric polylog_nothing_total',
    'polylog_groups has no label color',
    'polylog_request_seconds is a histogram',
  ]);
});
