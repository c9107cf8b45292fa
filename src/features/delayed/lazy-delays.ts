// `Hub.delays`. It imports and opens the delay queue on first use, so that a hub without delayed messages loads no more.

import { openWithTopic } from '../../../protocols/cluster/open-with-topic.ts';
import type {
  DelayLimits,
  DelayRefusal,
  Delays,
  Hub,
  MessagingDirectory,
  MetricSink,
  Service,
} from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import type { Queue } from './queue.ts';

const MQTT_NOT_OPEN: DelayRefusal = { refused: 'unavailable', message: 'The MQTT front end is not open.' };

export class LazyDelays implements Delays, Service {
  queue: Queue | undefined;
  readonly #hub: Hub;
  readonly #messaging: () => MessagingDirectory | undefined;
  #limits: DelayLimits;
  #opening: Promise<DelayRefusal | undefined> | undefined;
  #isStopping = false;

  constructor(hub: Hub, limits: DelayLimits, messaging: () => MessagingDirectory | undefined) {
    this.#hub = hub;
    this.#limits = limits;
    this.#messaging = messaging;
  }

  start(): Promise<void> {
    return this.openIfUsed();
  }

  async openIfUsed(): Promise<void> {
    await openWithTopic(this.#hub, DELAY_TOPIC, () => this.open());
  }

  async open(): Promise<DelayRefusal | undefined> {
    const { log } = this.#hub;
    this.#opening ??= this.#openQueue().catch((error: Error): DelayRefusal => {
      this.#opening = undefined;
      log.warn('delayed-delivery-failed', { reason: error.message });
      return { refused: 'unavailable', message: `The delay queue cannot be opened: ${error.message}` };
    });
    return this.#opening;
  }

  reconfigure(limits: DelayLimits): void {
    this.#limits = limits;
  }

  collect(sink: MetricSink): void {
    this.queue?.collect(sink);
  }

  async drain(): Promise<void> {
    this.#isStopping = true;
    await this.queue?.drain();
  }

  close(): void {
    this.#isStopping = true;
    this.queue?.close();
  }

  async #openQueue(): Promise<undefined> {
    const { Queue } = await import('./queue.ts');
    if (!this.#isStopping) {
      const queue = await Queue.open(this.#hub, {
        limits: () => this.#limits,
        resolvePublish: (message) => this.#messaging()?.resolveDelayed(message) ?? MQTT_NOT_OPEN,
      });
      if (this.#isStopping) queue.close();
      else this.queue = queue;
    }
    if (this.queue === undefined) throw new Error('the hub is stopping');
  }
}
