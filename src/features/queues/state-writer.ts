// Stores the changes of one queue. Memory changes first; a caller that needs durability awaits `flush`.
import type { AppendRejected, StateRecord } from '../../../protocols/port/index.ts';

const BATCH_BYTES_MAX = 512 * 1024;

/**
 * A crash can separate the batches of one write, so a job is stored in its new place before it leaves the old one.
 * The definition is last, because its redrive positions pass the dead letters that progress has taken over.
 */
const WRITE_ORDER = ['grown-page', 'progress', 'shrunk-page', 'definition'] as const;

type Stage = (typeof WRITE_ORDER)[number];

interface Change {
  readonly stage: Stage;
  readonly encode: () => StateRecord;
}

export class StateWriter {
  /** Why the last write failed, if it did. */
  failure: string | undefined;
  readonly #write: (records: readonly StateRecord[]) => Promise<undefined | AppendRejected>;
  /** Encoders of the changed records. A record is encoded when it is written, so that changes coalesce. */
  readonly #changed = new Map<string, Change>();
  #running: Promise<boolean> | undefined;
  #next: Promise<boolean> | undefined;

  constructor(write: (records: readonly StateRecord[]) => Promise<undefined | AppendRejected>) {
    this.#write = write;
  }

  get isIdle(): boolean {
    return this.#changed.size === 0 && this.#running === undefined && this.#next === undefined;
  }

  change(stage: Stage, key: string, encode: () => StateRecord): void {
    this.#changed.set(`${stage} ${key}`, { stage, encode });
  }

  /** Whether all earlier changes are durable. After a failure they remain due, and the next call writes them. */
  flush(): Promise<boolean> {
    if (this.#next !== undefined) return this.#next;
    if (this.#changed.size === 0) return this.#running ?? Promise.resolve(true);
    if (this.#running === undefined) return this.#start();
    this.#next = this.#running.then(() => {
      this.#next = undefined;
      return this.#start();
    });
    return this.#next;
  }

  #start(): Promise<boolean> {
    this.#running = this.#writeChanged().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #writeChanged(): Promise<boolean> {
    const unordered = [...this.#changed];
    const changed = WRITE_ORDER.flatMap((next) => unordered.filter(([, { stage }]) => stage === next));
    this.#changed.clear();
    const records = changed.map(([, { encode }]) => encode());
    let start = 0;
    for (const batch of inBatches(records, BATCH_BYTES_MAX)) {
      this.failure = (await this.#write(batch))?.message;
      if (this.failure === undefined) {
        start += batch.length;
        continue;
      }
      for (const [key, change] of changed.slice(start))
        if (!this.#changed.has(key)) this.#changed.set(key, change);
      return false;
    }
    return true;
  }
}

/** A record above the limit gets a batch of its own. */
export function* inBatches(records: readonly StateRecord[], bytesMax: number): Generator<StateRecord[]> {
  for (let start = 0, end = 0; start < records.length; start = end) {
    for (let bytes = 0; end < records.length; end++) {
      bytes += records[end]!.key.length + (records[end]!.value?.length ?? 0);
      if (bytes > bytesMax && end > start) break;
    }
    yield records.slice(start, end);
  }
}
