// The large payloads that outputs refer to. All recipients of an image share one copy, and only one of them is charged
// for it. Otherwise the memory for output would admit a fleet in waves, each as slow as its slowest device.
import { RECIPIENT_BYTES } from '../../copy-bytes.ts';

export interface Borrower {
  /** The part of the pending output that is not charged. Only {@link SharedPayloads} changes it. */
  borrowedBytes: number;
}

export interface PayloadUse {
  /** Equal to the bytes that were offered. */
  readonly bytes: Buffer;
  /** Call once, when the bytes have been written or discarded. */
  release(error?: Error | null): void;
}

interface Payload {
  readonly bytes: Buffer;
  /** The first one is charged. */
  readonly uses: Map<PayloadUse, Borrower>;
  /** Cleared by a failed write, after which the kernel may still hold the bytes. */
  onUnused: (() => void) | undefined;
}

export class SharedPayloads {
  /** Found by content, because each reader of the log has its own copy. A collision only prevents sharing. */
  readonly #byKey = new Map<number, Payload>();

  /** The bytes that {@link use} would borrow now. */
  savingFor(source: Buffer, start: number, end: number): number {
    const length = end - start;
    if (length <= RECIPIENT_BYTES || this.#find(source.subarray(start, end)) === undefined) return 0;
    return length - RECIPIENT_BYTES;
  }

  /**
   * @param bytes immutable, and longer than {@link RECIPIENT_BYTES}
   * @param onUnused called once no output reads `bytes` any more, which may be long after this use has ended
   */
  use(bytes: Buffer, borrower: Borrower, onUnused?: () => void): PayloadUse {
    const equal = this.#find(bytes);
    if (equal !== undefined) onUnused?.();
    const payload = equal ?? { bytes, uses: new Map(), onUnused };
    const use: PayloadUse = { bytes: payload.bytes, release: (error) => this.#release(payload, use, error) };
    if (payload.uses.size === 0) this.#byKey.set(keyOf(bytes), payload);
    else borrower.borrowedBytes += bytes.length - RECIPIENT_BYTES;
    payload.uses.set(use, borrower);
    return use;
  }

  #find(bytes: Buffer): Payload | undefined {
    const payload = this.#byKey.get(keyOf(bytes));
    if (payload?.bytes.length !== bytes.length) return undefined;
    const isSameMemory =
      payload.bytes.buffer === bytes.buffer && payload.bytes.byteOffset === bytes.byteOffset;
    return isSameMemory || payload.bytes.equals(bytes) ? payload : undefined;
  }

  #release(payload: Payload, use: PayloadUse, error?: Error | null): void {
    if (error) payload.onUnused = undefined;
    const { bytes, uses } = payload;
    const [first, second] = uses.keys();
    const endedLoan = use === first ? second : use;
    if (endedLoan !== undefined) uses.get(endedLoan)!.borrowedBytes -= bytes.length - RECIPIENT_BYTES;
    uses.delete(use);
    if (uses.size > 0) return;
    if (this.#byKey.get(keyOf(bytes)) === payload) this.#byKey.delete(keyOf(bytes));
    payload.onUnused?.();
  }
}

function keyOf(bytes: Buffer): number {
  const { length } = bytes;
  return length ^ bytes.readInt32LE(length >> 1) ^ (bytes.readInt32LE(length - 4) << 1);
}
