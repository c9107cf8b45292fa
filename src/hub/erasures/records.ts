// The MetaStore entries of erasures. A request is in the ledger, which a restore does not roll back. Its progress is not,
// so a restore of an earlier point makes the erasure pending again.
//
//   security/ledger/erasure/NAME   {"atMs": …, "templates": ["readings/{user}/#", …], "cutoff": {"stamp": …, "timeMs": …}}
//   erasure/device/NAME            {"stamp": …, "receiptStamp": …, "doneAtMs": …}; counts only for the cutoff with that stamp
//   erasure/topic/TOPIC_ID         the number of erasures that have finished in the topic; 0 while its first one runs
//   erasure/tail/TOPIC_ID.INDEX    {"offset": …, "endOffset": …}; the partition's `erasedTail`

import * as z from 'zod';
import type { MetaStore } from '../../../storage/index.ts';
import { StoredMap } from '../stored-map.ts';

/** src/security/ledger.ts describes the ledger. */
export const ERASURE_PREFIX = 'security/ledger/erasure/';
const PROGRESS_PREFIX = 'erasure/device/';
export const ERASED_TOPIC_PREFIX = 'erasure/topic/';
/** Counts every name that has ever been erased. */
const DEVICES_MAX = 1_000_000;

const cutoffSchema = z.object({ stamp: z.number(), timeMs: z.number() });

const requestSchema = z.object({
  atMs: z.number(),
  templates: z.array(z.string()).readonly(),
  /** Absent until every node hides the device. Later messages stay. */
  cutoff: cutoffSchema.optional(),
});

const progressSchema = z.object({
  stamp: z.number(),
  /** Cancelling the waiting commands writes receipts, so those have a later cutoff. */
  receiptStamp: z.number(),
  doneAtMs: z.number().optional(),
});

export type Cutoff = z.output<typeof cutoffSchema>;
export type ErasureRequest = z.output<typeof requestSchema>;
export type ErasureProgress = z.output<typeof progressSchema>;

export class ErasureRecords {
  readonly requests: StoredMap<ErasureRequest>;
  readonly progress: StoredMap<ErasureProgress>;
  readonly #pending = new Set<string>();
  readonly #listeners = new Set<(names: readonly string[]) => void>();

  /** @throws StorageError */
  static async open(metaStore: MetaStore): Promise<ErasureRecords> {
    const open = <Value>(prefix: string, schema: z.ZodType<Value>) =>
      StoredMap.open({ metaStore, prefix, entriesMax: DEVICES_MAX, parse: (value) => schema.parse(value) });
    return new ErasureRecords(
      await open(ERASURE_PREFIX, requestSchema),
      await open(PROGRESS_PREFIX, progressSchema),
    );
  }

  private constructor(requests: StoredMap<ErasureRequest>, progress: StoredMap<ErasureProgress>) {
    this.requests = requests;
    this.progress = progress;
    const update = (names: readonly string[]): void => {
      for (const name of names) {
        if (requests.entries.has(name) && this.progressOf(name)?.doneAtMs === undefined)
          this.#pending.add(name);
        else this.#pending.delete(name);
      }
      if (names.length > 0) for (const listener of this.#listeners) listener(names);
    };
    requests.onChange(update);
    progress.onChange(update);
    update([...requests.entries.keys()]);
  }

  /** The devices whose erasure has not finished. */
  get pending(): ReadonlySet<string> {
    return this.#pending;
  }

  /** Undefined until the waiting commands of the device's latest erasure are cancelled. */
  progressOf(name: string): ErasureProgress | undefined {
    const progress = this.progress.entries.get(name);
    return progress?.stamp === this.requests.entries.get(name)?.cutoff?.stamp ? progress : undefined;
  }

  /** The last arrival stamp that the device's customer must not read, or -1 if no erasure is pending. */
  hiddenUpTo(name: string, isReceipt: boolean): number {
    if (!this.#pending.has(name)) return -1;
    if (isReceipt) return this.progressOf(name)?.receiptStamp ?? Number.POSITIVE_INFINITY;
    // A new customer gets the device only after the cutoff. Until then, that of a replaced erasure applies.
    return this.requests.entries.get(name)!.cutoff?.stamp ?? this.progress.entries.get(name)?.stamp ?? 0;
  }

  /** The listener must not throw. */
  onChange(listener: (names: readonly string[]) => void): void {
    this.#listeners.add(listener);
  }

  close(): void {
    this.requests.close();
    this.progress.close();
  }
}
