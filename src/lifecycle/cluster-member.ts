// Opens the stores and the hub of a cluster member. Loaded only with `[cluster]`.
import { readFile } from 'node:fs/promises';
import { FEATURE_LEVELS } from '../../protocols/cluster/feature-level.ts';
import type { Clock, Logger } from '../../protocols/port/index.ts';
import { nodeFileSystem, openLogStore, UNKNOWN_BACKLOGS } from '../../storage/index.ts';
import { readNodeIdentity } from '../../storage/replica/index.ts';
import { SharedVolume } from '../../storage/volume/index.ts';
import { Backups } from '../backup/backups.ts';
import type { ClusterStore } from '../cluster/etcd/cluster-store.ts';
import { type Etcd, EtcdError } from '../cluster/etcd/etcd.ts';
import { openClusterStore } from '../cluster/etcd/etcd-store.ts';
import { checkJoinRule } from '../cluster/membership/join-rule.ts';
import { ClusterError, cachedFeatureLevel, nodeKey } from '../cluster/metadata/cluster-records.ts';
import { checkTransactionLimit } from '../cluster/metadata/etcd-limits.ts';
import { type MemberConfig, readClusterId } from '../cluster/metadata/initialize.ts';
import { cachedMappingHistory } from '../cluster/metadata/settings.ts';
import { type ClusterNodeParts, openClusterNode } from '../cluster/node.ts';
import { tcpTransport } from '../cluster/peers/tcp-transport.ts';
import type { PeerTransport } from '../cluster/peers/transport.ts';
import type { ClusterConfig } from '../config/cluster.ts';
import { packageVersion } from '../package-files.ts';
import { serveHeaviestWriters } from '../security/quotas/heaviest-writers.ts';
import { openSecurity, type RunningSecurity } from '../security/security.ts';
import type { NodeEnvironment, OnClose, OpenNode } from './node.ts';

/** Replacements for the configured connections. */
export interface ClusterConnections {
  readonly etcd?: Etcd;
  readonly transport?: PeerTransport;
}

/** @throws ClusterError if etcd is unreachable */
export async function connectMetadata(
  config: ClusterConfig,
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  replacement?: Etcd,
): Promise<ClusterStore> {
  try {
    const etcd =
      replacement ?? (await import('../cluster/etcd/grpc-etcd.ts')).connectEtcd(config.etcd, clock);
    return await openClusterStore({ etcd, name: config.name, clock, log });
  } catch (error) {
    throw error instanceof EtcdError ? new ClusterError(error.message) : error;
  }
}

export async function openClusterMember(
  config: MemberConfig,
  environment: NodeEnvironment,
  onClose: OnClose,
  options: ClusterConnections & Required<Pick<ClusterNodeParts, 'onSettingsChanged' | 'onUnsecured'>>,
): Promise<OpenNode> {
  const { dataDirectory: directory, nodeId, storage } = config;
  const metadata = await connectMetadata(config.cluster, environment, options.etcd);
  onClose('etcd', () => metadata.close());
  await checkDataIsConverted(metadata, config, environment);
  const clusterId = readClusterId(metadata, config.cluster);
  await checkJoinRule({ nodeId, metadata, clock: environment.clock }, config.cluster.leaseTtlMs);
  await checkTransactionLimit(metadata);
  const { sharedDirectory } = config.cluster;
  const volume =
    sharedDirectory === undefined ? undefined : new SharedVolume(sharedDirectory, environment.log);
  const store = await openLogStore({
    directory,
    nodeId,
    clusterId,
    volume,
    ...environment,
    ...storage,
    logDirs: config.logDirs,
    backlogGuard: UNKNOWN_BACKLOGS,
  });
  onClose('log store', () => store.close(), 'store');
  const tcp = tcpTransport(config.cluster);
  let security!: RunningSecurity;
  const node = await openClusterNode({
    config,
    store,
    metadata,
    transport: options.transport ?? tcp,
    ...environment,
    version: packageVersion(),
    bootId: await readBootId(),
    onSettingsChanged: options.onSettingsChanged,
    onUnsecured: options.onUnsecured,
    openSecurity: async (effective, mappings) => {
      security = await openSecurity(
        {
          metaStore: metadata,
          mappings,
          isMember: (id) => metadata.cached(nodeKey(id)) !== undefined,
          allowsFeature: (feature) => cachedFeatureLevel(metadata) >= FEATURE_LEVELS[feature],
          ...environment,
        },
        effective,
      );
      onClose('security', async () => security.close());
      return security.port;
    },
  });
  onClose('cluster node', () => node.close());
  serveHeaviestWriters(node.hub);
  const backups = new Backups(node.hub, store, metadata, async (signal) =>
    (await import('../cluster/backup/cluster-snapshot.ts')).takeClusterSnapshot(node.backupParts, signal),
  );
  onClose('backup', () => backups.close());
  return {
    backups,
    openPointSource: async () =>
      (await import('../cluster/backup/cluster-source.ts')).clusterSource(node.backupParts),
    store,
    metaStore: metadata,
    hub: node.hub,
    security,
    get config() {
      return node.config;
    },
    onListening: (listeners) => {
      const advertised = new Map(node.config.listeners.map(({ name, advertised }) => [name, advertised]));
      return node.advertise(
        new Map(listeners.map((bound) => [bound.name, advertised.get(bound.name) ?? bound])),
      );
    },
    findOutdated: (file) => node.findOutdated(file),
    pendingSections: (file) => node.pendingSections(file),
    reconfigure: async ({ cluster = node.config.cluster, ...next }, scope) => {
      const previous = node.config.cluster;
      tcp.reconfigure(cluster);
      await node.reconfigure({ ...next, cluster }, scope).catch((error: unknown) => {
        tcp.reconfigure(previous);
        throw error;
      });
    },
    mappingHistory: () => cachedMappingHistory(metadata),
    faults: () => [...node.faults(), ...node.hub.faults()],
    collect: (sink) => node.collect(sink),
    peerCertificate: () => tcp.certificate,
    handOver: () => node.handOver(),
  };
}

/** The usual advice for a missing cluster would create an empty one, which this directory could never join. */
async function checkDataIsConverted(
  metadata: ClusterStore,
  { dataDirectory, cluster }: MemberConfig,
  { fileSystem = nodeFileSystem }: NodeEnvironment,
): Promise<void> {
  if (metadata.cachedList('').length > 0) return;
  const identity = await readNodeIdentity(fileSystem, dataDirectory).catch(() => undefined);
  if (identity === undefined || identity.isClusterMember) return;
  throw new ClusterError(
    `${dataDirectory} holds the data of a single node, and cluster "${cluster.name}" does not exist in etcd yet; start the hub with its previous configuration, or convert the data with \`polylog cluster init --from ${dataDirectory}\`, as the hub's user and in its working directory`,
  );
}

/** Undefined on systems other than Linux. */
function readBootId(): Promise<string | undefined> {
  return readFile('/proc/sys/kernel/random/boot_id', 'utf8').then(
    (text) => text.trim(),
    () => undefined,
  );
}
