// Counts length-prefixed Kafka frames without buffering them.

export class FrameCounter {
  #head = 0;
  #headBytes = 0;
  #remaining = 0;

  /** @returns how many frames end in this chunk */
  push(chunk: Uint8Array): number {
    let ended = 0;
    for (let at = 0; at < chunk.length;) {
      if (this.#remaining > 0) {
        const taken = Math.min(this.#remaining, chunk.length - at);
        at += taken;
        this.#remaining -= taken;
        if (this.#remaining === 0) ended++;
        continue;
      }
      this.#head = this.#head * 256 + (chunk[at++] ?? 0);
      if (++this.#headBytes < 4) continue;
      this.#remaining = this.#head;
      this.#head = 0;
      this.#headBytes = 0;
    }
    return ended;
  }
}
