// The delay queue as a front end without listeners, which gives it the broker's lifecycle and metrics.
import type { DelayLimits, DelayRefusal, FrontEnd, Hub, MessagingDirectory } from '../port/index.ts';
import { Queue } from './queue.ts';

const MQTT_NOT_OPEN: DelayRefusal = { refused: 'unavailable', message: 'The MQTT front end is not open.' };

export interface DelayFrontEnd extends FrontEnd {
  reconfigure(limits: DelayLimits): void;
}

/** Creates the delay topic if needed, and loads it. */
export async function createDelayFrontEnd(
  hub: Hub,
  initialLimits: DelayLimits,
  messaging: () => MessagingDirectory | undefined,
): Promise<DelayFrontEnd> {
  let limits = initialLimits;
  const queue = await Queue.open(hub, {
    limits: () => limits,
    resolvePublish: (message) => messaging()?.resolveDelayed(message) ?? MQTT_NOT_OPEN,
  });
  return {
    protocol: 'delayed',
    delayQueue: queue,
    reconfigure(next) {
      limits = next;
    },
    listen: () => Promise.reject(new Error('the delay queue has no listeners')),
    listeners: () => [],
    collect: (metrics) => queue.collect(metrics),
    drain: () => queue.drain(),
    close: async () => queue.close(),
  };
}
