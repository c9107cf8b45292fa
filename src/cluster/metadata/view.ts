// A typed index of the metadata cache.
import type { Clock } from '../../../protocols/port/index.ts';
import type { MetaChange } from '../../../storage/index.ts';
import type { TopicRecord } from '../../hub/topics/meta-records.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import {
  CATALOG_KEY,
  CLUSTER_KEY,
  type ClusterRecord,
  CONTROLLER_KEY,
  type NodeRecord,
  type Tombstone,
} from './cluster-records.ts';
import type { PartitionRecord } from './records.ts';

export interface Stored<Value> {
  readonly value: Value;
  readonly revision: number;
  /** Monotonic time at which this node first saw the revision. */
  readonly seenAtMs: number;
}

export interface Membership {
  /** Every node that has ever registered. */
  readonly nodes: ReadonlyMap<number, Stored<NodeRecord>>;
  /** The broker epoch of each live node. */
  readonly live: ReadonlyMap<number, number>;
  /** Whether any node can lead any partition. */
  readonly isSharedVolume?: boolean;
}

export interface Metadata extends Membership {
  readonly catalogRevision: number | undefined;
  /** By name. */
  readonly topics: ReadonlyMap<string, Stored<TopicRecord>>;
  /** By topic ID and partition number. */
  readonly partitions: ReadonlyMap<string, ReadonlyMap<number, Stored<PartitionRecord>>>;
  /** By topic ID. */
  readonly tombstones: ReadonlyMap<string, Stored<Tombstone>>;
}

export function isDraining({ nodes }: Membership, nodeId: number): boolean {
  const node = nodes.get(nodeId)?.value;
  return node !== undefined && (node.draining || node.stopping);
}

/** Whether a node can be given leadership or new replicas. */
export function isAvailable(membership: Membership, nodeId: number): boolean {
  return membership.live.has(nodeId) && !isDraining(membership, nodeId);
}

/** Whether the leader is still registered with the broker epoch that it was elected with. */
export function hasLiveLeader({ live }: Membership, record: PartitionRecord): boolean {
  return live.get(record.leader) === record.leaderBrokerEpoch;
}

/** Create the view before subscribing its readers to the store, so that it is updated first. */
export class MetadataView implements Metadata {
  readonly nodes = new Map<number, Stored<NodeRecord>>();
  readonly live = new Map<number, number>();
  readonly topics = new Map<string, Stored<TopicRecord>>();
  readonly partitions = new Map<string, Map<number, Stored<PartitionRecord>>>();
  readonly tombstones = new Map<string, Stored<Tombstone>>();
  readonly isSharedVolume: boolean;
  readonly close: () => void;
  readonly #store: ClusterStore;

  constructor(store: ClusterStore, clock: Clock) {
    this.#store = store;
    this.isSharedVolume =
      (store.cached(CLUSTER_KEY)?.value as ClusterRecord | undefined)?.mode === 'shared-volume';
    const applyAll = (changes: readonly MetaChange[]): void => {
      const nowMs = clock.monotonic();
      for (const change of changes) this.#apply(change, nowMs);
    };
    applyAll(store.cachedList(''));
    this.close = store.onChange(applyAll);
  }

  get catalogRevision(): number | undefined {
    return this.#store.cached(CATALOG_KEY)?.revision;
  }

  get controller(): { readonly nodeId: number; readonly revision: number } | undefined {
    const entry = this.#store.cached(CONTROLLER_KEY);
    return entry && { nodeId: entry.value as number, revision: entry.revision };
  }

  partition(topic: string, partition: number): PartitionRecord | undefined {
    const record = this.topics.get(topic)?.value;
    if (record === undefined || partition >= record.logIds.length) return undefined;
    return this.partitions.get(record.topicId)?.get(partition)?.value;
  }

  /** The partitions of all topics. */
  *allPartitions(): Generator<{ topic: string; partition: number; record: PartitionRecord }> {
    for (const [topic, { value }] of this.topics) {
      for (const [partition, { value: record }] of this.partitions.get(value.topicId) ?? []) {
        if (partition < value.logIds.length) yield { topic, partition, record };
      }
    }
  }

  #apply({ key, value, revision }: MetaChange, seenAtMs: number): void {
    const [kind, id = '', partition] = key.split('/');
    const update = <Key, Value>(map: Map<Key, Stored<Value>>, mapKey: Key): void => {
      if (value === undefined) map.delete(mapKey);
      else map.set(mapKey, { value: value as Value, revision, seenAtMs });
    };
    if (kind === 'node') update(this.nodes, Number(id));
    else if (kind === 'topic') update(this.topics, id);
    else if (kind === 'deleted') update(this.tombstones, id);
    else if (kind === 'live') {
      if (value === undefined) this.live.delete(Number(id));
      else this.live.set(Number(id), revision);
    } else if (kind === 'partition') {
      const partitions = this.partitions.get(id) ?? new Map<number, Stored<PartitionRecord>>();
      update(partitions, Number(partition));
      if (partitions.size === 0) this.partitions.delete(id);
      else this.partitions.set(id, partitions);
    }
  }
}
