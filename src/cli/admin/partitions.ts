// `polylog partitions`.
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { PartitionName } from '../../../protocols/port/index.ts';
import type { Elections, PartitionMoves, Reassignments } from '../../admin/node/operations.ts';
import type { PartitionItem } from '../../admin/node/replicas.ts';
import { parseSize } from '../../config/units.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { parsePositiveInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  formatByteCount,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { table } from '../terminal/table.ts';
import { DRY_RUN, NO_WAIT, type OperationOptions, parseNodeIds, waitWithProgress } from './operation.ts';

interface MoveOptions extends OperationOptions {
  readonly rate?: number;
  readonly to?: number[];
  readonly cancel?: boolean;
  readonly replicationFactor?: number;
  readonly exclude?: number[];
}

const PATH = '/api/v1/cluster/partitions';
const RATE = [
  '--rate <size>',
  'bytes per second and node for all moves, until changed; 0B: unlimited',
  parseRate,
] as const;
const NOTHING_CHANGED = 'Dry run: nothing was changed.\n';
/** Keeps a request below the API's body limit. */
const MOVES_PER_REQUEST = 100;

const EXAMPLES = `
Examples:
  polylog partitions list --unhealthy
  polylog partitions move orders:0 --to 2,3,4
  polylog partitions rebalance --replication-factor 3 --rate 50MiB
  polylog partitions elect

Moves continue if the command is interrupted.
`;

const nameOf = ({ topic, partition }: PartitionName) => `${topic}:${partition}`;
const getReassignments = (admin: AdminClient) =>
  admin.request<Reassignments>('GET', '/api/v1/cluster/reassignments');

export function addPartitionCommands(cli: CommandLine): void {
  const group = addCommandGroup(
    cli,
    'partitions',
    'move partitions and elect their leaders in a cluster',
    EXAMPLES,
  );
  addList(cli, group);
  addMoves(cli, group);
  addElections(cli, group);
}

function addList(cli: CommandLine, group: Command): void {
  addAdminCommand(group, 'list', 'list partitions with their leaders, replicas and moves', [
    'partitions list --search orders',
    'partitions list --unhealthy',
  ])
    .option('--search <text>', 'show only topics whose name contains this text')
    .option('--unhealthy', 'show only offline and under-replicated partitions')
    .action(
      adminAction(
        cli,
        async (admin, options: AdminOptions & { readonly search?: string; readonly unhealthy?: true }) => {
          const query = queryString({ search: options.search, unhealthy: options.unhealthy && 'true' });
          const headings = ['PARTITION', 'LEADER', 'REPLICAS', 'IN-SYNC', 'END', 'LAG', 'ADDING', 'REMOVING'];
          await printItems(cli.io, options, partitionsWithMoves(admin, query), headings, (item) => [
            nameOf(item),
            item.leader,
            item.replicas.map(({ nodeId }) => nodeId).join(),
            item.replicas.flatMap(({ nodeId, inSync }) => (inSync ? [nodeId] : [])).join() || null,
            item.logEnd,
            item.logEnd === null ? null : lagOf(item),
            item.adding.join() || null,
            item.removing.join() || null,
          ]);
        },
      ),
    );
}

const lagOf = ({ replicas }: PartitionItem) => Math.max(...replicas.map(({ lag }) => lag ?? 0));

async function* partitionsWithMoves(admin: AdminClient, query: string) {
  const moves = new Map((await getReassignments(admin)).reassignments.map((move) => [nameOf(move), move]));
  for await (const item of admin.items<PartitionItem>(PATH + query)) {
    const { adding = [], removing = [] } = moves.get(nameOf(item)) ?? {};
    yield { ...item, adding, removing };
  }
}

