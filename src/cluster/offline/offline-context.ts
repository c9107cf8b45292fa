// The inputs of a command that works on a stopped node's data directory.

import type { Clock, Logger, Random } from '../../../protocols/port/index.ts';
import {
  type FileSystem,
  type LogStore,
  openLogStore,
  refuseForeignDirectory,
} from '../../../storage/index.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import type { MemberConfig } from '../metadata/initialize.ts';
import type { OnProgress } from './exclusive-writer.ts';

export interface OfflineContext {
  readonly config: MemberConfig;
  readonly metadata: ClusterStore;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly onProgress?: OnProgress;
}

/** Locks and opens the data directory, without retention or compaction. */
export async function withStore<Result>(
  { config, fileSystem, clock, random, log }: OfflineContext,
  clusterId: string,
  use: (store: LogStore) => Promise<Result>,
): Promise<Result> {
  const { dataDirectory: directory, nodeId, storage } = config;
  await refuseForeignDirectory(directory);
  const store = await openLogStore({
    ...storage,
    // Without the shared volume, the store would take its pool for local disks.
    logDirs: config.cluster.sharedDirectory === undefined ? config.logDirs : [],
    directory,
    nodeId,
    clusterId,
    fileSystem,
    clock,
    random,
    log,
    checkIntervalMs: 0,
    scrubIntervalMs: 0,
  });
  return use(store).finally(() => store.close());
}
