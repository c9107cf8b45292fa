// Checks and results shared by the ACL and SCRAM credential APIs.

import type { ScramMechanism, SecurityError } from '../../port/index.ts';
import { authorizeCluster, type Call } from '../api.ts';
import { ERROR_CODES, type ErrorCode, SECURITY_ERROR_CODES } from '../error-codes.ts';

export interface Status {
  readonly errorCode: ErrorCode;
  readonly errorMessage: string | null;
}

export const SUCCESS: Status = { errorCode: ERROR_CODES.NONE, errorMessage: null };

/** The SCRAM mechanisms, keyed by their wire code (KIP-554). */
export const SCRAM_MECHANISMS: ReadonlyMap<number, ScramMechanism> = new Map([
  [1, 'scram-sha-256'],
  [2, 'scram-sha-512'],
]);

/** Maximum number of creations, filters or credentials in one request. */
export const ITEMS_MAX = 10_000;
/** Error messages are truncated to this length, because they can quote client input and must fit a Kafka string. */
const MESSAGE_LENGTH_MAX = 1_000;

/** Returns the error that applies to the whole request, if any. */
export function checkRequest(call: Call, operation: 'describe' | 'alter', itemCount = 0): Status | undefined {
  if (!authorizeCluster(call, operation))
    return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, errorMessage: null };
  if (!call.kafka.hub.access.enforced)
    return statusOf({ error: 'disabled', message: 'Security is disabled because no listener has "auth".' });
  if (itemCount > ITEMS_MAX)
    return statusOf({ error: 'limit', message: `A request can have at most ${ITEMS_MAX} items.` });
  return undefined;
}

export function statusOf(failure: SecurityError | undefined): Status {
  if (failure === undefined) return SUCCESS;
  return {
    errorCode: SECURITY_ERROR_CODES[failure.error],
    errorMessage: failure.message.slice(0, MESSAGE_LENGTH_MAX),
  };
}

export function invalidRequest(errorMessage: string): Status {
  return { errorCode: ERROR_CODES.INVALID_REQUEST, errorMessage };
}
