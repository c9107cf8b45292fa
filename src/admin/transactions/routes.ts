// Routes that list, describe and abort transactions.

import * as z from 'zod';
import type { TransactionError, TransactionView } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses, integerQuery, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const stateSchema = z.enum([
  'empty',
  'ongoing',
  'prepare-commit',
  'prepare-abort',
  'complete-commit',
  'complete-abort',
  'dead',
]);

const itemSchema = z
  .strictObject({
    transactionalId: z.string(),
    state: stateSchema,
    producerId: z.int(),
    producerEpoch: z.int(),
    timeoutMs: count.meta({ description: 'Transaction timeout.' }),
    startedAtMs: milliseconds.nullable().meta({ description: 'Null if no transaction is open.' }),
    updatedAtMs: milliseconds,
  })
  .meta({
    id: 'TransactionSummary',
    description: 'A transactional ID and its latest state.',
  });

const transactionPage = pageSchema(itemSchema, 'TransactionPage', 'A page of transactional IDs.');

const transactionSchema = z
  .strictObject({
    ...itemSchema.shape,
    partitions: z
      .array(z.strictObject({ topic: z.string(), partition: count }))
      .meta({ description: 'Partitions in the open transaction.' }),
    groups: z
      .array(z.string())
      .meta({ description: 'Consumer groups whose offsets are committed with the open transaction.' }),
  })
  .meta({
    id: 'Transaction',
    description: 'A transactional ID and its open transaction.',
  });

export type TransactionItem = z.output<typeof itemSchema>;
export type TransactionDetail = z.output<typeof transactionSchema>;

const params = z.strictObject({ transaction: z.string() });

const ABORT_CODES: Readonly<Record<TransactionError['error'], ErrorCode>> = {
  'unknown-transaction': 'not_found',
  'not-open': 'conflict',
  unavailable: 'not_ready',
};

export function transactionRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/transactions', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listTransactions',
      summary: 'List transactional IDs and their states.',
      tags: ['transactions'],
      querystring: pageQuery.extend({ state: stateSchema.optional() }),
      response: { 200: transactionPage, ...errorResponses },
    },
    handler: (request) => {
      const visibleTransactions = target.transactions
        .list()
        .filter(({ state }) => state === (request.query.state ?? state))
        .filter(({ transactionalId }) =>
          hub.access.allows(request.principal, 'describe', 'transactional-id', transactionalId),
        )
        .sort((left, right) => (left.transactionalId < right.transactionalId ? -1 : 1));
      const page = paginate(visibleTransactions, ({ transactionalId }) => transactionalId, request.query);
      return { items: page.items.map(toTransactionItem), next: page.next };
    },
  });

  server.get('/api/v1/transactions/:transaction', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'getTransaction',
      summary: 'Get a transactional ID with its producer and open transaction.',
      tags: ['transactions'],
      params,
      response: { 200: transactionSchema, ...errorResponses },
    },
    handler: (request) => {
      const transactionalId = request.params.transaction;
      requireAccess(hub.access, request.principal, 'describe', 'transactional-id', transactionalId);
      return toTransactionDetail(requireTransaction(target, transactionalId));
    },
  });

  // The ID may contain colons, so only the last one separates the action.
  server.post('/api/v1/transactions/:transaction(^.+)::abort', {
    config: { role: 'operator', errorCodes: ['not_found', 'conflict', 'not_ready'] },
    schema: {
      operationId: 'abortTransaction',
      summary: 'Abort the open transaction and fence its producer. Responds when the abort is complete.',
      tags: ['transactions'],
      params,
      querystring: z.object({
        startedAtMs: integerQuery(
          0,
          Number.MAX_SAFE_INTEGER,
          'Gives `conflict` if a transaction with another start is open.',
        ),
      }),
      response: { 200: transactionSchema, ...errorResponses },
    },
    handler: async (request) => {
      const transactionalId = request.params.transaction;
      requireAccess(hub.access, request.principal, 'write', 'transactional-id', transactionalId);
      const { startedAtMs } = request.query;
      if (
        startedAtMs !== undefined &&
        startedAtMs !== requireTransaction(target, transactionalId).startedAtMs
      )
        throw new AdminError('conflict', 'this transaction has already ended, so nothing was aborted');
      const failure = await target.transactions.abort(transactionalId);
      if (failure !== undefined)
        throw new AdminError(ABORT_CODES[failure.error], failure.message, { field: 'transaction' });
      return toTransactionDetail(requireTransaction(target, transactionalId));
    },
  });
}

function requireTransaction(target: AdminTarget, transactionalId: string): TransactionView {
  const transaction = target.transactions.get(transactionalId);
  if (transaction !== undefined) return transaction;
  throw new AdminError('not_found', `transactional ID "${transactionalId}" does not exist`, {
    field: 'transaction',
  });
}

function toTransactionItem(transaction: TransactionView): TransactionItem {
  const { transactionalId, state, producerId, producerEpoch, timeoutMs, updatedAtMs } = transaction;
  const startedAtMs = transaction.startedAtMs < 0 ? null : transaction.startedAtMs;
  return { transactionalId, state, producerId, producerEpoch, timeoutMs, startedAtMs, updatedAtMs };
}

function toTransactionDetail(transaction: TransactionView): TransactionDetail {
  const partitions = transaction.partitions.map(({ topic, partition }) => ({ topic, partition }));
  return { ...toTransactionItem(transaction), partitions, groups: [...transaction.groups] };
}
