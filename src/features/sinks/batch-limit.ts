// The batch size that a destination can take, learned from timeouts and from refusals of a batch as too large.
import { backOffMs } from '../../../storage/base/retry-timer.ts';

/** After a reduction, batches do not grow for this long. The time doubles while larger batches keep failing. */
const HOLD = { minMs: 60_000, maxMs: 32 * 60_000 };
/** Batches grow only while a write is expected to take less than this share of the timeout. */
const TIMEOUT_SHARE = 0.5;
/** Each timeout wastes its full length and can leave copies in the target, so its steps are larger. */
const DIVISORS = { timeout: 4, size: 2 };

export class BatchLimit {
  readonly #bytesMax: number;
  readonly #timeoutMs: number;
  #bytes: number;
  #relapses = 0;
  #growsAfterMs = Number.NEGATIVE_INFINITY;
  /** The largest batch that was accepted. */
  #acceptedBytes = 0;
  /** Whether a batch was accepted since the last reduction. */
  #hasSettled = true;

  constructor(bytesMax: number, timeoutMs: number) {
    this.#bytesMax = bytesMax;
    this.#timeoutMs = timeoutMs;
    this.#bytes = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  onAccepted(byteLength: number, durationMs: number, nowMs: number): void {
    this.#acceptedBytes = Math.max(this.#acceptedBytes, byteLength);
    this.#hasSettled = true;
    if (nowMs < this.#growsAfterMs) return;
    const growth = Math.min(2, (TIMEOUT_SHARE * this.#timeoutMs) / durationMs);
    this.#bytes = Math.min(this.#bytesMax, Math.max(this.#bytes, Math.floor(byteLength * growth)));
  }

  onFailed(cause: keyof typeof DIVISORS, byteLength: number, recordCount: number, nowMs: number): void {
    if (recordCount === 1) {
      // A target that hangs, or that limits single records, explains the failures of the batches as well.
      if (cause === 'timeout' || byteLength <= this.#acceptedBytes)
        this.#growsAfterMs = Number.NEGATIVE_INFINITY;
      return;
    }
    if (this.#hasSettled) this.#relapses = nowMs < this.#growsAfterMs + HOLD.maxMs ? this.#relapses + 1 : 0;
    this.#hasSettled = false;
    this.#bytes = Math.min(this.#bytes, Math.ceil(byteLength / DIVISORS[cause]));
    this.#growsAfterMs = nowMs + backOffMs(HOLD, this.#relapses);
  }
}
