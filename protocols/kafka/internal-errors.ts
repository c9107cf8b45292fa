// Logs unexpected errors and maps them to UNKNOWN_SERVER_ERROR.

import type { Hub } from '../port/index.ts';
import { ERROR_CODES, type ErrorCode, RECORDS_ERROR_CODES } from './error-codes.ts';
import { RecordsError } from './records/errors.ts';

export function reportInternalError(hub: Hub, operation: string, error: unknown): ErrorCode {
  hub.log.error('kafka-request-failed', { what: operation, error });
  return ERROR_CODES.UNKNOWN_SERVER_ERROR;
}

/** Maps an error thrown while decoding a batch. Anything but a RecordsError is an internal error. */
export function recordsErrorCode(hub: Hub, operation: string, error: unknown): ErrorCode {
  return error instanceof RecordsError
    ? RECORDS_ERROR_CODES[error.code]
    : reportInternalError(hub, operation, error);
}
