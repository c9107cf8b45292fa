// Limits the memory of dead buffers.
import { scavengeDeadBuffers } from '../../../storage/base/buffer-scavenger.ts';
import { collect } from './process-memory.ts';

/** One surviving buffer keeps its whole pool alive, which is 64 KiB by default. */
const POOL_BYTES = 8 * 1024;

/** Affects the whole process, so an embedded hub must not call it. */
export function limitBufferGarbage(): void {
  Buffer.poolSize = POOL_BYTES;
  // The first buffer that `freeBuffer` detaches makes V8 discard all optimized code that uses a typed array. At the start, there is little.
  new ArrayBuffer(1).transfer(0);
  scavengeDeadBuffers(() => collect({ type: 'minor' }));
}
