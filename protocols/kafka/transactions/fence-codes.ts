import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

/** Downgrades PRODUCER_FENCED (KIP-588) for API versions before `knownSince`. */
export function clientFenceCode(code: ErrorCode, version: number, knownSince: number): ErrorCode {
  return code === ERROR_CODES.PRODUCER_FENCED && version < knownSince
    ? ERROR_CODES.INVALID_PRODUCER_EPOCH
    : code;
}
