// Prints the outcomes of a command for its devices.
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { table } from '../terminal/table.ts';
import type { DeviceRow } from './device-file.ts';
import { isSuccess, type Outcome, type Outcomes } from './device-requests.ts';
import { type NameOptions, shortList } from './requested-names.ts';

export interface FileOptions extends AdminOptions, NameOptions {
  readonly out: string;
}

type Reasons = Partial<Record<Outcome, string>>;

const REASONS: Reasons = {
  invalid: 'The name or the password is invalid',
  'not-found': 'No user has this name',
  'not-a-device': 'The user has a role, or is declared in the configuration file',
  removed:
    'The device was removed. To undo that, run polylog devices readmit with --force. To give its name to another device, run polylog devices unblock',
  'no-password': 'The user has no password, as for a certificate',
};

export function namesWith(outcomes: Outcomes, outcome: Outcome): string[] {
  return [...outcomes.keys()].filter((name) => outcomes.get(name) === outcome);
}

export async function printOutcomes(
  label: string,
  outcomes: Outcomes,
  { output }: AdminOptions,
  io: CliIo,
): Promise<void> {
  if (output === 'table') io.out(summary(label, outcomes));
  else
    await io.write([...outcomes].map(([name, outcome]) => `${JSON.stringify({ name, outcome })}\n`).join(''));
}

function summary(label: string, outcomes: Outcomes): string {
  const changed = namesWith(outcomes, 'changed').length;
  const unchanged = namesWith(outcomes, 'unchanged').length;
  return `${label}: ${changed}. Unchanged: ${unchanged}. Skipped: ${outcomes.size - changed - unchanged}.\n`;
}

/** Prints only rows whose password works. */
export async function printRows(
  label: string,
  outcomes: Outcomes,
  stored: ReadonlyMap<string, DeviceRow>,
  { output, out, from }: FileOptions,
  io: CliIo,
): Promise<void> {
  const rows = [...outcomes].flatMap(([name, outcome]) => (isSuccess(outcome) ? stored.get(name)! : []));
  if (output === 'json') {
    for (const row of rows)
      if (!(await io.write(`${JSON.stringify({ ...row, port: Number(row['port']) })}\n`))) return;
    return;
  }
  if (rows.length === 1 && from === undefined)
    io.out(`${table(['SETTING', 'VALUE'], Object.entries(rows[0]!), undefined)}\n`);
  io.out(summary(label, outcomes));
  if (rows.length > 0)
    io.out(`The settings are in ${out}. Keep it secret; it has the only copy of the passwords.\n`);
}

/** Fails the command, so that a production line does not flash a device that has no settings. */
export function rejectSkipped(outcomes: Outcomes, reasons: Reasons, io: CliIo): void {
  const failures = [...outcomes.values()].filter((outcome) => !isSuccess(outcome));
  for (const outcome of new Set(failures))
    io.err(
      `warning: skipped ${shortList(namesWith(outcomes, outcome))}. ${reasons[outcome] ?? REASONS[outcome] ?? outcome}.\n`,
    );
  if (failures.length > 0)
    throw new CommandError(`Skipped ${failures.length} of ${outcomes.size} devices; see the warnings.`);
}
