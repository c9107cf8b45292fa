// Makes `ArrayBuffer.prototype.transfer` available on Node 20, so that decompressed blocks can be freed at once.
import { setFlagsFromString } from 'node:v8';

/** Affects the whole process, so an embedded hub must not call it. Call it before any thread starts. */
export function enableBufferTransfer(): void {
  if (!('transfer' in ArrayBuffer.prototype)) setFlagsFromString('--harmony-rab-gsab-transfer');
}
