// Writes a prepared transaction's markers to its partitions concurrently. Transient failures are retried indefinitely,
// because a missing marker blocks read_committed consumers.

import type { AppendRejected, Hub, Timer, TransactionEnd } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { outcomeOf, type Transaction } from './transaction.ts';

/** Applies transaction markers to the offsets topic. */
export interface OffsetMarkerTarget {
  readonly topic: string;
  /** Resolves to NONE on success. Never rejects. */
  endTransaction(partition: number, end: TransactionEnd): Promise<ErrorCode>;
}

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

const ACTION_BY_REJECTION: Readonly<Record<AppendRejected['refused'], FailureAction>> = {
  // Transient: a leader change, a timeout, a full disk, or a failed log that may be reopened.
  'not-leader': 'retry',
  'fenced-epoch': 'retry',
  'unknown-epoch': 'retry',
  'not-enough-replicas': 'retry',
  'not-enough-replicas-after-append': 'retry',
  timeout: 'retry',
  storage: 'retry',
  'disk-full': 'retry',
  'unknown-topic': 'skip',
  // The transaction was already ended with a higher epoch, for example by an administrator.
  'fenced-producer': 'abandon',
  'fenced-coordinator': 'abandon',
  // Not expected for a marker, and a retry would fail in the same way.
  duplicate: 'abandon',
  gap: 'abandon',
  'invalid-transaction': 'abandon',
  'too-large': 'abandon',
};

/** Permanent errors from the offsets topic. All others are retried. */
const ACTION_BY_CODE = new Map<ErrorCode, FailureAction>([
  [ERROR_CODES.INVALID_PRODUCER_EPOCH, 'abandon'],
  [ERROR_CODES.TRANSACTION_COORDINATOR_FENCED, 'abandon'],
]);

const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 2_000;

type Attempt = () => Promise<ErrorCode | AppendRejected['refused'] | undefined>;

export class MarkerWriter {
  readonly counters: MarkerCounters = {
    markersWritten: 0,
    markersRetried: 0,
    markersSkipped: 0,
    markersAbandoned: 0,
  };
  readonly #hub: Hub;
  readonly #offsets: OffsetMarkerTarget;
  readonly #backoffs = new Set<() => void>();
  #pendingCount = 0;
  #isClosed = false;

  constructor(hub: Hub, offsets: OffsetMarkerTarget) {
    this.#hub = hub;
    this.#offsets = offsets;
  }

  /** Markers not yet written. */
  get pending(): number {
    return this.#pendingCount;
  }

  close(): void {
    this.#isClosed = true;
    for (const wake of [...this.#backoffs]) wake();
  }

  /** Resolves to true once every marker is written or dropped, or to false if the writer closes first. */
  async write(transaction: Transaction, coordinatorEpoch: number): Promise<boolean> {
    const { transactionalId, producerId, producerEpoch, partitions } = transaction;
    const end = { producerId, producerEpoch, outcome: outcomeOf(transaction), coordinatorEpoch };
    const markerWrites: Promise<boolean>[] = [];
    for (const [topic, indexes] of partitions)
      for (const partition of indexes)
        markerWrites.push(
          this.#writeWithRetry({ transactionalId, topic, partition }, () =>
            this.#writeOnce(topic, partition, end),
          ),
        );
    return (await Promise.all(markerWrites)).every(Boolean);
  }

  async #writeWithRetry(logFields: object, attempt: Attempt): Promise<boolean> {
    this.#pendingCount++;
    try {
      return await this.retry(logFields, attempt);
    } finally {
      this.#pendingCount--;
    }
  }

  /** Makes one attempt. Resolves to undefined once the marker is durable. Never rejects. */
  async #writeOnce(topic: string, partition: number, end: TransactionEnd): ReturnType<Attempt> {
    const rejection = await this.#append(topic, partition, end);
    if (rejection === undefined) this.counters.markersWritten++;
    return rejection;
  }

  async #append(topic: string, partition: number, end: TransactionEnd): ReturnType<Attempt> {
    if (topic === this.#offsets.topic) {
      const code = await this.#offsets.endTransaction(partition, end);
      return code === ERROR_CODES.NONE ? undefined : code;
    }
    const partitionLog = this.#hub.topics.partition(topic, partition);
    if (partitionLog === undefined) return 'unknown-topic';
    return (await partitionLog.endTransaction(end)).refused;
  }

  /** Retries with backoff until success or a permanent error. Returns false if the writer closes first. */
  async retry(logFields: object, attempt: Attempt): Promise<boolean> {
    let isReported = false;
    for (let backoffMs = BACKOFF_MIN_MS; ; backoffMs = Math.min(2 * backoffMs, BACKOFF_MAX_MS)) {
      const rejection = await attempt();
      if (rejection === undefined) return true;
      const action =
        typeof rejection === 'string' ? ACTION_BY_REJECTION[rejection] : ACTION_BY_CODE.get(rejection);
      if (action === 'skip' || action === 'abandon') {
        this.#drop(logFields, rejection, action);
        return true;
      }
      if (this.#isClosed) return false;
      this.counters.markersRetried++;
      // Log only once: a full disk or a corrupt log can last a long time.
      if (backoffMs === BACKOFF_MAX_MS && !isReported) {
        isReported = true;
        this.#hub.log.error('transaction-not-ended', { ...logFields, refused: rejection });
      }
      await this.#backoff(backoffMs);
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
