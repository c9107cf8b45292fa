// Keeps the small records of recently active sessions, so that a returning fleet and its wills need no log reads.
// The values are attached to the entries of the session index, which saves a second map of client IDs.
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';

const VALUE_BYTES_MAX = 2048;
const NODE_BYTES = 88;
const STRING_BYTES = 24;

/** `subscriptions` is the first chunk. `baseHead` is the start of the base record, which has the snapshot's ID. */
const KINDS = ['session', 'subscriptions', 'baseHead', 'delivery', 'received'] as const;
export type CachedKind = (typeof KINDS)[number];

/** One-byte strings, because a small Buffer would keep its whole pool alive. */
interface CachedValues extends Record<CachedKind, string | undefined>, LruNode<CachedValues> {
  readonly slot: CacheSlot;
}

export interface CacheSlot {
  cached: CachedValues | undefined;
}

export class RecordCache {
  readonly #bytesMax: number;
  readonly #order = new LruList<CachedValues>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get({ cached }: Readonly<CacheSlot>, kind: CachedKind): Buffer | undefined {
    const text = cached?.[kind];
    return text === undefined ? undefined : Buffer.from(text, 'latin1');
  }

  /** Must be called for every committed record of these kinds. */
  apply(slot: CacheSlot, kind: CachedKind, value: Buffer | null): void {
    if (this.#bytesMax === 0) return;
    const text = value !== null && value.length <= VALUE_BYTES_MAX ? value.toString('latin1') : undefined;
    const values = slot.cached ?? this.#add(slot);
    this.#order.touch(values);
    this.#bytes += bytesOf(text) - bytesOf(values[kind]);
    values[kind] = text;
    while (this.#bytes > this.#bytesMax) this.delete(this.#order.oldest!.slot);
  }

  delete(slot: CacheSlot): void {
    const values = slot.cached;
    if (values === undefined) return;
    slot.cached = undefined;
    this.#order.remove(values);
    this.#bytes -= KINDS.reduce((sum, kind) => sum + bytesOf(values[kind]), NODE_BYTES);
  }

  clear(): void {
    for (const { slot } of this.#order) this.delete(slot);
  }

  #add(slot: CacheSlot): CachedValues {
    slot.cached = {
      slot,
      session: undefined,
      subscriptions: undefined,
      baseHead: undefined,
      delivery: undefined,
      received: undefined,
      older: undefined,
      newer: undefined,
    };
    this.#order.add(slot.cached);
    this.#bytes += NODE_BYTES;
    return slot.cached;
  }
}

function bytesOf(text: string | undefined): number {
  return text === undefined ? 0 : STRING_BYTES + text.length;
}
