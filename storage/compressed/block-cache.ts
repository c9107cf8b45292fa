// Keeps the recently used tables and decompressed blocks of compressed files, so that memory does not grow with the log.
import type { BlockTable } from './compressed-format.ts';
import { freeBuffer } from './free-buffer.ts';

/** Approximate memory of an entry besides its bytes. */
const ENTRY_OVERHEAD_BYTES = 256;
/** The number of recent reads whose last blocks are remembered. */
const READ_ENDS_MAX = 256;

class SizedLru<Value> {
  readonly #bytesMax: number;
  readonly #bytesOf: (value: Value) => number;
  readonly #onEvicted: ((value: Value) => void) | undefined;
  /** Least recently used first. */
  readonly #entries = new Map<string, Value>();
  bytes = 0;

  constructor(bytesMax: number, bytesOf: (value: Value) => number, onEvicted?: (value: Value) => void) {
    this.#onEvicted = onEvicted;
    this.#bytesMax = bytesMax;
    this.#bytesOf = (value) => bytesOf(value) + ENTRY_OVERHEAD_BYTES;
  }

  get(key: string): Value | undefined {
    const value = this.#entries.get(key);
    if (value === undefined) return undefined;
    this.#entries.delete(key);
    this.#entries.set(key, value);
    return value;
  }

  add(key: string, value: Value): void {
    if (this.#entries.has(key)) return;
    this.#entries.set(key, value);
    this.bytes += this.#bytesOf(value);
    for (const [oldestKey, oldest] of this.#entries) {
      if (this.bytes <= this.#bytesMax) return;
      this.#entries.delete(oldestKey);
      this.bytes -= this.#bytesOf(oldest);
      this.#onEvicted?.(oldest);
    }
  }
}

export class BlockCache {
  readonly tables: SizedLru<BlockTable>;
  /** Eviction frees a block, so a caller must not keep one across an `await` or an `add`. */
  readonly blocks: SizedLru<Buffer>;
  /** The keys of the blocks in which recent reads ended, cached or not. */
  readonly readEnds = new SizedLru<true>(READ_ENDS_MAX * ENTRY_OVERHEAD_BYTES, () => 0);

  /** Tables and blocks get half of `bytesMax` each, so that a scan does not evict the tables. */
  constructor(bytesMax: number) {
    this.tables = new SizedLru(bytesMax / 2, (table) => table.bytes.length);
    this.blocks = new SizedLru(bytesMax / 2, (block) => block.length, freeBuffer);
  }

  get bytes(): number {
    return this.tables.bytes + this.blocks.bytes;
  }
}