function addMoves(cli: CommandLine, group: Command): void {
  addAdminCommand(group, 'move', 'move partitions to other nodes, cancel moves or change their rate', [
    'partitions move orders:0 orders:1 --to 2,3,4',
    'partitions move --rate 10MiB',
    'partitions move --cancel',
  ])
    .argument('[partitions...]', 'each as topic:number', collectPartition)
    .option('--to <ids>', 'comma-separated nodes, the preferred leader first', parseNodeIds)
    .addOption(new Option('--cancel', 'cancel the moves of these partitions, or of all').conflicts('to'))
    .option(...RATE)
    .option(...DRY_RUN)
    .option(...NO_WAIT)
    .action(
      adminAction(cli, async (admin, options: MoveOptions, named: PartitionName[]) => {
        const { to, cancel, rate, dryRun } = options;
        const isComplete = named.length > 0 ? to !== undefined : to === undefined && rate !== undefined;
        if (!cancel && !isComplete)
          throw new CommandError('Name partitions and --to, or use --cancel or --rate.', EXIT.usage);
        const cancelsAll = cancel && named.length === 0;
        const partitions = cancelsAll ? (await getReassignments(admin)).reassignments : named;
        const requests = partitions.map(({ topic, partition }) => ({
          topic,
          partition,
          replicas: to ?? null,
        }));
        const started: PartitionMoves = { rate: 0, moves: [] };
        do {
          const body = {
            moves: requests.splice(0, MOVES_PER_REQUEST),
            skipCompleted: cancelsAll,
            rate,
            dryRun,
          };
          const response = await admin.request<PartitionMoves>('POST', `${PATH}:move`, { body });
          started.rate = response.rate;
          started.moves.push(...response.moves);
        } while (requests.length > 0);
        await followMoves(cli.io, admin, options, started);
      }),
    );
  addAdminCommand(group, 'rebalance', 'spread replicas evenly, or change the replication factor', [
    'partitions rebalance --dry-run',
    'partitions rebalance orders --replication-factor 3',
    'partitions rebalance --exclude 4 --rate 50MiB',
  ])
    .argument('[names...]', 'topics (default: all)')
    .option(
      '--replication-factor <count>',
      'replicas per partition (default: unchanged)',
      parsePositiveInteger,
    )
    .option('--exclude <ids>', 'comma-separated nodes that give up their replicas', parseNodeIds)
    .option(...RATE)
    .option(...DRY_RUN)
    .option(...NO_WAIT)
    .action(
      adminAction(cli, async (admin, options: MoveOptions, topics: string[]) => {
        const { replicationFactor, exclude, rate, dryRun } = options;
        const body = {
          topics: topics.length > 0 ? topics : undefined,
          replicationFactor,
          exclude,
          rate,
          dryRun,
        };
        const started = await admin.request<PartitionMoves>('POST', `${PATH}:rebalance`, { body });
        // The plan relies on the moves in progress, such as those of an interrupted run.
        const { reassignments } = await getReassignments(admin);
        const inProgress = reassignments.filter(({ topic }) => body.topics?.includes(topic) ?? true);
        await followMoves(cli.io, admin, options, started, inProgress);
      }),
    );
}

