// Limits the dead buffers that await a garbage collection. The C allocator keeps their peak size afterwards.
//
// V8 collects the young generation when its buffers reach four times the value of the flag below, even if the generation
// itself is smaller. That is 32 MiB up to Node 22, and 128 MiB in Node 24. The flag also sizes a new thread's young generation.
// Node 26 has no such flag. It collects at 64 MiB, or later while it marks the old generation.
import { setFlagsFromString } from 'node:v8';
import { scaleToMemory } from '../../../storage/base/memory-scale.ts';

/**
 * Dead buffers also use up the headroom of `old-generation.ts`. Four times this value must stay well below that, or a
 * full collection comes first, which costs many times as much.
 */
const FULL_CAPACITY_MIB = 4;
/** One surviving buffer keeps its whole pool alive, and recent Node versions have raised the size to 64 KiB. */
const POOL_BYTES = 8 * 1024;

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function limitBufferGarbage(memoryBytes: number): void {
  Buffer.poolSize = POOL_BYTES;
  // V8 prints an error for a flag that it does not know.
  if (!process.versions.v8.startsWith('13.')) return;
  if (/new[-_]space[-_]capacity/.test(process.execArgv.join(' '))) return;
  const capacityMiB = Math.max(2, scaleToMemory(FULL_CAPACITY_MIB, memoryBytes));
  setFlagsFromString(`--scavenger-max-new-space-capacity-mb=${capacityMiB}`);
}
