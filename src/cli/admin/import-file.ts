// Input handling shared by the Mosquitto imports.

import { createReadStream } from 'node:fs';
import path from 'node:path';
import { decodeText } from '../../config/text-files.ts';
import { readStream } from '../../read-stream.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';

const FILE_MIB_MAX = 64;
const ERRORS_SHOWN_MAX = 20;

interface LineMessage {
  readonly line: number;
  readonly message: string;
}

/** Reads UTF-8 or UTF-16, and normalizes line ends. The file `-` is standard input. */
export async function readImportFile(file: string, io: CliIo): Promise<string> {
  const input = file === '-' ? io.input : createReadStream(path.resolve(io.workingDirectory, file));
  const bytes = await readStream(input, FILE_MIB_MAX * 2 ** 20).catch(({ message }: Error) => {
    throw new CommandError(`Cannot read ${file}: ${message}`);
  });
  if (bytes === undefined)
    throw new CommandError(`Cannot read ${file}: it is larger than ${FILE_MIB_MAX} MiB`);
  const text = decodeText(bytes);
  if (typeof text !== 'string')
    throw new CommandError(`${file}${text.line ? `:${text.line}` : ''} ${text.message}; ${text.hint}.`);
  return text.replace(/\r+\n|\r/g, '\n');
}

/** @throws CommandError listing the errors, if there are any */
export function rejectInvalidLines(file: string, errors: readonly LineMessage[]): void {
  if (errors.length === 0) return;
  const lines = errors.slice(0, ERRORS_SHOWN_MAX).map(({ line, message }) => `${file}:${line}: ${message}\n`);
  if (errors.length > lines.length) lines.push('Further errors are not shown.\n');
  throw new CommandError(`${lines.join('')}Nothing was imported.`);
}
