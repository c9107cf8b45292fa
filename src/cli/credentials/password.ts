// Reads passwords without exposing them in the process list or on the screen.
import { isUtf8 } from 'node:buffer';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

const INPUT_BYTES_MAX = 16 * 1024;

export async function passwordFromStdin({ input }: CliIo): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of input ?? []) {
    bytes = Buffer.concat([bytes, chunk]);
    if (bytes.length > INPUT_BYTES_MAX) break;
  }
  const password = new TextDecoder().decode(bytes).replace(/\r?\n$/, '');
  if (bytes.length <= INPUT_BYTES_MAX && isUtf8(bytes) && /^[^\r\n]+$/.test(password)) return password;
  throw new CommandError('Expected a password on standard input: one line of UTF-8 text.', EXIT.usage);
}

/** Returns the password to set: from POLYLOG_NEW_PASSWORD, a confirmed prompt or standard input. */
export async function readNewPassword(io: CliIo): Promise<string> {
  const environmentPassword = io.environment['POLYLOG_NEW_PASSWORD'];
  if (environmentPassword) return environmentPassword;
  if (io.promptSecret === undefined) return passwordFromStdin(io);
  const password = await io.promptSecret('New password: ');
  if (password === '') throw new CommandError('The password must not be empty.');
  if (password === (await io.promptSecret('Repeat the password: '))) return password;
  throw new CommandError('The passwords do not match.');
}
