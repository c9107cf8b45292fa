// Creates a cluster from a single node's data directory. Each step can be repeated after an interruption:
//
//   1. Check that every log is where the cluster will look for it, because a missing one would be served as empty.
//   2. Claim the empty etcd prefix for this disk.
//   3. Mark the directory as a member's, after which its MetaStore can no longer change.
//   4. Flush and mark the shared volume, if there is one.
//   5. Copy the MetaStore.
//   6. Replace the claim with the cluster record, which lets nodes start.

import { join } from 'node:path';
import { FEATURE_LEVEL } from '../../../protocols/cluster/feature-level.ts';
import {
  hasTrialMark,
  levelDatabaseExists,
  lockDirectory,
  type MetaEntry,
  type NodeIdentity,
  openMetaStore,
  refuseForeignDirectory,
} from '../../../storage/index.ts';
import {
  MetadataRevisionFile,
  markAsMember,
  readJournal,
  readNodeIdentity,
  StoredTopics,
} from '../../../storage/replica/index.ts';
import { SharedVolume } from '../../../storage/volume/index.ts';
import { checkDefaults } from '../../hub/hub.ts';
import { DEFAULT_REPLICATION_FACTOR } from '../../hub/limits.ts';
import { findOutdatedMarks } from '../../hub/outdated-redirects.ts';
import {
  LEADERS_PREFIX,
  leadersKeyOf,
  readLeadersEntry,
  readTopicEntry,
  TOPIC_PREFIX,
} from '../../hub/topics/meta-records.ts';
import { newPartition } from '../controller/placement.ts';
import {
  CLUSTER_KEY,
  ClusterError,
  MIGRATION_KEY,
  type NodeRecord,
  nodeKey,
  type Tombstone,
  tombstoneKey,
  unchanged,
  VOLUME_KEY,
} from '../metadata/cluster-records.ts';
import { initialEntries, type MemberConfig, readClusterId } from '../metadata/initialize.ts';
import { partitionKey } from '../metadata/records.ts';
import { type Entry, ExclusiveWriter } from './exclusive-writer.ts';
import type { OfflineContext } from './offline-context.ts';

const NO_NODES = { nodes: new Map(), live: new Map() };

/** @throws ClusterError, HubError or StorageError */
export async function migrateToCluster(
  context: OfflineContext,
  dryRun = false,
): Promise<{ readonly clusterId: string; readonly isNew: boolean }> {
  const { config, metadata, fileSystem, log, onProgress } = context;
  const directory = config.dataDirectory;
  const { clusterId, diskId, isClusterMember } = await requireIdentity(context);
  if (metadata.cached(CLUSTER_KEY) !== undefined) {
    if (isClusterMember && readClusterId(metadata, config.cluster) === clusterId)
      return { clusterId, isNew: false };
    throw new ClusterError(
      `cluster "${config.cluster.name}" already exists, and data cannot be merged into it; choose another cluster.name`,
    );
  }
  checkDefaults(config.topics);
  const finalEntries = [...initialEntries(config, clusterId), { key: MIGRATION_KEY, value: undefined }];
  const writer = new ExclusiveWriter(metadata, MIGRATION_KEY, onProgress);
  const { sharedDirectory } = config.cluster;
  const volume =
    sharedDirectory === undefined ? undefined : new SharedVolume(sharedDirectory, log, fileSystem);
  await refuseForeignDirectory(directory);
  const lock = await lockDirectory(directory, 'hub');
  try {
    const identity = await requireIdentity(context);
    await checkSource(context, identity);
    const topics = await findTopics(context, volume);
    const entries = await convert(context, identity, topics, await readMetaStore(context));
    if (dryRun) return { clusterId, isNew: true };
    await writer.write([{ key: MIGRATION_KEY, value: diskId }], [unchanged(CLUSTER_KEY, undefined)]);
    await markAsMember(fileSystem, directory, identity);
    if (volume !== undefined) {
      await topics.flush();
      // Otherwise the first node to start would mark its own shared_dir, even if that is an empty mount point.
      await volume.writeMarker(diskId, clusterId);
      entries.push({ key: VOLUME_KEY, value: diskId });
    }
    // The directory may have been restored from a backup since an earlier attempt.
    await writer.replace('copying metadata', (key) => key !== MIGRATION_KEY, entries);
    await writer.write(finalEntries);
    return { clusterId, isNew: true };
  } finally {
    await lock.close();
  }
}

async function requireIdentity({
  fileSystem,
  config: { dataDirectory, nodeId },
}: OfflineContext): Promise<NodeIdentity> {
  const identity = await readNodeIdentity(fileSystem, dataDirectory);
  if (identity === undefined)
    throw new ClusterError(`${dataDirectory} is not a data directory: it has no node.json`);
  if (identity.nodeId !== nodeId)
    throw new ClusterError(
      `${dataDirectory} belongs to node ${identity.nodeId}; set server.node_id to that ID`,
    );
  return identity;
}

