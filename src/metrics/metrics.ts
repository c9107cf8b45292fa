// Renders `/metrics`. The Prometheus client only formats the output and supplies process metrics; the hub's counters are plain
// numbers, which are cheaper to update.
import { type Counter, collectDefaultMetrics, Registry } from '@prometheus-io/client';
import type { MetricSink, TopicView } from '../../protocols/port/index.ts';
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import { inSlices } from '../../storage/base/scheduler.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { DETAILED_METRICS, METRICS, type MetricDefinition, PREFIX } from './definitions.ts';
import { collectHub, collectTopic, type MetricsTarget } from './hub-metrics.ts';
import { type Sample, Samples } from './samples.ts';

/** Effectively disables the Prometheus client's event loop timers, which would wake an idle hub. */
const EVENT_LOOP_INTERVAL_MS = 2 ** 31 - 1;
const EVENT_LOOP_PREFIX = 'nodejs_eventloop_';
const SAMPLES_PER_CHECK = 250;
const HELP_AND_TYPE = /^# HELP .*\n# TYPE .*\n/;

export class Metrics {
  readonly #target: MetricsTarget;
  readonly #version: string;
  readonly #processRegistry = processRegistry();
  /** Overlapping scrapes would each hold all samples. */
  readonly #scrapes = new CoalescedWork(() => this.#scrape());
  readonly #detailedScrapes = new Semaphore(1);

  constructor(target: MetricsTarget, version: string) {
    this.#target = target;
    this.#version = version;
  }

  text(): Promise<string> {
    return this.#scrapes.run();
  }

  async #scrape(): Promise<string> {
    const text = await render(METRICS, (sink) => collectHub(this.#target, this.#version, sink));
    return `${text}\n${await this.#processRegistry.metrics()}`;
  }

  /** Renders per-partition metrics. */
  async detailedText(topics: readonly TopicView[]): Promise<string> {
    return this.#detailedScrapes.run(() =>
      render(DETAILED_METRICS, (sink) => {
        for (const topic of topics) collectTopic(topic, sink);
      }),
    );
  }

  close(): void {
    this.#processRegistry.clear();
  }
}

/** The Prometheus client's default metrics, except those that `event_loop_delay_seconds` replaces. */
export function processRegistry(): Registry {
  const registry = new Registry();
  collectDefaultMetrics({
    register: registry,
    eventLoopMonitoringPrecision: EVENT_LOOP_INTERVAL_MS,
    eventLoopUtilizationTimeout: EVENT_LOOP_INTERVAL_MS,
  });
  // The client counts CPU time from this call, which waits for the first scrape.
  const { user, system } = process.cpuUsage();
  for (const [name, microseconds] of Object.entries({
    cpu_user: user,
    cpu_system: system,
    cpu: user + system,
  }))
    (registry.getSingleMetric(`process_${name}_seconds_total`) as Counter).inc(microseconds / 1e6);
  for (const { name } of registry.getMetricsAsArray())
    if (name.startsWith(EVENT_LOOP_PREFIX)) registry.removeSingleMetric(name);
  return registry;
}

/** `collect` only records its values. They are checked and formatted in slices, because each queue has 15 of them. */
async function render(
  definitions: Readonly<Record<string, MetricDefinition>>,
  collect: (sink: MetricSink) => void | Promise<void>,
): Promise<string> {
  const samples = new Samples(definitions, PREFIX);
  const recorded: Parameters<MetricSink['add']>[] = [];
  await collect({
    add: (...sample) => void recorded.push(sample),
    addHistogram: (...sample) => samples.addHistogram(...sample),
  });
  for await (const slice of inSlices('queries', recorded, SAMPLES_PER_CHECK))
    for (const sample of slice) samples.add(...sample);
  const texts: string[] = [];
  for (const [name, definition] of Object.entries(definitions)) {
    let text = '';
    for await (const values of inSlices('queries', samples.forMetric(name), SAMPLES_PER_CHECK)) {
      const lines = await format(name, definition, values);
      text += text === '' ? lines : lines.replace(HELP_AND_TYPE, '');
    }
    if (text !== '') texts.push(text);
  }
  return texts.join('\n') || '\n';
}

function format(name: string, { type, help }: MetricDefinition, values: readonly Sample[]): Promise<string> {
  const registry = new Registry();
  const metric = { name: PREFIX + name, help, type, get: async () => ({ ...metric, values }) };
  // The registry accepts any object of this shape, but its type lists only the Prometheus client's classes.
  registry.registerMetric(metric as unknown as Parameters<Registry['registerMetric']>[0]);
  return registry.metrics();
}
