// Transaction verification (KIP-890). Records and offsets are written only to partitions that the coordinator has in
// the transaction, which prevents hanging transactions.

import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { ClientVersion, TopicPartition, TransactionalProducer } from './transaction.ts';

export interface TransactionVerification {
  /** Adds the partitions and groups atomically. */
  add(
    producer: TransactionalProducer,
    partitions: readonly TopicPartition[],
    clientVersion: ClientVersion,
    groups?: readonly string[],
  ): Promise<ErrorCode>;
  /** Checks that each partition is in the transaction. */
  verify(
    producer: TransactionalProducer,
    partitions: readonly TopicPartition[],
  ): Promise<readonly ErrorCode[]>;
  /** The epoch that fences markers from earlier coordinators, or -1 if the id is unknown. */
  coordinatorEpochOf(transactionalId: string): number;
}

export interface WriterVersions {
  /** First version that adds its partitions to the transaction implicitly. */
  readonly implicitAddSince: number;
  /** First version that supports TRANSACTION_ABORTABLE. */
  readonly abortableSince: number;
}

export const PRODUCE_VERSIONS: WriterVersions = { implicitAddSince: 12, abortableSince: 11 };
export const OFFSET_COMMIT_VERSIONS: WriterVersions = { implicitAddSince: 5, abortableSince: 4 };

/**
 * Translates a coordinator error for a Produce or TxnOffsetCommit response. Transient errors become `retriableCode`,
 * which the client retries without looking up its transaction coordinator.
 */
export function producerErrorCode(
  code: ErrorCode,
  version: number,
  { implicitAddSince, abortableSince }: WriterVersions,
  retriableCode: ErrorCode,
): ErrorCode {
  switch (code) {
    case ERROR_CODES.PRODUCER_FENCED:
      return ERROR_CODES.INVALID_PRODUCER_EPOCH;
    case ERROR_CODES.TRANSACTION_ABORTABLE:
      return version >= abortableSince ? code : ERROR_CODES.INVALID_TXN_STATE;
    case ERROR_CODES.CONCURRENT_TRANSACTIONS:
      return version >= implicitAddSince ? code : retriableCode;
    case ERROR_CODES.NOT_COORDINATOR:
    case ERROR_CODES.COORDINATOR_NOT_AVAILABLE:
    case ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS:
      return retriableCode;
    default:
      return code;
  }
}
