// Detects trailing zeros, which preallocation or a power failure can leave in a file.
import type { OpenFile } from '../files/file-system.ts';
import { SCAN_BYTES } from '../limits.ts';

/** Returns the position after the last non-zero byte in [from, end), or `from` if there is none. */
export async function endOfNonZeroBytes(file: OpenFile, from: number, end: number): Promise<number> {
  const block = Buffer.allocUnsafeSlow(Math.min(SCAN_BYTES, Math.max(0, end - from)));
  const zeros = Buffer.alloc(block.length);
  for (let blockEnd = end; blockEnd > from;) {
    const start = Math.max(from, blockEnd - block.length);
    const count = await file.read(block, 0, blockEnd - start, start);
    let at = count;
    if (block.compare(zeros, 0, count, 0, count) !== 0) while (block[at - 1] === 0) at--;
    else at = 0;
    if (at > 0) return start + at;
    blockEnd = start;
  }
  return from;
}
