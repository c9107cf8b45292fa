// Maps storage errors to the rejection reasons that the protocol front ends receive.
import type {
  AppendRejected,
  AppendRejection,
  ReadRejected,
  ReadRejection,
} from '../../protocols/port/index.ts';
import { StorageError, type StorageErrorCode } from '../../storage/index.ts';

interface Rejections {
  readonly append: AppendRejection;
  readonly read: ReadRejection;
}

const REJECTIONS: Readonly<Record<StorageErrorCode, Rejections>> = {
  'offset-out-of-range': { append: 'storage', read: 'offset-out-of-range' },
  corrupt: { append: 'storage', read: 'storage' },
  'fenced-epoch': { append: 'fenced-epoch', read: 'storage' },
  'unknown-epoch': { append: 'unknown-epoch', read: 'storage' },
  sticky: { append: 'storage', read: 'storage' },
  // Nothing was appended, so the client can retry.
  busy: { append: 'timeout', read: 'storage' },
  io: { append: 'storage', read: 'storage' },
  'disk-full': { append: 'disk-full', read: 'storage' },
  locked: { append: 'storage', read: 'storage' },
  'data-directory': { append: 'storage', read: 'storage' },
  offline: { append: 'storage', read: 'storage' },
  format: { append: 'storage', read: 'storage' },
  // A log closes on loss of leadership or on shutdown, so the client should refresh its metadata.
  closed: { append: 'not-leader', read: 'not-leader' },
  deleted: { append: 'unknown-topic', read: 'unknown-topic' },
  'fenced-producer': { append: 'fenced-producer', read: 'storage' },
  'fenced-coordinator': { append: 'fenced-coordinator', read: 'storage' },
  'sequence-gap': { append: 'gap', read: 'storage' },
  'reused-sequence': { append: 'reused-sequence', read: 'storage' },
  'old-duplicate': { append: 'duplicate', read: 'storage' },
  'invalid-transaction': { append: 'invalid-transaction', read: 'storage' },
  'record-too-large': { append: 'too-large', read: 'storage' },
};

export function toAppendRejection(error: StorageError): AppendRejected {
  return { refused: REJECTIONS[effectiveErrorCode(error)].append, message: error.message };
}

/** A log that failed on a full disk recovers once space is free, so it keeps reporting `disk-full`. */
function effectiveErrorCode({ code, cause }: StorageError): StorageErrorCode {
  const isFull = code === 'sticky' && cause instanceof StorageError && cause.code === 'disk-full';
  return isFull ? 'disk-full' : code;
}

export function toReadRejection(error: StorageError): ReadRejected {
  return { refused: REJECTIONS[error.code].read, message: error.message };
}
