// `polylog cluster init` and `polylog cluster recover`, which talk to etcd instead of a running node.
import { resolve } from 'node:path';
import type { Logger } from '../../../protocols/port/index.ts';
import { nodeFileSystem } from '../../../storage/index.ts';
import { readNodeIdentity } from '../../../storage/replica/index.ts';
import { ClusterError } from '../../cluster/metadata/cluster-records.ts';
import { initializeCluster } from '../../cluster/metadata/initialize.ts';
import { migrateToCluster } from '../../cluster/offline/migration.ts';
import type { OfflineContext } from '../../cluster/offline/offline-context.ts';
import { type RecoveryOptions, type RecoveryResult, recoverCluster } from '../../cluster/offline/recovery.ts';
import { loadConfig } from '../../config/load.ts';
import { checkSharedDirectory } from '../../config/paths.ts';
import { formatIssue } from '../../config/sources.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../hub/clock.ts';
import { connectMetadata } from '../../lifecycle/cluster-member.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { type ConfigOptions, toLoadOptions } from './config-option.ts';

const SILENT_LOGGER: Logger = { debug() {}, info() {}, warn() {}, error() {} };

export type InitFlags = ConfigOptions & { readonly from?: string; readonly dryRun?: boolean | undefined };
export type RecoverFlags = ConfigOptions & RecoveryOptions;

export function runInit(flags: InitFlags, io: CliIo): Promise<number> {
  const { from, dryRun } = flags;
  return runOffline('create', flags, io, async (context) => {
    const { metadata, config, random } = context;
    const { name } = config.cluster;
    if (from === undefined) await checkDirectoryIsUnused(context);
    else if (resolve(io.workingDirectory, from) !== config.dataDirectory)
      throw new ClusterError(
        `--from must name server.data_dir (${config.dataDirectory}), because the directory is converted in place`,
      );
    const { clusterId, isNew } = await (from === undefined
      ? initializeCluster(metadata, config, random, dryRun)
      : migrateToCluster(context, dryRun));
    if (!isNew) return `Cluster "${name}" already exists with id ${clusterId}. Nothing was changed.`;
    if (dryRun) return `Cluster "${name}" can be created. Nothing was changed.`;
    const created = `Created cluster "${name}" with id ${clusterId}. Start each node with \`polylog start\`.`;
    if (from === undefined || config.cluster.sharedDirectory !== undefined) return created;
    return `${created}\nExisting topics gain their replicas as the nodes join. \`polylog cluster status\` shows the progress.`;
  });
}

/** An empty cluster would take the name, and the directory could not join it. */
async function checkDirectoryIsUnused({
  metadata,
  fileSystem,
  config: { dataDirectory },
}: OfflineContext): Promise<void> {
  // With any key in etcd, no cluster is created.
  if (metadata.cachedList('').length > 0) return;
  const identity = await readNodeIdentity(fileSystem, dataDirectory).catch(() => undefined);
  if (identity === undefined) return;
  if (identity.isClusterMember)
    throw new ClusterError(
      `${dataDirectory} belongs to cluster ${identity.clusterId}, which etcd does not have; check cluster.name, restore etcd or rebuild it with \`polylog cluster recover\`, or choose an empty server.data_dir`,
    );
  throw new ClusterError(
    `${dataDirectory} holds the data of a single node; keep it with --from, or choose an empty server.data_dir`,
  );
}

export function runRecover(flags: RecoverFlags, io: CliIo): Promise<number> {
  return runOffline('recover', flags, io, async (context) => {
    const { nodeId } = context.config;
    const result = await recoverCluster(context, flags);
    if (result === undefined)
      return `etcd has every change that node ${nodeId} has seen, so nothing was changed. If another node refuses to start, begin there.`;
    const awaited = result.awaited.join(', ');
    if (flags.dryRun)
      return `The cluster needs recovery. Other nodes to survey: ${awaited || 'none'}. Nothing was changed.`;
    return [
      ...result.unknownTopics.map(
        (name) =>
          `Topic "${name}" has files on this node but no metadata, and will not be served${awaited && " unless another node's copy has it"}.`,
      ),
      awaited === ''
        ? describeCompletion(result)
        : `Surveyed node ${nodeId}. Run this command on the remaining nodes: ${awaited}.`,
    ].join('\n');
  });
}

function describeCompletion({ losses }: RecoveryResult): string {
  if (losses === undefined)
    return 'The cluster is recovered. Start the nodes, then repeat any changes to users, access rules and quotas made since the backup.';
  const list = losses.map((loss) => `  - ${loss}\n`).join('');
  return `The cluster is recovered from the data directories. Not restored:\n${list}Start the nodes.`;
}

async function runOffline(
  verb: string,
  flags: ConfigOptions & Pick<InitFlags, 'from'>,
  io: CliIo,
  run: (context: OfflineContext) => Promise<string>,
): Promise<number> {
  const { config, issues = [] } = await loadConfig(toLoadOptions(flags, io));
  for (const issue of issues) io.err(`${formatIssue(issue)}\n`);
  if (config === undefined) return EXIT.failed;
  const { cluster } = config.broker;
  if (cluster === undefined) {
    io.err(`polylog: ${config.file} has no [cluster] section; see docs/cluster/cluster.md\n`);
    return EXIT.failed;
  }
  // Only a migration needs the volume to be mounted.
  const volumeIssues = flags.from === undefined ? [] : await checkSharedDirectory(config);
  for (const issue of volumeIssues) io.err(`${formatIssue(issue)}\n`);
  if (volumeIssues.length > 0) return EXIT.failed;
  const environment = {
    clock: SYSTEM_CLOCK,
    random: SYSTEM_RANDOM,
    log: SILENT_LOGGER,
    fileSystem: nodeFileSystem,
  };
  const progress = new Progress(io);
  try {
    const metadata = await connectMetadata(cluster, environment);
    const summary = await run({
      ...environment,
      metadata,
      config: { ...config.broker, cluster },
      onProgress: (step, done, total) => progress.update(() => `${step}: ${done} of ${total}`),
    }).finally(() => {
      progress.end();
      return metadata.close();
    });
    io.out(`${summary}\n`);
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    io.err(`polylog: cannot ${verb} the cluster: ${error.message}\n`);
    return EXIT.failed;
  }
}
