// The sinks as a front end without listeners, which gives them the broker's lifecycle and metrics.
import type { FrontEnd, Hub, SinkOptions } from '../port/index.ts';
import { createWriter } from './create-writer.ts';
import type { SinkServices } from './running-sink.ts';
import { Sinks } from './sinks.ts';

export interface SinkFrontEnd extends FrontEnd {
  reconfigure(sinks: readonly SinkOptions[]): void;
}

export function createSinkFrontEnd(
  hub: Hub,
  options: readonly SinkOptions[],
  services: Omit<SinkServices, 'createWriter'>,
): SinkFrontEnd {
  const sinks = new Sinks(hub, { ...services, createWriter });
  void sinks.configure(options);
  return {
    protocol: 'sinks',
    sinks,
    open: () => sinks.open(),
    reconfigure: (next) => void sinks.configure(next),
    listen: () => Promise.reject(new Error('sinks have no listeners')),
    listeners: () => [],
    collect: (metrics) => sinks.collect(metrics),
    drain: () => sinks.close(),
    close: () => sinks.close(),
  };
}
