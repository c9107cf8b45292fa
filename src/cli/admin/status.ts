import { BOUND_WORDS } from '../../admin/bounds.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { Problem } from '../../admin/monitoring/checks/problem.ts';
import type { Overview } from '../../admin/monitoring/overview-routes.ts';
import type { NodeBackup } from '../../admin/node/backup-status.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  adminAction,
  type CommandLine,
  formatByteCount,
  formatTimestamp,
  print,
} from '../subcommands.ts';

const EXAMPLES = `
Examples:
  polylog status
  polylog status --output json | jq -r '.problems[].message'

Exits with 1 if a problem is an error. Warnings do not change the exit code.
`;

export function addStatusCommand(cli: CommandLine): void {
  addAdminCommand(cli.program, 'status', 'show totals and current problems', EXAMPLES).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const overview = await admin.request<Overview>('GET', '/api/v1/overview');
      const problems = await admin.request<Page<Problem>>('GET', '/api/v1/problems');
      const backups = await admin.request<Page<NodeBackup>>('GET', '/api/v1/backups');
      const { items, unavailableNodes } = problems;
      print(cli.io, options, { ...overview, backups: backups.items, problems: items, unavailableNodes }, () =>
        [
          ...totalLines(overview),
          `Backup:  ${describeBackup(backups)}`,
          '',
          ...problemLines(problems, admin.baseUrl),
        ]
          .map((line) => `${escapeControlCharacters(line)}\n`)
          .join(''),
      );
      if (items.some(({ severity }) => severity === 'error')) throw new CommandError('');
    }),
  );
}

function totalLines({
  topics,
  records,
  recordsBound = 'exact',
  logBytes,
  disk,
  flushedBytesPerDay,
  connections,
}: Overview): string[] {
  return [
    `Clients: ${connections.kafka} Kafka, ${connections.mqtt} MQTT`,
    `Topics:  ${topics}`,
    `Records: ${BOUND_WORDS[recordsBound]}${records}`,
    `Disk:    ${formatByteCount(logBytes)} used${disk ? `, ${formatByteCount(disk.usableBytes)} free` : ''}`,
    ...(flushedBytesPerDay === undefined ? [] : [`Writes:  ${describeWrites(flushedBytesPerDay)}`]),
  ];
}

function describeWrites(bytesPerDay: number | null): string {
  return bytesPerDay === null
    ? 'estimated 10 minutes after a start'
    : `about ${formatByteCount(bytesPerDay)} per day`;
}

function describeBackup({ items, unavailableNodes }: Page<NodeBackup>): string {
  const node = items.find(({ state }) => state !== 'off' && state !== 'standby');
  if (node === undefined)
    return unavailableNodes || items.some(({ state }) => state === 'standby') ? 'unknown' : 'none';
  const { state, isOverdue, oldestPointTimeMs, lastPoint } = node;
  const from = oldestPointTimeMs === undefined ? '' : ` from ${formatTimestamp(oldestPointTimeMs)}`;
  const points = lastPoint ? `, restore points${from} until ${formatTimestamp(lastPoint.timeMs)}` : '';
  return (isOverdue ? 'overdue' : state) + points;
}

function problemLines({ items, unavailableNodes }: Page<Problem>, baseUrl: string): string[] {
  if (items.length === 0) return [`No problems${unavailableNodes ? ' on the nodes that responded' : ''}.`];
  return items.flatMap(({ severity, nodeId, message, link }) => [
    `${severity}: ${nodeId === undefined ? '' : `node ${nodeId}: `}${message}`,
    `  ${baseUrl}${link}`,
  ]);
}
