// DescribeTransactions (KIP-664). The partition list includes partitions of the offsets topic.

import { allows, authorize, type Call, defineApi } from '../api.ts';
import { readConfirmed } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  DescribeTransactionsRequest,
  DescribeTransactionsResponse,
} from '../messages/describe-transactions.ts';
import { STATE_NAMES } from '../transactions/transaction-admin.ts';

type TransactionResult = DescribeTransactionsResponse['transactionStates'][number];

export const describeTransactions = defineApi({
  key: 65,
  name: 'DescribeTransactions',
  min: 0,
  max: 0,
  request: DescribeTransactionsRequest,
  response: DescribeTransactionsResponse,
  /** Deduplicates ids, so that a small request cannot cause a huge response. */
  handle(request, call) {
    const ids = [...new Set(request.transactionalIds)];
    return readConfirmed(call.kafka.hub, call.kafka.transactions, ids, (availabilityOf) => ({
      transactionStates: ids.map((id) => describe(call, id, availabilityOf(id))),
    }));
  },
});

function describe(call: Call, transactionalId: string, availability: ErrorCode): TransactionResult {
  const { transactions } = call.kafka;
  if (!authorize(call, 'describe', 'transactional-id', transactionalId))
    return failure(transactionalId, ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
  if (transactionalId === '') return failure(transactionalId, ERROR_CODES.INVALID_REQUEST);
  if (availability !== ERROR_CODES.NONE) return failure(transactionalId, availability);
  const transaction = transactions.store.get(transactionalId)?.transaction;
  if (transaction === undefined) return failure(transactionalId, ERROR_CODES.TRANSACTIONAL_ID_NOT_FOUND);
  const { timeoutMs, startedAtMs, producerId, producerEpoch, partitions, state } = transaction;
  const topics = [...partitions].filter(([topic]) => allows(call, 'describe', 'topic', topic));
  return {
    errorCode: ERROR_CODES.NONE,
    transactionalId,
    transactionState: STATE_NAMES[state],
    transactionTimeoutMs: timeoutMs,
    transactionStartTimeMs: startedAtMs,
    producerId,
    producerEpoch,
    topics: topics.map(([topic, indexes]) => ({ topic, partitions: [...indexes] })),
  };
}

function failure(transactionalId: string, errorCode: ErrorCode): TransactionResult {
  return {
    errorCode,
    transactionalId,
    transactionState: '',
    transactionTimeoutMs: 0,
    transactionStartTimeMs: 0,
    producerId: 0,
    producerEpoch: 0,
    topics: [],
  };
}
