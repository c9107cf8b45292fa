// Loads the metrics renderer on the first scrape to keep startup fast. Event loop delay is sampled from startup.
import type { MetricSink } from '../../../protocols/port/index.ts';
import { EventLoopDelay } from '../../metrics/event-loop-delay.ts';
import { MainThreadTime } from '../../metrics/main-thread.ts';
import type { Metrics } from '../../metrics/metrics.ts';
import type { SeriesEngine } from '../../series/engine.ts';
import type { HttpCounters } from '../http/counters.ts';
import type { ProcessControls } from '../http/process-controls.ts';
import type { AdminTarget } from '../http/target.ts';

export interface LazyMetricsOptions {
  readonly target: AdminTarget;
  readonly version: string;
  readonly operations: ProcessControls | undefined;
  readonly counters: HttpCounters;
  readonly history: { flushedBytesPerDay(): number | null };
  readonly series: SeriesEngine;
}

export class LazyMetrics {
  readonly #options: LazyMetricsOptions;
  readonly #eventLoopDelay: EventLoopDelay;
  readonly #mainThreadTime = new MainThreadTime();
  #metrics: Promise<Metrics> | undefined;

  constructor(options: LazyMetricsOptions) {
    this.#options = options;
    const { hub } = options.target;
    this.#eventLoopDelay = new EventLoopDelay(hub.clock, hub.histogram());
  }

  /** The default topics of `/metrics/detailed`. */
  get detailedTopics(): readonly string[] {
    return this.#options.target.config.detailedTopics;
  }

  get(): Promise<Metrics> {
    this.#metrics ??= this.#create();
    return this.#metrics;
  }

  async #create(): Promise<Metrics> {
    const { target, version, operations, counters, history, series } = this.#options;
    const { Metrics } = await import('../../metrics/metrics.ts');
    const { hub, startedAtMs, recovery, storeCounters, groups } = target;
    return new Metrics(
      {
        hub,
        startedAtMs,
        recovery,
        storeCounters,
        groups,
        listeners: () => target.listeners(),
        certificates: () => target.certificates(),
        scrubStatus: () => target.scrubStatus(),
        ready: () => target.ready(),
        collect: (sink: MetricSink) => {
          target.collect(sink);
          counters.collect(sink);
          series.collect(sink);
          this.#mainThreadTime.collect(sink);
          this.#eventLoopDelay.onScrape();
          sink.addHistogram('event_loop_delay_seconds', this.#eventLoopDelay.seconds);
          const flushedBytesPerDay = history.flushedBytesPerDay();
          if (flushedBytesPerDay !== null) sink.add('log_flushed_bytes_per_day', flushedBytesPerDay);
          const reloads = operations?.configuration?.reloads;
          if (reloads === undefined) return;
          sink.add('config_reload_total', reloads.applied, { result: 'applied' });
          sink.add('config_reload_total', reloads.refused, { result: 'refused' });
        },
      },
      version,
    );
  }

  async close(): Promise<void> {
    this.#eventLoopDelay.close();
    (await this.#metrics)?.close();
  }
}
