import type { Page } from '../../admin/http/paging.ts';
import type { NodeScrub } from '../../admin/node/scrub.ts';
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine, print } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

export function addScrubCommand(cli: CommandLine): void {
  const description = 'show the background verification of the logs; fails if a segment is damaged';
  addAdminCommand(cli.program, 'scrub', description, ['scrub', 'scrub --output json']).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const page = await admin.request<Page<NodeScrub>>('GET', '/api/v1/scrub');
      print(cli.io, options, page, () => format(page));
      const damaged = page.items.reduce((sum, { damagedSegments }) => sum + damagedSegments, 0);
      if (damaged > 0) throw new CommandError(`damaged segments: ${damaged}`);
    }),
  );
}

function format({ items, unavailableNodes = [] }: Page<NodeScrub>): string {
  const nodes = items.map(({ nodeId, state, progress, completedAtMs, damagedSegments }) => [
    nodeId,
    progress === null ? state : `${state} (${Math.floor(100 * progress)}%)`,
    completedAtMs === null ? null : new Date(completedAtMs).toISOString(),
    damagedSegments,
  ]);
  const unavailable = unavailableNodes.map((nodeId) => [nodeId, 'unavailable', null, null]);
  const segments = items.flatMap(({ nodeId, damaged }) =>
    damaged.map(({ topic, partition, offset, endOffset, file }) => [
      nodeId,
      `${topic}:${partition}`,
      `${offset}-${endOffset - 1}`,
      file,
    ]),
  );
  const summary = table(['NODE', 'STATE', 'LAST PASS', 'DAMAGED'], [...nodes, ...unavailable]);
  return segments.length === 0
    ? summary
    : `${summary}\n${table(['NODE', 'PARTITION', 'OFFSETS', 'FILE'], segments)}`;
}
