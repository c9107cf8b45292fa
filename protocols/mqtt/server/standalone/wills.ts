// The wills of a single node: stores those without a persistent session, and tracks writes for CONNECT and shutdown.

import type { Principal } from '../../../port/index.ts';
import { DUE_SESSIONS_MAX } from '../../sessions/persistence/session-timers.ts';
import type { StoredWill } from '../../sessions/state-records/session-records.ts';
import {
  decodeWillRecord,
  encodeWillRecord,
  type WillRecords,
} from '../../sessions/state-records/will-record.ts';
import { tryPublishWill, type WillContext } from '../system/will.ts';
import { WillRetries } from './will-retries.ts';
import { WriteRetries } from './write-retries.ts';

/** Deletes a stored will once `published` has resolved, so that a crash can duplicate the will but never lose it. */
export type ReleaseWill = (published?: Promise<void>) => void;

export class Wills {
  readonly #context: WillContext;
  readonly #pendingWrites = new Set<Promise<void>>();
  /** The latest will of each client ID that is being published for the first time. */
  readonly #firstAttempts = new Map<string, Promise<void>>();
  readonly #onWritten: () => void;
  readonly #retries: WillRetries;
  readonly #deletions: WriteRetries;
  readonly #records: WillRecords;
  readonly #unrecovered: (readonly [recordId: string, value: Buffer])[];

  constructor(context: WillContext, records: WillRecords, onWritten: () => void) {
    this.#onWritten = onWritten;
    this.#context = context;
    this.#records = records;
    this.#unrecovered = [...records.take()];
    this.#retries = new WillRetries(context, records, (...ids) => this.#delete(...ids));
    this.#deletions = new WriteRetries(context.hub.clock);
  }

  /** Publishes the wills that a crash left. Call before accepting clients, whose messages must follow their old wills. */
  async recover(): Promise<void> {
    for (const [recordId, value] of this.#unrecovered.splice(0)) {
      try {
        const { clientId, will } = decodeWillRecord(value);
        this.#release(clientId, recordId, true, this.publish(clientId, will));
      } catch (error) {
        this.#context.hub.log.error('mqtt-session-unreadable', { error });
      }
      // Each will has two pending writes: its message and the deletion of its record.
      if (this.#pendingWrites.size >= 2 * DUE_SESSIONS_MAX) await this.settled();
    }
    await this.settled();
  }

  /** Stores the will of a client without a persistent session. A failure is only logged, so the client still connects. */
  async store(clientId: string, will: StoredWill): Promise<ReleaseWill> {
    const recordId = this.#context.hub.random.uuid();
    const isStored = await this.#write(clientId, recordId, encodeWillRecord(clientId, will));
    return (published) => this.#release(clientId, recordId, isStored, published);
  }

  #release(clientId: string, recordId: string, isStored: boolean, published = Promise.resolve()): void {
    const deletion = published
      .then(() => this.#delete(clientId, recordId, isStored))
      .finally(() => this.#finish(deletion));
    this.#pendingWrites.add(deletion);
  }

  #finish(write: Promise<void>): void {
    this.#pendingWrites.delete(write);
    this.#onWritten();
  }

  /** The next start would publish a remaining record. Only stored wills are retried, which bounds the retries. */
  async #delete(clientId: string, recordId: string, isStored = true): Promise<void> {
    if (!(await this.#write(clientId, recordId, null)) && isStored)
      this.#deletions.add(recordId, () => this.#records.write(clientId, recordId, null));
  }

  /** Returns whether the write succeeded. */
  async #write(clientId: string, recordId: string, value: Buffer | null): Promise<boolean> {
    const failure = await this.#records.write(clientId, recordId, value);
    if (failure !== undefined)
      this.#context.hub.log.error('mqtt-session-not-stored', { clientId, message: failure.message });
    return failure === undefined;
  }

  /** Resolves when the will is in the log, is refused for good or waits for a retry. Never rejects. */
  publish(clientId: string, will: StoredWill): Promise<void> {
    const attempt = tryPublishWill(this.#context, clientId, will).then(async (isFinished) => {
      if (!isFinished) await this.#retries.add(clientId, will);
      this.#finish(attempt);
      if (this.#firstAttempts.get(clientId) === attempt) this.#firstAttempts.delete(clientId);
    });
    this.#pendingWrites.add(attempt);
    this.#firstAttempts.set(clientId, attempt);
    return attempt;
  }

  /** Whether a will of the client ID is due but not yet in the log. */
  isDue(clientId: string): boolean {
    return this.#firstAttempts.has(clientId) || this.#retries.has(clientId);
  }

  /** Publishes the client ID's due wills, which must precede its next CONNACK. Returns false if the client has to wait. */
  async publishDue(clientId: string): Promise<boolean> {
    await this.#firstAttempts.get(clientId);
    return (await this.#retries.retry(clientId)) || !this.#retries.isBlocking(clientId);
  }

  /** Drops the wills that still cannot be stored. Publishing them later would report a connected client as lost. */
  supersede(clientId: string): Promise<void> {
    return this.#retries.supersede(clientId);
  }

  /** Whether too many of the user's wills wait for a retry to accept another. */
  isFullFor({ name }: Principal): boolean {
    return this.#retries.isFullFor(name);
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pendingWrites);
  }

  async close(): Promise<void> {
    await Promise.all([this.#retries.close(), this.settled()]);
    await this.#deletions.close();
  }
}
