import { ERROR_CODES, errorName } from '../../protocols/kafka/error-codes.ts';

/** Only `unreachable` and `unavailable` are retried. `unsupported` means that a broker lacks an API version. */
type ImportErrorCode = 'unreachable' | 'unavailable' | 'unsupported' | 'in-use' | 'failed';

export class ImportError extends Error {
  readonly code: ImportErrorCode;

  constructor(code: ImportErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'ImportError';
    this.code = code;
  }
}

const RETRIABLE_CODES: readonly number[] = [
  ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION,
  ERROR_CODES.LEADER_NOT_AVAILABLE,
  ERROR_CODES.NOT_LEADER_OR_FOLLOWER,
  ERROR_CODES.REQUEST_TIMED_OUT,
  ERROR_CODES.REPLICA_NOT_AVAILABLE,
  ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS,
  ERROR_CODES.COORDINATOR_NOT_AVAILABLE,
  ERROR_CODES.NOT_COORDINATOR,
  ERROR_CODES.KAFKA_STORAGE_ERROR,
  ERROR_CODES.OFFSET_NOT_AVAILABLE,
];

/** Throws unless the code of a Kafka response is NONE. */
export function checkErrorCode(errorCode: number, subject: string): void {
  if (errorCode === ERROR_CODES.NONE) return;
  const name = errorName(errorCode);
  const fix = name.endsWith('AUTHORIZATION_FAILED')
    ? ' The login needs Read and DescribeConfigs on the topics, and Describe on the groups and the cluster.'
    : '';
  const code = RETRIABLE_CODES.includes(errorCode) ? 'unavailable' : 'failed';
  throw new ImportError(code, `Cannot read ${subject}: ${name}.${fix}`);
}
