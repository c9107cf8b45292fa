// `polylog devices unblock`: frees the names of removed devices. The hub then forgets the removals, so the devices' file
// must record them first, and must lose the rows whose passwords a thief may hold.
import type { AdminClient } from '../admin-client.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { byName, DeviceFile, type DeviceRow } from './device-file.ts';
import { type DeviceHistory, removalEvent, UNKNOWN_TIME } from './device-history.ts';
import { isSuccess, listLogins, loginOf, readLoginSettings, sendDevices } from './device-requests.ts';
import { appendHistory } from './history-file.ts';
import { recordHubRemovals } from './recorded-removals.ts';
import { type FileOptions, namesWith, printOutcomes, rejectSkipped } from './report.ts';
import { requestedNames, shortList } from './requested-names.ts';

export async function unblockDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: FileOptions,
  io: CliIo,
): Promise<void> {
  const { out } = options;
  const names = await requestedNames(operands, options, io);
  await readLoginSettings(admin);
  await using file = DeviceFile.exists(out, io) ? await DeviceFile.open(out, io) : undefined;
  const rows = (await file?.read()) ?? [];
  const history = file && (await retireRows(admin, file, rows, names, operands.length > 0, io));
  const outcomes = await sendDevices(admin, 'unblock', { devices: [...names].map((name) => ({ name })) }, io);
  const recorded = [...names].filter((name) => isSuccess(outcomes.get(name)) && history?.removalOf(name));
  if (file)
    await appendHistory(
      file,
      recorded.map((username) => ({ event: 'unblocked', username })),
    );
  await printOutcomes('Names unblocked', outcomes, options, io);
  const unblocked = namesWith(outcomes, 'changed');
  const listed = byName(rows);
  const unlisted = unblocked.filter((name) => !listed.has(name) && !history?.deletedRow(name));
  if (unlisted.length > 0)
    io.err(
      `warning: ${out} has no row for ${shortList(unlisted)}. If another file has one, run polylog devices unblock with the name and that file as --out, so that the old password cannot be restored.\n`,
    );
  rejectSkipped(outcomes, {}, io);
}

/**
 * Records the removals of these names, and moves their rows to the history.
 * @param isNamed also moves a row whose user is merely missing. A list may have those of a restored hub.
 * @returns the updated history
 */
async function retireRows(
  admin: AdminClient,
  file: DeviceFile,
  rows: readonly DeviceRow[],
  names: ReadonlySet<string>,
  isNamed: boolean,
  io: CliIo,
): Promise<DeviceHistory> {
  const history = await recordHubRemovals(admin, file, rows, io);
  const own = rows.filter(({ username }) => names.has(username));
  const listed = byName(own);
  const states = await sendDevices(admin, 'check', { devices: [...listed.values()].map(loginOf) }, io);
  const isBarred = ({ username, password }: DeviceRow) =>
    history.barredAtMs(username, password) !== undefined;
  const retired = new Set(
    own.filter((row) => {
      const state = states.get(row.username);
      if (state === 'unchanged') return false;
      return isBarred(row) || history.removalOf(row.username) || (isNamed && state === 'not-found');
    }),
  );
  const tombstones = await listLogins(admin, 'removed', names);
  const events = [
    ...[...retired]
      .filter((row) => !isBarred(row))
      .map((row) => ({ ...removalEvent(row), at: history.removalOf(row.username)?.at ?? UNKNOWN_TIME })),
    ...[...tombstones.values()]
      .filter(({ name, removedAtMs }) => !listed.has(name) && !history.knowsRemoval(name, removedAtMs!))
      .map(({ name, removedAtMs }) => ({
        event: 'removed' as const,
        username: name,
        ...history.timeOfRemoval(name, removedAtMs!),
      })),
  ];
  await appendHistory(file, events);
  history.add(events);
  const moved = [...new Set([...retired].map(({ username }) => username))];
  await file.discardPending(new Set([...moved, ...tombstones.keys()]));
  if (moved.length === 0) return history;
  await file.write(rows.filter((row) => !retired.has(row)));
  io.err(
    `warning: moved the row of ${shortList(moved)} to the history, so polylog devices add generates a new password.\n`,
  );
  return history;
}
