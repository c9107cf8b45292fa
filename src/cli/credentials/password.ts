// Reads passwords without exposing them in the process list or on the screen.

import { decodeSecret, secretOddity } from '../../config/text-files.ts';
import { readStream } from '../../read-stream.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

const INPUT_BYTES_MAX = 16 * 1024;

export async function passwordFromStdin(io: CliIo): Promise<string> {
  const bytes = await readStream(io.input, INPUT_BYTES_MAX);
  const password = bytes === undefined ? '' : decodeSecret(bytes);
  if (typeof password !== 'string')
    throw new CommandError(
      `The password on standard input ${password.message}; ${password.hint}.`,
      EXIT.usage,
    );
  if (password === '' || password.includes('\n'))
    throw new CommandError('Expected a password on standard input: one line of text.', EXIT.usage);
  const oddity = secretOddity(password);
  if (oddity !== undefined) io.err(`warning: the password on standard input ${oddity}.\n`);
  return password;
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
