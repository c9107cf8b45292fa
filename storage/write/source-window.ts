// Speeds up copying many small slices of one buffer, such as the payloads from one socket read. A window of the source
// is copied to the end of the chunk, and each slice is then an allocation-free copyWithin. The window starts small and
// doubles, so a source with few slices costs little.
/** Initial size of the window, and the largest slice that is copied through it. */
export const WINDOW_BYTES_MIN = 1024;
const WINDOW_BYTES_MAX = 64 * 1024;

const NO_SOURCE = new Uint8Array(0);

export class SourceWindow {
  #source: Uint8Array = NO_SOURCE;
  /** The window's range in the source, and its position in the chunk. */
  #start = 0;
  #end = 0;
  #at = 0;

  /** Returns the end of the chunk's free space. */
  freeSpaceEnd(chunk: Uint8Array): number {
    return this.#end > 0 ? this.#at : chunk.length;
  }

  /**
   * Returns the position of a copy of `source[start, end)` in the chunk, or −1. A miss moves the window to the slice,
   * unless this is the source's first slice or the window would take over half of the space after `freeStart`.
   */
  find(source: Uint8Array, start: number, end: number, chunk: Uint8Array, freeStart: number): number {
    if (source === this.#source && start >= this.#start && end <= this.#end) {
      return this.#at + start - this.#start;
    }
    return this.#move(source, start, chunk, freeStart);
  }

  #move(source: Uint8Array, start: number, chunk: Uint8Array, freeStart: number): number {
    if (source !== this.#source) {
      this.reset();
      this.#source = source;
      return -1;
    }
    const targetBytes = Math.max(WINDOW_BYTES_MIN, 2 * (this.#end - this.#start));
    const length = Math.min(targetBytes, WINDOW_BYTES_MAX, source.length - start);
    const at = chunk.length - length;
    const fits = at - freeStart >= length;
    this.#start = fits ? start : 0;
    this.#end = fits ? start + length : 0;
    this.#at = at;
    if (!fits) return -1;
    chunk.set(source.subarray(start, start + length), at);
    return at;
  }

  reset(): void {
    this.#source = NO_SOURCE;
    this.#start = 0;
    this.#end = 0;
  }
}
