// Limits the bytes that are on their way to a follower which catches up. Live records share its connection and wait
// behind them, so the limit follows the link's speed: each round scales it by `DELAY_MS` over the time that the bytes queued.
import { CATCH_UP_WINDOW_BYTES, READ_BYTES } from './limits.ts';

const DELAY_MS = 200;
const BYTES_MIN = 64 * 1024;
const GROWTH_MAX = 2;
const READS_PER_WINDOW = 4;

export class CatchUpWindow {
  /** Bytes that are being read, or that the follower has not yet received. */
  #transitBytes = 0;
  /** A trickle arrives quickly on any link, so it must not widen the window. */
  #peakBytes = 0;
  /** The part of the delay that no smaller window would remove, which is due to the distance. */
  #shortestMs = Number.POSITIVE_INFINITY;
  #windowBytes = BYTES_MIN;

  /** The size of the next read, or 0 while the window is full. */
  get availableBytes(): number {
    if (this.#transitBytes >= this.#windowBytes) return 0;
    return Math.min(READ_BYTES, Math.ceil(this.#windowBytes / READS_PER_WINDOW));
  }

  take(bytes: number): void {
    this.#transitBytes += bytes;
    this.#peakBytes = Math.max(this.#peakBytes, this.#transitBytes);
  }

  release(bytes: number): void {
    this.#transitBytes -= bytes;
  }

  onReceived(bytes: number, afterMs: number): void {
    this.release(bytes);
    this.#shortestMs = Math.min(this.#shortestMs, afterMs);
    const growth = Math.min(GROWTH_MAX, DELAY_MS / (afterMs - this.#shortestMs));
    const scaled = this.#windowBytes + bytes * (growth - 1);
    // If the link is faster than the disk, only one read is in transit at a time.
    this.#windowBytes = Math.max(
      BYTES_MIN,
      Math.min(scaled, READS_PER_WINDOW * this.#peakBytes, CATCH_UP_WINDOW_BYTES),
    );
  }
}
