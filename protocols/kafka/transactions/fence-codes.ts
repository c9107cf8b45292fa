import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

/** Downgrades PRODUCER_FENCED (KIP-588) for API versions before `fencedVersionMin`. */
export function downgradeProducerFenced(
  code: ErrorCode,
  version: number,
  fencedVersionMin: number,
): ErrorCode {
  return code === ERROR_CODES.PRODUCER_FENCED && version < fencedVersionMin
    ? ERROR_CODES.INVALID_PRODUCER_EPOCH
    : code;
}
