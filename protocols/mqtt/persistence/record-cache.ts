// Keeps the small records of recently active sessions, so that a returning fleet and its wills need no log reads.
import { SizedCache } from '../../../storage/base/sized-cache.ts';
import { stringBytes } from '../limits/strings.ts';

const VALUE_BYTES_MAX = 2048;
const ENTRY_BYTES = 176;
const STRING_BYTES = 24;

/** `subscriptions` is the first chunk. `baseHead` is the start of the base record, which has the snapshot's ID. */
export type CachedKind = 'session' | 'subscriptions' | 'baseHead' | 'delivery' | 'received';

/** One-byte strings, because a small Buffer would keep its whole pool alive. */
type CachedValues = Record<CachedKind, string | undefined> & { bytes: number };

export class RecordCache {
  readonly #byClientId: SizedCache<CachedValues>;

  constructor(bytesMax: number) {
    this.#byClientId = new SizedCache(bytesMax);
  }

  get(clientId: string, kind: CachedKind): Buffer | undefined {
    const text = this.#byClientId.get(clientId)?.[kind];
    return text === undefined ? undefined : Buffer.from(text, 'latin1');
  }

  clear(): void {
    this.#byClientId.clear();
  }

  /** Must be called for every committed record of these kinds. */
  apply(clientId: string, kind: CachedKind, value: Buffer | null): void {
    if (value === null && kind === 'session') this.#byClientId.delete(clientId);
    const text = value !== null && value.length <= VALUE_BYTES_MAX ? value.toString('latin1') : undefined;
    const cached = this.#byClientId.get(clientId);
    if (cached?.[kind] === text) return;
    const values = cached ?? {
      session: undefined,
      subscriptions: undefined,
      baseHead: undefined,
      delivery: undefined,
      received: undefined,
      bytes: ENTRY_BYTES + stringBytes(clientId),
    };
    values.bytes += bytesOf(text) - bytesOf(values[kind]);
    values[kind] = text;
    this.#byClientId.set(clientId, values, values.bytes);
  }
}

function bytesOf(text: string | undefined): number {
  return text === undefined ? 0 : STRING_BYTES + text.length;
}
