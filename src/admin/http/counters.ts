// Metrics shared by all admin listeners.
import type { Histogram, Hub, MetricSink } from '../../../protocols/port/index.ts';
import type { HttpServer } from './http-server.ts';

declare module 'fastify' {
  interface FastifyInstance {
    counters: HttpCounters;
  }
}

export class HttpCounters {
  readonly #hub: Hub;
  readonly #timings = new Map<string, Histogram>();
  recordsAppended = 0;
  bytesAppended = 0;
  recordsDelivered = 0;
  /** Requests to send a command, by result. */
  readonly commands = { stored: 0, duplicate: 0, failed: 0 };
  connectionsAccepted = 0;
  /** Connections refused at the listener's limit. */
  connectionsRefused = 0;

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  observeRequest(api: string, seconds: number): void {
    const timings = this.#timings.getOrInsertComputed(api, () => this.#hub.histogram());
    timings.observe(seconds);
  }

  collect(sink: MetricSink): void {
    for (const [api, timings] of this.#timings)
      sink.addHistogram('request_seconds', timings, { protocol: 'http', api });
    sink.add('connections_total', this.connectionsAccepted, { protocol: 'http', result: 'accepted' });
    sink.add('connections_total', this.connectionsRefused, { protocol: 'http', result: 'refused' });
    sink.add('records_appended_total', this.recordsAppended, { source: 'http' });
    sink.add('bytes_appended_total', this.bytesAppended, { source: 'http' });
    sink.add('records_delivered_total', this.recordsDelivered, { sink: 'http' });
    for (const [result, count] of Object.entries(this.commands))
      sink.add('command_sends_total', count, { result });
  }
}

/** Records the duration of each request by route. */
export function measureRequests(server: HttpServer, counters: HttpCounters): void {
  server.decorate('counters', counters);
  server.addHook('onResponse', async ({ method, routeOptions: { url } }, { elapsedTime }) => {
    // Unmatched paths would let clients create unbounded label values.
    if (url === undefined) return;
    counters.observeRequest(`${method} ${url}`, elapsedTime / 1000);
  });
}
