// The transaction coordinator. Transitions of one transactional id are serialized, with no await between reading its
// state and starting the write of the next state.

import { withDeadline } from '../../../storage/base/timeout.ts';
import { ageMs } from '../../../storage/base/wall-time.ts';
import type { Hub, Timer } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import { OwnerCounts } from '../owner-charges.ts';
import { decideEndTxn, type EndRequest, nextIdentity, toCompletedState } from './end.ts';
import { VerificationGuards } from './guards.ts';
import { decideInitProducerId, type InitRequest, prepareFencingAbort } from './initialize.ts';
import { MarkerRouter, type OffsetMarkerTarget } from './marker-router.ts';
import { MarkerWriter } from './markers.ts';
import {
  type ClientVersion,
  checkProducer,
  estimateTransactionBytes,
  hasPartition,
  isPrepared,
  partitionCount,
  type TopicPartition,
  type Transaction,
  type TransactionalProducer,
  withPartitions,
} from './transaction.ts';
import {
  emptyCommitCode,
  isIdle,
  notifyIfIdle,
  type TransactionEntry,
  TransactionStore,
  type TransactionStoreListener,
} from './transaction-store.ts';
import type { TransactionVerification } from './verification.ts';
import { TransactionVerifier } from './verifier.ts';

/** MQTT delivery in a cluster waits no longer for a stalled partition either. */
const MARKER_WAIT_MAX_MS = 2000;

export interface TransactionSettings {
  /** transaction.max.timeout.ms */
  readonly timeoutMaxMs: number;
  /** transactional.id.expiration.ms */
  readonly idExpirationMs: number;
  readonly abortCheckMs: number;
  readonly expirationCheckMs: number;
  readonly idsMax: number;
  /** Limit on the ids created by one owner. */
  readonly idsPerClientMax: number;
  readonly partitionsMax: number;
  /** Memory limit for all transactional ids. */
  readonly heldBytesMax: number;
  /** How long a request waits for the previous transaction before failing with CONCURRENT_TRANSACTIONS. */
  readonly concurrentWaitMs: number;
}

export interface TransactionCounters {
  committed: number;
  aborted: number;
  timedOut: number;
  idsExpired: number;
}

export interface ProducerResult {
  readonly errorCode: ErrorCode;
  readonly producerId: number;
  readonly producerEpoch: number;
}

export class TransactionCoordinator implements TransactionVerification {
  readonly counters: TransactionCounters = { committed: 0, aborted: 0, timedOut: 0, idsExpired: 0 };
  readonly router: MarkerRouter;
  readonly verifier: TransactionVerifier;
  readonly #hub: Hub;
  readonly #settings: TransactionSettings;
  readonly #store: TransactionStore;
  readonly #markers: MarkerWriter;
  readonly #ids: OwnerCounts<TransactionEntry>;
  readonly #timers = new Set<Timer>();
  /** Identifies the current timers. A check started under an older schedule does not reschedule itself. */
  #scheduleToken: object | undefined;
  /** Transactions that are being completed, with the write of their markers. */
  readonly #completingEntries = new Map<TransactionEntry, Promise<boolean>>();
  /** The start time of each id's last transaction that timed out. A successor coordinator counts a plain abort. */
  readonly #timedOutStartsMs = new WeakMap<TransactionEntry, number>();
  #isDraining = false;

