// Storage errors and their codes.

/**
 * - `offset-out-of-range`: below the log start offset or above the read's upper bound.
 * - `corrupt`: stored data fails its checksum or cannot be parsed.
 * - `fenced-epoch`, `unknown-epoch`: the caller's leader epoch is older, or newer, than the log's.
 * - `sticky`: an earlier write or flush failed or timed out; the partition rejects appends until reopened.
 * - `busy`: too much unflushed data. Nothing was appended; retry later.
 * - `io`: a file system error, available as `cause`.
 * - `disk-full`: ENOSPC, EDQUOT, or free space below the reserve.
 * - `locked`: another process has the data directory open.
 * - `data-directory`: the path is not a writable directory, or belongs to another node.
 * - `offline`: the partition's pool volume is missing, foreign or unmounted, or lacks its directory.
 * - `format`: written by a newer version or another program.
 * - `closed`, `deleted`: the partition is closed, or its topic was deleted.
 * - `fenced-producer`, `fenced-coordinator`: the log has seen a higher producer or coordinator epoch.
 * - `sequence-gap`: an out-of-order sequence number.
 * - `old-duplicate`: a duplicate batch whose offset is no longer cached.
 * - `reused-sequence`: a sequence number from before the producer's last transaction marker.
 * - `invalid-transaction`: the batch is not part of the producer's open transaction.
 * - `record-too-large`: the batch would exceed BATCH_BYTES_MAX.
 */
export type StorageErrorCode =
  | 'offset-out-of-range'
  | 'corrupt'
  | 'fenced-epoch'
  | 'unknown-epoch'
  | 'sticky'
  | 'busy'
  | 'io'
  | 'disk-full'
  | 'locked'
  | 'data-directory'
  | 'offline'
  | 'format'
  | 'closed'
  | 'deleted'
  | 'fenced-producer'
  | 'fenced-coordinator'
  | 'sequence-gap'
  | 'old-duplicate'
  | 'reused-sequence'
  | 'invalid-transaction'
  | 'record-too-large';

export class StorageError extends Error {
  readonly code: StorageErrorCode;

  constructor(code: StorageErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'StorageError';
    this.code = code;
  }
}

/** Wraps a file system error as `disk-full` or `io`. Returns a StorageError unchanged. */
export function toStorageError(error: unknown, operation: string): StorageError {
  if (error instanceof StorageError) return error;
  const code = errorCodeOf(error);
  const reason = error instanceof Error ? error.message : String(error);
  const isDiskFull = code === 'ENOSPC' || code === 'EDQUOT';
  return new StorageError(isDiskFull ? 'disk-full' : 'io', `${operation}: ${reason}`, error);
}

export function errorCodeOf(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null || !('code' in error)) return undefined;
  return typeof error.code === 'string' ? error.code : undefined;
}

/** Whether the error or its cause is EMFILE or ENFILE, which says nothing about the disk. LevelDB gives only the text. */
export function isOutOfDescriptors(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const code = errorCodeOf(error);
  if (code === 'EMFILE' || code === 'ENFILE') return true;
  return /: Too many open files( in system)?$/.test(error.message) || isOutOfDescriptors(error.cause);
}

export function ignoreMissing(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
  return undefined;
}

export function ignoreBadSector(error: unknown): undefined {
  if (errorCodeOf(error) !== 'EIO') throw error;
  return undefined;
}
