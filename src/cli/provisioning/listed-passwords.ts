// The passwords in a --from list: `devices add` ignores them, and `devices passwd --use-listed` sets them.
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import type { DeviceFile, DeviceRow } from './device-file.ts';
import type { DeviceHistory } from './device-history.ts';
import type { FileOptions } from './report.ts';
import { shortList } from './requested-names.ts';

export function warnOfIgnoredPasswords(
  newRows: readonly DeviceRow[],
  listedPasswords: ReadonlyMap<string, string>,
  history: DeviceHistory,
  { from, column, out }: FileOptions,
  io: CliIo,
): void {
  const ignored = newRows.flatMap(({ username, password }) =>
    password !== '' && listedPasswords.has(username) ? username : [],
  );
  if (ignored.length === 0) return;
  const flags = [
    ['--from', from],
    ['--column', column],
    ['--out', out],
  ].flatMap(([flag, value]) => (value === undefined ? [] : `${flag} ${shellWord(value)}`));
  const advice = ignored.every((name) => history.has(name))
    ? 'A removed device with the same name may hold the listed one.'
    : `To keep the listed ones, run: polylog devices passwd ${flags.join(' ')} --use-listed`;
  io.err(
    `warning: generated new passwords for ${shortList(ignored)}, so the hub refuses the passwords in the list. ${advice}\n`,
  );
}

/** @throws CommandError if the list has no passwords, or the file would alter one */
export function requireUsablePasswords(
  listedPasswords: ReadonlyMap<string, string>,
  file: DeviceFile,
  { out }: FileOptions,
): void {
  if (listedPasswords.size === 0)
    throw new CommandError('--use-listed needs --from, and a list with a password column.', EXIT.usage);
  const altered = [...listedPasswords].flatMap(([name, password]) => (file.canHold(password) ? [] : name));
  if (altered.length > 0)
    throw new CommandError(
      `${out} cannot hold the password of ${shortList(altered)}, which a spreadsheet would alter or take for a formula. Name a .json file with --out. Nothing was changed.`,
    );
}

/** An old list must not bring back a replaced password, or one that a removed device with this name holds. */
export function isOutdated(
  name: string,
  password: string,
  row: DeviceRow | undefined,
  history: DeviceHistory,
): boolean {
  if (history.barredAtMs(name, password) !== undefined) return true;
  if (password === row?.password) return false;
  const earlier = history.passwordsBefore(name, row?.password ?? '');
  return (
    history.isReused(name) ||
    history.lastOf(name)?.event === 'unblocked' ||
    earlier.some((each) => each.password === password)
  );
}

function shellWord(text: string): string {
  return /^[\w./:@+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
