// `polylog cluster`.
import type { Command } from 'commander';
import { UPGRADE_ADVICE } from '../../../protocols/cluster/feature-level.ts';
import type { ClusterStatus } from '../../admin/node/cluster.ts';
import type { ClusterUpgrade } from '../../admin/node/operations.ts';
import type { AdminOptions } from '../admin-client.ts';
import type { InitFlags, RecoverFlags } from '../server/cluster-offline.ts';
import { addAdminCommand, addCommandGroup, adminAction, type CommandLine, print } from '../subcommands.ts';
import { table } from '../terminal/table.ts';
import { NODE_HEADINGS, nodeCells } from './nodes.ts';
import { DRY_RUN, type OperationOptions, parseNodeIds } from './operation.ts';

const EXAMPLES = `
Examples:
  polylog cluster init --config hub-1.toml
  polylog cluster status
`;

const INIT_EXAMPLES = `
Examples:
  polylog cluster init --config hub-1.toml
  polylog cluster init --config hub-1.toml --from data

Run it before the first node starts, and again if it is interrupted. An existing cluster is left unchanged.
Exit codes: 0 the cluster exists, 1 failure, 2 usage error.
`;

const RECOVER_EXAMPLES = `
Examples:
  polylog cluster recover --config hub-1.toml
  polylog cluster recover --config hub-2.toml --without 3 --lose-data

Stop all nodes, restore etcd or start an empty one, then run it on one node after another. The last run completes the recovery.
Exit codes: 0 success, 1 failure, 2 usage error.
`;

const OUT_OF_SPACE =
  'etcd is out of space (NOSPACE alarm), so do not restart any node; see "Free space in etcd" in docs/cluster/etcd.md';
const TOPIC_NAMES_MAX = 10;

export function addClusterCommands(cli: CommandLine, addConfigOptions: (command: Command) => Command): void {
  const group = addCommandGroup(cli, 'cluster', 'create, inspect, upgrade and recover a cluster', EXAMPLES);
  addConfigOptions(group.command('init'))
    .description('create the cluster in etcd and store its cluster-wide settings')
    .addHelpText('after', INIT_EXAMPLES)
    .option('--from <directory>', "keep the contents of a stopped single node's data directory")
    .option(...DRY_RUN)
    .action(async (flags: InitFlags) => {
      const { runInit } = await import('../server/cluster-offline.ts');
      cli.finish(await runInit(flags, cli.io));
    });
  addConfigOptions(group.command('recover'))
    .description('repair the metadata after etcd was restored from a backup, or rebuild it if etcd is empty')
    .addHelpText('after', RECOVER_EXAMPLES)
    .option('--without <ids>', 'comma-separated nodes that are lost', parseNodeIds)
    .option('--lose-data', 'accept the loss of records that only lost or damaged replicas had')
    .option(...DRY_RUN)
    .action(async (flags: RecoverFlags) => {
      const { runRecover } = await import('../server/cluster-offline.ts');
      cli.finish(await runRecover(flags, cli.io));
    });
  addAdminCommand(
    group,
    'upgrade',
    'enable the formats of a new release once all nodes run it; this prevents a downgrade',
    ['cluster upgrade --dry-run', 'cluster upgrade'],
  )
    .option(...DRY_RUN)
    .action(
      adminAction(cli, async (admin, options: OperationOptions) => {
        const { dryRun } = options;
        const levels = await admin.request<ClusterUpgrade>('POST', '/api/v1/cluster:upgrade', {
          body: { dryRun },
        });
        print(cli.io, options, levels, ({ from, to }) =>
          from === to
            ? `The cluster already has feature level ${to}.\n`
            : `The feature level ${dryRun ? 'can be' : 'was'} raised from ${from} to ${to}. This prevents a downgrade to a release with a lower level.\n`,
        );
      }),
    );
  addAdminCommand(group, 'status', 'show the nodes and the health of the partitions', [
    'cluster status',
    'cluster status --output json | jq .offlinePartitions',
  ]).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const status = await admin.request<ClusterStatus>('GET', '/api/v1/cluster');
      print(cli.io, options, status, () => formatStatus(status));
    }),
  );
}

function formatStatus(status: ClusterStatus): string {
  return [
    `cluster     ${status.clusterId}`,
    `controller  ${status.controller ?? 'none'}`,
    `features    ${describeFeatureLevel(status)}`,
    `partitions  ${status.partitions} (${status.underReplicatedPartitions} under-replicated, ${status.underMinIsrPartitions} below minimum ISR, ${status.offlinePartitions} offline)`,
    ...(status.current ? [] : [`warning     node ${status.nodeId} cannot reach etcd, so this may be stale`]),
    ...(status.etcdOutOfSpace ? [`warning     ${OUT_OF_SPACE}`] : []),
    ...(status.divergedPartitions > 0
      ? [
          `warning     ${status.divergedPartitions} partitions have a diverged replica; see polylog partitions recover --help`,
        ]
      : []),
    ...(status.singleReplicaTopics > 0 ? [`warning     ${describeSingleReplicas(status)}`] : []),
    '',
    table(NODE_HEADINGS, status.nodes.map(nodeCells)),
  ].join('\n');
}

function describeFeatureLevel({ featureLevel, supportedFeatureLevel }: ClusterStatus): string {
  if (featureLevel >= supportedFeatureLevel) return `level ${featureLevel}`;
  return `level ${featureLevel}; for level ${supportedFeatureLevel}, ${UPGRADE_ADVICE}`;
}

function describeSingleReplicas({
  singleReplicaTopics: count,
  singleReplicaTopicNames,
}: ClusterStatus): string {
  const names = singleReplicaTopicNames.slice(0, TOPIC_NAMES_MAX);
  const list = names.length === 0 ? '' : ` (${names.join(', ')}${names.length < count ? ', …' : ''})`;
  return `${count} ${count === 1 ? 'topic has' : 'topics have'} one replica${list}; add more with \`polylog partitions rebalance --replication-factor 3\``;
}
