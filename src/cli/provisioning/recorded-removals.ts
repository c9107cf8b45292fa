// Keeps the removals in a device file's history and those in the hub in step.
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { DeviceFile, type DeviceRow, HISTORY_SUFFIX } from './device-file.ts';
import { type DeviceHistory, removalEvent } from './device-history.ts';
import { findHubPasswords, listLogins, sendDevices } from './device-requests.ts';
import { appendHistory, readHistory } from './history-file.ts';
import { shortList } from './requested-names.ts';

/**
 * Records the rows whose devices were removed in the dashboard or through the API, because a restored hub forgets that.
 * @returns the updated history
 */
export async function recordHubRemovals(
  admin: AdminClient,
  file: DeviceFile,
  rows: readonly DeviceRow[],
  io: CliIo,
): Promise<DeviceHistory> {
  const history = await readHistory(file, io);
  if (rows.length === 0) return history;
  const removed = await listLogins(admin, 'removed');
  const events = rows.flatMap((row) => {
    const removedAtMs = removed.get(row.username)?.removedAtMs ?? undefined;
    if (removedAtMs === undefined || history.removalOf(row.username) !== undefined) return [];
    if (history.knowsRemoval(row.username, removedAtMs)) return [];
    return { ...removalEvent(row), ...history.timeOfRemoval(row.username, removedAtMs) };
  });
  await appendHistory(file, events);
  history.add(events);
  return history;
}

/** Reads the history for `remove --repeat`, which must not succeed without one. */
export async function readRemovals(admin: AdminClient, fileName: string, io: CliIo): Promise<DeviceHistory> {
  if (!DeviceFile.exists(fileName, io))
    throw new CommandError(
      `Neither ${fileName} nor ${fileName}${HISTORY_SUFFIX} exists. Name the devices' file with --out.`,
    );
  await using file = await DeviceFile.open(fileName, io);
  // An unreadable file must not delay the lockouts. The caller warns of it when it deletes their rows.
  return await recordHubRemovals(admin, file, await file.read().catch(() => []), io);
}

/** Leaves out the names that the hub has since given to a device of another file, or of the dashboard. */
export async function namesToRemoveAgain(
  admin: AdminClient,
  history: DeviceHistory,
  io: CliIo,
): Promise<Set<string>> {
  const removals = history.removals();
  const names = new Set(removals.map(({ username }) => username));
  const logins = await listLogins(admin, undefined, names);
  const reused = removals.flatMap(({ username, at }) =>
    (logins.get(username)?.addedAtMs ?? 0) > Date.parse(at) ? username : [],
  );
  if (reused.length > 0)
    io.err(`warning: kept ${shortList(reused)}, which the hub added again after the removal.\n`);
  for (const name of reused) names.delete(name);
  return names;
}

/** Repeats both steps for a device that was removed and whose name was unblocked, if the hub has that device again. */
export async function removeFormerDevices(
  admin: AdminClient,
  history: DeviceHistory,
  io: CliIo,
): Promise<void> {
  const found = new Set((await findHubPasswords(admin, history.formerPasswords(), io)).keys());
  const unlisted = history.formerUnlistedDevices();
  if (unlisted.size > 0)
    for (const { name, addedAtMs } of (await listLogins(admin, undefined, new Set(unlisted.keys()))).values())
      if (addedAtMs !== null && addedAtMs < unlisted.get(name)!) found.add(name);
  const names = [...found];
  if (names.length === 0) return;
  await sendDevices(admin, 'remove', { devices: names.map((name) => ({ name })) }, io);
  // With the present time, the password of the name's next device would count as that of the removed one.
  const devices = names.map((name) => ({ name, removedAtMs: history.lastRemovalMs(name) }));
  await sendDevices(admin, 'unblock', { devices }, io);
  io.err(`warning: removed the former devices named ${shortList(names)}, and unblocked those names again.\n`);
}
