// The in-memory state of this node's transactional ids. It changes only through `#apply`, both live and on replay.

import type { Hub, StatePartitionState, StateTable } from '../../port/index.ts';
import {
  checkCoordinatorAvailability,
  stateWriteErrorCode,
  TRANSACTIONS_TOPIC,
} from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { type Owned, OwnerCharges } from '../owner-charges.ts';
import { decodeKey, decodeValue, encodeTransaction } from './state-records.ts';
import {
  assertValidTransition,
  estimateTransactionBytes,
  isPrepared,
  type Transaction,
} from './transaction.ts';

export interface TransactionEntry extends Owned {
  readonly transactionalId: string;
  /** The partition of `__transaction_state` that stores the id. */
  readonly statePartition: number;
  /** Undefined until the first record is written. */
  transaction: Transaction | undefined;
  /** A state change is being written. */
  isChanging: boolean;
  /** Called when the entry may have become idle. */
  readonly waiters: Set<() => void>;
  /** The state in which a commit last arrived without an open transaction. */
  emptyCommitState: Transaction | undefined;
}

export interface TransactionStoreListener {
  /** The entry has been loaded. A prepared transaction must now be completed. */
  onLoaded(entry: TransactionEntry): void;
  /** The id was removed or moved to another node. */
  onRemoved(entry: TransactionEntry): void;
}

export class TransactionStore {
  readonly #hub: Hub;
  readonly #listener: TransactionStoreListener;
  readonly #entries = new Map<string, TransactionEntry>();
  /** Open transactions, which are checked for timeouts. */
  readonly #ongoing = new Set<TransactionEntry>();
  #table: StateTable | undefined;
  /** Estimated memory of the entries. */
  readonly heldBytes: OwnerCharges<TransactionEntry>;

  constructor(hub: Hub, listener: TransactionStoreListener, heldBytesMax: () => number) {
    this.heldBytes = new OwnerCharges(heldBytesMax);
    this.#hub = hub;
    this.#listener = listener;
  }

  /** Replays the state topic. Call it once, before any other method. */
  async load(): Promise<void> {
    this.#table = await this.#hub.stateTable({
      topic: TRANSACTIONS_TOPIC,
      apply: (partition, key, value) => this.#apply(partition, key, value),
      onState: (partition, state) => this.#onPartitionState(partition, state),
    });
    for (const entry of this.entries()) this.#listener.onLoaded(entry);
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Omits partitions that are being replayed, as `get` does, because their state is incomplete. */
  entries(): TransactionEntry[] {
    return [...this.#entries.values()].filter((entry) => this.#isServing(entry));
  }

  ongoing(): TransactionEntry[] {
    return [...this.#ongoing].filter((entry) => this.#isServing(entry));
  }

  get(transactionalId: string): TransactionEntry | undefined {
    const entry = this.#entries.get(transactionalId);
    return entry !== undefined && this.#isServing(entry) ? entry : undefined;
  }

  availability(transactionalId: string): ErrorCode {
    // Peers can send requests while the table is still opening.
    if (this.#table === undefined) return ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS;
    return checkCoordinatorAvailability(this.#hub, this.table, transactionalId);
  }

  create(transactionalId: string): TransactionEntry {
    return this.#createAt(transactionalId, this.table.partitionOf(transactionalId));
  }

  remove(entry: TransactionEntry): void {
    if (this.#entries.get(entry.transactionalId) !== entry) return;
    this.#entries.delete(entry.transactionalId);
    this.#ongoing.delete(entry);
    this.heldBytes.set(entry, 0);
    entry.transaction = undefined;
    this.#listener.onRemoved(entry);
  }

  /** Increases on every start and election, which fences markers from an earlier coordinator. */
  coordinatorEpochOf({ statePartition }: TransactionEntry): number {
    return this.table.epochOf(statePartition);
  }

  /** Resolves to NONE once the state is durable and applied. Null deletes the id. Never rejects. */
  async write(entry: TransactionEntry, next: Transaction | null): Promise<ErrorCode> {
    if (next !== null) assertValidTransition(entry.transaction, next);
    const { transactionalId, statePartition } = entry;
    const record = encodeTransaction(transactionalId, next);
    if (record === undefined) return ERROR_CODES.INVALID_REQUEST;
    entry.isChanging = true;
    const rejection = await this.table.write(statePartition, [record]);
    entry.isChanging = false;
    notifyIfIdle(entry);
    if (rejection === undefined) return ERROR_CODES.NONE;
    this.#hub.log.warn('transaction-state-not-written', {
      transactionalId,
      refused: rejection.refused,
      reason: rejection.message,
    });
    return stateWriteErrorCode(rejection.refused, ERROR_CODES.UNKNOWN_SERVER_ERROR);
  }

  #isServing({ statePartition }: TransactionEntry): boolean {
    return this.#table?.stateOf(statePartition) === 'serving';
  }

  get table(): StateTable {
    if (this.#table === undefined) throw new Error('the transaction store is not open');
    return this.#table;
  }

  #createAt(transactionalId: string, statePartition: number): TransactionEntry {
    const entry: TransactionEntry = {
      transactionalId,
      statePartition,
      transaction: undefined,
      isChanging: false,
      waiters: new Set<() => void>(),
      owner: undefined,
      emptyCommitState: undefined,
    };
    this.#entries.set(transactionalId, entry);
    return entry;
  }

  #apply(partition: number, keyBytes: Buffer, value: Buffer | null): void {
    const transactionalId = decodeKey(keyBytes);
    if (transactionalId === undefined) {
      this.#hub.log.warn('transaction-state-unknown-record', { topic: TRANSACTIONS_TOPIC, partition });
      return;
    }
    const existingEntry = this.#entries.get(transactionalId);
    if (value === null) {
      if (existingEntry !== undefined) this.remove(existingEntry);
      return;
    }
    const transaction = decodeValue(transactionalId, value);
    if (transaction === undefined) {
      this.#hub.log.error('transaction-state-unreadable', { transactionalId, topic: TRANSACTIONS_TOPIC });
      return;
    }
    const entry = existingEntry ?? this.#createAt(transactionalId, partition);
    this.heldBytes.set(entry, estimateTransactionBytes(transaction));
    entry.transaction = transaction;
    if (transaction.state === 'ongoing') this.#ongoing.add(entry);
    else this.#ongoing.delete(entry);
    // If a write that was reported as failed is applied after all, no request completes the transaction, so do it here.
    if (this.#isServing(entry) && !entry.isChanging) this.#listener.onLoaded(entry);
  }

  #onPartitionState(partition: number, state: StatePartitionState): void {
    for (const entry of [...this.#entries.values()]) {
      if (entry.statePartition !== partition) continue;
      if (state === 'gone') this.remove(entry);
      else if (state === 'serving' && this.#table !== undefined) this.#listener.onLoaded(entry);
    }
  }
}

/** Whether the next transition can start. */
export function isIdle({ isChanging, transaction }: TransactionEntry): boolean {
  return !isChanging && (transaction === undefined || !isPrepared(transaction));
}

export function notifyIfIdle(entry: TransactionEntry): void {
  if (!isIdle(entry)) return;
  const waiters = [...entry.waiters];
  entry.waiters.clear();
  for (const wake of waiters) wake();
}

/** The error for a commit with no open transaction: retriable the first time, fatal if the state is still the same. */
export function emptyCommitCode(entry: TransactionEntry): ErrorCode {
  if (entry.emptyCommitState === entry.transaction) return ERROR_CODES.INVALID_TXN_STATE;
  entry.emptyCommitState = entry.transaction;
  return ERROR_CODES.CONCURRENT_TRANSACTIONS;
}
