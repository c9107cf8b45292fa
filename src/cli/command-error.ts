import { EXIT } from './terminal/cli-io.ts';

/** Ends a command with a message on stderr and an exit code. */
export class CommandError extends Error {
  readonly exitCode: number;
  /** The API's error code, if it rejected the request. */
  readonly code: string | undefined;
  /** The request parameter that the API rejected. */
  readonly field: string | undefined;

  constructor(
    message: string,
    exitCode: number = EXIT.failed,
    { code, field }: { readonly code?: string; readonly field?: string } = {},
  ) {
    super(message);
    this.name = 'CommandError';
    this.exitCode = exitCode;
    this.code = code;
    this.field = field;
  }
}
