// `polylog devices readmit`: admits devices again with the passwords that they hold.
import type { DeviceOutcome } from '../../../protocols/port/index.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { byName, DeviceFile, type DeviceRow, HISTORY_SUFFIX } from './device-file.ts';
import { type DeviceHistory, deadlineEvent, type EarlierPassword } from './device-history.ts';
import { isSuccess, listLogins, loginOf, type Outcomes, sendDevices } from './device-requests.ts';
import { appendHistory } from './history-file.ts';
import { recordHubRemovals } from './recorded-removals.ts';
import { type FileOptions, printOutcomes, rejectSkipped } from './report.ts';
import { rejectNamesWith, requestedNames, shortList } from './requested-names.ts';
import { findSwitchedDevices } from './switched-devices.ts';

export interface ReadmitOptions extends FileOptions {
  readonly first?: true;
  readonly back?: number;
  readonly force?: true;
  /** In milliseconds since the epoch, as is `oldUntil`. */
  readonly since?: number;
  readonly oldUntil?: number;
}

interface Readmission {
  readonly row: DeviceRow;
  readonly old: EarlierPassword | undefined;
  /** The passwords whose lockout is undone. */
  readonly barred: readonly string[];
}

export async function readmitDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: ReadmitOptions,
  io: CliIo,
): Promise<void> {
  const { since, out } = options;
  if (options.force && options.from !== undefined)
    throw new CommandError(
      '--force needs device names, because a list may include a stolen device. To undo many removals, use --since.',
      EXIT.usage,
    );
  if (since !== undefined) rejectNamesWith('--since', operands);
  const named = since === undefined ? await requestedNames(operands, options, io) : undefined;
  const undoneSinceMs = options.force ? 0 : since;
  await using file = await DeviceFile.open(out, io);
  file.warnOfUnfinishedChange();
  const rows = await file.read();
  const listed = byName(rows);
  const history = await recordHubRemovals(admin, file, rows, io);
  const removed = await listLogins(admin, 'removed', named);
  // An interrupted removal, or one in the dashboard, is known only to the hub.
  const names =
    named ??
    new Set([
      ...history.lockedOutSince(since!),
      ...[...removed.values()].flatMap(({ name, removedAtMs }) => (removedAtMs! >= since! ? name : [])),
    ]);

  const outcomes: Outcomes = new Map();
  const plans: Readmission[] = [];
  for (const name of names) {
    const removedAtMs = removed.get(name)?.removedAtMs ?? undefined;
    const planned = plan(name, listed.get(name), removedAtMs, history, options, undoneSinceMs);
    outcomes.set(name, typeof planned === 'string' ? planned : 'unchanged');
    if (typeof planned !== 'string') plans.push(planned);
  }
  // A list of the whole fleet must not bring back the leaked passwords of the devices that no longer need them.
  const isPlainList = options.from !== undefined && !options.first && options.back === undefined;
  const withOld = plans.flatMap(({ row, old }) => (isPlainList && old ? row : []));
  const switched = await findSwitchedDevices(admin, withOld, io);
  for (const name of switched) outcomes.set(name, 'switched');
  const due = plans.filter(({ row }) => !switched.has(row.username));
  const request = {
    devices: due.map(({ row, old }) => ({ ...loginOf(row), oldPassword: old?.password })),
    removedSinceMs: undoneSinceMs,
    oldPasswordUntilMs: options.oldUntil,
  };
  for (const [name, outcome] of await sendDevices(admin, 'readmit', request, io)) outcomes.set(name, outcome);

  const admitted = due.filter(({ row }) => isSuccess(outcomes.get(row.username)));
  const returned = admitted.flatMap(({ row }) => (listed.has(row.username) ? [] : row));
  const hasNewDeadline = ({ row: { username }, old }: Readmission) =>
    old && outcomes.get(username) === 'changed' && history.deadlineMsOf(username) !== options.oldUntil;
  await appendHistory(file, [
    ...admitted.filter(hasNewDeadline).map(({ row }) => deadlineEvent(row.username, options.oldUntil)),
    ...admitted.flatMap(({ row: { username }, barred }) =>
      barred.map((password) => ({ event: 'readmitted' as const, username, password })),
    ),
  ]);
  if (returned.length > 0) await file.write([...rows, ...returned]);

  // The owner has named no device, and must be able to notice a stolen one.
  const changedNames = [...outcomes].flatMap(([name, outcome]) => (outcome === 'changed' ? name : []));
  if (named === undefined && changedNames.length > 0)
    io.err(`warning: readmitted ${shortList(changedNames)}. Remove any stolen one again.\n`);
  const heirs = admitted.flatMap(({ row: { username, password }, old }) =>
    old && !history.ownPasswordsBefore(username, password).includes(old) ? username : [],
  );
  if (heirs.length > 0)
    io.err(
      `warning: the password admitted for ${shortList(heirs)} belongs to an earlier device with that name. If that device was stolen, run polylog devices passwd NAME --replace --old-until now.\n`,
    );
  if (switched.size > 0)
    io.err(
      `warning: skipped ${shortList([...switched])}, which have used their new password. To admit the old one anyway, name the device.\n`,
    );
  await printOutcomes('Devices readmitted', outcomes, options, io);
  // A list is expected to have such devices, so they do not fail the command.
  for (const name of switched) outcomes.set(name, 'unchanged');
  if (options.output === 'table') io.out(describeOldPasswords(admitted, out));
  const changed = `The hub has another password than ${out}. If the hub was restored, first run polylog devices add --restore`;
  rejectSkipped(
    outcomes,
    {
      'not-found': `The hub has no such user, or neither ${out} nor its history has the device. Name its file with --out. No file has the password of a device that was added in the dashboard. To give it a new one, run polylog devices unblock, and then polylog devices add`,
      'no-password': `${out}${HISTORY_SUFFIX} has no such earlier password`,
      removed:
        'The device was removed, or that password was revoked, so it may be stolen. If it is not, name it with --force',
      'other-password': changed,
      changing: changed,
    },
    io,
  );
}

