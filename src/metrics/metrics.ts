// Renders `/metrics`. prom-client only formats the output and supplies process metrics; the hub's counters are plain
// numbers, which are cheaper to update.
import { collectDefaultMetrics, Registry } from 'prom-client';
import type { TopicView } from '../../protocols/port/index.ts';
import { DETAILED_METRICS, METRICS, type MetricDefinition, PREFIX } from './definitions.ts';
import { collectHub, collectTopic, type MetricsTarget } from './hub-metrics.ts';
import { Samples } from './samples.ts';

/** Effectively disables prom-client's event loop sampling. */
const EVENT_LOOP_PRECISION_MS = 2 ** 31 - 1;
const EVENT_LOOP_PREFIX = 'nodejs_eventloop_lag';

export class Metrics {
  readonly #target: MetricsTarget;
  readonly #version: string;
  readonly #processRegistry = processRegistry();

  constructor(target: MetricsTarget, version: string) {
    this.#target = target;
    this.#version = version;
  }

  async text(): Promise<string> {
    const samples = new Samples(METRICS, PREFIX);
    await collectHub(this.#target, this.#version, samples);
    return `${await render(METRICS, samples)}\n${await this.#processRegistry.metrics()}`;
  }

  /** Renders per-partition metrics. */
  async detailedText(topics: readonly TopicView[]): Promise<string> {
    const samples = new Samples(DETAILED_METRICS, PREFIX);
    for (const topic of topics) collectTopic(topic, samples);
    return render(DETAILED_METRICS, samples);
  }

  close(): void {
    this.#processRegistry.clear();
  }
}

/** prom-client's default metrics, except those that `event_loop_delay_seconds` replaces. */
export function processRegistry(): Registry {
  const registry = new Registry();
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: EVENT_LOOP_PRECISION_MS });
  for (const { name } of registry.getMetricsAsArray())
    if (name.startsWith(EVENT_LOOP_PREFIX)) registry.removeSingleMetric(name);
  return registry;
}

async function render(
  definitions: Readonly<Record<string, MetricDefinition>>,
  samples: Samples,
): Promise<string> {
  const registry = new Registry();
  for (const [name, { type, help }] of Object.entries(definitions)) {
    const values = samples.forMetric(name);
    if (values.length === 0) continue;
    const metric = { name: PREFIX + name, help, type, get: async () => ({ ...metric, values }) };
    // The registry accepts any object of this shape, but its type lists only prom-client's classes.
    registry.registerMetric(metric as unknown as Parameters<Registry['registerMetric']>[0]);
  }
  return registry.metrics();
}
