import type { TransactionDetail, TransactionItem } from '../../admin/transactions/routes.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  formatTimestamp,
  print,
  printItems,
} from '../subcommands.ts';
import { table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog transactions list
  polylog transactions list --output json | jq 'select(.state == "ongoing")'
  polylog transactions describe orders-7
  polylog transactions abort orders-7

abort ends the open transaction and fences its producer, which unblocks read_committed consumers.
`;

export function addTransactionCommands(cli: CommandLine): void {
  const { io } = cli;
  const transactions = addCommandGroup(cli, 'transactions', 'manage Kafka transactions', EXAMPLES);

  addAdminCommand(transactions, 'list', 'list transactional IDs and their state', [
    'transactions list',
    'transactions list --output json | jq -r \'select(.state == "ongoing").transactionalId\'',
  ]).action(
    adminAction(cli, (admin, options: AdminOptions) =>
      printItems(
        io,
        options,
        admin.items<TransactionItem>('/api/v1/transactions'),
        HEADINGS,
        transactionCells,
      ),
    ),
  );

  addAdminCommand(transactions, 'describe', 'show the producer, partitions and groups of a transaction', [
    'transactions describe orders-7',
    'transactions describe orders-7 --output json | jq .partitions',
  ])
    .argument('<id>', 'transactional id')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) =>
        print(
          io,
          options,
          await admin.request<TransactionDetail>('GET', transactionPath(id)),
          formatTransaction,
        ),
      ),
    );

  addAdminCommand(transactions, 'abort', 'abort the open transaction and fence its producer', [
    'transactions abort orders-7',
  ])
    .argument('<id>', 'transactional id')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) =>
        print(
          io,
          options,
          await admin.request<TransactionDetail>('POST', `${transactionPath(id)}:abort`),
          formatTransaction,
        ),
      ),
    );
}

const transactionPath = (id: string): string => `/api/v1/transactions/${encodeURIComponent(id)}`;

const HEADINGS = ['TRANSACTIONAL ID', 'STATE', 'PRODUCER', 'EPOCH', 'TIMEOUT', 'OPEN SINCE', 'UPDATED'];

function transactionCells(item: TransactionItem) {
  const { transactionalId, state, producerId, producerEpoch, timeoutMs, startedAtMs, updatedAtMs } = item;
  return [
    transactionalId,
    state,
    producerId,
    producerEpoch,
    `${timeoutMs / 1_000} s`,
    formatTimestamp(startedAtMs),
    formatTimestamp(updatedAtMs),
  ];
}

function formatTransaction(transaction: TransactionDetail, columns?: number): string {
  const participants = [
    ...transaction.partitions.map(({ topic, partition }) => ['topic', `${topic}:${partition}`]),
    ...transaction.groups.map((group) => ['group', group]),
  ];
  const summary = table(HEADINGS, [transactionCells(transaction)], columns);
  return participants.length === 0
    ? summary
    : `${summary}\n${table(['KIND', 'WRITTEN TO'], participants, columns)}`;
}
