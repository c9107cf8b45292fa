// `polylog devices remove`, `unblock` and `mark`, which send only names.
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { DeviceFile } from './device-file.ts';
import { isSuccess, type Outcomes, readLoginSettings, sendDevices } from './device-requests.ts';
import { type FileOptions, printOutcomes, rejectSkipped } from './report.ts';
import { type NameOptions, requestedNames } from './requested-names.ts';

export type ChangeOptions = AdminOptions & NameOptions & { readonly force?: true };
export type RemoveOptions = ChangeOptions & FileOptions;

const LABELS = { mark: 'Devices marked', remove: 'Devices removed', unblock: 'Names unblocked' };

export async function changeDevices(
  admin: AdminClient,
  action: 'mark' | 'unblock',
  operands: readonly string[],
  options: ChangeOptions,
  io: CliIo,
): Promise<void> {
  rejectSkipped(await send(admin, action, operands, options, io), {}, io);
}

export async function removeDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: RemoveOptions,
  io: CliIo,
): Promise<void> {
  // A locked or unreadable file must not delay the lockout, and a remaining row cannot undo it.
  const outcomes = await send(admin, 'remove', operands, options, io);
  await deleteRows(options.out, outcomes, io).catch((error: unknown) => {
    if (!(error instanceof CommandError)) throw error;
    io.err(`warning: no row was deleted: ${error.message}\n`);
  });
  rejectSkipped(
    outcomes,
    { 'not-found': 'No user has this name. To block it anyway, as for a certificate, use --force' },
    io,
  );
}

async function send(
  admin: AdminClient,
  action: keyof typeof LABELS,
  operands: readonly string[],
  options: ChangeOptions,
  io: CliIo,
): Promise<Outcomes> {
  const devices = [...(await requestedNames(operands, options, io))].map((name) => ({ name }));
  const { marksDevices } = await readLoginSettings(admin);
  const outcomes = await sendDevices(admin, action, { devices, force: options.force }, io);
  if (action === 'mark' && !marksDevices)
    io.err(
      'warning: polylog devices add marks no further devices until you set security.mark_devices = true.\n',
    );
  await printOutcomes(LABELS[action], outcomes, options, io);
  return outcomes;
}

async function deleteRows(fileName: string, outcomes: Outcomes, io: CliIo): Promise<void> {
  if (!existsSync(path.resolve(io.workingDirectory, fileName))) return;
  const file = await DeviceFile.open(fileName, io);
  try {
    const rows = await file.read();
    const kept = rows.filter(({ username }) => !isSuccess(outcomes.get(username)));
    if (kept.length < rows.length) await file.write(kept);
  } finally {
    await file.close();
  }
}
