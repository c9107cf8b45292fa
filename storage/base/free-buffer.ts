// Frees a buffer without waiting for the garbage collector. The codecs return a new buffer from every call, and V8
// answers each 8 to 64 MiB of such garbage with a full collection, which stops the thread for milliseconds.

/** Leaves `bytes` and every other view of its memory empty. Ignores a view of part of an allocation, such as Node's pool. */
export function freeBuffer(bytes: Uint8Array | Int32Array): void {
  if (bytes.length > 0 && bytes.byteLength === bytes.buffer.byteLength)
    (bytes.buffer as ArrayBuffer).transfer(0);
}
