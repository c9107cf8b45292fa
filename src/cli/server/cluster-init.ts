// `polylog cluster init`. It talks only to etcd and does not touch the data directory.
import type { Logger } from '../../../protocols/port/index.ts';
import { initializeCluster } from '../../cluster/metadata/initialize.ts';
import { loadConfig } from '../../config/load.ts';
import { formatIssue } from '../../config/sources.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../hub/clock.ts';
import { connectMetadata } from '../../lifecycle/cluster-member.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { type ConfigOptions, toLoadOptions } from './config-option.ts';

const SILENT_LOGGER: Logger = { debug() {}, info() {}, warn() {}, error() {} };

export async function initCluster(flags: ConfigOptions, io: CliIo): Promise<number> {
  const { config, issues = [] } = await loadConfig(toLoadOptions(flags, io));
  for (const issue of issues) io.err(`${formatIssue(issue)}\n`);
  if (config === undefined) return EXIT.failed;
  const { cluster } = config.broker;
  if (cluster === undefined) {
    io.err(`polylog: ${config.file} has no [cluster] section; see docs/cluster.md\n`);
    return EXIT.failed;
  }
  try {
    const metadata = await connectMetadata(cluster, { clock: SYSTEM_CLOCK, log: SILENT_LOGGER });
    const { clusterId, isNew } = await initializeCluster(
      metadata,
      { ...config.broker, cluster },
      SYSTEM_RANDOM,
    ).finally(() => metadata.close());
    io.out(
      isNew
        ? `Created cluster "${cluster.name}" with id ${clusterId}. Start each node with \`polylog start\`.\n`
        : `Cluster "${cluster.name}" already exists with id ${clusterId}. Nothing was changed.\n`,
    );
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    io.err(`polylog: cannot create the cluster: ${error.message}\n`);
    return EXIT.failed;
  }
}
