// Checks at startup that the node has mounted the same volume as the rest of the cluster.
import { join } from 'node:path';
import type { LogStore } from '../../../storage/index.ts';
import type { SharedVolume } from '../../../storage/volume/index.ts';
import { MountWatch } from '../membership/mount-watch.ts';
import { ClusterError, VOLUME_KEY } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { retryAtStartup } from '../metadata/startup-retry.ts';
import { SharedPool } from './pool.ts';

/** @throws ClusterError */
export async function attachVolume(
  context: NodeContext,
  store: LogStore,
  volume: SharedVolume,
): Promise<MountWatch> {
  if ((await store.topicsOnDisk()).length > 0)
    throw new ClusterError(
      `${join(store.directory, 'topics')} is not empty, but this cluster stores its topics on the shared volume; move that directory out of server.data_dir`,
    );
  let volumeId: string;
  try {
    if (context.metadata.cached(VOLUME_KEY) === undefined)
      await markVolume(context, store.identity.clusterId, volume);
    volumeId = context.metadata.cached(VOLUME_KEY)!.value as string;
    await volume.checkMarker(volumeId);
    await volume.adoptTopics();
  } catch (error) {
    throw new ClusterError(`cannot use the shared volume: ${(error as Error).message}`, { cause: error });
  }
  await store.logDirs.start(new SharedPool(context, volume, store.identity.clusterId));
  return new MountWatch(volume, volumeId);
}

async function markVolume(
  { metadata, clock, random }: NodeContext,
  clusterId: string,
  volume: SharedVolume,
): Promise<void> {
  const volumeId = random.uuid();
  await volume.writeMarker(volumeId, clusterId);
  const chosen = await retryAtStartup(clock, 'store its ID', async () => {
    const result = await metadata.transact({
      if: [{ key: VOLUME_KEY, absent: true }],
      put: [{ key: VOLUME_KEY, value: volumeId }],
    });
    if (result.outcome === 'unknown') throw result.cause;
    return metadata.get(VOLUME_KEY);
  });
  if (chosen?.value !== volumeId) await volume.removeMarker(volumeId);
}
