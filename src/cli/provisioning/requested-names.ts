// Collects the device names of a command from its operands and its --from file.
import { readImportFile } from '../admin/import-file.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { deviceNameProblem, namesIn } from './device-names.ts';

export interface NameOptions {
  readonly from?: string;
  readonly column?: string;
}

const NAMES_SHOWN_MAX = 5;

export async function requestedNames(
  operands: readonly string[],
  { from, column }: NameOptions,
  io: CliIo,
): Promise<Set<string>> {
  if (from === undefined && (operands.length === 0 || column !== undefined))
    throw new CommandError('Name a device, or a file of them with --from.', EXIT.usage);
  for (const name of operands) {
    if (/\.(?:csv|tsv|txt)$/i.test(name))
      throw new CommandError(`"${name}" looks like a file. To read it, use --from ${name}.`, EXIT.usage);
    const problem = deviceNameProblem(name);
    if (problem !== undefined) throw new CommandError(`The ${problem}.`, EXIT.usage);
  }
  const listed = from === undefined ? [] : namesIn(from, await readImportFile(from, io), column);
  const names = new Set<string>();
  const repeated = new Set<string>();
  for (const name of [...operands, ...listed]) (names.has(name) ? repeated : names).add(name);
  if (repeated.size > 0)
    io.err(`warning: named more than once: ${shortList([...repeated])}. Two devices cannot share a name.\n`);
  return names;
}

export function shortList(names: readonly string[]): string {
  const rest = names.length - NAMES_SHOWN_MAX;
  return names.slice(0, NAMES_SHOWN_MAX).join(', ') + (rest > 0 ? ` and ${rest} more` : '');
}
