// `polylog cluster`.
import type { Command } from 'commander';
import type { ClusterStatus } from '../../admin/node/cluster.ts';
import type { AdminOptions } from '../admin-client.ts';
import type { ConfigOptions } from '../server/config-option.ts';
import { addAdminCommand, addCommandGroup, adminAction, type CommandLine, print } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog cluster init --config hub-1.toml
  polylog cluster status
`;

const INIT_EXAMPLES = `
Examples:
  polylog cluster init --config hub-1.toml

Run it once, before the first node starts. An existing cluster is left unchanged.
Exit codes: 0 the cluster exists, 1 failure, 2 usage error.
`;

export function addClusterCommands(cli: CommandLine, addConfigOptions: (command: Command) => Command): void {
  const group = addCommandGroup(cli, 'cluster', 'create a cluster and show its status', EXAMPLES);
  addConfigOptions(group.command('init'))
    .description('create the cluster in etcd and store its cluster-wide settings')
    .addHelpText('after', INIT_EXAMPLES)
    .action(async (options: ConfigOptions) => {
      const { initCluster } = await import('../server/cluster-init.ts');
      cli.finish(await initCluster(options, cli.io));
    });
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
  const rows = status.nodes.map((node) => [
    node.nodeId,
    node.state,
    node.rack ?? '-',
    node.peerAddress ?? '-',
    node.leaders,
    node.replicas,
    node.inSyncReplicas,
  ]);
  return [
    `cluster     ${status.clusterId}`,
    `controller  ${status.controller ?? 'none'}`,
    `partitions  ${status.partitions} (${status.underReplicatedPartitions} under-replicated, ${status.offlinePartitions} offline)`,
    ...(status.current ? [] : [`warning     node ${status.nodeId} cannot reach etcd, so this may be stale`]),
    '',
    table(['NODE', 'STATE', 'RACK', 'PEER', 'LEADERS', 'REPLICAS', 'IN-SYNC'], rows),
  ].join('\n');
}
