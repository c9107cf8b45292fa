// The MetaStore holds topics, leaders and counters as revisioned entries. Its interface can also be implemented by a
// consensus service; this implementation uses LevelDB in `meta/`.
//
// Transactions run serially. Each is written in one batch with the store-wide revision, and synced before it resolves.
//
//   e/<key>     { "revision": number, "value": any }        an entry, as JSON
//   s/revision  number                                      the current revision

import { assert } from '../base/assert.ts';
import { StorageError, toStorageError } from '../errors.ts';
import { type MetaDatabase, type MetaOperation, openMetaDatabase, REVISION_KEY } from './meta-database.ts';

export interface MetaEntry {
  readonly key: string;
  /** Any JSON value. */
  readonly value: unknown;
  /** The revision of the transaction that last wrote the entry, at least 1. */
  readonly revision: number;
}

export type MetaCondition =
  { readonly key: string; readonly revision: number } | { readonly key: string; readonly absent: true };

/** Applied atomically if every condition holds. A key may appear only once across `put` and `delete`. */
export interface MetaTransaction {
  readonly if?: readonly MetaCondition[];
  readonly put?: readonly { readonly key: string; readonly value: unknown }[];
  readonly delete?: readonly string[];
}

/**
 * - `applied`: the transaction is durable.
 * - `refused`: the condition on `key` failed and nothing changed.
 * - `unknown`: the transaction may take effect, now or after a restart. Read again before relying on either outcome.
 */
export type TransactResult =
  | { readonly outcome: 'applied'; readonly revision: number }
  | { readonly outcome: 'refused'; readonly key: string }
  | { readonly outcome: 'unknown'; readonly cause: StorageError };

/** `value` is undefined when the key was deleted. */
export interface MetaChange {
  readonly key: string;
  readonly value: unknown;
  readonly revision: number;
}

export interface MetaWatch {
  /**
   * Present if the watch can lag or skip intermediate values. Waits until the listener has seen the effect of every
   * transaction that completed before the call. False if the store is unreachable.
   */
  sync?(): Promise<boolean>;
  close(): void;
}

/** Reads throw StorageError. Keys are printable ASCII without spaces, at most 512 characters. */
export interface MetaStore {
  /** Revision of the last transaction; 0 in a new store. */
  revision(): Promise<number>;
  get(key: string): Promise<MetaEntry | undefined>;
  /** Returns the entries whose key starts with `prefix`, in key order. */
  list(prefix: string): Promise<readonly MetaEntry[]>;
  /** Rejects only for an invalid key. */
  transact(transaction: MetaTransaction): Promise<TransactResult>;
  /**
   * Replays the changes after `fromRevision` synchronously, then delivers new ones. `listener` must not throw. Returns
   * `compacted` if that history is gone; read the revision, list, and watch again.
   */
  watch(
    prefix: string,
    fromRevision: number,
    listener: (changes: readonly MetaChange[]) => void,
  ): MetaWatch | 'compacted';
  /**
   * Reserves `count` values of a zero-based counter and returns the first. Values are never reused, but a failed call
   * may skip some.
   */
  allocate(counter: string, count: number): Promise<number>;
  close(): Promise<void>;
}

/** The key of the entry that holds a counter's next value. */
export const counterKeyOf = (counter: string): string => COUNTER_PREFIX + counter;

/** The history only has to bridge the time between a list and its watch. */
const HISTORY_TRANSACTIONS_MAX = 64;
/** A transaction can add a thousand devices. The latest one is kept whatever its size. */
const HISTORY_CHANGES_MAX = 256;
const KEY_LENGTH_MAX = 512;
const ENTRY_PREFIX = 'e/';
const COUNTER_PREFIX = 'counter/';

/** Opens or creates the store. @throws StorageError locked, corrupt, io */
export async function openMetaStore(directory: string): Promise<MetaStore> {
  const database = await openMetaDatabase(directory);
  try {
    return await createMetaStore(database);
  } catch (error) {
    await database.close();
    throw error;
  }
}

/** Creates a MetaStore that takes ownership of `database`. */
export async function createMetaStore(database: MetaDatabase): Promise<MetaStore> {
  return new LevelMetaStore(database, readRevision(database));
}

class LevelMetaStore implements MetaStore {
  readonly #database: MetaDatabase;
  #revision: number;
  /** The oldest revision from which a watch can start. */
  #historyStartRevision: number;
  readonly #history: (readonly MetaChange[])[] = [];
  #historyChangeCount = 0;
  readonly #watches = new Set<Watch>();
  /** Settles when all queued transactions have finished. */
  #queue: Promise<unknown> = Promise.resolve();
  #closed = false;

  constructor(database: MetaDatabase, revision: number) {
    this.#database = database;
    this.#revision = revision;
    this.#historyStartRevision = revision;
  }

  revision(): Promise<number> {
    return this.#enqueue(async () => this.#revision);
  }

  async get(key: string): Promise<MetaEntry | undefined> {
    assertMetaKey(key);
    const row = this.#openDatabase.get(ENTRY_PREFIX + key);
    return row === undefined ? undefined : parseEntry(key, row);
  }

  async list(prefix: string): Promise<readonly MetaEntry[]> {
    // DEL (0x7F) sorts after every legal key character.
    const from = ENTRY_PREFIX + prefix;
    const rows = this.#openDatabase.entries(from, `${from}\x7f`);
    return rows.map(([key, row]) => parseEntry(key.slice(ENTRY_PREFIX.length), row));
  }

