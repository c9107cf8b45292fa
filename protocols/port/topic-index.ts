// The index of the log by MQTT topic. It may report too many offsets, but never too few.
import type { RecordRange } from '../../storage/base/log-types.ts';
import type { MetricSink } from './metrics.ts';
import type { Partition } from './partition.ts';

/** `queued` omits the records whose own QoS is 0. */
export type CandidateSelection = 'all' | 'queued';

/** The offsets of the window `[from, to)` that may match a query. Discard it when the mapping changes or the log rewinds. */
export interface Candidates {
  readonly from: number;
  readonly to: number;
  /**
   * Whether every candidate was a record with a matching MQTT topic when it was indexed. Compaction or retention may have
   * removed it since. Expiry, access rules and a mapping rule's `direction` are not considered.
   */
  readonly isExact: boolean;
  /** The first candidate at or after `offset`, or `to`. An offset outside the window is returned unchanged. */
  next(offset: number, selection?: CandidateSelection): number;
  /** The last candidate at or before `offset`, or `from - 1`. An offset outside the window is returned unchanged. */
  previous(offset: number, selection?: CandidateSelection): number;
  /** The number of the window's candidates in `[from, to)`. A record that matches several filters counts once. */
  count(from: number, to: number, selection?: CandidateSelection): number;
}

/**
 * Lookups are synchronous if memory has the answer, and never throw or reject. Where the index is unavailable, or a scan is
 * cheaper, every offset is a candidate. A window has a bounded size, and is empty only if the requested range is.
 */
export interface TopicQuery {
  /** Returns a window that starts at `from`. If it ends before `to`, ask again from its end. */
  find(partition: Partition, from: number, to: number): Candidates | Promise<Candidates>;
  /** Returns a window that ends at `to`, for reading backwards. */
  findLast(partition: Partition, from: number, to: number): Candidates | Promise<Candidates>;
}

export interface TopicQueryOptions {
  /** Includes the records of aborted transactions. By default, that follows the mapping rule's `isolation`. */
  readonly withAborted?: boolean;
  /** Omits the records that are known not to ask for receipts. */
  readonly onlyRequests?: boolean;
  /** The user whose share of time the searches use. */
  readonly owner?: string | undefined;
}

export interface TopicIndex {
  /** @param filters valid topic filters, without a prefix such as `$share/NAME/` */
  query(filters: readonly string[], options?: TopicQueryOptions): TopicQuery;
  /**
   * Indexes new records in the background until the returned function is called. Otherwise, a range is indexed by the first
   * lookup that needs it.
   */
  keepCurrent(): () => void;
  /**
   * Reads a few committed records around an isolated candidate, if it lies in a large batch. The range is for a cursor only.
   * Without a result, use {@link Partition.read}. Never rejects.
   */
  readExcerpt(partition: Partition, offset: number): Promise<RecordRange | undefined> | undefined;
  /** Resolves when background indexing next pauses, for example after it has made up for a crash. */
  caughtUp(): Promise<void>;
  /** The first level that the MQTT topics of `[from, to)` share, or `+` if they may differ. Undefined if it is not indexed. */
  firstLevelOf(partition: Partition, from: number, to: number): string | undefined;
  collectMetrics(sink: MetricSink): void;
}
