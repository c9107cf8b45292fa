// Delays a connection's PUBLISH packets for the publish rate limit and for its user's quotas.
import type { Client, ConnectedClient } from '../../client.ts';
import { createPublishRateLimiter, type PublishRateLimiter } from '../../sessions/publish/rate-limit.ts';
import { PublishQuota } from './quota.ts';

export class PublishThrottle {
  readonly #client: Client;
  readonly #resume: () => void;
  #rateLimiter: PublishRateLimiter | undefined;
  /** Undefined until the client publishes while at least one quota is configured. */
  #quota: PublishQuota | undefined;

  /** @param resume called when a delayed packet may be tried again */
  constructor(client: Client, resume: () => void) {
    this.#client = client;
    this.#resume = resume;
    this.#rateLimiter = createPublishRateLimiter(client.context, resume);
  }

  /** Applies a reloaded rate limit. Returns whether it has changed. */
  reconfigure(): boolean {
    const { context } = this.#client;
    if (context.options.publishRateMax === (this.#rateLimiter?.perSecond ?? 0)) return false;
    this.#rateLimiter?.close();
    this.#rateLimiter = createPublishRateLimiter(context, this.#resume);
    return true;
  }

  /** The client must be connected. See {@link PublishQuota.mustWait}. */
  mustWait(packetBytes: number, mayBorrow: boolean): boolean {
    if (this.#rateLimiter?.isThrottled === true) return true;
    if (this.#quota === undefined) {
      if (!this.#client.context.hub.quotas.active) return false;
      this.#quota = new PublishQuota(this.#client as ConnectedClient, this.#resume);
    }
    return this.#quota.mustWait(packetBytes, mayBorrow);
  }

  finishPacket(): void {
    this.#rateLimiter?.finishPacket();
    this.#quota?.finishPacket();
  }

  close(): void {
    this.#rateLimiter?.close();
    this.#quota?.close();
  }
}