  async transact(transaction: MetaTransaction): Promise<TransactResult> {
    for (const { key } of transaction.if ?? []) assertMetaKey(key);
    for (const { key } of transaction.put ?? []) assertMetaKey(key);
    for (const key of transaction.delete ?? []) assertMetaKey(key);
    return this.#enqueue(() => this.#apply(transaction));
  }

  watch(
    prefix: string,
    fromRevision: number,
    listener: (changes: readonly MetaChange[]) => void,
  ): MetaWatch | 'compacted' {
    if (fromRevision < this.#historyStartRevision) return 'compacted';
    const watch = new Watch(prefix, listener);
    for (const changes of this.#history) {
      if (changes[0]!.revision > fromRevision) watch.notify(changes);
    }
    this.#watches.add(watch);
    return { close: () => this.#watches.delete(watch) };
  }

  allocate(counter: string, count: number): Promise<number> {
    assert(Number.isSafeInteger(count) && count > 0, `invalid count ${count} for counter ${counter}`);
    return this.#enqueue(async () => {
      const key = counterKeyOf(counter);
      const entry = await this.get(key);
      const first = entry === undefined ? 0 : entry.value;
      if (typeof first !== 'number') throw new StorageError('format', `meta entry ${key} is not a number`);
      const result = await this.#apply({ put: [{ key, value: first + count }] });
      if (result.outcome === 'unknown') throw result.cause;
      assert(result.outcome === 'applied', `unconditional update of ${counter} was rejected`);
      return first;
    });
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#watches.clear();
    await this.#queue;
    await this.#database.close();
  }

  #enqueue<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(step);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #apply(transaction: MetaTransaction): Promise<TransactResult> {
    const revision = this.#revision + 1;
    try {
      const failedKey = this.#findFailedConditionKey(transaction.if ?? []);
      if (failedKey !== undefined) return { outcome: 'refused', key: failedKey };
      await this.#write(transaction, revision);
      this.#revision = revision;
    } catch (error) {
      return { outcome: 'unknown', cause: toStorageError(error, 'meta transaction') };
    }
    this.#notify(toChanges(transaction, revision));
    return { outcome: 'applied', revision };
  }

  #findFailedConditionKey(conditions: readonly MetaCondition[]): string | undefined {
    const failed = conditions.find((condition) => {
      const row = this.#openDatabase.get(ENTRY_PREFIX + condition.key);
      if ('absent' in condition) return row !== undefined;
      return row === undefined || parseEntry(condition.key, row).revision !== condition.revision;
    });
    return failed?.key;
  }

  async #write(transaction: MetaTransaction, revision: number): Promise<void> {
    const operations: MetaOperation[] = [{ type: 'put', key: REVISION_KEY, value: revision }];
    for (const { key, value } of transaction.put ?? []) {
      operations.push({ type: 'put', key: ENTRY_PREFIX + key, value: { revision, value } });
    }
    for (const key of transaction.delete ?? []) operations.push({ type: 'del', key: ENTRY_PREFIX + key });
    await this.#openDatabase.write(operations);
  }

  get #openDatabase(): MetaDatabase {
    if (this.#closed) throw new StorageError('closed', 'the meta store is closed');
    return this.#database;
  }

  #notify(changes: readonly MetaChange[]): void {
    if (changes.length === 0) return;
    this.#history.push(changes);
    this.#historyChangeCount += changes.length;
    const lengthMax = () => (this.#historyChangeCount > HISTORY_CHANGES_MAX ? 1 : HISTORY_TRANSACTIONS_MAX);
    while (this.#history.length > lengthMax()) {
      const oldest = this.#history.shift()!;
      this.#historyChangeCount -= oldest.length;
      this.#historyStartRevision = oldest[0]!.revision;
    }
    for (const watch of this.#watches) watch.notify(changes);
  }
}

class Watch {
  readonly #prefix: string;
  readonly #listener: (changes: readonly MetaChange[]) => void;

  constructor(prefix: string, listener: (changes: readonly MetaChange[]) => void) {
    this.#prefix = prefix;
    this.#listener = listener;
  }

  notify(changes: readonly MetaChange[]): void {
    const matching = changes.filter((change) => change.key.startsWith(this.#prefix));
    if (matching.length > 0) this.#listener(matching);
  }
}

function toChanges(transaction: MetaTransaction, revision: number): readonly MetaChange[] {
  const put = (transaction.put ?? []).map(({ key, value }) => ({ key, value, revision }));
  const deleted = (transaction.delete ?? []).map((key) => ({ key, value: undefined, revision }));
  return [...put, ...deleted];
}

export function assertMetaKey(key: string): void {
  assert(
    /^[\x21-\x7e]+$/.test(key) && key.length <= KEY_LENGTH_MAX,
    `invalid meta key ${JSON.stringify(key)}`,
  );
}

function parseEntry(key: string, row: unknown): MetaEntry {
  if (typeof row === 'object' && row !== null && 'revision' in row && 'value' in row) {
    if (typeof row.revision === 'number') return { key, value: row.value, revision: row.revision };
  }
  throw new StorageError('format', `meta entry ${key} is malformed`);
}

function readRevision(database: MetaDatabase): number {
  const row = database.get(REVISION_KEY);
  if (row === undefined) return 0;
  if (typeof row !== 'number') throw new StorageError('format', 'the meta revision is not a number');
  return row;
}
