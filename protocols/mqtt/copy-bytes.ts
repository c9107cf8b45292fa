import { assertNotFreed, CHECKS_BUFFERS } from '../../storage/base/free-buffer.ts';

/** Below this length a loop is faster than allocating a subarray for `set` (measured: about 150 ns). */
export const LOOP_BYTES_MAX = 48;

/** Larger payloads are sent by reference instead of being copied. */
export const COPY_BYTES_MAX = 32 * 1024;

/**
 * The recipients of a larger payload share it. Each further one is charged this much, for its buffer in the kernel and the
 * slice that it is sending.
 */
export const RECIPIENT_BYTES = 128 * 1024;

/** Copies `source[start, end)` to `target` at `at`, without bounds checks. */
export function copyBytes(
  source: Uint8Array,
  start: number,
  end: number,
  target: Uint8Array,
  at: number,
): void {
  if (CHECKS_BUFFERS) assertNotFreed(source);
  const length = end - start;
  if (length < LOOP_BYTES_MAX) {
    for (let index = 0; index < length; index++) target[at + index] = source[start + index]!;
  } else {
    target.set(source.subarray(start, end), at);
  }
}
