// Prepares V8 for `freeBuffer`, which frees a buffer at once by detaching it.
import { setFlagsFromString } from 'node:v8';

/** Affects the whole process, so an embedded hub must not call it. Call it before any thread starts. */
export function enableBufferTransfer(): void {
  // Node 20 has `ArrayBuffer.prototype.transfer` only with this flag.
  if (!('transfer' in ArrayBuffer.prototype)) setFlagsFromString('--harmony-rab-gsab-transfer');
  // The first detached buffer makes V8 discard all optimized code that uses a typed array. At the start, there is little.
  const buffer = new ArrayBuffer(1);
  structuredClone(buffer, { transfer: [buffer] });
}