  private constructor(hub: Hub, settings: TransactionSettings, offsets: OffsetMarkerTarget) {
    this.#hub = hub;
    this.#settings = settings;
    const guards = new VerificationGuards();
    this.router = new MarkerRouter(hub, offsets, guards);
    this.verifier = new TransactionVerifier(hub, this, guards);
    this.#markers = new MarkerWriter(hub, this.router);
    this.#ids = new OwnerCounts(
      hub,
      () => settings.idsMax,
      () => settings.idsPerClientMax,
    );
    const listener: TransactionStoreListener = {
      onLoaded: (entry) => {
        this.#ids.set(entry, 1);
        this.#startCompletion(entry);
      },
      onRemoved: (entry) => {
        this.#ids.set(entry, 0);
        notifyIfIdle(entry);
      },
    };
    this.#store = new TransactionStore(hub, listener, () => settings.heldBytesMax);
  }

  /** Loads the state. Prepared transactions are then completed in the background. */
  static async open(
    hub: Hub,
    settings: TransactionSettings,
    offsets: OffsetMarkerTarget,
  ): Promise<TransactionCoordinator> {
    const coordinator = new TransactionCoordinator(hub, settings, offsets);
    await coordinator.#store.load();
    coordinator.#scheduleChecks();
    return coordinator;
  }

  /** Restarts the periodic checks with the new intervals. */
  settingsChanged(): void {
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    if (!this.#isDraining) this.#scheduleChecks();
  }

  get store(): TransactionStore {
    return this.#store;
  }

  get markers(): MarkerWriter {
    return this.#markers;
  }

  availability(transactionalId: string): ErrorCode {
    return this.#isDraining ? ERROR_CODES.NOT_COORDINATOR : this.#store.availability(transactionalId);
  }

  /** @param client the owner whose share the id counts towards */
  async initProducerId(
    request: InitRequest,
    client: string,
    newProducerId?: number,
  ): Promise<ProducerResult> {
    const { transactionalId, timeoutMs } = request;
    if (transactionalId === '') return errorResult(ERROR_CODES.INVALID_REQUEST);
    if (timeoutMs <= 0 || timeoutMs > this.#settings.timeoutMaxMs)
      return errorResult(ERROR_CODES.INVALID_TRANSACTION_TIMEOUT);
    const result = await this.#whenIdle(transactionalId, async (entry) => {
      const decision = decideInitProducerId(
        entry?.transaction,
        request,
        newProducerId,
        this.#hub.clock.now(),
      );
      switch (decision.kind) {
        case 'reject':
          return errorResult(decision.errorCode);
        case 'allocate':
          return this.#withNewProducerId((allocatedId) => this.initProducerId(request, client, allocatedId));
        case 'abort':
          return this.#abortOpenTransaction(entry, decision.next);
        case 'next':
          return this.#writeProducerState(this.#claim(entry, decision.next, client), decision.next);
        default:
          decision satisfies never;
          throw new Error('unreachable');
      }
    });
    return typeof result === 'number' ? errorResult(result) : result;
  }

  async #abortOpenTransaction(
    entry: TransactionEntry | undefined,
    next: Transaction,
  ): Promise<ProducerResult> {
    if (entry === undefined) throw new Error(`open transaction ${next.transactionalId} has no entry`);
    const code = await this.#prepare(entry, next);
    return errorResult(code === ERROR_CODES.NONE ? ERROR_CODES.CONCURRENT_TRANSACTIONS : code);
  }

  async #writeProducerState(entry: TransactionEntry | ErrorCode, next: Transaction): Promise<ProducerResult> {
    if (typeof entry === 'number') return errorResult(entry);
    const errorCode = await this.#store.write(entry, next);
    if (errorCode === ERROR_CODES.NONE)
      return { errorCode, producerId: next.producerId, producerEpoch: next.producerEpoch };
    if (entry.transaction === undefined) this.#store.remove(entry);
    return errorResult(errorCode);
  }

  /** Creates the entry if necessary, and gives it to `client` if it has no owner. An error code if there is no room. */
  #claim(
    existingEntry: TransactionEntry | undefined,
    next: Transaction,
    client: string,
  ): TransactionEntry | ErrorCode {
    if (existingEntry?.owner !== undefined) return existingEntry;
    const { transactionalId } = next;
    const { heldBytes } = this.#store;
    const bytes = estimateTransactionBytes(next);
    if (existingEntry === undefined && !(this.#ids.fits(client, 1) && heldBytes.fits(client, bytes))) {
      this.#hub.log.warn('transactional-id-not-created', {
        transactionalId,
        client,
        max: this.#settings.idsMax,
      });
      return this.#ids.refusalCode(client);
    }
    const entry = existingEntry ?? this.#store.create(transactionalId);
    entry.owner = client;
    this.#ids.set(entry, 1);
    heldBytes.set(entry, bytes);
    return entry;
  }

  add(
    producer: TransactionalProducer,
    partitions: readonly TopicPartition[],
    clientVersion: ClientVersion,
    groups: readonly string[] = [],
  ): Promise<ErrorCode> {
    return this.#withValidProducer(producer, (entry, transaction) => {
      const isAlreadyAdded =
        partitions.every((partition) => hasPartition(transaction, partition)) &&
        groups.every((group) => transaction.groups.has(group));
      if (transaction.state === 'ongoing' && isAlreadyAdded) return ERROR_CODES.NONE;
      const next = withPartitions(transaction, partitions, groups, clientVersion, this.#hub.clock.now());
      const isTooLarge = partitionCount(next) + next.groups.size > this.#settings.partitionsMax;
      const growth = estimateTransactionBytes(next) - estimateTransactionBytes(transaction);
      if (isTooLarge || !this.#store.heldBytes.fits(entry.owner, growth)) {
        this.#hub.log.warn('transaction-too-large', { transactionalId: producer.transactionalId });
        return ERROR_CODES.POLICY_VIOLATION;
      }
      return this.#store.write(entry, next);
    });
  }

  async verify(
    producer: TransactionalProducer,
    partitions: readonly TopicPartition[],
  ): Promise<readonly ErrorCode[]> {
    const codes = await this.#withValidProducer(producer, (_entry, transaction) =>
      partitions.map((partition) =>
        transaction.state === 'ongoing' && hasPartition(transaction, partition)
          ? ERROR_CODES.NONE
          : ERROR_CODES.TRANSACTION_ABORTABLE,
      ),
    );
    return typeof codes === 'number' ? partitions.map(() => codes) : codes;
  }

  coordinatorEpochOf(transactionalId: string): number {
    const entry = this.#store.get(transactionalId);
    return entry === undefined ? -1 : this.#store.coordinatorEpochOf(entry);
  }

  /**
   * Resolves once the decision to commit or abort is durable. The transaction then completes even after a crash.
   * In a cluster, a commit also waits briefly for its markers.
   */
  async end(transactionalId: string, request: EndRequest, newProducerId?: number): Promise<ProducerResult> {
    if (transactionalId === '') return errorResult(ERROR_CODES.INVALID_REQUEST);
    const result = await this.#whenIdle(transactionalId, async (entry) => {
      if (entry?.transaction === undefined) return errorResult(ERROR_CODES.INVALID_PRODUCER_ID_MAPPING);
      const decision = decideEndTxn(entry.transaction, request, newProducerId, this.#hub.clock.now());
      switch (decision.kind) {
        case 'reject':
          return errorResult(decision.errorCode);
        case 'empty-commit':
          return errorResult(emptyCommitCode(entry));
        case 'done':
          return { errorCode: ERROR_CODES.NONE, ...nextIdentity(entry.transaction) };
        case 'allocate':
          return this.#withNewProducerId((allocatedId) => this.end(transactionalId, request, allocatedId));
        case 'next': {
          const errorCode = await this.#prepare(entry, decision.next);
          if (errorCode !== ERROR_CODES.NONE) return errorResult(errorCode);
          if (request.outcome === 'commit' && this.#hub.cluster.multiNode !== undefined)
            await this.#waitForMarkers(entry);
          return { errorCode, ...nextIdentity(decision.next) };
        }
        default:
          decision satisfies never;
          throw new Error('unreachable');
      }
    });
    return typeof result === 'number' ? errorResult(result) : result;
  }

  /** A record sent after the commit could otherwise reach MQTT subscribers before a marker reaches another leader. */
  async #waitForMarkers(entry: TransactionEntry): Promise<void> {
    // `#startCompletion` reports a failure.
    const markers = this.#completingEntries.get(entry)?.catch(() => false);
    if (markers !== undefined) await withDeadline(this.#hub.clock, MARKER_WAIT_MAX_MS, markers);
  }

  /** Aborts the open transaction, fences its producer and awaits completion. Returns undefined if none is open. */
  async abort(transactionalId: string): Promise<ErrorCode | undefined> {
    const code = await this.#whenIdle(transactionalId, (entry) =>
      entry?.transaction?.state === 'ongoing'
        ? this.#prepare(entry, prepareFencingAbort(entry.transaction, this.#hub.clock.now()))
        : undefined,
    );
    return code === ERROR_CODES.NONE
      ? this.#whenIdle<ErrorCode>(transactionalId, () => ERROR_CODES.NONE)
      : code;
  }

  /** Rejects further requests. Prepared transactions continue to complete until `close`. */
  drain(): void {
    this.#isDraining = true;
    for (const entry of this.#store.entries()) {
      const waiters = [...entry.waiters];
      entry.waiters.clear();
      for (const wake of waiters) wake();
    }
  }

  close(): void {
    this.drain();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    this.#markers.close();
    this.router.close();
    this.verifier.close();
  }

  /** Validates the producer, in the same order as Kafka, and then calls `action`. */
  async #withValidProducer<Result>(
    producer: TransactionalProducer,
    action: (entry: TransactionEntry, transaction: Transaction) => Result | Promise<Result>,
  ): Promise<Result | ErrorCode> {
    const { transactionalId } = producer;
    if (transactionalId === '') return ERROR_CODES.INVALID_REQUEST;
    return this.#whenIdle<Result | ErrorCode>(transactionalId, (entry) => {
      const transaction = entry?.transaction;
      if (entry === undefined || transaction === undefined) return ERROR_CODES.INVALID_PRODUCER_ID_MAPPING;
      const error = checkProducer(transaction, producer);
      return error === ERROR_CODES.NONE ? action(entry, transaction) : error;
    });
  }

  /**
   * Calls `action` synchronously once the id has no transition in progress. Waiting briefly for the previous transaction's
   * markers is faster than a client retry.
   * @param action receives undefined for an unknown id
   */
  async #whenIdle<Result>(
    transactionalId: string,
    action: (entry: TransactionEntry | undefined) => Result | Promise<Result>,
  ): Promise<Result | ErrorCode> {
    const deadlineMs = this.#hub.clock.monotonic() + this.#settings.concurrentWaitMs;
    for (;;) {
      const availability = this.availability(transactionalId);
      if (availability !== ERROR_CODES.NONE) return availability;
      const entry = this.#store.get(transactionalId);
      if (entry === undefined || isIdle(entry))
        return this.#hub.cluster.multiNode === undefined
          ? action(entry)
          : this.#runConfirmed(transactionalId, entry, action);
      const remainingMs = deadlineMs - this.#hub.clock.monotonic();
      if (remainingMs <= 0) return ERROR_CODES.CONCURRENT_TRANSACTIONS;
      await this.#waitForIdle(entry, remainingMs);
    }
  }

  /** A deposed coordinator has stale state, so a result that no committed write backs needs a confirmation. */
  async #runConfirmed<Result>(
    transactionalId: string,
    entry: TransactionEntry | undefined,
    action: (entry: TransactionEntry | undefined) => Result | Promise<Result>,
  ): Promise<Result | ErrorCode> {
    const { table } = this.#store;
    const partition = table.partitionOf(transactionalId);
    const epoch = table.epochOf(partition);
    const stateBefore = entry?.transaction;
    const result = await action(entry);
    if (entry?.transaction !== undefined && entry.transaction !== stateBefore) return result;
    const isConfirmed = table.epochOf(partition) === epoch && (await table.confirm(partition));
    return isConfirmed ? result : ERROR_CODES.NOT_COORDINATOR;
  }

  #waitForIdle(entry: TransactionEntry, waitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        entry.waiters.delete(wake);
        resolve();
      };
      const timer = this.#hub.clock.setTimer(waitMs, wake);
      entry.waiters.add(wake);
    });
  }

  async #prepare(entry: TransactionEntry, next: Transaction): Promise<ErrorCode> {
    const code = await this.#store.write(entry, next);
    if (code === ERROR_CODES.NONE) this.#startCompletion(entry);
    return code;
  }

  /**
   * Starts writing the markers of a prepared transaction. This must precede the EndTxn response, so that the producer's
   * next records are appended after the markers and cannot join the ended transaction.
   */
  #startCompletion(entry: TransactionEntry): void {
    const { transaction } = entry;
    if (transaction === undefined || !isPrepared(transaction) || this.#completingEntries.has(entry)) return;
    // If the id moves to another node, that node writes the markers again.
    const isWanted = (): boolean => entry.transaction === transaction;
    const markers = this.#markers.write(transaction, this.#store.coordinatorEpochOf(entry), isWanted);
    this.#completingEntries.set(entry, markers);
    this.#complete(entry, transaction, markers, isWanted)
      .catch((error: unknown) =>
        reportInternalError(this.#hub, `end of transaction ${entry.transactionalId}`, error),
      )
      .finally(() => this.#completingEntries.delete(entry));
  }

  /** Writes the completion record after the markers, with retries. */
  async #complete(
    entry: TransactionEntry,
    prepared: Transaction,
    markers: Promise<boolean>,
    isWanted: () => boolean,
  ): Promise<void> {
    const { transactionalId } = entry;
    if (!(await markers)) return;
    await this.#markers.retry({ transactionalId }, isWanted, async () => {
      const code = await this.#store.write(entry, toCompletedState(prepared, this.#hub.clock.now()));
      if (code === ERROR_CODES.NONE) this.#countCompletion(entry, prepared);
      return code;
    });
  }

  /** `aborted` and `timedOut` must change together, because their difference is exported as a counter. */
  #countCompletion(entry: TransactionEntry, { state, startedAtMs }: Transaction): void {
    const isAborted = state !== 'prepare-commit';
    this.counters[isAborted ? 'aborted' : 'committed']++;
    if (isAborted && this.#timedOutStartsMs.get(entry) === startedAtMs) this.counters.timedOut++;
  }

  /** Allocates a producer id and retries the request, since the state may change during allocation. */
  async #withNewProducerId(
    retry: (newProducerId: number) => Promise<ProducerResult>,
  ): Promise<ProducerResult> {
    try {
      return await retry(await this.#hub.cluster.allocateProducerId());
    } catch (error) {
      reportInternalError(this.#hub, 'InitProducerId', error);
      return errorResult(ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
    }
  }

  #scheduleChecks(): void {
    const scheduleToken = {};
    this.#scheduleToken = scheduleToken;
    this.#repeat(scheduleToken, this.#settings.abortCheckMs, () => this.#abortTimedOut());
    this.#repeat(scheduleToken, this.#settings.expirationCheckMs, () => this.#removeExpired());
  }

  #repeat(scheduleToken: object, intervalMs: number, check: () => Promise<void>): void {
    const timer = this.#hub.clock.setTimer(intervalMs, () => {
      this.#timers.delete(timer);
      check()
        .catch((error: unknown) => reportInternalError(this.#hub, 'periodic transaction check', error))
        .finally(() => {
          if (!this.#isDraining && this.#scheduleToken === scheduleToken)
            this.#repeat(scheduleToken, intervalMs, check);
        });
    });
    this.#timers.add(timer);
  }

  async #abortTimedOut(): Promise<void> {
    const nowMs = this.#hub.clock.now();
    const abortWrites: Promise<unknown>[] = [];
    for (const entry of this.#store.ongoing()) {
      const { transaction, isChanging, transactionalId } = entry;
      if (
        transaction === undefined ||
        isChanging ||
        ageMs(this.#hub.clock, transaction.startedAtMs) <= transaction.timeoutMs
      )
        continue;
      this.#hub.log.warn('transaction-timed-out', { transactionalId, timeoutMs: transaction.timeoutMs });
      this.#timedOutStartsMs.set(entry, transaction.startedAtMs);
      abortWrites.push(this.#prepare(entry, prepareFencingAbort(transaction, nowMs)));
    }
    await Promise.all(abortWrites);
  }

  async #removeExpired(): Promise<void> {
    const removals: Promise<ErrorCode>[] = [];
    for (const entry of this.#store.entries()) {
      const { transaction } = entry;
      if (transaction === undefined || !isIdle(entry) || transaction.state === 'ongoing') continue;
      if (ageMs(this.#hub.clock, transaction.updatedAtMs) < this.#settings.idExpirationMs) continue;
      removals.push(this.#store.write(entry, null));
    }
    for (const code of await Promise.all(removals)) if (code === ERROR_CODES.NONE) this.counters.idsExpired++;
  }
}

function errorResult(errorCode: ErrorCode): ProducerResult {
  return { errorCode, producerId: -1, producerEpoch: -1 };
}
