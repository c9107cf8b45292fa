import { type Command, InvalidArgumentError } from 'commander';
import type { QuotaItem } from '../../admin/security/quotas.ts';
import { parseSize } from '../../config/units.ts';
import type { AdminOptions } from '../admin-client.ts';
import { parsePositiveInteger } from '../arguments.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addListCommand,
  adminAction,
  type CommandLine,
  formatByteCount,
  print,
  queryString,
} from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';

const QUOTAS_PATH = '/api/v1/quotas';
const HEADINGS = ['USER', 'CLIENT', 'PRODUCE/S', 'FETCH/S', 'MESSAGES/S', 'SOURCE', 'CAPS'];
const EXAMPLES = `
Examples:
  polylog quotas list
  polylog quotas set pump7 --producer-byte-rate 1MiB
  polylog quotas set --client-id '*' --producer-message-rate 100    the default for each client ID
  polylog quotas delete pump7
`;

type Rate = number | 'none';

interface EntityOptions extends AdminOptions {
  readonly clientId?: string;
}

interface SetOptions extends EntityOptions {
  readonly producerByteRate?: Rate;
  readonly consumerByteRate?: Rate;
  readonly producerMessageRate?: Rate;
}

export function addQuotaCommands(cli: CommandLine): void {
  const quotas = addCommandGroup(cli, 'quotas', 'manage rate limits per user and client ID', EXAMPLES);
  addListCommand<QuotaItem>(cli, quotas, {
    description: 'list quotas',
    nameField: 'user',
    path: QUOTAS_PATH,
    headings: HEADINGS,
    toCells: quotaCells,
  });
  addEntityCommand(quotas, 'set', 'create or change a quota; "none" removes a rate', [
    'quotas set pump7 --producer-byte-rate 1MiB --consumer-byte-rate none',
    "quotas set --client-id '*' --producer-message-rate 100",
  ])
    .option('--producer-byte-rate <size>', 'bytes written per second', parseByteRate)
    .option('--consumer-byte-rate <size>', 'bytes fetched per second over Kafka', parseByteRate)
    .option('--producer-message-rate <count>', 'messages written per second', parseRate)
    .action(
      adminAction(cli, async (admin, options: SetOptions, user: string | undefined) => {
        const body = {
          producerByteRate: toJson(options.producerByteRate),
          consumerByteRate: toJson(options.consumerByteRate),
          producerMessageRate: toJson(options.producerMessageRate),
        };
        const path = QUOTAS_PATH + queryString({ user, clientId: options.clientId });
        const response = await admin.request<QuotaItem>('PATCH', path, { body });
        print(cli.io, options, response, (quota, columns) => table(HEADINGS, [quotaCells(quota)], columns));
      }),
    );
  addEntityCommand(quotas, 'delete', 'delete a quota', [
    'quotas delete pump7',
    "quotas delete --client-id '*'",
  ]).action(
    adminAction(cli, async (admin, options: EntityOptions, user: string | undefined) => {
      const entity = { user, clientId: options.clientId };
      await admin.request('DELETE', QUOTAS_PATH + queryString(entity));
      print(cli.io, options, { deleted: entity }, () => 'Deleted the quota.\n');
    }),
  );
}

function addEntityCommand(
  parent: Command,
  name: string,
  description: string,
  examples: readonly string[],
): Command {
  return addAdminCommand(parent, name, description, examples)
    .argument('[user]', 'user name, or * for the default')
    .option('--client-id <id>', 'client ID, or * for the default');
}

function parseRate(text: string): Rate {
  return text === 'none' ? text : parsePositiveInteger(text);
}

function parseByteRate(text: string): Rate {
  if (text === 'none') return text;
  const bytes = /^\d+$/.test(text) ? Number(text) : parseSize(text);
  if (bytes === undefined || bytes < 1)
    throw new InvalidArgumentError('It must be a positive size such as 65536 or 1MiB, or "none".');
  return bytes;
}

function toJson(rate: Rate | undefined): number | null | undefined {
  return rate === 'none' ? null : rate;
}

function quotaCells(quota: QuotaItem): readonly Cell[] {
  const byteRates = [quota.producerByteRate, quota.consumerByteRate].map((rate) =>
    rate === null ? null : formatByteCount(rate),
  );
  const caps = Object.entries(quota.caps ?? {}).map(([key, limit]) => `${key}=${limit}`);
  return [
    quota.user,
    quota.clientId,
    ...byteRates,
    quota.producerMessageRate,
    quota.source,
    caps.join(',') || null,
  ];
}
