// `polylog volumes`: shows the volume pool and moves partitions within it.

import type { Page } from '../../admin/http/paging.ts';
import type { MoveOutcome, ReplicaVolume, Volume } from '../../admin/node/volumes.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  formatByteCount,
  print,
} from '../subcommands.ts';
import { table } from '../terminal/table.ts';
import { NO_WAIT, type OperationOptions, parseNodeIds, waitWithProgress } from './operation.ts';

const EXAMPLES = `
Examples:
  polylog volumes list
  polylog volumes show telemetry
  polylog volumes move telemetry cold
`;

interface MoveOptions extends OperationOptions {
  readonly partition?: number[];
  readonly node?: number;
}

const pathOf = (topic: string): string => `/api/v1/topics/${encodeURIComponent(topic)}/volumes`;
const replicaName = ({ partition, nodeId }: Pick<MoveOutcome, 'partition' | 'nodeId'>): string =>
  `partition ${partition} on node ${nodeId}`;

export function addVolumeCommands(cli: CommandLine): void {
  const volumes = addCommandGroup(
    cli,
    'volumes',
    'show the volume pool and move partitions within it',
    EXAMPLES,
  );

  addAdminCommand(volumes, 'list', "list each node's volumes and the moves to them", ['volumes list']).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const page = await admin.request<Page<Volume>>('GET', '/api/v1/volumes');
      print(cli.io, options, page, () => formatVolumes(page));
    }),
  );

  addAdminCommand(volumes, 'show', "show the volume of each of a topic's replicas", [
    'volumes show telemetry',
  ])
    .argument('<topic>', 'topic name')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, topic: string) => {
        const page = await admin.request<Page<ReplicaVolume>>('GET', pathOf(topic));
        print(cli.io, options, page, () => formatReplicas(page));
      }),
    );

  addAdminCommand(
    volumes,
    'move',
    'move partitions to another volume; naming their own volume cancels a move',
    ['volumes move telemetry cold', 'volumes move telemetry default --partition 0,1 --node 2'],
  )
    .argument('<topic>', 'topic name')
    .argument('<volume>', 'volume name; "default" is the data directory')
    .option('--partition <numbers>', 'partitions to move (default: all)', parseNodeIds)
    .option('--node <id>', 'move only the replicas of this node', parseInteger)
    .option(...NO_WAIT)
    .action(
      adminAction(cli, (admin, options: MoveOptions, topic: string, volume: string) =>
        move(cli, admin, options, topic, volume),
      ),
    );
}

async function move(
  { io }: CommandLine,
  admin: AdminClient,
  options: MoveOptions,
  topic: string,
  volume: string,
): Promise<void> {
  const body = { volume, partitions: options.partition, nodeId: options.node };
  const page = await admin.request<Page<MoveOutcome>>('POST', pathOf(topic), { body });
  const accepted = page.items.filter(({ error }) => error === null);
  const problems = [
    ...page.items.flatMap((item) => (item.error === null ? [] : `${replicaName(item)}: ${item.error}`)),
    ...(page.unavailableNodes ?? [])
      .filter((id) => (options.node ?? id) === id)
      .map((id) => `node ${id} did not confirm its moves`),
  ];
  if (page.items.length + problems.length === 0) throw new CommandError('no replica matches the selection');
  if (options.wait !== false && problems.length === 0)
    await waitWithProgress(io, () => describeRemaining(admin, topic, volume, accepted));
  const verb = options.wait === false || problems.length > 0 ? 'Moving' : 'Moved';
  print(
    io,
    options,
    page,
    () => `${verb} ${accepted.length} of ${page.items.length} replicas of ${topic} to volume ${volume}.\n`,
  );
  if (problems.length > 0) throw new CommandError(problems.slice(0, 20).join('\n'));
}

/** Counts by partition, because on a shared volume the only replica follows the leader. */
async function describeRemaining(
  admin: AdminClient,
  topic: string,
  volume: string,
  accepted: readonly MoveOutcome[],
): Promise<string | undefined> {
  const { items, unavailableNodes = [] } = await admin.request<Page<ReplicaVolume>>('GET', pathOf(topic));
  const partitions = new Set(accepted.map(({ partition }) => partition));
  const moves = items.flatMap(({ partition, move }) =>
    partitions.has(partition) && move?.to === volume ? move : [],
  );
  const failed = moves.find(({ error }) => error !== null);
  if (failed !== undefined)
    throw new CommandError(
      `partition ${failed.partition}: ${failed.error}\nThe hub keeps retrying; see polylog volumes show ${topic}.`,
    );
  const copiedBytes = moves.reduce((sum, move) => sum + move.copiedBytes, 0);
  if (moves.length > 0)
    return `${moves.length} replicas left, ${formatByteCount(copiedBytes)} of them copied`;
  const silent = accepted.find(({ nodeId }) => unavailableNodes.includes(nodeId));
  if (silent !== undefined) return `waiting for node ${silent.nodeId}`;
  const arrived = new Set(items.flatMap((item) => (item.volume === volume ? item.partition : [])));
  const present = new Set(items.map(({ partition }) => partition));
  if ([...partitions].some((partition) => !present.has(partition))) return 'waiting for a leader';
  if ([...partitions].every((partition) => arrived.has(partition))) return undefined;
  throw new CommandError('the move was cancelled or replaced');
}

function formatProgress({ copiedBytes, totalBytes, error }: NonNullable<ReplicaVolume['move']>): string {
  if (error !== null) return `retrying: ${error}`;
  return totalBytes === 0 ? 'waiting' : `${formatByteCount(copiedBytes)} of ${formatByteCount(totalBytes)}`;
}

function formatUnavailable({ unavailableNodes = [] }: Page<unknown>): string {
  return unavailableNodes.length === 0 ? '' : `\nNo answer from nodes: ${unavailableNodes.join(', ')}\n`;
}

function formatVolumes(page: Page<Volume>): string {
  const { items } = page;
  const rows = items.map((volume) => [
    volume.nodeId,
    volume.name,
    [volume.state, ...(volume.default ? ['default'] : []), ...(volume.cordoned ? ['cordoned'] : [])].join(
      ',',
    ),
    volume.partitions,
    formatByteCount(volume.logBytes),
    volume.usableBytes === null ? null : formatByteCount(volume.usableBytes),
    volume.path,
  ]);
  const problems = items.flatMap(({ nodeId, name, problem }) =>
    problem === null ? [] : [[nodeId, name, problem]],
  );
  const moves = items.flatMap(({ nodeId, moves }) =>
    moves.map((move) => [
      nodeId,
      `${move.topic}:${move.partition}`,
      move.from,
      move.to,
      formatProgress(move),
    ]),
  );
  const tables = [
    table(['NODE', 'VOLUME', 'STATE', 'PARTITIONS', 'LOGS', 'FREE', 'PATH'], rows),
    ...(problems.length > 0 ? [table(['NODE', 'VOLUME', 'PROBLEM'], problems)] : []),
    ...(moves.length > 0 ? [table(['NODE', 'PARTITION', 'FROM', 'TO', 'PROGRESS'], moves)] : []),
  ];
  return tables.join('\n') + formatUnavailable(page);
}

function formatReplicas(page: Page<ReplicaVolume>): string {
  const rows = page.items
    .toSorted((a, b) => a.partition - b.partition)
    .map(({ partition, nodeId, volume, move }) => [
      partition,
      nodeId,
      volume,
      move?.to ?? null,
      move && formatProgress(move),
    ]);
  return table(['PARTITION', 'NODE', 'VOLUME', 'MOVING TO', 'PROGRESS'], rows) + formatUnavailable(page);
}
