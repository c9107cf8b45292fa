// The index's database. It is created by the first write, and can be deleted at any time.
import { join } from 'node:path';
import {
  type IndexDatabase,
  type LogStore,
  openLevelIndex,
  StorageError,
  withChecksums,
} from '../../storage/index.ts';

export const TOPIC_INDEX_DIRECTORY = 'topic-index';
/** Starts every key. It is not a key space of the offset index. */
const KEY_SPACE = 't';

export type Row = readonly [name: string, value: Buffer];

export interface DatabaseSource {
  exists(): Promise<boolean>;
  open(onCorrupt: (error: unknown) => void): Promise<IndexDatabase>;
  remove(): Promise<void>;
}

export function databaseOf({ context, directory }: LogStore): DatabaseSource {
  const { fileSystem, substituteIndex } = context;
  if (substituteIndex !== undefined) return withinDatabase(substituteIndex);
  const path = join(directory, TOPIC_INDEX_DIRECTORY);
  const exists = async () => (await fileSystem.readdir(directory)).includes(TOPIC_INDEX_DIRECTORY);
  return {
    exists,
    async open(onCorrupt) {
      // LevelDB bypasses the file system that refuses a replaced data directory.
      await context.fence.check();
      if (context.fence.error !== undefined) throw context.fence.error;
      return openLevelIndex(path, onCorrupt);
    },
    remove: async () => ((await exists()) ? fileSystem.removeTree(path) : undefined),
  };
}

/** Uses a key space of a database that remains usable after `close`. */
export function withinDatabase(database: IndexDatabase): DatabaseSource {
  return {
    exists: async () => true,
    open: async () => database,
    remove: () => database.clear(...rangeOf('')),
  };
}

const keyOf = (name: string) => Buffer.from(KEY_SPACE + name, 'latin1');
const rangeOf = (prefix: string) => [keyOf(prefix), keyOf(`${prefix}\xff`)] as const;

/** Names are Latin-1 strings. Methods reject with a StorageError, whose code is `corrupt` after damage. */
export class RowStore {
  readonly #source: DatabaseSource;
  readonly #onCorrupt: (error: unknown) => void;
  #database: IndexDatabase | 'absent' | 'unopened' | 'closed' = 'unopened';
  /** Orders the changes. Never rejects. */
  #queue: Promise<unknown> = Promise.resolve();

  /** @param onCorrupt called if the database had to be created again in order to open it */
  constructor(source: DatabaseSource, onCorrupt: (error: unknown) => void) {
    this.#source = source;
    this.#onCorrupt = onCorrupt;
  }

  /** Reads a Latin-1 row that may be absent, after all earlier changes. */
  async find(name: string): Promise<string | undefined> {
    const database = await this.#enqueue(() => this.#openExisting());
    return (await database?.get(keyOf(name)))?.toString('latin1');
  }

  /** Reads rows that must exist. */
  async read(names: readonly string[]): Promise<Buffer[]> {
    const database = this.#database;
    if (typeof database === 'string') throw new StorageError('closed', 'the topic index is closed');
    return (await database.getMany(names.map(keyOf))).map((value, at) => {
      if (value === undefined) throw new StorageError('corrupt', `topic index row ${names[at]} is missing`);
      return value;
    });
  }

  /** The last name that sorts at or before `name`. */
  async floor(name: string): Promise<string | undefined> {
    const database = await this.#enqueue(() => this.#openExisting());
    return (await database?.floor(keyOf(''), keyOf(name)))?.key.toString('latin1', KEY_SPACE.length);
  }

  /** Writes the rows atomically, without a flush. */
  write(rows: readonly Row[]): Promise<void> {
    return this.#enqueue(async () => {
      const database = (await this.#openExisting()) ?? (await this.#open());
      await database.put(rows.map(([name, value]) => ({ key: keyOf(name), value })));
    });
  }

  clear(prefix: string): Promise<void> {
    return this.#enqueue(async () => (await this.#openExisting())?.clear(...rangeOf(prefix)));
  }

  removeAll(): Promise<void> {
    return this.#enqueue(async () => {
      if (this.#database === 'closed' || this.#database === 'absent') return;
      await this.#close('unopened');
      await this.#source.remove();
    });
  }

  close(): Promise<void> {
    return this.#enqueue(() => this.#close('closed'));
  }

  async #close(state: 'unopened' | 'closed'): Promise<void> {
    const database = this.#database;
    this.#database = state;
    if (typeof database !== 'string') await database.close();
  }

  #enqueue<Result>(operation: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(operation);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #openExisting(): Promise<IndexDatabase | undefined> {
    if (this.#database === 'closed') throw new StorageError('closed', 'the topic index is closed');
    if (this.#database === 'unopened')
      this.#database = (await this.#source.exists()) ? await this.#open() : 'absent';
    return this.#database === 'absent' ? undefined : this.#database;
  }

  async #open(): Promise<IndexDatabase> {
    this.#database = 'unopened';
    this.#database = withChecksums(await this.#source.open(this.#onCorrupt), (key) => {
      throw new StorageError('corrupt', `topic index row ${key.toString('hex')} does not match its checksum`);
    });
    return this.#database;
  }
}
