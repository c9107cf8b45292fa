// Manages a node's partitions in a shared-volume cluster. Only the leader opens a log, so only it runs retention and compaction.
import type { MetricSink } from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { type LogConfig, type PartitionName, StorageError } from '../../../storage/index.ts';
import type { SharedVolume } from '../../../storage/volume/index.ts';
import { PARTITION_OPEN_CONCURRENCY } from '../../hub/limits.ts';
import type { Placements } from '../../hub/log-dirs.ts';
import type { HubPartition } from '../../hub/partition.ts';
import { partitionKey } from '../metadata/records.ts';
import type { MetadataView } from '../metadata/view.ts';
import { RecordWriter } from '../replication/record-writer.ts';
import type { ReplicaHost, Replicas } from '../replication/replica-host.ts';
import type { VolumeContext } from './context.ts';
import { locationOf } from './move-records.ts';
import { VolumePartition } from './partition.ts';

export class VolumeReplicas implements Replicas {
  readonly #context: VolumeContext;
  readonly #view: MetadataView;
  /** By the key of the partition's record. */
  readonly #partitions = new Map<string, VolumePartition>();
  readonly #stopWatching: () => void;
  #isClosed = false;

  constructor(host: ReplicaHost, view: MetadataView, volume: SharedVolume) {
    this.#view = view;
    this.#context = {
      host,
      volume,
      records: new RecordWriter(host.metadata),
      recoveries: new Semaphore(PARTITION_OPEN_CONCURRENCY),
      moves: new Semaphore(1),
      hungRecoveries: new Set(),
      counters: { takeovers: 0, resignations: 0 },
      liveNodeIds: [...view.live.keys()],
    };
    this.#stopWatching = host.metadata.onChange((changes) => {
      this.#context.liveNodeIds = [...view.live.keys()];
      for (const { key } of changes) this.#partitions.get(key)?.reconcile();
    });
  }

  async add(handle: HubPartition, logConfig: () => LogConfig): Promise<void> {
    const { topic, topicId, partition } = handle;
    handle.assign(undefined, handle.leaderEpoch, undefined);
    const record = this.#view.topics.get(topic)?.value;
    // The topic may have been deleted since the handle was created.
    if (record?.topicId !== topicId || this.#isClosed) return;
    const name = { topic, topicId, partition, logId: record.logIds[partition]!, internal: record.internal };
    const added = new VolumePartition(this.#context, handle, () => ({ ...name, config: logConfig() }));
    this.#partitions.set(added.key, added);
    added.reconcile();
    await added.term?.started;
  }

  async remove({ topicId, partition }: HubPartition): Promise<void> {
    const key = partitionKey(topicId, partition);
    await this.#partitions.get(key)?.stop(false);
    this.#partitions.delete(key);
  }

  /** Only a takeover opens a log, so this resigns and cannot report success. */
  async reopen({ topicId, partition, log }: HubPartition): Promise<boolean> {
    if (log?.failed === undefined) return true;
    this.#partitions.get(partitionKey(topicId, partition))?.term?.fail(log.failed);
    return false;
  }

  startPlacements(): Placements {
    const find = ({ topicId, partition }: PartitionName) =>
      this.#partitions.get(partitionKey(topicId, partition));
    return {
      volumeOf: (name) => locationOf(find(name)?.stored?.value).volume,
      moves: () => [...this.#partitions.values()].flatMap((partition) => partition.moveStatus ?? []),
      requestMove: async (name, volume) => find(name)?.requestMove(volume),
      reopen: async (name) =>
        find(name)?.term?.fail(new StorageError('offline', 'its pool volume is offline')),
    };
  }

  onBrokerEpochChanged(): void {
    for (const partition of this.#partitions.values()) partition.reconcile();
  }

  followerOffsets({ leadership }: HubPartition): ReadonlyMap<number, number> | undefined {
    return leadership && new Map();
  }

  collect(sink: MetricSink): void {
    sink.add('volume_takeovers_total', this.#context.counters.takeovers);
    sink.add('volume_resignations_total', this.#context.counters.resignations);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopWatching();
    await Promise.all(Array.from(this.#partitions.values(), (partition) => partition.stop(true)));
  }
}
