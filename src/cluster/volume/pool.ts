// Attaches the pool volumes of a shared-volume cluster. etcd holds the ID of each, which names its marker file.

import { type LogDirConfig, type LogDirIdentities, StorageError } from '../../../storage/index.ts';
import type { SharedVolume } from '../../../storage/volume/index.ts';
import { poolVolumeKey } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import type { PartitionRecord } from '../metadata/records.ts';

export class SharedPool implements LogDirIdentities {
  readonly #context: NodeContext;
  readonly #main: SharedVolume;
  readonly #clusterId: string;

  constructor(context: NodeContext, main: SharedVolume, clusterId: string) {
    this.#context = context;
    this.#main = main;
    this.#clusterId = clusterId;
  }

  async attach(config: LogDirConfig): Promise<void> {
    const volume = this.#main.poolVolume(config.path);
    if (this.#idOf(config.name) === undefined) await this.#mark(config.name, volume);
    this.#main.addToPool(config.name, volume);
    await this.verify(config);
  }

  verify({ name }: LogDirConfig): Promise<void> {
    return this.#main.named(name).checkMarker(this.#idOf(name)!, `the path of volume "${name}"`);
  }

  /** The ID stays in etcd, because other nodes may still use the volume. */
  async forget(name: string): Promise<void> {
    this.#main.removeFromPool(name);
  }

  holdsPartitions(name: string): boolean {
    return this.#context.metadata.cachedList('partition/').some(({ value }) => {
      const { location, move } = value as PartitionRecord;
      return location?.volume === name || move?.volume === name;
    });
  }

  #idOf(name: string): string | undefined {
    return this.#context.metadata.cached(poolVolumeKey(name))?.value as string | undefined;
  }

  /** Several nodes may do this at once. */
  async #mark(name: string, volume: SharedVolume): Promise<void> {
    const { metadata, random } = this.#context;
    const key = poolVolumeKey(name);
    if (this.holdsPartitions(name))
      throw new StorageError('offline', `it holds partitions, but the key "${key}" is missing from etcd`);
    await volume.requireUnused();
    const volumeId = random.uuid();
    await volume.writeMarker(volumeId, this.#clusterId);
    const result = await metadata.transact({ if: [{ key, absent: true }], put: [{ key, value: volumeId }] });
    const isCurrent = result.outcome !== 'unknown' && (await metadata.sync());
    if (!isCurrent) throw new StorageError('offline', 'etcd did not confirm its ID');
    if (this.#idOf(name) !== volumeId) await volume.removeMarker(volumeId);
  }
}
