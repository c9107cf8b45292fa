// Remembers the clients whose publishes the hub has recently given up. The protocol cannot tell them.
import type { Clock, InputLoss } from '../../../port/index.ts';
import { REASON } from '../../reason-codes.ts';

/** Missing readings are often noticed late. */
export const REPORTED_MS = 60 * 60_000;
/** The client with the oldest loss is forgotten first. */
export const CLIENTS_MAX = 1000;

/** These rejections have problems of their own. */
const REPORTED_ELSEWHERE: readonly number[] = [REASON.NOT_AUTHORIZED, REASON.PAYLOAD_FORMAT_INVALID];

export class InputLosses {
  readonly #clock: Clock;
  /** By client ID, ordered by the time of the latest loss. */
  readonly #losses = new Map<string, InputLoss & { readonly atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(loss: InputLoss): void {
    const atMs = this.#clock.monotonic();
    const { clientId } = loss;
    const earlier = this.#losses.get(clientId);
    const isRecent = earlier !== undefined && atMs - earlier.atMs < REPORTED_MS;
    this.#losses.delete(clientId);
    this.#losses.set(clientId, {
      ...loss,
      atMs,
      count: loss.count + (isRecent ? earlier.count : 0),
      mayBeMore: loss.mayBeMore || (isRecent && earlier.mayBeMore),
    });
    if (this.#losses.size > CLIENTS_MAX) this.#losses.delete(this.#losses.keys().next().value!);
  }

  addRefused(
    { clientId, owner }: Pick<InputLoss, 'clientId' | 'owner'>,
    reasonCode: number,
    count: number,
  ): void {
    if (count > 0 && !REPORTED_ELSEWHERE.includes(reasonCode))
      this.add({ clientId, owner, count, mayBeMore: false, cause: 'refused' });
  }

  /** Largest first. */
  recent(): InputLoss[] {
    const nowMs = this.#clock.monotonic();
    for (const [clientId, { atMs }] of this.#losses)
      if (nowMs - atMs >= REPORTED_MS) this.#losses.delete(clientId);
    return [...this.#losses.values()].sort((left, right) => right.count - left.count);
  }
}
