// Stores the entries of the redirect index in batches, one at a time, so that producers cannot flood the metadata store.
// While that store is unavailable, a local file keeps the entries through a crash.
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import { withDeadline } from '../../storage/base/timeout.ts';
import type { Hub, Timer } from '../port/index.ts';

/** etcd allows 128 operations in a transaction. */
const BATCH_KEYS_MAX = 100;
/** Writes must continue while etcd is unreachable, so a producer waits for an entry only this long. */
const WAIT_MS_MAX = 2000;
const RETRY_MS = 1000;
/** Has one key per line. */
const FILE_NAME = 'redirects';

export interface LocalFiles {
  read(name: string, onDamaged?: () => void): Promise<Buffer | undefined>;
  write(name: string, pieces: readonly Buffer[], durability: 'durable'): Promise<void>;
}

export interface RedirectStore {
  transact(transaction: {
    readonly put?: readonly { readonly key: string; readonly value: unknown }[];
    readonly delete?: readonly string[];
  }): Promise<{ readonly outcome: string }>;
}

interface Change {
  readonly isDeletion: boolean;
  readonly topic: string;
  readonly endWait?: () => void;
}

export class RedirectWriter {
  readonly #host: Pick<Hub, 'clock' | 'log'>;
  readonly #store: RedirectStore;
  /** By key, until the change is stored. */
  readonly #pending = new Map<string, Change>();
  readonly #saves = new CoalescedWork(() => this.#save());
  #files: LocalFiles | undefined;
  /** Undefined while the file is damaged. */
  #savedText: string | undefined = '';
  #retry: Timer | undefined;
  #isWriting = false;
  /** True from a failure or timeout until the next success. Producers wait only for the local file during that time. */
  #isFailing = false;
  #isClosed = false;

  constructor(host: Pick<Hub, 'clock' | 'log'>, store: RedirectStore) {
    this.#host = host;
    this.#store = store;
  }

  /** Returns the keys in the local file, and starts to store them. */
  async recover(files: LocalFiles): Promise<string[]> {
    let isDamaged = false;
    const onDamaged = () => {
      isDamaged = true;
    };
    const bytes = await files.read(FILE_NAME, onDamaged).catch((error: unknown) => this.#onFileError(error));
    // Set only now, so that no save replaces the file before it has been read.
    this.#files = files;
    if (isDamaged) {
      this.#host.log.warn('mapping-redirect-cache-damaged');
      // Replace the file, or every start would report it again.
      this.#savedText = undefined;
      await this.#saves.run();
      return [];
    }
    this.#savedText = bytes?.toString() ?? '';
    const keys = this.#savedText.split('\n').filter((key) => key !== '');
    for (const key of keys) this.putInBackground(key, key.split('/').at(-2)!);
    return keys;
  }

  /** Resolves when the key is in the store or the local file, or both have failed. Never rejects. */
  async put(key: string, topic: string): Promise<void> {
    const { clock } = this.#host;
    const stored = new Promise<void>((endWait) => this.#enqueue(key, { isDeletion: false, topic, endWait }));
    if (this.#isClosed) return;
    if (!this.#isFailing && (await withDeadline(clock, WAIT_MS_MAX, stored)) === 'deadline')
      this.#fail(topic);
    if (this.#pending.has(key)) await this.#saves.run();
  }

  /** Never rejects. */
  async #save(): Promise<void> {
    // Marks have no colon. One that is lost only causes another search.
    const text = [...this.#pending]
      .flatMap(([key, { isDeletion }]) => (isDeletion || !key.includes(':') ? [] : key))
      .join('\n');
    if (this.#isClosed || text === this.#savedText) return;
    try {
      await this.#files?.write(FILE_NAME, [Buffer.from(text)], 'durable');
      this.#savedText = text;
    } catch (error) {
      this.#onFileError(error);
    }
  }

  #onFileError(error: unknown): undefined {
    this.#host.log.warn('mapping-redirect-not-stored', { file: FILE_NAME, reason: String(error) });
  }

  /** Stores a key that no producer waits for, so a slow start does not count as a failure. */
  putInBackground(key: string, topic: string): void {
    this.#enqueue(key, { isDeletion: false, topic });
  }

  delete(key: string, topic: string): void {
    this.#enqueue(key, { isDeletion: true, topic });
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    for (const { endWait } of this.#pending.values()) endWait?.();
  }

  #enqueue(key: string, change: Change): void {
    this.#pending.get(key)?.endWait?.();
    this.#pending.set(key, change);
    if (!this.#isWriting) void this.#write();
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    while (this.#pending.size > 0 && !this.#isClosed) {
      const batch: [string, Change][] = [];
      for (const entry of this.#pending) if (batch.push(entry) === BATCH_KEYS_MAX) break;
      const { outcome } = await this.#store.transact({
        put: batch.flatMap(([key, { isDeletion }]) => (isDeletion ? [] : { key, value: true })),
        delete: batch.flatMap(([key, { isDeletion }]) => (isDeletion ? key : [])),
      });
      if (this.#isClosed) return;
      if (outcome !== 'applied') {
        this.#fail(batch[0]![1].topic);
        this.#retry = this.#host.clock.setTimer(RETRY_MS, () => void this.#write());
        return;
      }
      this.#isFailing = false;
      for (const [key, change] of batch) {
        if (this.#pending.get(key) === change) this.#pending.delete(key);
        change.endWait?.();
      }
    }
    this.#isWriting = false;
    void this.#saves.run();
  }

  #fail(topic: string): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.#host.log.warn('mapping-redirect-not-stored', { topic });
    for (const { endWait } of this.#pending.values()) endWait?.();
  }
}
