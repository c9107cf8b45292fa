// Writes partition records by compare-and-swap, many per transaction.
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import { PARTITIONS_PER_TRANSACTION } from '../metadata/cluster-records.ts';
import type { PartitionRecord } from '../metadata/records.ts';

export interface Guard {
  readonly key: string;
  readonly revision: number;
}

export interface StoredRecord extends Guard {
  readonly value: PartitionRecord;
}

/** After `refused` the change has either been applied or never will be. `unknown` means that the store has closed. */
type Outcome = 'applied' | 'refused' | 'unknown';

interface Change {
  readonly key: string;
  readonly value: PartitionRecord;
  readonly guards: readonly Guard[];
  resolve(outcome: Outcome): void;
}

export class RecordWriter {
  readonly #metadata: ClusterStore;
  /** At most one change per partition. */
  readonly #queued = new Map<string, Change>();
  readonly #writes = new CoalescedWork(() => this.#writeQueued());

  constructor(metadata: ClusterStore) {
    this.#metadata = metadata;
  }

  /** Resolves once the cache shows the outcome. A change can be refused because of another in its transaction. */
  replace(
    { key, revision }: StoredRecord,
    value: PartitionRecord,
    guards: readonly Guard[] = [],
  ): Promise<Outcome> {
    return new Promise((resolve) => {
      this.#queued.get(key)?.resolve('refused');
      this.#queued.set(key, { key, value, guards: [{ key, revision }, ...guards], resolve });
      void this.#writes.run(); // never rejects
    });
  }

  async #writeQueued(): Promise<void> {
    await nextTurn();
    const changes: Change[] = [];
    for (const change of this.#queued.values()) {
      const isCurrent = change.guards.every(
        ({ key, revision }) => this.#metadata.cached(key)?.revision === revision,
      );
      if (isCurrent) changes.push(change);
      else change.resolve('refused');
    }
    this.#queued.clear();
    const writing: Promise<void>[] = [];
    while (changes.length > 0) writing.push(this.#write(changes.splice(0, PARTITIONS_PER_TRANSACTION)));
    await Promise.all(writing);
  }

  async #write(changes: readonly Change[]): Promise<void> {
    const guards = new Map(changes.flatMap((change) => change.guards.map((guard) => [guard.key, guard])));
    const put = changes.map(({ key, value }) => ({ key, value }));
    const { outcome } = await this.#metadata.settle({ if: [...guards.values()], put });
    for (const change of changes) change.resolve(outcome);
  }
}
