// The subset of the etcd v3 API that the cluster store uses. Every call has a deadline and rejects only with EtcdError.
import type { EtcdHealth } from '../../../protocols/port/index.ts';

/** etcd's default limit on the comparisons, and on the writes, of one transaction. */
export const TRANSACTION_OPERATIONS_MAX = 128;
/** A comparison with this revision always fails. */
export const NO_REVISION = -1;

/**
 * - `unavailable`: no definite answer. A write may have applied, or may still apply.
 * - `denied`: the credentials are unusable or lack a permission.
 * - `invalid`: the request can never succeed, for example because it is too large.
 * - `compacted`: the requested revision is no longer stored.
 * - `lease-not-found`: the lease has ended, and the request changed nothing.
 * - `no-space`: the database has reached its quota. The write that first exceeds it may have applied.
 */
export type EtcdErrorCode =
  'unavailable' | 'denied' | 'invalid' | 'compacted' | 'lease-not-found' | 'no-space';

export class EtcdError extends Error {
  override readonly name = 'EtcdError';
  readonly code: EtcdErrorCode;

  constructor(code: EtcdErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

export interface EtcdEntry {
  readonly key: string;
  /** Undefined in a watch event for a deleted key. */
  readonly value: string | undefined;
  readonly revision: number;
}

/** The keys from `start` up to but excluding `end`. */
export interface KeyRange {
  readonly start: string;
  readonly end: string;
}

export interface RangeRequest extends KeyRange {
  readonly limit: number;
  /** Reads the store as it was at this revision. */
  readonly atRevision?: number;
  /** Returns only the entries written after this revision. */
  readonly changedAfter?: number;
}

export interface RangeResult {
  /** The store's current revision, regardless of `atRevision`. */
  readonly revision: number;
  readonly entries: readonly EtcdEntry[];
  readonly hasMore: boolean;
  /** The number of keys in the range, regardless of `limit` and `changedAfter`. */
  readonly count: number;
}

export interface EtcdTransaction {
  /** An absent key has revision 0. */
  readonly compare: readonly { readonly key: string; readonly revision: number }[];
  readonly put: readonly { readonly key: string; readonly value: string }[];
  readonly delete: readonly string[];
  readonly leaseId: string | undefined;
}

export interface EtcdTransactionResult {
  readonly revision: number;
  /** The key of the first failed comparison, or undefined if the transaction applied. */
  readonly failedKey: string | undefined;
}

export interface EtcdWatcher {
  /** Receives whole revisions, in order. */
  onEvents(events: readonly EtcdEntry[]): void;
  /** Called at most once, and not after cancellation. */
  onEnd(): void;
}

export interface Etcd {
  /** A linearizable read, in key order. */
  range(request: RangeRequest): Promise<RangeResult>;
  /** Applies the transaction at most once. */
  transact(transaction: EtcdTransaction): Promise<EtcdTransactionResult>;
  /** Streams the changes from `startRevision` on. Returns a function that cancels the watch. */
  watch(range: KeyRange, startRevision: number, watcher: EtcdWatcher): () => void;
  /** Returns the lease ID. */
  grantLease(ttlSeconds: number): Promise<string>;
  keepAlive(leaseId: string): Promise<void>;
  revokeLease(leaseId: string): Promise<void>;
  /** The state of the members is known only while a lease is kept alive. */
  health(): EtcdHealth;
  close(): void;
}
