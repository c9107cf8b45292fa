// `polylog nodes`.
import type { ClusterNode, ClusterStatus } from '../../admin/node/cluster.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  print,
  printItems,
} from '../subcommands.ts';
import { DRY_RUN, NO_WAIT, type OperationOptions, waitWithProgress } from './operation.ts';

const EXAMPLES = `
Examples:
  polylog nodes list
  polylog nodes drain 2
  polylog nodes undrain 2

To add a node, start it with an empty data directory and run \`polylog partitions rebalance\`.
`;

export const NODE_HEADINGS = [
  'NODE',
  'STATE',
  'RACK',
  'PEER',
  'LEADERS',
  'REPLICAS',
  'IN-SYNC',
  'VERSION',
  'CONDITIONS',
];

export const nodeCells = (node: ClusterNode) => [
  node.nodeId,
  node.state,
  node.rack,
  node.peerAddress,
  node.leaders,
  node.replicas,
  node.inSyncReplicas,
  node.version,
  conditionsOf(node).join(',') || null,
];

function conditionsOf({ conditions, unreachableNodes }: ClusterNode): string[] {
  return [...conditions, ...unreachableNodes.map((nodeId) => `no-link-to-${nodeId}`)];
}

const getStatus = (admin: AdminClient) => admin.request<ClusterStatus>('GET', '/api/v1/cluster');

export function addNodeCommands(cli: CommandLine): void {
  const { io } = cli;
  const group = addCommandGroup(cli, 'nodes', 'list, drain and remove the nodes of a cluster', EXAMPLES);
  addAdminCommand(group, 'list', 'list the nodes with their leaders and replicas', ['nodes list']).action(
    adminAction(cli, async (admin, options: AdminOptions) =>
      printItems(io, options, (await getStatus(admin)).nodes, NODE_HEADINGS, nodeCells),
    ),
  );

  const addChange = (
    verb: string,
    done: string,
    description: string,
    describeRemaining?: (node: ClusterNode) => string | undefined,
  ) =>
    addAdminCommand(group, verb, description, [`nodes ${verb} 2 --dry-run`, `nodes ${verb} 2`])
      .argument('<id>', 'node id', parseInteger)
      .option(...DRY_RUN)
      .action(
        adminAction(
          cli,
          async (admin, options: OperationOptions & { readonly force?: boolean }, nodeId: number) => {
            const { dryRun, force, wait } = options;
            const response = await admin.request('POST', `/api/v1/cluster/nodes:${verb}`, {
              body: { nodeId, dryRun, force },
            });
            // A forced drain need not finish: the node keeps the partitions that no other can lead.
            const isPending = force || wait === false;
            if (describeRemaining !== undefined && !dryRun && !isPending) {
              await waitWithProgress(io, async () => {
                const { current, nodes } = await getStatus(admin);
                if (!current) return 'waiting for etcd';
                const node = nodes.find((other) => other.nodeId === nodeId);
                return node === undefined || node.state === 'down' ? undefined : describeRemaining(node);
              });
            }
            const state = isPending ? 'is being' : 'is';
            print(io, options, response, () => `Node ${nodeId} ${dryRun ? 'can be' : state} ${done}.\n`);
          },
        ),
      );

  addChange(
    'drain',
    'drained',
    'move leadership and MQTT clients off a node',
    ({ nodeId, state, leaders, inSyncReplicas }) => {
      if (state === 'live') throw new CommandError(`Node ${nodeId} was undrained before the drain finished.`);
      return leaders + inSyncReplicas === 0
        ? undefined
        : `${leaders} leaders and ${inSyncReplicas} in-sync replicas remain`;
    },
  )
    .option('--force', 'drain even if a partition falls below min.insync.replicas, and do not wait')
    .option(...NO_WAIT);
  addChange(
    'undrain',
    'returned to service',
    'return a drained node to service',
    ({ nodeId, state, replicas, inSyncReplicas }) => {
      if (state === 'draining') throw new CommandError(`Node ${nodeId} was drained again or is stopping.`);
      return replicas === inSyncReplicas
        ? undefined
        : `${inSyncReplicas} of ${replicas} replicas are in sync`;
    },
  ).option(...NO_WAIT);
  addChange('remove', 'removed', 'remove a stopped node that has no replicas');
}
