// Frees a buffer without waiting for the garbage collector. Sockets and codecs return a new buffer from every call, and V8
// answers each 8 to 64 MiB of such garbage with a full collection, which stops the thread for milliseconds.
import { assert } from './assert.ts';

/** The test suites set this, so that a use of a released or freed buffer shows at once instead of under load. */
export const CHECKS_BUFFERS = process.env['POLYLOG_TEST_OVERWRITE'] === '1';

/** Smaller buffers are cheaper to leave to the garbage collector. */
const FREED_BYTES_MIN = 8 * 1024;

/** Leaves `bytes` and every other view of its memory empty. Ignores a view of part of an allocation, such as Node's pool. */
export function freeBuffer(bytes: Uint8Array | Int32Array): void {
  if (bytes.length > 0 && bytes.byteLength === bytes.buffer.byteLength)
    (bytes.buffer as ArrayBuffer).transfer(0);
}

/** Whether `bytes` is a whole allocation, and large enough that {@link freeBuffer} pays. */
export function isWorthFreeing(bytes: Uint8Array): boolean {
  return bytes.length >= FREED_BYTES_MIN && bytes.length === bytes.buffer.byteLength;
}

/** Wraps the callback of a write of `bytes`. After an error the kernel may still hold them, so they are not freed. */
export function freeWhenWritten(
  bytes: Uint8Array,
  onWritten?: (error?: Error | null) => void,
): typeof onWritten {
  if (!isWorthFreeing(bytes)) return onWritten;
  return (error) => {
    if (!error) freeBuffer(bytes);
    onWritten?.(error);
  };
}

/** Frees a buffer that has no further reader, unless it is cheaper to leave to the garbage collector. */
export function freeIfLarge(bytes: Buffer): void {
  if (isWorthFreeing(bytes)) freeBuffer(bytes);
}

/** A freed buffer reads as empty, which is a valid payload. Call this only if {@link CHECKS_BUFFERS} is set. */
export function assertNotFreed(bytes: Uint8Array): void {
  assert(bytes.length > 0 || !(bytes.buffer as ArrayBuffer).detached, 'a freed buffer is not used');
}
