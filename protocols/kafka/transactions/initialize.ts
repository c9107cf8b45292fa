// InitProducerId state transitions. A new producer takes over the transactional id and fences its predecessor (KIP-98).
// A recovering producer presents its identity and gets a new epoch, unless it was fenced (KIP-360).

import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  LAST_CLIENT_EPOCH,
  NO_EPOCH,
  NO_GROUPS,
  NO_PARTITIONS,
  NO_PRODUCER_ID,
  type Transaction,
} from './transaction.ts';

export interface InitRequest {
  readonly transactionalId: string;
  readonly timeoutMs: number;
  /** The producer's current identity; undefined for a new producer. */
  readonly expected: { readonly producerId: number; readonly producerEpoch: number } | undefined;
}

export type InitDecision =
  | { readonly kind: 'reject'; readonly errorCode: ErrorCode }
  /** Allocate a producer id and decide again. */
  | { readonly kind: 'allocate' }
  /** Write this state, then respond. */
  | { readonly kind: 'next'; readonly next: Transaction }
  /** Abort the open transaction first. The producer retries. */
  | { readonly kind: 'abort'; readonly next: Transaction };

/** @param newProducerId an unused producer id, supplied after an 'allocate' decision */
export function decideInitProducerId(
  current: Transaction | undefined,
  request: InitRequest,
  newProducerId: number | undefined,
  nowMs: number,
): InitDecision {
  if (current === undefined)
    return newProducerId === undefined
      ? { kind: 'allocate' }
      : { kind: 'next', next: initialState(request, newProducerId, nowMs) };
  if (!isValidProducerId(current, request)) return { kind: 'reject', errorCode: ERROR_CODES.PRODUCER_FENCED };
  switch (current.state) {
    case 'prepare-commit':
    case 'prepare-abort':
      return { kind: 'reject', errorCode: ERROR_CODES.CONCURRENT_TRANSACTIONS };
    case 'ongoing':
      // The fencing epoch is never given to a client. The retry gets the one after it.
      return { kind: 'abort', next: prepareFencingAbort(current, nowMs) };
    case 'empty':
    case 'complete-commit':
    case 'complete-abort':
      return bumpEpoch(current, request, newProducerId, nowMs);
    default:
      current.state satisfies never;
      throw new Error(`transaction ${current.transactionalId} has an unknown state`);
  }
}

/** As in Kafka, the epoch is checked only when it is bumped, and not while a transaction is open. */
function isValidProducerId(current: Transaction, { expected }: InitRequest): boolean {
  if (expected === undefined || expected.producerId === current.producerId) return true;
  // The producer missed the response that replaced its id when its epoch was exhausted.
  return expected.producerId === current.previousProducerId && expected.producerEpoch >= LAST_CLIENT_EPOCH;
}

function bumpEpoch(
  current: Transaction,
  request: InitRequest,
  newProducerId: number | undefined,
  nowMs: number,
): InitDecision {
  const { expected, timeoutMs } = request;
  const { producerEpoch, lastProducerEpoch } = current;
  const isCurrentEpoch = expected === undefined || expected.producerEpoch === producerEpoch;
  if (!isCurrentEpoch && expected.producerEpoch !== lastProducerEpoch)
    return { kind: 'reject', errorCode: ERROR_CODES.PRODUCER_FENCED };
  const next: Transaction = {
    ...current,
    state: 'empty',
    timeoutMs,
    partitions: NO_PARTITIONS,
    groups: NO_GROUPS,
    nextProducerId: NO_PRODUCER_ID,
    startedAtMs: -1,
    updatedAtMs: nowMs,
  };
  const previousEpoch = expected === undefined ? NO_EPOCH : expected.producerEpoch;
  if (producerEpoch > LAST_CLIENT_EPOCH || (producerEpoch === LAST_CLIENT_EPOCH && isCurrentEpoch)) {
    if (newProducerId === undefined) return { kind: 'allocate' };
    const previousProducerId = current.producerId;
    return {
      kind: 'next',
      next: {
        ...next,
        producerId: newProducerId,
        producerEpoch: 0,
        lastProducerEpoch: previousEpoch,
        previousProducerId,
      },
    };
  }
  // A retry after a lost response.
  if (!isCurrentEpoch) return { kind: 'next', next };
  return {
    kind: 'next',
    next: { ...next, producerEpoch: producerEpoch + 1, lastProducerEpoch: previousEpoch },
  };
}

/** Prepares an abort that fences the current epoch. Used for a takeover, a timeout or an administrator's abort. */
export function prepareFencingAbort(current: Transaction, nowMs: number): Transaction {
  const { producerEpoch } = current;
  return {
    ...current,
    state: 'prepare-abort',
    updatedAtMs: nowMs,
    producerEpoch: producerEpoch + 1,
    lastProducerEpoch: producerEpoch,
  };
}

function initialState(
  { transactionalId, timeoutMs }: InitRequest,
  producerId: number,
  nowMs: number,
): Transaction {
  return {
    transactionalId,
    producerId,
    timeoutMs,
    state: 'empty',
    producerEpoch: 0,
    lastProducerEpoch: NO_EPOCH,
    previousProducerId: NO_PRODUCER_ID,
    nextProducerId: NO_PRODUCER_ID,

    partitions: NO_PARTITIONS,
    groups: NO_GROUPS,
    startedAtMs: -1,
    updatedAtMs: nowMs,
    clientVersion: 0,
  };
}
