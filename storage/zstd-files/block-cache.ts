// Keeps the recently used tables and decompressed blocks of compressed files, so that memory does not grow with the log.

import { freeBuffer } from '../base/free-buffer.ts';
import { SizedCache } from '../base/sized-cache.ts';
import type { BlockTable } from './compressed-format.ts';

/** Approximate memory of an entry besides its bytes. */
export const ENTRY_OVERHEAD_BYTES = 256;
/** The number of recent reads whose last blocks are remembered. */
const READ_ENDS_MAX = 256;

export class BlockCache {
  readonly tables: SizedCache<BlockTable>;
  /** Eviction frees a block, so a caller must not keep one across an `await` or a `set`. */
  readonly blocks: SizedCache<Buffer>;
  /** The keys of the blocks in which recent reads ended, cached or not. */
  readonly readEnds = new SizedCache<true>(READ_ENDS_MAX * ENTRY_OVERHEAD_BYTES);

  /** Tables and blocks get half of `bytesMax` each, so that a scan does not evict the tables. */
  constructor(bytesMax: number) {
    this.tables = new SizedCache(bytesMax / 2);
    this.blocks = new SizedCache<Buffer>(bytesMax / 2, freeBuffer);
  }

  /** Frees the entries of a closed descriptor, whose key is never used again. */
  evictFile(key: string): void {
    this.tables.delete(key);
    this.blocks.clear(`${key}:`);
    this.readEnds.clear(`${key}:`);
  }

  get bytes(): number {
    return this.tables.bytes + this.blocks.bytes;
  }
}
