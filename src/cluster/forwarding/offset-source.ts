// Reads one other node's offset feed, during one of its broker epochs.
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { delay } from '../../../storage/base/timeout.ts';
import type { ForwardingContext } from './context.ts';
import { LEADER_TIMEOUT_MS, retryDelayMs, WATCH_HOLD_MS } from './limits.ts';
import { type FeedPosition, METHOD, type OffsetsReply, type OffsetsRequest } from './messages.ts';

const FEED_START: FeedPosition = { brokerEpoch: -1, version: 0 };

export class OffsetSource {
  readonly brokerEpoch: number;
  readonly #context: ForwardingContext;
  readonly #nodeId: number;
  readonly #onReply: (reply: OffsetsReply) => void;
  readonly #positions = { pull: FEED_START, watch: FEED_START };
  readonly #pulls = new CoalescedWork(() => this.#request('pull'));
  #isClosed = false;

  constructor(
    context: ForwardingContext,
    nodeId: number,
    brokerEpoch: number,
    onReply: (reply: OffsetsReply) => void,
  ) {
    this.#context = context;
    this.#nodeId = nodeId;
    this.brokerEpoch = brokerEpoch;
    this.#onReply = onReply;
    void this.#watch();
  }

  /** Fetches every change that precedes the call. Returns whether the node answered. */
  pull(): Promise<boolean> {
    return this.#pulls.run();
  }

  close(): void {
    this.#isClosed = true;
  }

  async #watch(): Promise<void> {
    for (let failures = 0; !this.#isClosed;) {
      if (await this.#request('watch')) failures = 0;
      else if (!this.#isClosed) await delay(this.#context.clock, retryDelayMs(failures++));
    }
  }

  async #request(kind: 'pull' | 'watch'): Promise<boolean> {
    const isWatch = kind === 'watch';
    const result = await this.#context.peers.request<OffsetsRequest, OffsetsReply>(
      this.#nodeId,
      METHOD.OFFSETS,
      { after: this.#positions[kind], isWatch },
      LEADER_TIMEOUT_MS + (isWatch ? WATCH_HOLD_MS : 0),
    );
    if (result.failed !== undefined || this.#isClosed) return false;
    this.#positions[kind] = result.reply.position;
    this.#onReply(result.reply);
    return true;
  }
}
