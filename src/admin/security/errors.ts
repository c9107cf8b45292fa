// Maps errors of the security services to HTTP errors.
import type { SecurityError } from '../../../protocols/port/index.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';

const SECURITY_CODES: Readonly<Record<SecurityError['error'], ErrorCode>> = {
  disabled: 'conflict',
  invalid: 'invalid_request',
  'not-found': 'not_found',
  exists: 'exists',
  declared: 'declared',
  conflict: 'conflict',
  limit: 'limit_reached',
  storage: 'storage',
};

/** The error codes that any change can return. */
export const CHANGE_ERRORS = ['conflict', 'declared', 'limit_reached', 'storage'] as const;

/** @throws AdminError if the result is an error */
export function requireSuccess<Result extends object | undefined>(result: Result | SecurityError): Result {
  if (isError(result))
    throw new AdminError(SECURITY_CODES[result.error], result.message, { field: result.field });
  return result;
}

function isError(result: object | undefined): result is SecurityError {
  return result !== undefined && 'error' in result;
}