function plan(
  name: string,
  listed: DeviceRow | undefined,
  removedAtMs: number | undefined,
  history: DeviceHistory,
  { first, back, since, force }: ReadmitOptions,
  undoneSinceMs = Number.POSITIVE_INFINITY,
): Readmission | DeviceOutcome {
  const deleted = listed === undefined ? history.deletedRow(name) : undefined;
  const row = listed ?? deleted?.row;
  const isRemoved = removedAtMs !== undefined;
  // If the name was unblocked and then removed again, the deleted row belongs to an earlier device.
  const isOtherDevice =
    isRemoved && (history.lastOf(name)?.event === 'unblocked' || !history.knowsRemoval(name, removedAtMs));
  if (row === undefined || (deleted && isOtherDevice)) return 'not-found';
  const isBarred = (password: string) => history.barredAtMs(name, password) !== undefined;
  const own = history.ownPasswordsBefore(name, row.password);
  const previous = own.findLast(({ unused }) => !unused);
  const last = history.lastOf(name);
  // Repeating the command that undid a removal must not go on to undo an older revocation.
  const isRepeat = force && last?.event === 'readmitted' && last.password === row.password;
  let old: EarlierPassword | undefined;
  if (first) old = own[0];
  else if (back !== undefined) old = history.passwordsBefore(name, row.password).at(-back);
  else if (deleted !== undefined || isRemoved) old = deleted?.unused ? previous : undefined;
  else if (since === undefined ? !isRepeat : previous && isBarred(previous.password)) old = previous;
  if (old === undefined && back !== undefined) return 'no-password';
  const passwords = old === undefined ? [row.password] : [old.password, row.password];
  if (passwords.some((password) => (history.barredAtMs(name, password) ?? undoneSinceMs) < undoneSinceMs))
    return 'removed';
  return { row, old, barred: passwords.filter(isBarred) };
}

function describeOldPasswords(admitted: readonly Readmission[], out: string): string {
  const [old, ...others] = admitted.flatMap((each) => each.old ?? []);
  if (old === undefined) return admitted.length === 0 ? '' : `The passwords in ${out} work.\n`;
  if (others.length > 0) return `An earlier password works until the one in ${out} is used.\n`;
  return `The password that ${old.username} had before ${old.at} works until the one in ${out} is used. If the device holds another, use --first or --back.\n`;
}
