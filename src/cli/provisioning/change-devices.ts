// `polylog devices remove` and `mark`, which send only names.

import type { DeviceLogin } from '../../admin/security/device-logins.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { byName, DeviceFile, type DeviceRow, updateFile } from './device-file.ts';
import { type NewEvent, removalEvent } from './device-history.ts';
import { isSuccess, listLogins, type Outcomes, readLoginSettings, sendDevices } from './device-requests.ts';
import { appendHistory, readHistory } from './history-file.ts';
import {
  namesToRemoveAgain,
  readRemovals,
  recordHubRemovals,
  removeFormerDevices,
} from './recorded-removals.ts';
import { type FileOptions, namesWith, printOutcomes, rejectSkipped } from './report.ts';
import { type NameOptions, rejectNamesWith, requestedNames, shortList } from './requested-names.ts';

export type MarkOptions = AdminOptions & NameOptions;
export type RemoveOptions = FileOptions & { readonly force?: true; readonly repeat?: true };

const devicesOf = (names: Iterable<string>) => [...names].map((name) => ({ name }));

export async function markDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: MarkOptions,
  io: CliIo,
): Promise<void> {
  const devices = devicesOf(await requestedNames(operands, options, io, { allowsBoth: true }));
  const { marksDevices } = await readLoginSettings(admin);
  const outcomes = await sendDevices(admin, 'mark', { devices }, io);
  if (!marksDevices)
    io.err(
      'warning: polylog devices add marks no further devices until you set security.mark_devices = true.\n',
    );
  await printOutcomes('Devices marked', outcomes, options, io);
  rejectSkipped(outcomes, {}, io);
}

export async function removeDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: RemoveOptions,
  io: CliIo,
): Promise<void> {
  const { out, repeat } = options;
  if (repeat) rejectNamesWith('--repeat', operands);
  const named = repeat ? undefined : await requestedNames(operands, options, io);
  await readLoginSettings(admin);
  const history = repeat && (await readRemovals(admin, out, io));
  const names = named ?? (await namesToRemoveAgain(admin, history!, io));
  const changing = await listLogins(admin, 'changing', names);
  const startMs = Date.now();
  const undo = (removed: readonly string[], sinceMs = startMs): string => {
    const since = new Date(sinceMs).toISOString();
    const selection = operands.length > 0 ? `${removed.join(' ')} --force` : `--since ${since}`;
    return `To undo this, run: polylog devices readmit ${selection} --out ${out}`;
  };
  // A locked or unreadable file must not delay the lockout, and a remaining row cannot undo it.
  const request = { devices: devicesOf(names), force: options.force ?? repeat };
  const outcomes = await sendDevices(admin, 'remove', request, io, {
    describeStop: () => (repeat ? '' : undo([...names])),
  });
  await printOutcomes('Devices removed', outcomes, options, io);
  if (history) {
    await removeFormerDevices(admin, history, io);
    io.err(
      `warning: a removal in the dashboard or the API is missing if no command has used ${out} since. Look for user-removed in the old hub's audit log, and remove those devices by name.\n`,
    );
  }
  const tombstones = await listLogins(admin, 'removed', names);
  let removed = namesWith(outcomes, 'changed');
  if (DeviceFile.exists(out, io))
    await updateFile(out, 'no row was deleted, and the removal is not in the history', io, async (file) => {
      const rows = await moveRowsToHistory(file, { outcomes, changing, tombstones }, repeat === true, io);
      const updated = await recordHubRemovals(admin, file, rows, io);
      const unlisted = removed.filter((name) => !updated.deletedRow(name));
      if (unlisted.length > 0 && !repeat)
        io.err(
          `warning: ${out} has no row for ${shortList(unlisted)}. Unless another file has the password, that removal cannot be undone.\n`,
        );
      removed = removed.filter((name) => updated.deletedRow(name));
    });
  else if ([...outcomes.values()].some(isSuccess))
    io.err(
      `warning: ${out} does not exist, so the removal cannot be repeated after a restore. Run the command again with the devices' file as --out.\n`,
    );
  if (options.output === 'table' && removed.length > 0 && !repeat) {
    // The hub's clock may be behind.
    const removedAtMs = tombstones.get(removed[0]!)?.removedAtMs ?? startMs;
    io.out(`${undo(removed, Math.min(startMs, removedAtMs))}\n`);
  }
  rejectSkipped(
    outcomes,
    { 'not-found': 'No user has this name. To block it anyway, as for a certificate, use --force' },
    io,
  );
}

interface Removal {
  readonly outcomes: Outcomes;
  /** The devices that had an unused password. */
  readonly changing: ReadonlyMap<string, unknown>;
  readonly tombstones: ReadonlyMap<string, DeviceLogin>;
}

/** @returns the remaining rows */
async function moveRowsToHistory(
  file: DeviceFile,
  { outcomes, changing, tombstones }: Removal,
  isRepeat: boolean,
  io: CliIo,
): Promise<DeviceRow[]> {
  const rows = await file.read();
  const listed = byName(rows);
  const history = await readHistory(file, io);
  const removed = new Set([...outcomes.keys()].filter((name) => isSuccess(outcomes.get(name))));
  const removedAtMs = (name: string) => tombstones.get(name)?.removedAtMs ?? Date.now();
  // A merged file can have several rows for one name.
  const events: NewEvent[] = rows
    .filter(({ username }) => removed.has(username))
    .map((row) => ({ ...removalEvent(row), ...(changing.has(row.username) && { unused: true }) }));
  for (const username of removed) {
    const earlier = history.removalOf(username);
    if (listed.has(username) || (earlier && history.knowsRemoval(username, removedAtMs(username)))) continue;
    // Only a repeated removal is known to concern the same device as the earlier one.
    events.push(isRepeat && earlier ? earlier : { event: 'removed', username });
  }
  await appendHistory(
    file,
    events.map((event) => ({
      ...event,
      ...history.timeOfRemoval(event.username, removedAtMs(event.username)),
    })),
  );
  await file.discardPending(removed);
  const remaining = rows.filter(({ username }) => !removed.has(username));
  if (remaining.length < rows.length) await file.write(remaining);
  return remaining;
}
