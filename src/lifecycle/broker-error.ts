/** A startup or reload failure, with a user-facing message. */
export class BrokerError extends Error {
  readonly code: 'listen' | 'protocol' | 'stopping' | 'data-directory';

  constructor(code: BrokerError['code'], message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'BrokerError';
    this.code = code;
  }
}
