// Sizes caches and the buffers of background work in proportion to the memory of the process.

const MEBIBYTE = 1024 ** 2;
/** From this much memory, each has its full size. */
const FULL_SIZE_MEMORY_BYTES = 640 * MEBIBYTE;
export const FULL_TAIL_CACHE_BYTES = 40 * MEBIBYTE;
export const FULL_COMPACTION_MAP_BYTES = 32 * MEBIBYTE;

/** The size of a cache or of a background task's buffer in a process with this much memory. */
export function scaleToMemory(fullBytes: number, memoryBytes: number): number {
  return Math.floor(fullBytes * Math.min(1, memoryBytes / FULL_SIZE_MEMORY_BYTES));
}
