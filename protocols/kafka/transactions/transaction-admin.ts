// Transaction views and operations for the admin API, DescribeTransactions and ListTransactions.

import type { TransactionAdmin, TransactionView } from '../../port/index.ts';
import { OFFSETS_TOPIC } from '../coordinator-state.ts';
import { ERROR_CODES, errorName } from '../error-codes.ts';
import type { TransactionCoordinator } from './coordinator.ts';
import { isPrepared, type Transaction, type TransactionState } from './transaction.ts';

/** Kafka's names for the transaction states. */
export const STATE_NAMES: Readonly<Record<TransactionState, string>> = {
  empty: 'Empty',
  ongoing: 'Ongoing',
  'prepare-commit': 'PrepareCommit',
  'prepare-abort': 'PrepareAbort',
  'complete-commit': 'CompleteCommit',
  'complete-abort': 'CompleteAbort',
};

export function createTransactionAdmin(coordinator: TransactionCoordinator): TransactionAdmin {
  const { store } = coordinator;
  return {
    list: () =>
      store
        .entries()
        .flatMap(({ transaction }) => (transaction === undefined ? [] : [toTransactionView(transaction)])),
    get: (transactionalId) => {
      const transaction = store.get(transactionalId)?.transaction;
      return transaction === undefined ? undefined : toTransactionView(transaction);
    },
    abort: async (transactionalId) => {
      if (store.get(transactionalId)?.transaction === undefined)
        return { error: 'unknown-transaction', message: `transactional id ${transactionalId} not found` };
      const code = await coordinator.abort(transactionalId);
      if (code === ERROR_CODES.NONE) return undefined;
      return code === undefined
        ? { error: 'not-open', message: `transactional id ${transactionalId} has no open transaction` }
        : {
            error: 'unavailable',
            message: `abort of ${transactionalId} did not complete: ${errorName(code)}`,
          };
    },
  };
}

function toTransactionView(transaction: Transaction): TransactionView {
  const { transactionalId, producerId, producerEpoch, state, timeoutMs, updatedAtMs, groups } = transaction;
  const isOpen = state === 'ongoing' || isPrepared(transaction);
  return {
    transactionalId,
    producerId,
    producerEpoch,
    state,
    timeoutMs,
    updatedAtMs,
    startedAtMs: isOpen ? transaction.startedAtMs : -1,
    // List the groups instead of their offsets partitions.
    partitions: [...transaction.partitions]
      .filter(([topic]) => topic !== OFFSETS_TOPIC)
      .flatMap(([topic, partitions]) => [...partitions].map((partition) => ({ topic, partition }))),
    groups: [...groups],
  };
}
