// Requests that only serve the order. A node that misses one deadline causes no further wait until it answers again.
import type { ForwardingContext } from '../forwarding/context.ts';
import { PROBE_INTERVAL_MS } from './limits.ts';

interface PeerState {
  readonly brokerEpoch: number | undefined;
  isOlderRelease: boolean;
  isLate: boolean;
  isAsked: boolean;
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
   * @param onLateReply called if it replies afterwards
   */
  ask(nodeId: number, request: Request, onLateReply?: () => void): Promise<Reply | undefined> {
    const { clock, peers, counters } = this.#context;
    const state = this.#stateOf(nodeId);
    if (state.isOlderRelease || state.isAsked) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const giveUp = (): void => {
        counters.orderTimeouts++;
        state.isLate = true;
        resolve(undefined);
      };
      const timer = state.isLate ? undefined : clock.setTimer(this.#waitMs, giveUp);
      if (state.isLate) resolve(undefined);
      state.isAsked = true;
      void peers.request<Request, Reply>(nodeId, this.#method, request, PROBE_INTERVAL_MS).then((result) => {
        timer?.cancel();
        state.isAsked = false;
        state.isOlderRelease = result.failed === 'unknown-method';
        if (result.failed !== undefined) return resolve(undefined);
        if (state.isLate) onLateReply?.();
        state.isLate = false;
        resolve(result.reply);
      });
    });
  }

  #stateOf(nodeId: number): PeerState {
    const brokerEpoch = this.#context.view.live.get(nodeId);
    let state = this.#states.get(nodeId);
    if (state === undefined || state.brokerEpoch !== brokerEpoch) {
      state = { brokerEpoch, isOlderRelease: false, isLate: false, isAsked: false };
      this.#states.set(nodeId, state);
    }
    return state;
  }
}
