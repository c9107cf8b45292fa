// `polylog devices passwd`: gives devices new passwords, and updates their rows.

import type { DeviceLogin } from '../../admin/security/device-logins.ts';
import { generateDevicePassword } from '../../config/definitions/generated-passwords.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { byName, DeviceFile, type DeviceRow, updateFile } from './device-file.ts';
import { type DeviceHistory, deadlineEvent, UNKNOWN_TIME } from './device-history.ts';
import {
  isSuccess,
  listLogins,
  loginOf,
  type Outcomes,
  readLoginSettings,
  sendDevices,
} from './device-requests.ts';
import { newRow } from './device-row.ts';
import { findEndpoint } from './endpoint.ts';
import { appendHistory, readHistory } from './history-file.ts';
import { isOutdated, requireUsablePasswords } from './listed-passwords.ts';
import { recordHubRemovals } from './recorded-removals.ts';
import { type FileOptions, namesWith, printOutcomes, printRows, rejectSkipped } from './report.ts';
import { requestedDevices, requestedNames, shortList } from './requested-names.ts';

export interface PasswdOptions extends FileOptions {
  readonly host?: string;
  /** In milliseconds since the epoch. */
  readonly oldUntil?: number;
  readonly replace?: true;
  readonly deadlineOnly?: true;
  readonly useListed?: true;
}

export async function changeDeadlines(
  admin: AdminClient,
  operands: readonly string[],
  options: PasswdOptions,
  io: CliIo,
): Promise<void> {
  if (options.oldUntil === undefined)
    throw new CommandError('--deadline-only needs --old-until.', EXIT.usage);
  const devices = [...(await requestedNames(operands, options, io))].map((name) => ({ name }));
  await readLoginSettings(admin);
  const request = { devices, oldPasswordUntilMs: options.oldUntil, deadlineOnly: true };
  const outcomes = await sendDevices(admin, 'passwd', request, io);
  await printOutcomes('Deadlines changed', outcomes, options, io);
  if (DeviceFile.exists(options.out, io))
    await updateFile(options.out, 'a restore would not repeat this deadline', io, async (file) => {
      const names = [...outcomes.keys()].filter((name) => isSuccess(outcomes.get(name)));
      await recordDeadline(file, await readHistory(file, io), names, options.oldUntil!);
    });
  rejectSkipped(outcomes, {}, io);
}

export async function changePasswords(
  admin: AdminClient,
  operands: readonly string[],
  options: PasswdOptions,
  io: CliIo,
): Promise<void> {
  const { names: requested, listedPasswords } = await requestedDevices(operands, options, io);
  await using file = await DeviceFile.open(options.out, io);
  if (options.useListed) requireUsablePasswords(listedPasswords, file, options);
  const settings = await readLoginSettings(admin);
  const earlierRows = await file.read();
  const history = await recordHubRemovals(admin, file, earlierRows, io);
  const earlier = byName(earlierRows);
  const selected = options.useListed ? [...listedPasswords.keys()] : [...requested];
  // A password that has reached its row is no longer pending, and may have been handed out.
  const pending = byName(
    (await file.readPending('passwd')).filter(
      ({ username, password }) => earlier.get(username)?.password !== password,
    ),
  );
  const unstartedRows = selected.flatMap((name) => (pending.has(name) ? [] : (earlier.get(name) ?? [])));
  await barEndedPasswords(admin, file, unstartedRows, history, io);
  const isRefused = (name: string) =>
    options.useListed && isOutdated(name, listedPasswords.get(name)!, earlier.get(name), history);
  const names = new Set(selected.filter((name) => !isRefused(name)));
  const endpoint = [...names].every((name) => earlier.has(name))
    ? undefined
    : await findEndpoint(admin, options, io);
  const unstarted = [...names].filter((name) => !pending.has(name));
  const changing = await listLogins(admin, 'changing', names);
  // The hub itself guards a deadline of `now`, which is 0.
  if (options.oldUntil && !options.replace) rejectPartlySwitched(unstarted, changing);
  for (const username of unstarted)
    pending.set(username, { username, password: generateDevicePassword(settings.passwordHash) });
  if (options.useListed)
    for (const username of names)
      pending.set(username, { username, password: listedPasswords.get(username)! });
  await file.writePending('passwd', [...pending.values()]);

  const due = [...names].map((name) => pending.get(name)!);
  const request = {
    devices: due.map(loginOf),
    oldPasswordUntilMs: options.oldUntil,
    replace: options.replace,
  };
  const outcomes = await sendDevices(admin, 'passwd', request, io, {
    describeStop: (done) => describeStop(done, file.pendingPath('passwd'), options),
  });
  const changed = byName(
    due.filter(
      ({ username, password }) =>
        isSuccess(outcomes.get(username)) && password !== earlier.get(username)?.password,
    ),
  );
  const unlisted = [...changed.keys()].filter((name) => !earlier.has(name));
  const rows = [
    ...earlierRows.map((row) => ({ ...row, ...changed.get(row.username) })),
    ...unlisted.map((name) => newRow(name, changed.get(name)!.password, endpoint!, file.path)),
  ];
  // After an interruption, a device is `changing` because of this run's own password.
  const wasUnused = (name: string) => outcomes.get(name) === 'changed' && changing.has(name);
  await appendHistory(
    file,
    earlierRows
      .filter(({ username }) => changed.has(username))
      .map(({ username, password }) => ({
        ...deadlineEvent(
          username,
          options.oldUntil ?? changing.get(username)?.oldPasswordUntilMs ?? undefined,
        ),
        event: options.oldUntil === 0 ? 'revoked' : 'replaced',
        password,
        ...(wasUnused(username) && { unused: true }),
      })),
  );
  if (options.oldUntil !== undefined)
    await recordDeadline(file, history, namesWith(outcomes, 'changing'), options.oldUntil);
  if (changed.size > 0) await file.write(rows);
  await file.writePending(
    'passwd',
    [...pending.values()].filter(({ username }) => !names.has(username)),
  );
  if (unlisted.length > 0)
    io.err(
      `warning: ${options.out} had no row for ${shortList(unlisted)}. Any row in another file is now outdated.\n`,
    );

  const waiting = namesWith(outcomes, 'changing').flatMap((name) => earlier.get(name) ?? []);
  const kept = namesWith(
    await sendDevices(admin, 'check', { devices: waiting.map(loginOf) }, io),
    'unchanged',
  );
  if (kept.length > 0)
    io.err(`warning: kept the unused new password of ${shortList(kept)}. To discard it, use --replace.\n`);
  for (const name of kept) outcomes.set(name, 'unchanged');
  for (const name of changed.keys()) outcomes.set(name, 'changed');

  const refused = selected.filter((name) => !names.has(name));
  for (const name of refused) outcomes.set(name, 'outdated');

  const inherited = [...changing.values()].filter(
    ({ name, oldPasswordUntilMs }) =>
      options.oldUntil === undefined && oldPasswordUntilMs !== null && isSuccess(outcomes.get(name)),
  );
  if (inherited.length > 0) warnOfEarlierDeadlines(inherited, io);

  await printRows('Passwords changed', outcomes, byName(rows), options, io);
  if (options.output === 'table' && changed.size + kept.length > inherited.length)
    io.out(describeOldPasswords(options.oldUntil));
  const deadline = options.oldUntil === undefined ? '' : ' --old-until still applies to its old password.';
  rejectSkipped(
    outcomes,
    {
      'other-password':
        'The device has no unused new password, so its current one still works. To end only old passwords, use --deadline-only. To replace the current one and lock the device out, use --replace',
      outdated:
        'The listed password was replaced, or a removed device had this name, so it may be stolen. To admit an earlier password, run polylog devices readmit',
      changing: `The device has an unused new password, which is not in ${options.out}.${deadline} To discard the new one, use --replace`,
    },
    io,
  );
}

