// Requests that only serve the order. A node that misses one deadline causes no further wait until it answers again.
import { delay } from '../../../../storage/base/timeout.ts';
import type { ForwardingContext } from '../context.ts';
import { retryDelayMs } from '../limits.ts';
import { REQUEST_TIMEOUT_MS } from './limits.ts';
import { ORDER_METHOD, type UnlockRequest } from './messages.ts';

/** No lock has this ID. */
const PROBE: UnlockRequest = { lockId: 0 };

export class PromptPeers<Request, Reply> {
  readonly #context: ForwardingContext;
  readonly #method: string;
  readonly #waitMs: number;
  /** A node stays here across registrations, because one that has lost its peers registers again and again. */
  readonly #lateNodes = new Set<number>();

  constructor(context: ForwardingContext, method: string, waitMs: number) {
    this.#context = context;
    this.#method = method;
    this.#waitMs = waitMs;
  }

  /** Resolves with undefined if the node is not live, or does not reply in time. */
  ask(nodeId: number, request: Request): Promise<Reply | undefined> {
    const { clock, peers, counters, view } = this.#context;
    if (!view.live.has(nodeId) || this.#lateNodes.has(nodeId)) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      let isFirstLate = false;
      const timer = clock.setTimer(this.#waitMs, () => {
        counters.orderTimeouts++;
        isFirstLate = !this.#lateNodes.has(nodeId);
        this.#lateNodes.add(nodeId);
        resolve(undefined);
      });
      void peers
        .request<Request, Reply>(nodeId, this.#method, request, REQUEST_TIMEOUT_MS)
        .then(async (result) => {
          timer.cancel();
          if (!isFirstLate) return resolve(result.failed === undefined ? result.reply : undefined);
          if (result.failed !== undefined) await this.#untilReachable(nodeId);
          this.#lateNodes.delete(nodeId);
        });
    });
  }

  /** Probes in the background, so that the first messages after an outage are ordered. */
  async #untilReachable(nodeId: number): Promise<void> {
    const { clock, peers, view } = this.#context;
    for (let failures = 0; !this.#context.isClosed && view.nodes.has(nodeId); failures++) {
      if (view.live.has(nodeId)) {
        const { failed } = await peers.request(nodeId, ORDER_METHOD.UNLOCK, PROBE, REQUEST_TIMEOUT_MS);
        if (failed === undefined || failed === 'unknown-method') return;
      }
      await delay(clock, retryDelayMs(failures));
    }
  }
}
