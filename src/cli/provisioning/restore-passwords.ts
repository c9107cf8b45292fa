// The part of `polylog devices add --restore` that admits the rows' passwords in a hub from an older backup.
import type { AdminClient } from '../admin-client.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import type { DeviceRow } from './device-file.ts';
import type { DeviceHistory } from './device-history.ts';
import { findHubPasswords, listLogins, loginOf, type Outcomes, sendDevices } from './device-requests.ts';
import { shortList } from './requested-names.ts';

/** Creates the missing users, except where the row is of a user that the hub has deleted, perhaps for a theft. */
export async function restoreUsers(
  admin: AdminClient,
  rows: readonly DeviceRow[],
  history: DeviceHistory,
  io: CliIo,
): Promise<Outcomes> {
  const deletions = new Map<string, number | undefined>();
  const outcomes = await sendDevices(admin, 'check', { devices: rows.map(loginOf) }, io, {
    onResult: ({ name, deletedAtMs }) => deletions.set(name, deletedAtMs),
  });
  const unused: DeviceRow[] = [];
  const reused: DeviceRow[] = [];
  for (const row of rows) {
    if (outcomes.get(row.username) !== 'not-found') continue;
    const deletedAtMs = deletions.get(row.username);
    if (deletedAtMs === undefined) unused.push(row);
    else if ((history.issuedAtMs(row.username, row.password) ?? -1) >= deletedAtMs) reused.push(row);
    else outcomes.set(row.username, 'outdated');
  }
  return new Map([
    ...outcomes,
    ...(await sendDevices(admin, 'add', { devices: unused.map(loginOf), ignoreLimits: true }, io)),
    ...(await sendDevices(
      admin,
      'add',
      { devices: reused.map(loginOf), leftovers: 'keep', ignoreLimits: true },
      io,
    )),
  ]);
}

/**
 * A row is newer than the hub if the hub has one of its earlier passwords. Without that proof or `force`, the file may
 * be an old copy, whose passwords have leaked or belong to stolen devices.
 * @returns the outcomes of the rows that were sent
 */
export async function restorePasswords(
  admin: AdminClient,
  rows: readonly DeviceRow[],
  history: DeviceHistory,
  force: boolean,
  io: CliIo,
): Promise<Outcomes> {
  const earlier = rows.map(
    ({ username, password }) =>
      [username, history.passwordsBefore(username, password).map((each) => each.password)] as const,
  );
  const inHub = await findHubPasswords(admin, new Map(earlier), io);
  const due = rows.filter(({ username, password }) => password !== '' && (force || inHub.has(username)));
  const isBarred = ({ username }: DeviceRow): boolean =>
    inHub.has(username) && history.barredAtMs(username, inHub.get(username)!) !== undefined;
  const send = (selected: readonly DeviceRow[], oldPasswordUntilMs?: number) =>
    sendDevices(admin, 'passwd', { devices: selected.map(loginOf), replace: true, oldPasswordUntilMs }, io);
  return new Map([
    ...(await send(due.filter(isBarred), 0)),
    ...(await send(due.filter((row) => !isBarred(row)))),
  ]);
}

/** A restored hub has forgotten the deadlines, so a leaked password would work until its device next connects. */
export async function restoreDeadlines(
  admin: AdminClient,
  names: readonly string[],
  history: DeviceHistory,
  io: CliIo,
): Promise<void> {
  const recorded = new Set(names.filter((name) => history.deadlineMsOf(name) !== undefined));
  if (recorded.size === 0) return;
  const byDeadline = new Map<number, { name: string }[]>();
  for (const { name, oldPasswordUntilMs } of (await listLogins(admin, 'changing', recorded)).values()) {
    const untilMs = history.deadlineMsOf(name)!;
    if (untilMs === oldPasswordUntilMs) continue;
    if (!byDeadline.has(untilMs)) byDeadline.set(untilMs, []);
    byDeadline.get(untilMs)!.push({ name });
  }
  for (const [oldPasswordUntilMs, devices] of byDeadline)
    await sendDevices(admin, 'passwd', { devices, oldPasswordUntilMs, deadlineOnly: true }, io);
  const changed = [...byDeadline.values()].flat().map(({ name }) => name);
  if (changed.length > 0)
    io.err(`warning: the old passwords of ${shortList(changed)} have their recorded deadlines again.\n`);
}
