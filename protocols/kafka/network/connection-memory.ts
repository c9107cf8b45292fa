// Bounds the total memory that connections hold in partial requests and unread responses. Per-connection limits are not
// enough with thousands of connections. Over the limit, the connection that has gone longest without releasing memory
// is closed, which spares clients that make progress.

/** A connection that holds no more than this is not counted. */
const EXEMPT_BYTES = 256 * 1024;

export interface MemoryHolder {
  closeForMemoryPressure(): void;
}

export class ConnectionMemory {
  readonly #bytesMax: () => number;
  /** Bytes per connection, ordered by when it last released memory or was first counted. */
  readonly #bytesByHolder = new Map<MemoryHolder, number>();
  #totalBytes = 0;

  constructor(bytesMax: () => number) {
    this.#bytesMax = bytesMax;
  }

  get byteLength(): number {
    return this.#totalBytes;
  }

  get bytesMax(): number {
    return this.#bytesMax();
  }

  /** Records a connection's current usage. Pass 0 when it closes. */
  set(holder: MemoryHolder, bytes: number): void {
    const countedBytes = bytes > EXEMPT_BYTES ? bytes : 0;
    const previousBytes = this.#bytesByHolder.get(holder) ?? 0;
    if (countedBytes === previousBytes) return;
    if (countedBytes < previousBytes) this.#bytesByHolder.delete(holder);
    if (countedBytes > 0) this.#bytesByHolder.set(holder, countedBytes);
    this.#totalBytes += countedBytes - previousBytes;
    if (this.#totalBytes > this.#bytesMax()) this.#evict();
  }

  #evict(): void {
    for (const [holder, bytes] of this.#bytesByHolder) {
      this.#bytesByHolder.delete(holder);
      this.#totalBytes -= bytes;
      holder.closeForMemoryPressure();
      if (this.#totalBytes <= this.#bytesMax()) return;
    }
  }
}
