import { type CliIo, EXIT } from './terminal/cli-io.ts';

/** Ends a command with a message on stderr and an exit code. */
export class CommandError extends Error {
  readonly exitCode: number;
  /** The API's error code, if it rejected the request, or `not_connected` if the request was never sent. */
  readonly code: string | undefined;
  /** The request parameter that the API rejected. */
  readonly field: string | undefined;
  /** The API's hint, which is also part of the message. */
  readonly hint: string | undefined;

  constructor(
    message: string,
    exitCode: number = EXIT.failed,
    { code, field, hint }: { readonly code?: string; readonly field?: string; readonly hint?: string } = {},
  ) {
    super(message);
    this.name = 'CommandError';
    this.exitCode = exitCode;
    this.code = code;
    this.field = field;
    this.hint = hint;
  }
}

/** Runs a command, and prints the message of a CommandError. */
export async function exitCodeOf(io: Pick<CliIo, 'err'>, action: () => Promise<void>): Promise<number> {
  try {
    await action();
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    if (error.message !== '') io.err(`${error.message}\n`);
    return error.exitCode;
  }
}
