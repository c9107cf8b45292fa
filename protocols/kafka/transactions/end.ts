// EndTxn state transitions. With transactions v2 (KIP-890), each commit or abort bumps the producer epoch, which fences late
// writes. A request with the previous epoch is a retry.

import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  type ClientVersion,
  checkProducer,
  LAST_CLIENT_EPOCH,
  NO_GROUPS,
  NO_PARTITIONS,
  NO_PRODUCER_ID,
  type Outcome,
  outcomeOf,
  type Transaction,
} from './transaction.ts';

export interface EndRequest {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly outcome: Outcome;
  readonly clientVersion: ClientVersion;
}

export type EndDecision =
  | { readonly kind: 'reject'; readonly errorCode: ErrorCode }
  | { readonly kind: 'allocate' }
  /** A commit with no open transaction; see `emptyCommitCode`. */
  | { readonly kind: 'empty-commit' }
  /** The transaction has already ended with this outcome. */
  | { readonly kind: 'done' }
  | { readonly kind: 'next'; readonly next: Transaction };

const TRANSACTIONS_V2 = 2;

const reject = (errorCode: ErrorCode): EndDecision => ({ kind: 'reject', errorCode });

/** @param newProducerId an unused producer id, supplied after an 'allocate' decision */
export function decideEndTxn(
  current: Transaction,
  request: EndRequest,
  newProducerId: number | undefined,
  nowMs: number,
): EndDecision {
  const isRetry = request.clientVersion >= TRANSACTIONS_V2 && hasPreviousEpoch(current, request);
  const error = checkProducer(current, request);
  if (error !== ERROR_CODES.NONE && !isRetry) return reject(error);
  const isSameOutcome = outcomeOf(current) === request.outcome;
  switch (current.state) {
    case 'ongoing':
      return isRetry
        ? reject(ERROR_CODES.PRODUCER_FENCED)
        : prepareEnd(current, request, newProducerId, nowMs);
    case 'empty':
      if (isRetry) return reject(ERROR_CODES.PRODUCER_FENCED);
      return endEmpty(current, request, newProducerId, nowMs);
    case 'prepare-commit':
    case 'prepare-abort':
      if (isCommitAfterAbort(current, request, isRetry)) return reject(ERROR_CODES.PRODUCER_FENCED);
      return reject(isSameOutcome ? ERROR_CODES.CONCURRENT_TRANSACTIONS : ERROR_CODES.INVALID_TXN_STATE);
    case 'complete-commit':
    case 'complete-abort':
      // Fencing exhausted the epoch. The producer must get a new id from InitProducerId.
      if (isRetry && current.producerEpoch > LAST_CLIENT_EPOCH) return reject(ERROR_CODES.PRODUCER_FENCED);
      if (isCommitAfterAbort(current, request, isRetry)) return reject(ERROR_CODES.PRODUCER_FENCED);
      if (isRetry || request.clientVersion < TRANSACTIONS_V2)
        return isSameOutcome ? { kind: 'done' } : reject(ERROR_CODES.INVALID_TXN_STATE);
      return endEmpty(current, request, newProducerId, nowMs);
    default:
      current.state satisfies never;
      throw new Error(`transaction ${current.transactionalId} has an unknown state`);
  }
}

/** Whether the request has the identity from before the last epoch bump, by EndTxn or by a timeout. */
function hasPreviousEpoch(current: Transaction, { producerId, producerEpoch }: EndRequest): boolean {
  if (current.producerId === producerId) return producerEpoch + 1 === current.producerEpoch;
  const hasNewId = current.previousProducerId === producerId && current.producerEpoch === 0;
  return hasNewId && producerEpoch === LAST_CLIENT_EPOCH;
}

/**
 * Whether a timeout or an administrator aborted the transaction before this commit. The client gets PRODUCER_FENCED and
 * can start over, whereas INVALID_TXN_STATE would be fatal (KAFKA-20785).
 */
function isCommitAfterAbort(current: Transaction, { outcome }: EndRequest, isRetry: boolean): boolean {
  return isRetry && outcome === 'commit' && outcomeOf(current) === 'abort';
}

/**
 * Handles EndTxn with no open transaction. A KIP-890 client may abort without knowing whether any write arrived. A
 * race in the Java producer can also send a commit before the transaction's batches; a retriable error makes it send
 * the batches and then retry the commit.
 */
function endEmpty(
  current: Transaction,
  request: EndRequest,
  newProducerId: number | undefined,
  nowMs: number,
): EndDecision {
  if (request.clientVersion < TRANSACTIONS_V2) return reject(ERROR_CODES.INVALID_TXN_STATE);
  if (request.outcome === 'commit') return { kind: 'empty-commit' };
  const emptyTransaction = { ...current, partitions: NO_PARTITIONS, groups: NO_GROUPS, startedAtMs: nowMs };
  return prepareEnd(emptyTransaction, request, newProducerId, nowMs);
}

function prepareEnd(
  current: Transaction,
  { outcome, clientVersion }: EndRequest,
  newProducerId: number | undefined,
  nowMs: number,
): EndDecision {
  const state = outcome === 'commit' ? 'prepare-commit' : 'prepare-abort';
  const next: Transaction = { ...current, state, clientVersion, updatedAtMs: nowMs };
  if (clientVersion < TRANSACTIONS_V2) return { kind: 'next', next };
  const { producerEpoch } = current;
  const isEpochExhausted = producerEpoch >= LAST_CLIENT_EPOCH;
  if (isEpochExhausted && newProducerId === undefined) return { kind: 'allocate' };
  return {
    kind: 'next',
    next: {
      ...next,
      producerEpoch: producerEpoch + 1,
      lastProducerEpoch: producerEpoch,
      nextProducerId: isEpochExhausted && newProducerId !== undefined ? newProducerId : NO_PRODUCER_ID,
    },
  };
}

/** The state once all markers are written. */
export function toCompletedState(transaction: Transaction, nowMs: number): Transaction {
  const state = transaction.state === 'prepare-commit' ? 'complete-commit' : 'complete-abort';
  const { producerId, producerEpoch } = nextIdentity(transaction);
  const previousProducerId =
    producerId === transaction.producerId ? transaction.previousProducerId : transaction.producerId;
  return {
    ...transaction,
    state,
    producerId,
    producerEpoch,
    previousProducerId,
    nextProducerId: NO_PRODUCER_ID,
    partitions: NO_PARTITIONS,
    groups: NO_GROUPS,
    updatedAtMs: nowMs,
  };
}

/** The producer id and epoch for the next transaction. */
export function nextIdentity({ producerId, producerEpoch, nextProducerId }: Transaction): {
  readonly producerId: number;
  readonly producerEpoch: number;
} {
  return nextProducerId === NO_PRODUCER_ID
    ? { producerId, producerEpoch }
    : { producerId: nextProducerId, producerEpoch: 0 };
}
