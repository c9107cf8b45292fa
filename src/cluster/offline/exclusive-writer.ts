// Writes to etcd for the offline commands. One key guards every transaction, which fences interrupted and concurrent runs.
import type { MetaTransaction } from '../../../storage/index.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import { ClusterError, PARTITIONS_PER_TRANSACTION, unchanged } from '../metadata/cluster-records.ts';

/** Below etcd's request limit of 1.5 MiB. */
const BATCH_BYTES_MAX = 1024 * 1024;

export interface Entry {
  readonly key: string;
  /** Undefined deletes the key. */
  readonly value: unknown;
}

export type OnProgress = (step: string, done: number, total: number) => void;

/** All methods throw ClusterError. */
export class ExclusiveWriter {
  readonly #metadata: ClusterStore;
  readonly #key: string;
  readonly #onProgress: OnProgress | undefined;
  #revision: number | undefined;

  constructor(metadata: ClusterStore, guardKey: string, onProgress: OnProgress | undefined) {
    this.#metadata = metadata;
    this.#key = guardKey;
    this.#onProgress = onProgress;
    this.#revision = metadata.cached(guardKey)?.revision;
  }

  /** Writes one transaction and waits until the cache includes it. */
  async write(entries: readonly Entry[], guards: MetaTransaction['if'] = []): Promise<void> {
    const result = await this.#metadata.transact({
      if: [unchanged(this.#key, this.#revision), ...guards],
      put: entries.filter(({ value }) => value !== undefined),
      delete: entries.filter(({ value }) => value === undefined).map(({ key }) => key),
    });
    if (result.outcome === 'refused')
      throw new ClusterError('another process changed the cluster at the same time; run the command again');
    if (result.outcome === 'unknown' || !(await this.#metadata.sync()))
      throw new ClusterError(
        'etcd did not confirm a write; check its health and permissions, and run the command again',
      );
    if (entries.some(({ key }) => key === this.#key)) this.#revision = result.revision;
  }

  /** Writes `entries`, and deletes every other key that matches `isReplaced`. */
  replace(step: string, isReplaced: (key: string) => boolean, entries: readonly Entry[]): Promise<void> {
    const kept = new Set(entries.map(({ key }) => key));
    const obsolete = this.#metadata.cachedList('').filter(({ key }) => isReplaced(key) && !kept.has(key));
    return this.writeInBatches(step, [...entries, ...obsolete.map(({ key }) => ({ key, value: undefined }))]);
  }

  async writeInBatches(step: string, entries: readonly Entry[]): Promise<void> {
    let start = 0;
    let bytes = 0;
    for (const [index, entry] of entries.entries()) {
      const size = Buffer.byteLength(JSON.stringify(entry));
      if (index - start === PARTITIONS_PER_TRANSACTION || (index > start && bytes + size > BATCH_BYTES_MAX)) {
        await this.write(entries.slice(start, index));
        this.#onProgress?.(step, index, entries.length);
        start = index;
        bytes = 0;
      }
      bytes += size;
    }
    if (start < entries.length) await this.write(entries.slice(start));
  }
}
