// Keeps the small records of recently active sessions, so that a returning fleet and its wills need no log reads.
// The values are attached to the entries of the session index, which saves a second map of client IDs.
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';

const VALUE_BYTES_MAX = 2048;
const STRING_BYTES = 24;
/** The kind, and the length of the value in two bytes. */
const HEAD_BYTES = 3;

/** `subscriptions` is the first chunk. `baseHead` is the start of the base record, which has the snapshot's ID. */
const KINDS = ['session', 'subscriptions', 'baseHead', 'delivery', 'received'] as const;
export type CachedKind = (typeof KINDS)[number];

const scratch = Buffer.alloc(KINDS.length * (HEAD_BYTES + VALUE_BYTES_MAX));

export interface CacheSlot extends LruNode<CacheSlot> {
  /** The values, each after its head. It is a one-byte string, because a small Buffer would keep its whole pool alive. */
  cached: string;
}

export class RecordCache {
  readonly #bytesMax: number;
  /** The slots that have a value. */
  readonly #order = new LruList<CacheSlot>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get({ cached }: Readonly<CacheSlot>, kind: CachedKind): Buffer | undefined {
    const start = startOf(cached, kind);
    if (start === cached.length) return undefined;
    return Buffer.from(cached.slice(start + HEAD_BYTES, endOf(cached, start)), 'latin1');
  }

  /** Must be called for every committed record of these kinds. */
  apply(slot: CacheSlot, kind: CachedKind, value: Buffer | null): void {
    const { cached } = slot;
    const start = startOf(cached, kind);
    const isKept = value !== null && value.length <= VALUE_BYTES_MAX && this.#bytesMax > 0;
    if (!isKept && start === cached.length) return;
    let length = scratch.write(cached, 'latin1');
    if (start < length) {
      const end = endOf(cached, start);
      scratch.copyWithin(start, end, length);
      length -= end - start;
    }
    if (isKept) {
      scratch[length] = KINDS.indexOf(kind);
      scratch.writeUInt16BE(value.length, length + 1);
      scratch.set(value, length + HEAD_BYTES);
      length += HEAD_BYTES + value.length;
    }
    this.delete(slot);
    if (length === 0) return;
    slot.cached = scratch.toString('latin1', 0, length);
    this.#order.add(slot);
    this.#bytes += STRING_BYTES + length;
    while (this.#bytes > this.#bytesMax) this.delete(this.#order.oldest!);
  }

  delete(slot: CacheSlot): void {
    if (slot.cached === '') return;
    this.#order.remove(slot);
    this.#bytes -= STRING_BYTES + slot.cached.length;
    slot.cached = '';
  }

  clear(): void {
    for (const slot of this.#order) this.delete(slot);
  }
}

/** The position of a value's head, or the end of `cached` if it has no such value. */
function startOf(cached: string, kind: CachedKind): number {
  let start = 0;
  while (start < cached.length && KINDS[cached.charCodeAt(start)] !== kind) start = endOf(cached, start);
  return start;
}

function endOf(cached: string, start: number): number {
  return start + HEAD_BYTES + (cached.charCodeAt(start + 1) << 8) + cached.charCodeAt(start + 2);
}
