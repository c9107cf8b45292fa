// An LRU cache of blocks, within a budget. Each key has a list of disjoint blocks in offset order.

import { partitionPoint } from '../../storage/base/binary-search.ts';
import { LruList, type LruNode } from '../../storage/base/lru-list.ts';
import { type Block, isFullSize, joinBlocks, type Offsets } from './block.ts';

/** Estimated memory of an entry, apart from its buckets. */
const ENTRY_BYTES = 512;
const SCHEMA_BYTES = 64;

interface List {
  readonly key: string;
  readonly entries: Entry[];
}

interface Entry extends LruNode<Entry> {
  readonly list: List;
  readonly block: Block;
  readonly expiresAtMs: number;
  usedAtMs: number;
}

export class BlockCache {
  readonly #bytesMax: number;
  readonly #now: () => number;
  readonly #lists = new Map<string, List>();
  readonly #lru = new LruList<Entry>();
  byteLength = 0;

  /** @param now a monotonic clock */
  constructor(bytesMax: number, now: () => number) {
    this.#bytesMax = bytesMax;
    this.#now = now;
  }

  /** Returns the blocks that overlap `range`. Drops those that have expired, are stale or start below `logStartOffset`. */
  find(key: string, range: Offsets, logStartOffset: number, isStale?: (block: Block) => boolean): Block[] {
    const entries = this.#lists.get(key)?.entries ?? [];
    while (entries.length > 0 && entries[0]!.block.start < logStartOffset) this.#remove(entries[0]!);
    const nowMs = this.#now();
    const blocks: Block[] = [];
    for (let index = firstEndingAfter(entries, range.start); index < entries.length;) {
      const entry = entries[index]!;
      if (entry.block.start >= range.end) break;
      if (entry.expiresAtMs <= nowMs || isStale?.(entry.block)) {
        this.#remove(entry);
        continue;
      }
      entry.usedAtMs = nowMs;
      this.#lru.touch(entry);
      blocks.push(entry.block);
      index++;
    }
    return blocks;
  }

  /**
   * Does nothing if the block overlaps a cached one, or if only blocks used since `queryStartMs` could make room. A query
   * that is larger than the cache would otherwise evict each of its blocks before its next refresh.
   */
  add(key: string, block: Block, queryStartMs: number, lifetimeMs = Number.POSITIVE_INFINITY): void {
    const neededBytes = bytesOf(block) + 2 * key.length;
    while (this.byteLength + neededBytes > this.#bytesMax) {
      const { oldest } = this.#lru;
      if (oldest === undefined || oldest.usedAtMs >= queryStartMs) return;
      this.#remove(oldest);
    }
    const entries = this.#lists.get(key)?.entries ?? [];
    const index = firstEndingAfter(entries, block.start);
    if (index < entries.length && entries[index]!.block.start < block.end) return;
    const expiresAtMs = this.#now() + lifetimeMs;
    const previous = entries[index - 1];
    // Each refresh adds the few records since the last one.
    if (
      previous?.block.end === block.start &&
      !isFullSize(
        previous.block.scannedBytes,
        previous.block.bucketBytes,
        previous.block.buckets?.columns.length,
      )
    ) {
      this.#remove(previous);
      const joined = joinBlocks(previous.block, block);
      this.#insert(key, index - 1, joined, Math.min(previous.expiresAtMs, expiresAtMs));
    } else this.#insert(key, index, block, expiresAtMs);
  }

  clear(): void {
    for (const entry of this.#lru) this.#remove(entry);
  }

  #insert(key: string, index: number, block: Block, expiresAtMs: number): void {
    const list = this.#lists.get(key) ?? { key, entries: [] };
    if (list.entries.length === 0) this.byteLength += 2 * key.length;
    this.#lists.set(key, list);
    const entry = { list, block, expiresAtMs, usedAtMs: this.#now(), older: undefined, newer: undefined };
    list.entries.splice(index, 0, entry);
    this.#lru.add(entry);
    this.byteLength += bytesOf(block);
  }

  #remove(entry: Entry): void {
    const { list, block } = entry;
    list.entries.splice(firstEndingAfter(list.entries, block.start), 1);
    this.#lru.remove(entry);
    this.byteLength -= bytesOf(block);
    if (list.entries.length > 0) return;
    this.#lists.delete(list.key);
    this.byteLength -= 2 * list.key.length;
  }
}

function bytesOf({ bucketBytes, schemas }: Block): number {
  return ENTRY_BYTES + bucketBytes + SCHEMA_BYTES * (schemas?.size ?? 0);
}

function firstEndingAfter(entries: readonly Entry[], offset: number): number {
  return partitionPoint(entries.length, (index) => entries[index]!.block.end <= offset);
}
