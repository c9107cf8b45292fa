// An in-memory cache of the MetaStore entries under one key prefix. Only MetaStore watch events update the cache, so
// this process's writes are applied in the same way as those of other writers.
import type { SecurityError } from '../../protocols/port/index.ts';
import { type MetaStore, type MetaWatch, StorageError } from '../../storage/index.ts';

/** Each change is a condition and a write, and etcd allows 128 operations per transaction. */
export const CHANGES_PER_TRANSACTION_MAX = 60;
const UPDATES_PENDING_MAX = 10_000;
const ENCODED_KEY_LENGTH_MAX = 512;

export interface StoredMapOptions<Value> {
  readonly metaStore: MetaStore;
  readonly prefix: string;
  readonly entriesMax: number;
  /** Validates stored JSON, and throws if it is malformed. */
  readonly parse: (stored: unknown) => Value;
}

/** New values by key; undefined deletes the key. */
export type Changes<Value> = ReadonlyMap<string, Value | undefined>;

/** An unconditional write of another map's entry. An undefined value deletes it. */
export interface Put {
  readonly key: string;
  readonly value: unknown;
}

type StoredEntry = { readonly key: string; readonly value: unknown; readonly revision: number };

/** Keys are any text, and values are JSON. */
export class StoredMap<Value> {
  readonly #options: StoredMapOptions<Value>;
  readonly #values = new Map<string, Value>();
  readonly #revisions = new Map<string, number>();
  readonly #listeners = new Set<(keys: readonly string[]) => void>();
  #watch: MetaWatch | undefined;
  #queue: Promise<unknown> = Promise.resolve();
  #pending = 0;

  private constructor(options: StoredMapOptions<Value>) {
    this.#options = options;
  }

  /** @throws StorageError if an entry is malformed */
  static async open<Value>(options: StoredMapOptions<Value>): Promise<StoredMap<Value>> {
    const { metaStore, prefix } = options;
    for (;;) {
      const map = new StoredMap(options);
      const revision = await metaStore.revision();
      const [malformed] = map.#apply(await metaStore.list(prefix));
      if (malformed !== undefined) throw new StorageError('format', `meta entry ${malformed} is malformed`);
      const watch = metaStore.watch(prefix, revision, (changes) => void map.#apply(changes));
      if (watch === 'compacted') continue;
      map.#watch = watch;
      return map;
    }
  }

  get entries(): ReadonlyMap<string, Value> {
    return this.#values;
  }

  /** Calls the listener after `entries` has changed. It must not throw. */
  onChange(listener: (keys: readonly string[]) => void): void {
    this.#listeners.add(listener);
  }

  /**
   * Runs `plan` after earlier updates have finished, and stores its changes unless another writer has changed those
   * keys. Resolves when `entries` reflects the changes. They are written in order, in atomic batches of up to
   * CHANGES_PER_TRANSACTION_MAX.
   * @param alongside called after `plan`; returns writes for the first batch
   */
  async update(
    plan: () => Changes<Value> | SecurityError,
    alongside: () => readonly Put[] = () => [],
  ): Promise<SecurityError | undefined> {
    if (this.#pending >= UPDATES_PENDING_MAX) {
      return { error: 'limit', message: 'Too many changes are waiting to be stored. Try again later.' };
    }
    this.#pending++;
    const done = this.#queue.then(async (): Promise<SecurityError | undefined> => {
      if (!(await this.#sync())) {
        return { error: 'storage', message: 'The metadata store is unreachable, so nothing was changed.' };
      }
      const changes = plan();
      return 'error' in changes ? changes : this.#write(changes, alongside());
    });
    this.#queue = done.catch(() => undefined).then(() => this.#pending--);
    return done;
  }

  /** Describes a write, for the `update` of another map on the same store. */
  put(key: string, value: Value): Put {
    return { key: this.#options.prefix + encodeKey(key), value };
  }

  close(): void {
    this.#watch?.close();
    this.#watch = undefined;
  }

  async #write(changes: Changes<Value>, extra: readonly Put[]): Promise<SecurityError | undefined> {
    const { metaStore, prefix, entriesMax } = this.#options;
    const writes = [...changes]
      .filter(([key, value]) => value !== undefined || this.#revisions.has(key))
      .map(([key, value]) => ({ key: prefix + encodeKey(key), value, revision: this.#revisions.get(key) }));
    if (writes.some(({ key }) => key.length > ENCODED_KEY_LENGTH_MAX)) {
      return { error: 'invalid', message: 'The name is too long to be stored.' };
    }
    const added = writes.filter(({ revision }) => revision === undefined).length;
    const deleted = writes.filter(({ value }) => value === undefined).length;
    if (added > deleted && this.#values.size + added - deleted > entriesMax) {
      return { error: 'limit', message: `At most ${entriesMax} entries can be stored. Remove unused ones.` };
    }
    for (let start = 0; start < writes.length; start += CHANGES_PER_TRANSACTION_MAX) {
      const batch = writes.slice(start, start + CHANGES_PER_TRANSACTION_MAX);
      const operations = [...batch, ...(start === 0 ? extra : [])];
      const result = await metaStore.transact({
        if: batch.map(({ key, revision }) =>
          revision === undefined ? { key, absent: true } : { key, revision },
        ),
        put: operations.filter(({ value }) => value !== undefined),
        delete: operations.filter(({ value }) => value === undefined).map(({ key }) => key),
      });
      if (result.outcome === 'refused') {
        return { error: 'conflict', message: 'The entry was changed concurrently. Try again.' };
      }
      if (result.outcome === 'unknown') {
        return { error: 'storage', message: `The change may not have been stored: ${result.cause.message}` };
      }
      if (!(await this.#sync())) {
        return {
          error: 'storage',
          message: 'The metadata store became unreachable. The change may take effect later.',
        };
      }
    }
    return undefined;
  }

  /** Waits until the cache includes all completed writes, including those of other nodes. */
  async #sync(): Promise<boolean> {
    return this.#watch?.sync?.() ?? true;
  }

  /** Applies entries to the cache and returns the keys of malformed ones, which keep their previous value. */
  #apply(entries: readonly StoredEntry[]): string[] {
    const changed: string[] = [];
    const malformed: string[] = [];
    for (const { key: storedKey, value, revision } of entries) {
      try {
        const key = decodeURIComponent(storedKey.slice(this.#options.prefix.length));
        if (value === undefined) {
          this.#revisions.delete(key);
          this.#values.delete(key);
        } else {
          this.#revisions.set(key, revision);
          this.#values.set(key, this.#options.parse(value));
        }
        changed.push(key);
      } catch {
        malformed.push(storedKey);
      }
    }
    for (const listener of this.#listeners) listener(changed);
    return malformed;
  }
}

/** The UTF-8 round trip replaces lone surrogates, on which encodeURIComponent throws. */
function encodeKey(key: string): string {
  return encodeURIComponent(Buffer.from(key).toString());
}
