// Errors of the Prometheus API, with Prometheus's own types and statuses.
import { AdminError } from '../http/errors.ts';

/** A valid query has no complete answer. */
export class ExecutionError extends AdminError {
  readonly errorType: 'execution' | 'timeout' | 'unavailable';

  constructor(errorType: ExecutionError['errorType'], message: string) {
    super(errorType === 'execution' ? 'limit_reached' : 'not_ready', message);
    this.errorType = errorType;
  }

  override get status(): number {
    return this.errorType === 'execution' ? 422 : 503;
  }
}

export function badData(message: string): AdminError {
  return new AdminError('invalid_request', message);
}
