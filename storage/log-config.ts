// Per-log settings, derived from the topic config. Changes apply from the next append or maintenance cycle.
import { SEGMENT_BYTES_MAX } from './limits.ts';

/** The settings of one partition log. For any size or time limit, `Infinity` means unlimited. */
export interface LogConfig {
  /** A batch that would exceed this size starts a new segment. */
  readonly segmentBytes: number;
  /** A segment rolls this long after its first append. */
  readonly segmentMs: number;
  /** A segment rolls when its index reaches this size. */
  readonly indexBytesMax: number;
  /** Flush after this many records. With 1, batches are acknowledged and visible only once on disk. */
  readonly flushMessages: number;
  /** Maximum time that a record stays unflushed. */
  readonly flushMs: number;
  /** Whether `retentionMs` and `retentionBytes` apply. */
  readonly deletes: boolean;
  readonly retentionMs: number;
  readonly retentionBytes: number;
  /** Whether `retentionMs` spares the records that the store's `BacklogGuard` needs. */
  readonly sparesBacklogs?: boolean;
  /** Whether closed segments are compressed, if the store compresses. */
  readonly compresses: boolean;
  /** Whether only the latest record of each key is kept. */
  readonly compacts: boolean;
  /** Fraction of uncompacted bytes that triggers compaction. */
  readonly minCleanableDirtyRatio: number;
  /** Minimum age of a record before compaction may remove it. */
  readonly minCompactionLagMs: number;
  /** Maximum time that a record stays uncompacted. */
  readonly maxCompactionLagMs: number;
  /** How long a tombstone is kept after compaction has removed the earlier records for its key. */
  readonly deleteRetentionMs: number;
  /** The pool volumes among which a new partition is placed. Default: those marked as defaults. */
  readonly volumes?: readonly string[];
}

const HOUR_MS = 3_600_000;

/** Based on Kafka's defaults, but every acknowledged batch is on disk and retention is unlimited. */
export const DEFAULT_LOG_CONFIG: LogConfig = {
  segmentBytes: 1024 * 1024 * 1024,
  segmentMs: 7 * 24 * HOUR_MS,
  indexBytesMax: 10 * 1024 * 1024,
  flushMessages: 1,
  flushMs: 1000,
  deletes: true,
  retentionMs: Number.POSITIVE_INFINITY,
  retentionBytes: Number.POSITIVE_INFINITY,
  compresses: true,
  compacts: false,
  minCleanableDirtyRatio: 0.5,
  minCompactionLagMs: 0,
  maxCompactionLagMs: Number.POSITIVE_INFINITY,
  deleteRetentionMs: 24 * HOUR_MS,
};

/** Clamps the config to the limits of the file format. */
export function clampLogConfig(config: LogConfig): LogConfig {
  if (config.segmentBytes <= SEGMENT_BYTES_MAX) return config;
  return { ...config, segmentBytes: SEGMENT_BYTES_MAX };
}
