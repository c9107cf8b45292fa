// The interfaces between the topic index, its partitions and the hub.
import type { HubMapping } from '../../protocols/mapping/hub-mapping.ts';
import type { Hub, Partition, RecordRange, Visibility } from '../../protocols/port/index.ts';
import type { Semaphore } from '../../storage/base/semaphore.ts';
import type { LocatedExcerpt } from '../../storage/index.ts';
import type { OpenSpanBudget } from './open-span-budget.ts';
import type { RowStore } from './row-store.ts';
import type { StoredSpans } from './stored-spans.ts';

export interface IndexHost
  extends Pick<Hub, 'topics' | 'cluster' | 'clock' | 'log' | 'memory' | 'cacheSpace' | 'erasures'> {
  readonly mapping: HubMapping;
}

export interface LocalLog {
  readonly highWatermark: number;
  readonly firstUnstableOffset: number;
  readonly reads: {
    readonly byOffset: {
      readonly hasProvisionalAborts: boolean;
      readExcerpt(excerpt: LocatedExcerpt): Promise<RecordRange | undefined>;
    };
  };
}

/** The hub's implementation of a partition. */
export interface LocalPartition extends Partition {
  /** This node's replica. Truncation and recovery replace the object. */
  readonly log: LocalLog | undefined;
  readonly proxy?: { readonly isInSync: boolean } | undefined;
  readLocal: Partition['read'];
  readCached(offset: number, maxBytes: number, upTo: Visibility): RecordRange | undefined;
}

/** Whether this node must ask the leader. A replica outside the in-sync set may differ from the leader's log. */
export function isRemote(partition: Partition): boolean {
  const { log, proxy, isLeader } = partition as LocalPartition;
  return proxy !== undefined && !isLeader && (log === undefined || !proxy.isInSync);
}

/** The state that all partitions share. */
export interface IndexContext {
  readonly hub: IndexHost;
  readonly store: RowStore;
  readonly stored: StoredSpans;
  readonly budget: OpenSpanBudget;
  /** Bound the buffers of log reads and of merges. */
  readonly reads: Semaphore;
  readonly merges: Semaphore;
  readonly counters: { indexedBytes: number };
  /** Whether new records are indexed in the background. */
  isFollowing(): boolean;
  onStoreError(error: unknown): void;
}
