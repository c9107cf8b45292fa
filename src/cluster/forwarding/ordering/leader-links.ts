// Sends the requests that reservations.ts serves, and measures how long they take.
import { STAMPS_PER_MS } from '../../../../storage/index.ts';
import type { ForwardingContext } from '../context.ts';
import type { Forwarder, QueuedBatch } from '../forwarder.ts';
import { LINK_CHANGE_MS, REQUEST_TIMEOUT_MS, ROUND_WAIT_MS } from './limits.ts';
import {
  type LockReply,
  type LockRequest,
  ORDER_METHOD,
  type ReserveReply,
  type ReserveRequest,
  type UnlockRequest,
} from './messages.ts';

/** Measured in stamps, so that it includes the offsets and rates of the arrival clocks. */
export interface LinkTiming {
  /** From this node's clock at the latest request to the leader's at its arrival. */
  readonly transit: number;
  /** Moving averages, as for TCP's retransmission timeout. */
  readonly roundTrip: number;
  readonly deviation: number;
}

const PROBE: ReserveRequest = { lockId: 0, partitions: [], firstStamp: 0, endStamp: 0 };

export class LeaderLinks {
  readonly #context: ForwardingContext;
  readonly #timings = new Map<number, LinkTiming>();
  /** The nodes that have yet to answer a probe, or a request that was given up. */
  readonly #awaited = new Set<number>();
  /** The number of unanswered reservations and probes, by node. */
  readonly #pendingCounts = new Map<number, number>();

  constructor(context: ForwardingContext) {
    this.#context = context;
  }

  /** Undefined if the leader cannot take part in a round now. Starts a measurement if there is none. */
  timingOf(nodeId: number): LinkTiming | undefined {
    if (this.#awaited.has(nodeId)) return undefined;
    if (!this.#timings.has(nodeId)) {
      void this.reserve(nodeId, PROBE);
      this.skipUntilReply(nodeId);
    }
    return this.#timings.get(nodeId);
  }

  skipUntilReply(nodeId: number): void {
    // A reply reaches its round a microtask after it has arrived here.
    if (this.#pendingCounts.get(nodeId)) this.#awaited.add(nodeId);
  }

  /** Resolves with the new timing if the stamps were granted. */
  async reserve(nodeId: number, request: ReserveRequest): Promise<LinkTiming | undefined> {
    const { arrivals } = this.#context;
    const sentStamp = arrivals.next();
    this.#pendingCounts.set(nodeId, (this.#pendingCounts.get(nodeId) ?? 0) + 1);
    const reply = await this.#request<ReserveReply>(nodeId, ORDER_METHOD.RESERVE, request);
    const sample = arrivals.next() - sentStamp;
    this.#pendingCounts.set(nodeId, this.#pendingCounts.get(nodeId)! - 1);
    this.#awaited.delete(nodeId);
    // An outage or a jump of a clock says nothing about the link.
    if (reply === undefined || sample > ROUND_WAIT_MS * STAMPS_PER_MS) {
      this.#timings.delete(nodeId);
      return undefined;
    }
    const { roundTrip = sample, deviation = 0 } = this.#timings.get(nodeId) ?? {};
    const timing = {
      transit: reply.stamp - sentStamp,
      roundTrip: (roundTrip + sample) / 2,
      deviation: (3 * deviation + Math.abs(sample - roundTrip)) / 4,
    };
    if (Math.abs(sample - roundTrip) > LINK_CHANGE_MS * STAMPS_PER_MS) this.#timings.delete(nodeId);
    else this.#timings.set(nodeId, timing);
    return reply.isGranted ? timing : undefined;
  }

  release(nodeId: number, request: UnlockRequest): void {
    void this.#request(nodeId, ORDER_METHOD.UNLOCK, request);
  }

  /** Asks whether a sent batch has been appended, which the leader knows a round trip before the commit. */
  async confirm(forwarder: Forwarder, batch: QueuedBatch): Promise<void> {
    const { key, leader } = forwarder.route;
    if (batch.progress !== 'sent') return;
    batch.progress = 'confirming';
    const onConfirmed = forwarder.prepareConfirmation();
    const request: LockRequest = { after: [key] };
    const reply = await this.#request<LockReply>(leader, ORDER_METHOD.LOCK, request);
    if (reply !== undefined && !reply.isBusy) onConfirmed();
  }

  async #request<Reply>(nodeId: number, method: string, request: object): Promise<Reply | undefined> {
    const result = await this.#context.peers.request<object, Reply>(
      nodeId,
      method,
      request,
      REQUEST_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : undefined;
  }
}