async function checkSource(
  { config, metadata, fileSystem }: OfflineContext,
  identity: NodeIdentity,
): Promise<void> {
  const directory = config.dataDirectory;
  if (await hasTrialMark(fileSystem, directory))
    throw new ClusterError(
      `${directory} was restored as a trial, but the other nodes would run bridges, sinks and backups; run \`polylog backups end-trial\` first`,
    );
  if (metadata.cachedList('').length > 0 && metadata.cached(MIGRATION_KEY)?.value !== identity.diskId)
    throw new ClusterError(
      `etcd has other keys under /polylog/${config.cluster.name}/; choose another cluster.name`,
    );
  // Only a single node recovers its own QoS 2 state after a crash, and the journal is replayed only into local files.
  if (
    !identity.isClusterMember &&
    (!identity.previousStopWasClean || (await readJournal(fileSystem, directory))?.patches.length)
  ) {
    const moveBack = config.cluster.sharedDirectory === undefined ? '' : 'with topics/ in that directory, ';
    throw new ClusterError(
      `the node in ${directory} did not stop cleanly; ${moveBack}start it once without [cluster] and its peer listener, and stop it with SIGTERM`,
    );
  }
  if ((await new MetadataRevisionFile(fileSystem, directory).read()).revision > 0)
    throw new ClusterError(
      `${directory} has already run in a cluster, so its meta/ is out of date; check cluster.name, or run \`polylog cluster recover\``,
    );
}

async function findTopics(
  { config, fileSystem }: OfflineContext,
  volume: SharedVolume | undefined,
): Promise<StoredTopics> {
  const local = await StoredTopics.open(fileSystem, config.dataDirectory);
  if (volume === undefined) return local;
  if (local.hasPooledPartitions)
    throw new ClusterError(
      'some partitions are on pool volumes; move them to the volume "default" with `polylog volumes move` first',
    );
  if (await volume.hasLogs())
    throw new ClusterError(
      `${volume.directory} already holds a cluster's logs; choose another cluster.shared_dir`,
    );
  const shared = await StoredTopics.open(fileSystem, volume.directory);
  if (local.isEmpty) return shared;
  throw new ClusterError(
    shared.isEmpty
      ? `${local.path} is not on the shared volume; move it to ${shared.path} and run the command again`
      : `both ${local.path} and ${shared.path} hold topics; make sure that the second is complete, then move the first away`,
  );
}

async function readMetaStore({ config, fileSystem }: OfflineContext): Promise<readonly MetaEntry[]> {
  const path = join(config.dataDirectory, 'meta');
  if (!(await levelDatabaseExists(fileSystem, path)))
    throw new ClusterError(`${path} is missing; restore it, or run \`polylog log rebuild-meta\``);
  const store = await openMetaStore(path);
  return store.list('').finally(() => store.close());
}

async function convert(
  { config, onProgress }: OfflineContext,
  { nodeId, diskId }: NodeIdentity,
  topics: StoredTopics,
  source: readonly MetaEntry[],
): Promise<Entry[]> {
  const { host, port } = config.cluster.peer.advertised ?? config.cluster.peer;
  // The disk ID keeps an empty directory with this node ID from being taken for the only replica.
  const node: NodeRecord = {
    diskId,
    peer: { host, port },
    endpoints: [],
    featureLevel: FEATURE_LEVEL,
    draining: false,
    stopping: false,
  };
  const entries: Entry[] = [{ key: nodeKey(nodeId), value: node }];
  const byKey = new Map(source.map((entry) => [entry.key, entry]));
  const outdated = new Set(findOutdatedMarks(source));
  for (const [index, entry] of source.entries()) {
    onProgress?.('reading metadata', index, source.length);
    if (!entry.key.startsWith(TOPIC_PREFIX)) {
      if (!entry.key.startsWith(LEADERS_PREFIX) && !outdated.has(entry.key)) entries.push(entry);
      continue;
    }
    const { name, record } = readTopicEntry(entry);
    const { topicId, logIds } = record;
    if (record.state === 'deleting') {
      entries.push({
        key: tombstoneKey(topicId),
        value: { name, logIds, nodes: [nodeId] } satisfies Tombstone,
      });
      continue;
    }
    const leadersEntry = byKey.get(leadersKeyOf(topicId));
    const leaders = leadersEntry === undefined ? [] : readLeadersEntry(leadersEntry);
    for (const partition of logIds.keys()) {
      const storedEpoch = await topics.leaderEpochOf(name, topicId, partition);
      if (storedEpoch === undefined)
        throw new ClusterError(
          `${topics.path} lacks partition ${partition} of topic "${name}"; check cluster.mode, and put the node's complete topics/ at that path`,
        );
      const leaderEpoch = Math.max(leaders[partition]?.leaderEpoch ?? 0, storedEpoch) + 1;
      entries.push({
        key: partitionKey(topicId, partition),
        value: { ...newPartition([nodeId], 1, NO_NODES), leaderEpoch },
      });
    }
    const factor = replicationFactorOf(config, name, record.internal);
    entries.push({
      key: entry.key,
      value: { ...record, replication: { factor, grows: factor > 1 } },
    });
  }
  return entries;
}

/** The number of replicas that the topic would have if the cluster had created it. */
function replicationFactorOf(config: MemberConfig, name: string, isInternal: boolean): number {
  if (config.cluster.sharedDirectory !== undefined) return 1;
  if (isInternal) return DEFAULT_REPLICATION_FACTOR;
  const declared = config.declaredTopics.find((topic) => topic.name === name);
  return declared?.replicationFactor ?? config.topics.replicationFactor ?? DEFAULT_REPLICATION_FACTOR;
}