/**
 * The hub has another password than these rows if that was set elsewhere, as after a leak or for another device. The
 * history would otherwise offer the row's password to `readmit`.
 */
async function barEndedPasswords(
  admin: AdminClient,
  file: DeviceFile,
  rows: readonly DeviceRow[],
  history: DeviceHistory,
  io: CliIo,
): Promise<void> {
  const outcomes = await sendDevices(admin, 'check', { devices: rows.map(loginOf) }, io);
  const events = rows
    .filter(({ username, password }) => outcomes.get(username) === 'other-password' && password !== '')
    .map(({ username, password }) => ({ at: UNKNOWN_TIME, event: 'revoked' as const, username, password }));
  await appendHistory(file, events);
  history.add(events);
}

function recordDeadline(
  file: DeviceFile,
  history: DeviceHistory,
  names: readonly string[],
  untilMs: number,
): Promise<void> {
  const due = names.filter((name) => history.has(name) && history.deadlineMsOf(name) !== untilMs);
  return appendHistory(
    file,
    due.map((name) => deadlineEvent(name, untilMs)),
  );
}

/** A command that is repeated to move a deadline would also set one for the passwords that devices have just switched to. */
function rejectPartlySwitched(names: readonly string[], changing: ReadonlyMap<string, unknown>): void {
  const others = names.filter((name) => !changing.has(name));
  if (others.length === 0 || others.length === names.length) return;
  throw new CommandError(
    `Nothing was changed, because some of these devices have an unused new password, but not ${shortList(others)}. To move the deadline, use --deadline-only. To give the others new passwords too, first run the command without --old-until.`,
  );
}

function warnOfEarlierDeadlines(logins: readonly DeviceLogin[], io: CliIo): void {
  const firstMs = logins.reduce((minMs, login) => Math.min(minMs, login.oldPasswordUntilMs!), Infinity);
  io.err(
    `warning: an earlier deadline still applies to ${shortList(logins.map(({ name }) => name))}, so old passwords end from ${new Date(firstMs).toISOString()}. To move it, use --deadline-only with --old-until.\n`,
  );
}

function describeStop(done: Outcomes, pendingFile: string, { out, oldUntil }: PasswdOptions): string {
  const count = [...done.values()].filter(isSuccess).length;
  const state = `Devices with a new password so far: ${count}. Those passwords are in ${pendingFile}, and not yet in ${out}.`;
  return count === 0 ? state : `${state} ${describeOldPasswords(oldUntil).trim()}`;
}

function describeOldPasswords(untilMs: number | undefined): string {
  if (untilMs === 0) return 'The old passwords no longer work.\n';
  const deadline = untilMs === undefined ? '' : `, or until ${new Date(untilMs).toISOString()}`;
  return `An old password works until the new one is first used${deadline}.\n`;
}
