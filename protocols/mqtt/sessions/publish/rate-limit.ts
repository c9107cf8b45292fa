// Per-client publish rate limit. A client over the limit is delayed; nothing is rejected.

import { TokenBucket } from '../../../net/token-bucket.ts';
import type { Clock, Hub, Timer } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { MqttOptions } from '../../options.ts';

interface PublishRateLimiterOptions {
  readonly perSecond: number;
  readonly clock: Clock;
  readonly counters: MqttCounters;
  /** Called when throttling ends. */
  onReady(): void;
}

export class PublishRateLimiter {
  readonly #options: PublishRateLimiterOptions;
  readonly #bucket: TokenBucket;
  #timer: Timer | undefined;
  /** The current publish has taken its token, so a retry does not take another. */
  #hasToken = false;

  constructor(options: PublishRateLimiterOptions) {
    this.#options = options;
    this.#bucket = new TokenBucket(options.perSecond, options.clock.monotonic());
  }

  get perSecond(): number {
    return this.#options.perSecond;
  }

  /** Takes a token for the current publish. True if it has to wait for one. */
  get isThrottled(): boolean {
    if (this.#hasToken) return false;
    if (this.#timer !== undefined) return true;
    const { clock, counters, onReady } = this.#options;
    const delayMs = this.#bucket.take(clock.monotonic());
    this.#hasToken = delayMs === 0;
    if (this.#hasToken) return false;
    counters.publishRateWaits++;
    this.#timer = clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      onReady();
    });
    return true;
  }

  /** Call when the current packet has been handled. */
  finishPacket(): void {
    this.#hasToken = false;
  }

  close(): void {
    this.#timer?.cancel();
  }
}

/** Returns undefined if the publish rate is unlimited. */
export function createPublishRateLimiter(
  {
    hub,
    options,
    counters,
  }: { readonly hub: Hub; readonly options: MqttOptions; readonly counters: MqttCounters },
  onReady: () => void,
): PublishRateLimiter | undefined {
  const perSecond = options.publishRateMax;
  return perSecond > 0
    ? new PublishRateLimiter({ perSecond, clock: hub.clock, counters, onReady })
    : undefined;
}
