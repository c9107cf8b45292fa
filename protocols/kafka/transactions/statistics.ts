// Transaction gauges, and counters since startup.

import type { TransactionCoordinator } from './coordinator.ts';
import { isPrepared } from './transaction.ts';

export interface TransactionStatistics {
  readonly ids: number;
  /** Open transactions, which hold back read_committed consumers and MQTT subscribers. */
  readonly open: number;
  /** Age of the oldest open transaction, or 0. */
  readonly oldestOpenMs: number;
  /** Prepared transactions whose markers are being written. */
  readonly ending: number;
  readonly markersPending: number;
  readonly offsetsPending: number;
  /** Counted when the last marker is written. */
  readonly committed: number;
  /** Includes `timedOut`. */
  readonly aborted: number;
  readonly timedOut: number;
  readonly idsExpired: number;
  readonly markersWritten: number;
  /** Failed marker writes that are retried. */
  readonly markersRetried: number;
  readonly markersSkipped: number;
  /** Markers abandoned after a permanent error. */
  readonly markersAbandoned: number;
  /** Offsets rejected by the per-transaction or per-group limit. */
  readonly offsetsRejected: number;
}

export function transactionStatistics(
  { store, markers, counters }: TransactionCoordinator,
  offsets: { readonly pendingCount: number; readonly counters: { readonly offsetsRejected: number } },
  nowMs: number,
): TransactionStatistics {
  let [open, oldestStartMs, ending] = [0, nowMs, 0];
  for (const { transaction } of store.ongoing()) {
    open++;
    oldestStartMs = Math.min(oldestStartMs, transaction?.startedAtMs ?? nowMs);
  }
  for (const { transaction } of store.entries())
    if (transaction !== undefined && isPrepared(transaction)) ending++;
  return {
    ids: store.size,
    open,
    oldestOpenMs: nowMs - oldestStartMs,
    ending,
    markersPending: markers.pending,
    offsetsPending: offsets.pendingCount,
    ...counters,
    ...markers.counters,
    ...offsets.counters,
  };
}
