// Requests that only serve the order. A node that misses one deadline causes no further wait until it answers again.
import { delay } from '../../../../storage/base/timeout.ts';
import type { ForwardingContext } from '../context.ts';
import { retryDelayMs } from '../limits.ts';
import { REQUEST_TIMEOUT_MS } from './limits.ts';
import { ORDER_METHOD, type UnlockRequest } from './messages.ts';

/** No lock has this ID. */
const PROBE: UnlockRequest = { lockId: 0 };

interface PeerState {
  readonly brokerEpoch: number | undefined;
  isOlderRelease: boolean;
  isLate: boolean;
}

export class PromptPeers<Request, Reply> {
  readonly #context: ForwardingContext;
  readonly #method: string;
  readonly #waitMs: number;
  readonly #states = new Map<number, PeerState>();

  constructor(context: ForwardingContext, method: string, waitMs: number) {
    this.#context = context;
    this.#method = method;
    this.#waitMs = waitMs;
  }

  /**
   * Resolves with undefined if the node does not reply in time. Calls for one node must not overlap.
   * @param onRecovered called after a missed deadline, before the node is asked again
   */
  ask(nodeId: number, request: Request, onRecovered?: () => void): Promise<Reply | undefined> {
    const { clock, peers, counters } = this.#context;
    const state = this.#stateOf(nodeId);
    if (state.isOlderRelease || state.isLate) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const timer = clock.setTimer(this.#waitMs, () => {
        counters.orderTimeouts++;
        state.isLate = true;
        resolve(undefined);
      });
      void peers
        .request<Request, Reply>(nodeId, this.#method, request, REQUEST_TIMEOUT_MS)
        .then(async (result) => {
          timer.cancel();
          state.isOlderRelease = result.failed === 'unknown-method';
          if (!state.isLate) return resolve(result.failed === undefined ? result.reply : undefined);
          if (result.failed !== undefined) await this.#untilReachable(nodeId, state);
          onRecovered?.();
          state.isLate = false;
        });
    });
  }

  /** Probes in the background, so that the first messages after an outage are ordered. Ends with either registration. */
  async #untilReachable(nodeId: number, { brokerEpoch }: PeerState): Promise<void> {
    const { clock, peers, view } = this.#context;
    const areRegistered = () =>
      this.#context.brokerEpoch !== undefined &&
      brokerEpoch !== undefined &&
      view.live.get(nodeId) === brokerEpoch;
    for (let failures = 0; areRegistered(); failures++) {
      const { failed } = await peers.request(nodeId, ORDER_METHOD.UNLOCK, PROBE, REQUEST_TIMEOUT_MS);
      if (failed === undefined || failed === 'unknown-method') return;
      await delay(clock, retryDelayMs(failures));
    }
  }

  #stateOf(nodeId: number): PeerState {
    const brokerEpoch = this.#context.view.live.get(nodeId);
    let state = this.#states.get(nodeId);
    if (state === undefined || state.brokerEpoch !== brokerEpoch) {
      state = { brokerEpoch, isOlderRelease: false, isLate: false };
      this.#states.set(nodeId, state);
    }
    return state;
  }
}
