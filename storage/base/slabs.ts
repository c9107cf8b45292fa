// Allocates small buffers that have a similar lifetime. A buffer keeps its whole slab alive, so one that is taken from
// Node's shared pool and kept would also keep the short-lived buffers around it.

import { noteMissing } from './node-internals.ts';

/** `Buffer.from` and `subarray` each make a native call before they reach this constructor. */
const BufferView: (new (memory: ArrayBuffer, start: number, length: number) => Buffer) | undefined =
  Object.getOwnPropertyDescriptor(Buffer, Symbol.species)?.get?.();
if (BufferView === undefined) noteMissing('Buffer[Symbol.species]');

/** A buffer up to this size is a view of a slab. A larger one has its own memory. */
export const SLAB_VIEW_BYTES_MAX = 1024;
const LOOP_BYTES_MAX = 128;
const EMPTY = Buffer.alloc(0);

export class Slabs {
  readonly #slabBytes: number;
  #slab = new ArrayBuffer(0);
  #freeBytes = 0;

  /** @param slabBytes at least {@link SLAB_VIEW_BYTES_MAX} */
  constructor(slabBytes = 2048) {
    this.#slabBytes = slabBytes;
  }

  /** The contents are undefined. */
  allocate(length: number): Buffer {
    if (length === 0) return EMPTY;
    if (length > SLAB_VIEW_BYTES_MAX) return Buffer.allocUnsafeSlow(length);
    if (length > this.#freeBytes) {
      this.#slab = new ArrayBuffer(this.#slabBytes);
      this.#freeBytes = this.#slabBytes;
    }
    const start = this.#slabBytes - this.#freeBytes;
    this.#freeBytes -= length;
    return BufferView ? new BufferView(this.#slab, start, length) : Buffer.from(this.#slab, start, length);
  }

  copy(bytes: Uint8Array): Buffer {
    const copy = this.allocate(bytes.length);
    copy.set(bytes);
    return copy;
  }

  /** Like {@link copy}, without the view that a short part would need. */
  copyRange(bytes: Uint8Array, start: number, end: number): Buffer {
    if (end - start > LOOP_BYTES_MAX) return this.copy(bytes.subarray(start, end));
    const copy = this.allocate(end - start);
    for (let at = start; at < end; at++) copy[at - start] = bytes[at]!;
    return copy;
  }

  /** Returns equal bytes to keep. Large ones are not copied, so they must be immutable and no view of a larger input. */
  keep(bytes: Buffer): Buffer {
    return bytes.length > SLAB_VIEW_BYTES_MAX ? bytes : this.copy(bytes);
  }
}
