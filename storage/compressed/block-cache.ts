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
    for (const oldestKey of this.#entries.keys()) {
      if (this.bytes <= this.#bytesMax) return;
      this.evict(oldestKey);
    }
  }

  evict(key: string): void {
    const value = this.#entries.get(key);
    if (value === undefined) return;
    this.#entries.delete(key);
    this.bytes -= this.#bytesOf(value);
    this.#onEvicted?.(value);
  }

  evictPrefix(prefix: string): void {
    for (const key of this.#entries.keys()) if (key.startsWith(prefix)) this.evict(key);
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

  /** Frees the entries of a closed descriptor, whose key is never used again. */
  evictFile(key: string): void {
    this.tables.evict(key);
    this.blocks.evictPrefix(`${key}:`);
    this.readEnds.evictPrefix(`${key}:`);
  }

  get bytes(): number {
    return this.tables.bytes + this.blocks.bytes;
  }
}
