// Maps the errors of queues to wire codes.
import type { QueueError } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

const NAMES: Readonly<Record<QueueError['error'], keyof typeof ERROR_CODES>> = {
  unavailable: 'COORDINATOR_NOT_AVAILABLE',
  'unknown-queue': 'GROUP_ID_NOT_FOUND',
  'unknown-topic': 'UNKNOWN_TOPIC_OR_PARTITION',
  'unknown-member': 'UNKNOWN_MEMBER_ID',
  'fenced-member': 'FENCED_MEMBER_EPOCH',
  'not-empty': 'NON_EMPTY_GROUP',
  'consumer-group': 'GROUP_ID_NOT_FOUND',
  'filter-conflict': 'INVALID_REQUEST',
  limit: 'POLICY_VIOLATION',
  'member-limit': 'GROUP_MAX_SIZE_REACHED',
  invalid: 'INVALID_REQUEST',
  'invalid-config': 'INVALID_CONFIG',
  forbidden: 'TOPIC_AUTHORIZATION_FAILED',
  'not-held': 'INVALID_RECORD_STATE',
};

export interface Failure {
  readonly errorCode: ErrorCode;
  readonly errorMessage: string | null;
}

export const NO_FAILURE: Failure = { errorCode: ERROR_CODES.NONE, errorMessage: null };

export function failure(name: keyof typeof ERROR_CODES, errorMessage: string | null = null): Failure {
  return { errorCode: ERROR_CODES[name], errorMessage };
}

export const GROUP_DENIED = failure('GROUP_AUTHORIZATION_FAILED', 'Group authorization failed.');
export const TOPIC_DENIED = failure('TOPIC_AUTHORIZATION_FAILED', 'Topic authorization failed.');

export function queueFailure({ error, message }: QueueError): Failure {
  return failure(NAMES[error], message);
}

/** Share consumers treat a coordinator's error in a partition as fatal, but retry after these. */
export function partitionFailure(problem: QueueError): Failure {
  if (problem.error === 'unavailable') return failure('KAFKA_STORAGE_ERROR', problem.message);
  if (problem.error === 'unknown-queue') return failure('UNKNOWN_TOPIC_OR_PARTITION', problem.message);
  const isLimit = problem.error === 'limit' || problem.error === 'member-limit';
  return isLimit ? failure('UNKNOWN_SERVER_ERROR', problem.message) : queueFailure(problem);
}
