import { ERROR_CODES, errorName } from '../../protocols/kafka/error-codes.ts';

/** Only `unreachable` and `unavailable` are retried. `unsupported` means that a broker lacks an API version. */
type ImportErrorCode = 'unreachable' | 'unavailable' | 'unsupported' | 'in-use' | 'denied' | 'failed';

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
  const message = `Cannot read ${subject}: ${name}.`;
  if (name.endsWith('AUTHORIZATION_FAILED'))
    throw new ImportError(
      'denied',
      `${message} The login needs Read and DescribeConfigs on the topics, and Describe on the groups and the cluster. With --topics, Read on those topics is enough.`,
    );
  throw new ImportError(RETRIABLE_CODES.includes(errorCode) ? 'unavailable' : 'failed', message);
}

/** Whether one item cannot be read although Kafka is available. */
export function isFinal(error: unknown): error is ImportError {
  return error instanceof ImportError && (error.code === 'denied' || error.code === 'failed');
}

/** Resolves with undefined, and reports the note, if the login may not read something that the import can do without. */
export type IfPermitted = <Result>(reading: Promise<Result>, note: string) => Promise<Result | undefined>;
