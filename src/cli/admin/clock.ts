import { formatWait } from '../../admin/format-wait.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { NodeClock } from '../../admin/node/clock.ts';
import type { AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, addCommandGroup, adminAction, type CommandLine, print } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog clock show
  polylog clock accept
`;

export function addClockCommands(cli: CommandLine): void {
  const clock = addCommandGroup(
    cli,
    'clock',
    "show the nodes' clocks, and confirm one that has jumped",
    EXAMPLES,
  );

  addAdminCommand(clock, 'show', "show each node's time; fails if a clock is not trusted", [
    'clock show',
  ]).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const page = await admin.request<Page<NodeClock>>('GET', '/api/v1/clock');
      print(cli.io, options, page, () => format(page));
      requireTrusted(page);
    }),
  );

  addAdminCommand(
    clock,
    'accept',
    'confirm that the system clock is right; data that has expired by it is deleted',
    ['clock accept', 'clock accept --node 2'],
  )
    .option('--node <id>', 'only the clock of this node', parseInteger)
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { node?: number }) => {
        const page = await admin.request<Page<NodeClock>>('POST', '/api/v1/clock:accept', {
          body: { nodeId: options.node },
        });
        print(cli.io, options, page, () => format(page));
        const isSelected = (nodeId: number): boolean => (options.node ?? nodeId) === nodeId;
        const items = page.items.filter(({ nodeId }) => isSelected(nodeId));
        const missing =
          page.unavailableNodes?.find(isSelected) ?? (items.length === 0 ? options.node : undefined);
        if (missing !== undefined) throw new CommandError(`node ${missing} did not answer`);
        requireTrusted({ ...page, items }, 'refused to accept the clock: ');
      }),
    );
}

function requireTrusted({ items }: Page<NodeClock>, prefix = ''): void {
  const problems = items.flatMap(({ nodeId, problem }) =>
    problem === null ? [] : `node ${nodeId}: ${prefix}${problem}`,
  );
  if (problems.length > 0) throw new CommandError(problems.join('\n'));
}

function format({ items, unavailableNodes = [] }: Page<NodeClock>): string {
  const nodes = items.map(({ nodeId, state, timeMs, systemTimeMs }) => [
    nodeId,
    state,
    new Date(timeMs).toISOString(),
    new Date(systemTimeMs).toISOString(),
  ]);
  const unavailable = unavailableNodes.map((nodeId) => [nodeId, 'unavailable', null, null]);
  const notes = items
    .filter(({ state, unconfirmedMs }) => state === 'trusted' && unconfirmedMs > 0)
    .map(
      ({ nodeId, unconfirmedMs }) =>
        `Node ${nodeId} has skipped ${formatWait(unconfirmedMs)}. That time counts towards deletion only after \`polylog clock accept\`.\n`,
    );
  return table(['NODE', 'STATE', 'HUB TIME', 'SYSTEM TIME'], [...nodes, ...unavailable]) + notes.join('');
}
