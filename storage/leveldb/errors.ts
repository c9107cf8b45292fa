// Classifies classic-level's errors. LevelDB reports system errors as text only, without an errno.
import { errorCodeOf, StorageError } from '../errors.ts';

const CORRUPT_FILE =
  /: (?:no such file or directory|invalid argument|(?:is|not) a directory|file exists|directory not empty)$/i;

/** Maps a LevelDB error to a StorageError with the code `locked`, `disk-full`, `corrupt` or `io`. */
export function fromLevelError(error: unknown, directory: string): StorageError {
  if (error instanceof StorageError) return error;
  // A failed open wraps the actual error.
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  const code = errorCodeOf(cause);
  const reason = cause instanceof Error ? cause.message : String(cause);
  if (code === 'LEVEL_LOCKED') return lockedError(directory, cause);
  if (/no space left|quota exceeded/i.test(reason)) {
    return new StorageError('disk-full', `${directory}: ${reason}`, cause);
  }
  const isCorrupt =
    ['LEVEL_CORRUPTION', 'EEXIST', 'EISDIR', 'ENOTDIR'].includes(code ?? '') ||
    reason.startsWith('Invalid argument: ') ||
    (code === 'LEVEL_IO_ERROR' && CORRUPT_FILE.test(reason));
  return isCorrupt
    ? corruptError(directory, reason, cause)
    : new StorageError('io', `${directory}: ${reason}`, cause);
}

export function lockedError(directory: string, cause: unknown): StorageError {
  return new StorageError('locked', `another process has the data directory open (${directory})`, cause);
}

export function corruptError(directory: string, reason: string, cause?: unknown): StorageError {
  return new StorageError('corrupt', `${directory} is corrupt (${reason})`, cause);
}
