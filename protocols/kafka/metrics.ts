// Counters, histograms and metric collection for the Kafka front end.
import type { Histogram, Hub, MetricSink } from '../port/index.ts';
import type { FetchThreadStatistics } from './fetch/threads.ts';
import type { TransactionStatistics } from './transactions/statistics.ts';

export interface KafkaCounters {
  connectionsAccepted: number;
  /** Connections refused by any limit. */
  connectionsRefused: number;
  /** Connections refused by the per-address limit. */
  addressLimitRefused: number;
  /** Includes records whose flush later failed. `bytesAppended` is their size on the wire. */
  recordsAppended: number;
  bytesAppended: number;
  recordsFetched: number;
}

export function newCounters(): KafkaCounters {
  return {
    connectionsAccepted: 0,
    connectionsRefused: 0,
    addressLimitRefused: 0,
    recordsAppended: 0,
    bytesAppended: 0,
    recordsFetched: 0,
  };
}

/** Request latency per API, from the start of processing until the response is written. */
export class RequestTimings {
  readonly #hub: Hub;
  readonly #byName = new Map<string, Histogram>();
  readonly fetchWait: Histogram;

  constructor(hub: Hub) {
    this.#hub = hub;
    this.fetchWait = hub.histogram();
  }

  of({ name }: { readonly name: string }): Histogram {
    let timings = this.#byName.get(name);
    if (timings === undefined) {
      timings = this.#hub.histogram();
      this.#byName.set(name, timings);
    }
    return timings;
  }

  collect(sink: MetricSink): void {
    for (const [api, timings] of this.#byName)
      sink.addHistogram('request_seconds', timings, { protocol: 'kafka', api });
    sink.addHistogram('fetch_wait_seconds', this.fetchWait);
  }
}

export function collectCounters(counters: KafkaCounters, sink: MetricSink): void {
  const { connectionsAccepted, connectionsRefused } = counters;
  sink.add('connections_total', connectionsAccepted, { protocol: 'kafka', result: 'accepted' });
  sink.add('connections_total', connectionsRefused, { protocol: 'kafka', result: 'refused' });
  sink.add('records_appended_total', counters.recordsAppended, { source: 'kafka' });
  sink.add('bytes_appended_total', counters.bytesAppended, { source: 'kafka' });
  sink.add('records_delivered_total', counters.recordsFetched, { sink: 'kafka' });
}

/** Reports the memory of the encoded range cache and of connection buffers. */
export function collectBuffers(buffersByUse: Readonly<Record<string, BoundedBytes>>, sink: MetricSink): void {
  for (const [use, { byteLength, bytesMax }] of Object.entries(buffersByUse)) {
    sink.add('buffer_bytes', byteLength, { use });
    sink.add('buffer_bytes_max', bytesMax, { use });
  }
}

interface BoundedBytes {
  readonly byteLength: number;
  readonly bytesMax: number;
}

export function collectFetchThreads(statistics: FetchThreadStatistics | undefined, sink: MetricSink): void {
  sink.add('fetch_threads', statistics?.running ?? 0);
  sink.add('fetch_thread_bytes_total', statistics?.encodedBytes ?? 0);
  sink.add('fetch_thread_failures_total', statistics?.failures ?? 0);
}

export function collectTransactions(statistics: TransactionStatistics, sink: MetricSink): void {
  const { open, ending, committed, aborted, timedOut, oldestOpenMs } = statistics;
  sink.add('transactions', open, { state: 'open' });
  sink.add('transactions', ending, { state: 'ending' });
  sink.add('transaction_oldest_open_seconds', oldestOpenMs / 1000);
  sink.add('transactional_ids', statistics.ids);
  sink.add('transaction_markers_pending', statistics.markersPending);
  sink.add('transaction_offsets_pending', statistics.offsetsPending);
  sink.add('transactions_total', committed, { result: 'committed' });
  sink.add('transactions_total', aborted - timedOut, { result: 'aborted' });
  sink.add('transactions_total', timedOut, { result: 'timed_out' });
  sink.add('transaction_markers_total', statistics.markersWritten, { result: 'written' });
  sink.add('transaction_markers_total', statistics.markersRetried, { result: 'refused' });
  sink.add('transaction_markers_total', statistics.markersAbandoned, { result: 'given_up' });
}
