// Collects the device names of a command from its operands and its --from file.
import { deviceNameProblem } from '../../config/definitions/user-names.ts';
import { readImportFile } from '../admin/import-file.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { HISTORY_SUFFIX, hasDeviceHeadings, parseDeviceRows } from './device-file.ts';
import { devicesIn, type ListedDevice } from './device-names.ts';
import { changesInSpreadsheet } from './spreadsheet-changes.ts';

export interface NameOptions {
  readonly from?: string;
  readonly column?: string;
}

const NAMES_SHOWN_MAX = 5;

/** A reader takes `NAME --from FILE` for one device of that file, but the command would change them all. */
export function rejectNamesWith(flag: string, operands: readonly string[], hint = ''): void {
  if (operands.length > 0)
    throw new CommandError(
      `Give either device names or ${flag}, which selects its own devices. Nothing was changed.${hint}`,
      EXIT.usage,
    );
}

export async function requestedNames(...request: Parameters<typeof requestedDevices>): Promise<Set<string>> {
  return (await requestedDevices(...request)).names;
}

/** @param allowsBoth only for a command that neither locks a device out nor lets one in again */
export async function requestedDevices(
  operands: readonly string[],
  { from, column }: NameOptions,
  io: CliIo,
  { allowsBoth = false } = {},
): Promise<{ names: Set<string>; listedPasswords: Map<string, string> }> {
  if (from !== undefined && !allowsBoth)
    rejectNamesWith('--from', operands, ` To name the file that has their rows, use --out ${from}.`);
  if (from?.endsWith(HISTORY_SUFFIX))
    throw new CommandError(
      `${from} is not a list of devices. Use polylog devices remove --repeat to repeat its removals, or polylog devices readmit --since to undo them.`,
      EXIT.usage,
    );
  if (from === undefined && (operands.length === 0 || column !== undefined))
    throw new CommandError('Name a device, or a file of them with --from.', EXIT.usage);
  for (const name of operands) {
    if (/\.(?:csv|tsv|txt)$/i.test(name))
      throw new CommandError(`"${name}" looks like a file. To read it, use --from ${name}.`, EXIT.usage);
    const problem = deviceNameProblem(name);
    if (problem !== undefined) throw new CommandError(`The ${problem}.`, EXIT.usage);
  }
  const listed = from === undefined ? [] : listedDevices(from, await readImportFile(from, io), column);
  const names = new Set<string>();
  const repeated = new Set<string>();
  for (const name of [...operands, ...listed.map(({ name }) => name)])
    (names.has(name) ? repeated : names).add(name);
  if (repeated.size > 0)
    io.err(`warning: named more than once: ${shortList([...repeated])}. Two devices cannot share a name.\n`);
  const passwords = listed.flatMap(({ name, password }) => (password ? [[name, password] as const] : []));
  return { names, listedPasswords: new Map(passwords) };
}

/** Also reads the output of `devices add`, which has each name twice and may be JSON. */
function listedDevices(file: string, text: string, column: string | undefined): ListedDevice[] {
  if (column !== undefined) return devicesIn(file, text, column);
  if (!/^\s*\[\s*\{/.test(text))
    return devicesIn(file, text, hasDeviceHeadings(file, text) ? 'username' : undefined);
  const rows = parseDeviceRows(file, text, true);
  if (rows === undefined)
    throw new CommandError(
      `${file} is not a valid JSON list of devices with a username and a password each.`,
    );
  return rows.map(({ username, password }) => {
    const problem = deviceNameProblem(username);
    if (problem !== undefined) throw new CommandError(`${file}: the ${problem}.`);
    return { name: username, password };
  });
}

export function warnOfSpreadsheetChanges(names: Iterable<string>, outputFile: string, io: CliIo): void {
  const fragile = /\.csv$/i.test(outputFile) ? [...names].filter(changesInSpreadsheet) : [];
  if (fragile.length === 0) return;
  io.err(
    `warning: a spreadsheet would turn these names into numbers or dates: ${shortList(fragile)}. If you open ${outputFile} in one, import its columns as text.\n`,
  );
}

export function shortList(names: readonly string[]): string {
  const rest = names.length - NAMES_SHOWN_MAX;
  return names.slice(0, NAMES_SHOWN_MAX).join(', ') + (rest > 0 ? ` and ${rest} more` : '');
}