async function followMoves(
  io: CliIo,
  admin: AdminClient,
  options: MoveOptions,
  started: PartitionMoves,
  inProgress: Reassignments['reassignments'] = [],
): Promise<void> {
  const { moves, rate } = started;
  const rows = moves.map((move) => [nameOf(move), move.from.join(), move.to.join()]);
  const noMoves = options.cancel ? 'No moves to cancel.\n' : 'No new moves.\n';
  print(io, options, started, () =>
    [
      rows.length === 0 ? noMoves : table(['PARTITION', 'FROM', 'TO'], rows, io.columns),
      `Rate limit: ${rate === 0 ? 'none' : `${formatByteCount(rate)}/s per node`}.\n`,
      options.dryRun ? NOTHING_CHANGED : '',
    ].join(''),
  );
  const targets = new Map<string, string>();
  for (const { replicas, removing, ...name } of inProgress)
    targets.set(nameOf(name), replicas.filter((nodeId) => !removing.includes(nodeId)).join());
  for (const move of moves) targets.set(nameOf(move), move.to.join());
  if (options.dryRun || !options.wait || targets.size === 0) return;
  await waitWithProgress(io, async () => {
    const { current, reassignments } = await getReassignments(admin);
    if (!current) return 'waiting for etcd';
    const pending = reassignments.filter((move) => targets.has(nameOf(move)));
    if (pending.length === 0) return undefined;
    let lag = 0;
    if (io.progress !== undefined)
      for await (const item of admin.items<PartitionItem>(`${PATH}?unhealthy=true`))
        if (targets.has(nameOf(item))) lag += lagOf(item);
    return `${targets.size - pending.length} of ${targets.size} partitions moved, ${lag} offsets behind`;
  });
  for await (const item of admin.items<PartitionItem>(PATH)) {
    const actual = item.replicas.map(({ nodeId }) => nodeId).join();
    if (actual !== (targets.get(nameOf(item)) ?? actual))
      throw new CommandError(
        `The move of ${nameOf(item)} was cancelled or replaced; its replicas are ${actual}.`,
      );
  }
  if (options.output === 'table') io.out('All moves are complete.\n');
}

function addElections(cli: CommandLine, group: Command): void {
  const elect = async (admin: AdminClient, options: OperationOptions, action: string, fields: object) => {
    const response = await admin.request<Elections>('POST', `${PATH}:${action}`, {
      body: { ...fields, dryRun: options.dryRun },
    });
    const lines = response.elected.map(
      ({ leader, logEnd, ...name }) =>
        `${nameOf(name)}: leader ${leader}${logEnd === undefined ? '' : `, log end ${logEnd}`}\n`,
    );
    print(
      cli.io,
      options,
      response,
      () => (lines.join('') || 'No leader changes.\n') + (options.dryRun ? NOTHING_CHANGED : ''),
    );
    if (response.skipped.length > 0) throw new CommandError(response.skipped.join('\n'));
  };
  addAdminCommand(group, 'elect', 'return leadership to the preferred replicas', [
    'partitions elect',
    'partitions elect orders:0',
  ])
    .argument('[partitions...]', 'each as topic:number (default: all)', collectPartition)
    .option(...DRY_RUN)
    .action(
      adminAction(cli, (admin, options: OperationOptions, partitions: PartitionName[]) =>
        elect(admin, options, 'elect', partitions.length > 0 ? { partitions } : {}),
      ),
    );
  addAdminCommand(
    group,
    'recover',
    'elect the longest reachable log of an offline partition, or make diverged replicas follow the leader',
    ['partitions recover orders:0 --dry-run', 'partitions recover orders:0 --lose-data'],
  )
    .argument('<partition>', 'as topic:number', parsePartition)
    .option('--lose-data', 'accept the loss of records that only unreachable or diverged replicas have')
    .option(...DRY_RUN)
    .action(
      adminAction(
        cli,
        (admin, options: OperationOptions & { readonly loseData?: boolean }, name: PartitionName) =>
          elect(admin, options, 'recover', { ...name, loseData: options.loseData }),
      ),
    );
}

function parsePartition(text: string): PartitionName {
  const [, topic, partition] = /^(.+):(\d{1,9})$/.exec(text) ?? [];
  if (topic === undefined) throw new InvalidArgumentError('It must be topic:number, such as orders:0.');
  return { topic, partition: Number(partition) };
}

function collectPartition(text: string, previous: readonly PartitionName[] = []): PartitionName[] {
  return [...previous, parsePartition(text)];
}

function parseRate(text: string): number {
  const bytes = text === '0' ? 0 : parseSize(text.replace(/\/s$/, ''));
  if (bytes === undefined) throw new InvalidArgumentError('It must be a size such as 50MiB.');
  return bytes;
}
