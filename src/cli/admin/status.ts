import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine, formatByteCount, print } from '../subcommands.ts';

interface Overview {
  readonly topics: number;
  readonly records: number;
  readonly logBytes: number;
  readonly disk: { readonly usableBytes: number } | null;
  /** Null for ten minutes after a start. */
  readonly flushedBytesPerDay: number | null;
  readonly connections: { readonly kafka: number; readonly mqtt: number };
}

interface Problems {
  readonly items: readonly {
    readonly severity: 'error' | 'warning';
    readonly message: string;
    readonly link: string;
    readonly nodeId?: number;
  }[];
  readonly unavailableNodes?: readonly number[];
}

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
      const problems = await admin.request<Problems>('GET', '/api/v1/problems');
      const { items, unavailableNodes } = problems;
      print(cli.io, options, { ...overview, problems: items, unavailableNodes }, () =>
        [...totalLines(overview), '', ...problemLines(problems, admin.baseUrl)]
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
  logBytes,
  disk,
  flushedBytesPerDay,
  connections,
}: Overview): string[] {
  return [
    `Clients: ${connections.kafka} Kafka, ${connections.mqtt} MQTT`,
    `Topics:  ${topics}`,
    `Records: ${records}`,
    `Disk:    ${formatByteCount(logBytes)} used${disk ? `, ${formatByteCount(disk.usableBytes)} free` : ''}`,
    ...(flushedBytesPerDay === undefined ? [] : [`Writes:  ${describeWrites(flushedBytesPerDay)}`]),
  ];
}

function describeWrites(bytesPerDay: number | null): string {
  return bytesPerDay === null
    ? 'estimated 10 minutes after a start'
    : `about ${formatByteCount(bytesPerDay)} per day`;
}

function problemLines({ items, unavailableNodes }: Problems, baseUrl: string): string[] {
  if (items.length === 0) return [`No problems${unavailableNodes ? ' on the nodes that responded' : ''}.`];
  return items.flatMap(({ severity, nodeId, message, link }) => [
    `${severity}: ${nodeId === undefined ? '' : `node ${nodeId}: `}${message}`,
    `  ${baseUrl}${link}`,
  ]);
}
