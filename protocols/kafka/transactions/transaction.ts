// The immutable state of a transactional id. Transitions (here, in initialize.ts and in end.ts) are pure functions that
// return the next state, which takes effect once it is durable.

import assert from 'node:assert/strict';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

export type TransactionState =
  'empty' | 'ongoing' | 'prepare-commit' | 'prepare-abort' | 'complete-commit' | 'complete-abort';

/** Valid previous states; undefined is a new id. KIP-890 clients may abort without an open transaction. */
export const VALID_PREVIOUS_STATES: Readonly<
  Record<TransactionState, readonly (TransactionState | undefined)[]>
> = {
  empty: [undefined, 'empty', 'complete-commit', 'complete-abort'],
  ongoing: ['empty', 'ongoing', 'complete-commit', 'complete-abort'],
  'prepare-commit': ['ongoing'],
  'prepare-abort': ['ongoing', 'empty', 'complete-commit', 'complete-abort'],
  'complete-commit': ['prepare-commit'],
  'complete-abort': ['prepare-abort'],
};

export const NO_PRODUCER_ID = -1;
export const NO_EPOCH = -1;
/** The highest epoch given to a client. The next one is reserved for ending its last transaction. */
export const LAST_CLIENT_EPOCH = 32_766;

/** 2 means transactions v2 (KIP-890): Produce adds partitions, and every EndTxn bumps the epoch. */
export type ClientVersion = 0 | 1 | 2;

export interface Transaction {
  readonly transactionalId: string;
  readonly state: TransactionState;
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The same producer's previous epoch, used to recognize retries (KIP-360). */
  readonly lastProducerEpoch: number;
  /** The producer id before the epoch was exhausted. */
  readonly previousProducerId: number;
  /** The producer id to use after this transaction, if the epoch is exhausted. */
  readonly nextProducerId: number;
  readonly timeoutMs: number;
  /** Partitions by topic, including the offsets topic. */
  readonly partitions: ReadonlyMap<string, ReadonlySet<number>>;
  readonly groups: ReadonlySet<string>;
  /** Start of the current or last transaction; -1 if there was none since InitProducerId. */
  readonly startedAtMs: number;
  readonly updatedAtMs: number;
  readonly clientVersion: ClientVersion;
}

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface TransactionalProducer {
  readonly transactionalId: string;
  readonly producerId: number;
  readonly producerEpoch: number;
}

export type Outcome = 'commit' | 'abort';

export const NO_PARTITIONS: ReadonlyMap<string, ReadonlySet<number>> = new Map();
export const NO_GROUPS: ReadonlySet<string> = new Set();

export function assertValidTransition(current: Transaction | undefined, next: Transaction): void {
  const isValid = VALID_PREVIOUS_STATES[next.state].includes(current?.state);
  assert(isValid, `transaction ${next.transactionalId}: ${current?.state ?? 'unknown'} → ${next.state}`);
}

/** Checks the producer id and then the epoch, as Kafka does. */
export function checkProducer(
  current: Transaction,
  { producerId, producerEpoch }: { readonly producerId: number; readonly producerEpoch: number },
): ErrorCode {
  if (current.producerId !== producerId) return ERROR_CODES.INVALID_PRODUCER_ID_MAPPING;
  const isClientEpoch = producerEpoch <= LAST_CLIENT_EPOCH;
  return isClientEpoch && current.producerEpoch === producerEpoch
    ? ERROR_CODES.NONE
    : ERROR_CODES.PRODUCER_FENCED;
}

export function isPrepared({ state }: Transaction): boolean {
  return state === 'prepare-commit' || state === 'prepare-abort';
}

export function outcomeOf({ state }: Transaction): Outcome {
  return state === 'prepare-commit' || state === 'complete-commit' ? 'commit' : 'abort';
}

export function hasPartition({ partitions }: Transaction, { topic, partition }: TopicPartition): boolean {
  return partitions.get(topic)?.has(partition) === true;
}

export function partitionCount({ partitions }: Transaction): number {
  let count = 0;
  for (const indexes of partitions.values()) count += indexes.size;
  return count;
}

/** Adds partitions and groups, starting a transaction if none is open. */
export function withPartitions(
  current: Transaction,
  additions: readonly TopicPartition[],
  groups: readonly string[],
  clientVersion: ClientVersion,
  nowMs: number,
): Transaction {
  const isOpen = current.state === 'ongoing';
  const partitions = new Map<string, ReadonlySet<number>>(isOpen ? current.partitions : NO_PARTITIONS);
  // Each set is copied once: a request may name all partitions of a topic.
  const copies = new Map<string, Set<number>>();
  for (const { topic, partition } of additions) {
    copies.getOrInsertComputed(topic, () => new Set(partitions.get(topic))).add(partition);
  }
  for (const [topic, indexes] of copies) partitions.set(topic, indexes);
  return {
    ...current,
    state: 'ongoing',
    partitions,
    clientVersion,
    groups: new Set([...(isOpen ? current.groups : NO_GROUPS), ...groups]),
    startedAtMs: isOpen ? current.startedAtMs : nowMs,
    updatedAtMs: nowMs,
  };
}

/** Estimated fixed memory per transactional id. */
const TRANSACTION_BYTES = 1_024;
const TOPIC_BYTES = 200;
const PARTITION_BYTES = 50;

export function estimateTransactionBytes({ transactionalId, partitions, groups }: Transaction): number {
  let bytes = TRANSACTION_BYTES + 4 * transactionalId.length;
  for (const [topic, indexes] of partitions)
    bytes += TOPIC_BYTES + 2 * topic.length + PARTITION_BYTES * indexes.size;
  for (const group of groups) bytes += PARTITION_BYTES + 2 * group.length;
  return bytes;
}
