// Writes a prepared transaction's markers to its partitions concurrently. Transient failures are retried indefinitely,
// because a missing marker blocks read_committed consumers.

import { backOffMs } from '../../../storage/base/retry-timer.ts';
import type { AppendRejected, Hub, Timer, TransactionEnd } from '../../port/index.ts';
import { APPEND_ERROR_CLASSES } from '../../writes/error-classes.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { MarkerResult, MarkerRouter } from './marker-router.ts';
import { outcomeOf, type Transaction } from './transaction.ts';

export interface MarkerCounters {
  markersWritten: number;
  /** Failed attempts that are retried. */
  markersRetried: number;
  /** Markers skipped because the topic was deleted. */
  markersSkipped: number;
  /** Markers abandoned after a permanent error. */
  markersAbandoned: number;
}

type FailureAction = 'retry' | 'skip' | 'abandon';

/** A fenced marker is abandoned: its transaction was already ended with a higher epoch, for example by an administrator. */
function actionFor(rejection: AppendRejected['refused']): FailureAction {
  if (APPEND_ERROR_CLASSES[rejection] === 'temporary') return 'retry';
  return rejection === 'unknown-topic' ? 'skip' : 'abandon';
}

/** Permanent errors from the offsets topic. All others are retried. */
const ACTION_BY_CODE = new Map<ErrorCode, FailureAction>([
  [ERROR_CODES.INVALID_PRODUCER_EPOCH, 'abandon'],
  [ERROR_CODES.TRANSACTION_COORDINATOR_FENCED, 'abandon'],
]);

const BACK_OFF = { minMs: 20, maxMs: 2000 };
/** Most failures in a cluster end with an election, and consumers wait for the next attempt. */
const CLUSTER_BACK_OFF = { ...BACK_OFF, maxMs: 250 };
const REPORT_AFTER_MS = 2500;
/** Longer than an election, or the removal of a lagging follower from the ISR. */
const CLUSTER_REPORT_AFTER_MS = 30_000;

type Attempt = () => Promise<MarkerResult>;

export class MarkerWriter {
  readonly counters: MarkerCounters = {
    markersWritten: 0,
    markersRetried: 0,
    markersSkipped: 0,
    markersAbandoned: 0,
  };
  readonly #hub: Hub;
  readonly #router: MarkerRouter;
  readonly #backoffs = new Set<() => void>();
  #pendingCount = 0;
  #isClosed = false;

  constructor(hub: Hub, router: MarkerRouter) {
    this.#hub = hub;
    this.#router = router;
  }

  /** Markers not yet written. */
  get pending(): number {
    return this.#pendingCount;
  }

  close(): void {
    this.#isClosed = true;
    for (const wake of [...this.#backoffs]) wake();
  }

  /** Resolves to true once every marker is written or dropped, or to false if {@link retry} stops first. */
  async write(transaction: Transaction, coordinatorEpoch: number, isWanted: () => boolean): Promise<boolean> {
    const { transactionalId, producerId, producerEpoch, partitions } = transaction;
    const end = { producerId, producerEpoch, outcome: outcomeOf(transaction), coordinatorEpoch };
    const markerWrites: Promise<boolean>[] = [];
    for (const [topic, indexes] of partitions)
      for (const partition of indexes)
        markerWrites.push(
          this.#writeWithRetry({ transactionalId, topic, partition }, isWanted, () =>
            this.#writeOnce(topic, partition, end),
          ),
        );
    return (await Promise.all(markerWrites)).every(Boolean);
  }

  async #writeWithRetry(logFields: object, isWanted: () => boolean, attempt: Attempt): Promise<boolean> {
    this.#pendingCount++;
    try {
      return await this.retry(logFields, isWanted, attempt);
    } finally {
      this.#pendingCount--;
    }
  }

  async #writeOnce(topic: string, partition: number, end: TransactionEnd): Promise<MarkerResult> {
    const result = await this.#router.send(topic, partition, end);
    if (result === ERROR_CODES.NONE) this.counters.markersWritten++;
    return result;
  }

  /** Retries with backoff until success or a permanent error. False if the writer closes or `isWanted` fails first. */
  async retry(logFields: object, isWanted: () => boolean, attempt: Attempt): Promise<boolean> {
    const { clock, cluster } = this.#hub;
    const isCluster = cluster.multiNode !== undefined;
    const reportAtMs = clock.monotonic() + (isCluster ? CLUSTER_REPORT_AFTER_MS : REPORT_AFTER_MS);
    let isReported = false;
    for (let retries = 0; ; retries++) {
      if (!isWanted()) return false;
      const rejection = await attempt();
      if (rejection === ERROR_CODES.NONE) return true;
      const action = typeof rejection === 'string' ? actionFor(rejection) : ACTION_BY_CODE.get(rejection);
      if (action === 'skip' || action === 'abandon') {
        this.#drop(logFields, rejection, action);
        return true;
      }
      if (this.#isClosed) return false;
      this.counters.markersRetried++;
      // Log only once: a full disk or a corrupt log can last a long time.
      if (!isReported && clock.monotonic() >= reportAtMs) {
        isReported = true;
        this.#hub.log.error('transaction-not-ended', { ...logFields, refused: rejection });
      }
      await this.#backoff(backOffMs(isCluster ? CLUSTER_BACK_OFF : BACK_OFF, retries));
      if (this.#isClosed) return false;
    }
  }

  #drop(
    logFields: object,
    rejection: ErrorCode | AppendRejected['refused'],
    action: 'skip' | 'abandon',
  ): void {
    if (action === 'skip') {
      this.counters.markersSkipped++;
      this.#hub.log.info('transaction-marker-without-topic', logFields);
      return;
    }
    this.counters.markersAbandoned++;
    this.#hub.log.warn('transaction-marker-given-up', { ...logFields, refused: rejection });
  }

  #backoff(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#backoffs.delete(wake);
        resolve();
      };
      const timer: Timer = this.#hub.clock.setTimer(delayMs, wake);
      this.#backoffs.add(wake);
    });
  }
}
