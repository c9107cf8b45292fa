// Retries the wills that a single node could not append, for example on a full disk. In a cluster, the session's
// coordinator does this.

import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import type { Timer } from '../../../port/index.ts';
import { isWillOverdue } from '../../sessions/persistence/session-rules.ts';
import { DUE_SESSIONS_MAX } from '../../sessions/persistence/session-timers.ts';
import type { StoredWill } from '../../sessions/state-records/session-records.ts';
import { encodeWillRecord, type WillRecords } from '../../sessions/state-records/will-record.ts';
import { appendWill, type WillContext } from '../system/will.ts';

const RETRY_INTERVAL_MS = 2000;
/** How long a will may keep its client from connecting, and so from its commands. */
const BLOCKING_MS = 5000;
/** A user with this many bytes of waiting wills cannot connect with another will. */
const USER_BYTES_MAX = 8 * 1024 * 1024;
const ENTRY_BYTES = 512;

interface WaitingWill {
  readonly will: StoredWill;
  readonly sinceMs: number;
  readonly recordId: string;
  isStored: boolean;
  /** The client has connected again, so the next failure drops the will. */
  isSuperseded?: true;
  /** The attempt in progress. */
  attempt?: Promise<void> | undefined;
}

type DeleteRecord = (clientId: string, recordId: string) => Promise<void>;

export class WillRetries {
  readonly #context: WillContext;
  readonly #records: WillRecords;
  readonly #deleteRecord: DeleteRecord;
  /** In the order in which they became due. A client ID has several only after a restart. */
  readonly #waiting = new Map<string, WaitingWill[]>();
  readonly #bytesByUser = new Map<string | undefined, number>();
  #timer: Timer | undefined;
  #round: Promise<void> | undefined;
  #closed = false;

  constructor(context: WillContext, records: WillRecords, deleteRecord: DeleteRecord) {
    this.#context = context;
    this.#records = records;
    this.#deleteRecord = deleteRecord;
  }

  has(clientId: string): boolean {
    return this.#waiting.has(clientId);
  }

  isFullFor(user: string): boolean {
    return (this.#bytesByUser.get(user) ?? 0) >= USER_BYTES_MAX;
  }

  /** Resolves when the will has a record of its own, so that the caller can delete its copy. */
  async add(clientId: string, will: StoredWill): Promise<void> {
    const { hub } = this.#context;
    const entry = { will, sinceMs: hub.clock.monotonic(), recordId: hub.random.uuid(), isStored: false };
    await this.#store(clientId, entry);
    this.#waiting.set(clientId, [...(this.#waiting.get(clientId) ?? []), entry]);
    this.#count(will, 1);
    this.#schedule();
  }

  /** Tries the client ID's wills now. Returns false if one still waits. */
  async retry(clientId: string): Promise<boolean> {
    for (let entry = this.#first(clientId); entry !== undefined; entry = this.#first(clientId)) {
      const waiting = entry;
      entry.attempt ??= this.#attempt(clientId, entry).finally(() => {
        waiting.attempt = undefined;
      });
      await entry.attempt;
      if (this.#first(clientId) === entry) return false;
    }
    return true;
  }

  isBlocking(clientId: string): boolean {
    const entry = this.#first(clientId);
    return entry !== undefined && this.#context.hub.clock.monotonic() - entry.sinceMs < BLOCKING_MS;
  }

  /** Tries the client ID's wills for the last time. */
  async supersede(clientId: string): Promise<void> {
    // An attempt in progress may already have decided to keep its will.
    while (this.has(clientId)) {
      for (const entry of this.#waiting.get(clientId)!) entry.isSuperseded = true;
      await this.retry(clientId);
    }
  }

  /** The next start publishes the wills that still wait. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    await this.#round;
  }

  #first(clientId: string): WaitingWill | undefined {
    return this.#waiting.get(clientId)?.[0];
  }

  async #attempt(clientId: string, entry: WaitingWill): Promise<void> {
    const { hub } = this.#context;
    if ((await appendWill(this.#context, clientId, entry.will)).isRetriable) {
      const isOverdue = isWillOverdue(hub.clock.monotonic() - entry.sinceMs, 'timer');
      if (!isOverdue && !entry.isSuperseded) return this.#store(clientId, entry);
      hub.log.error('mqtt-will-refused', { clientId, topic: entry.will.topic, dropped: true });
    }
    if (entry.isStored) await this.#deleteRecord(clientId, entry.recordId);
    const entries = this.#waiting.get(clientId)!;
    entries.shift();
    if (entries.length === 0) this.#waiting.delete(clientId);
    this.#count(entry.will, -1);
  }

  async #store(clientId: string, entry: WaitingWill): Promise<void> {
    if (entry.isStored) return;
    const value = encodeWillRecord(clientId, entry.will);
    entry.isStored = (await this.#records.write(clientId, entry.recordId, value)) === undefined;
  }

  #count({ principal, topic, payload, properties }: StoredWill, sign: 1 | -1): void {
    const bytes = ENTRY_BYTES + topic.length + payload.length + properties.length;
    const total = (this.#bytesByUser.get(principal?.name) ?? 0) + sign * bytes;
    if (total === 0) this.#bytesByUser.delete(principal?.name);
    else this.#bytesByUser.set(principal?.name, total);
  }

  #schedule(): void {
    if (this.#closed || this.#timer !== undefined || this.#waiting.size === 0) return;
    this.#timer = this.#context.hub.clock.setTimer(RETRY_INTERVAL_MS, () => {
      const retry = async (clientId: string) => this.#closed || this.retry(clientId);
      this.#round = mapConcurrently([...this.#waiting.keys()], DUE_SESSIONS_MAX, retry).then(() => {
        this.#timer = undefined;
        this.#schedule();
      });
    });
  }
}
