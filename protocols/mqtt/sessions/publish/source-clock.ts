// Estimates the error of a bridge's source clock from the messages of one connection.
import { BRIDGE_TOLERANCE_MS } from '../../wire/records/arrival-time.ts';

/**
 * A message's arrival differs from its departure by the clock's error plus its time in transit. A link only adds
 * delay, so the smallest difference is nearest to the error.
 */
export class SourceClock {
  #errorMs = Number.POSITIVE_INFINITY;
  #lastSentMs = 0;
  #lastDifferenceMs = 0;

  /**
   * Returns how far the source's clock is behind, or 0 if it is within the tolerance.
   * @param sentMs the message's departure, by the source's clock
   */
  observe(sentMs: number, arrivalMs: number): number {
    const differenceMs = arrivalMs - sentMs;
    // A message that queues behind the previous one moves only the arrival. A clock that steps back moves both.
    const hasStepped =
      differenceMs - this.#lastDifferenceMs > BRIDGE_TOLERANCE_MS &&
      Math.abs(sentMs - this.#lastSentMs) > BRIDGE_TOLERANCE_MS;
    this.#errorMs = hasStepped ? differenceMs : Math.min(this.#errorMs, differenceMs);
    this.#lastSentMs = sentMs;
    this.#lastDifferenceMs = differenceMs;
    return Math.abs(this.#errorMs) <= BRIDGE_TOLERANCE_MS ? 0 : this.#errorMs;
  }
}
