// `polylog devices add`: creates a user for each device. Only --restore changes an existing user.
import type { DeviceResults } from '../../admin/security/device-logins.ts';
import { generateDevicePassword } from '../../config/definitions/generated-passwords.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { byName, DeviceFile, type DeviceRow } from './device-file.ts';
import { additionEvents } from './device-history.ts';
import { isSuccess, loginOf, type Outcomes, readLoginSettings, sendDevices } from './device-requests.ts';
import { newRow, refuseReservedNames, warnOfMissingRules } from './device-row.ts';
import { findEndpoint } from './endpoint.ts';
import { appendHistory } from './history-file.ts';
import { warnOfIgnoredPasswords } from './listed-passwords.ts';
import { recordHubRemovals } from './recorded-removals.ts';
import { type FileOptions, namesWith, printRows, rejectSkipped } from './report.ts';
import { requestedDevices, shortList, warnOfSpreadsheetChanges } from './requested-names.ts';
import { restoreDeadlines, restorePasswords, restoreUsers } from './restore-passwords.ts';
import { shortageAdvice } from './shortage-advice.ts';

export interface AddOptions extends FileOptions {
  readonly host?: string;
  readonly restore?: true;
  readonly force?: true;
  readonly fresh?: true;
  readonly keep?: true;
  readonly certificate?: true;
}

export async function addDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: AddOptions,
  io: CliIo,
): Promise<void> {
  if (options.force && !options.restore) throw new CommandError('--force needs --restore.', EXIT.usage);
  const { names, listedPasswords } = await requestedDevices(operands, options, io, {
    allowsBoth: !options.restore,
  });
  warnOfSpreadsheetChanges(names, options.out, io);
  await using file = await DeviceFile.open(options.out, io);
  const settings = await readLoginSettings(admin);
  const { passwordHash, marksDevices } = settings;
  refuseReservedNames(names, settings);
  const endpoint = await findEndpoint(admin, options, io);
  file.warnOfUnfinishedChange();
  const earlierRows = await file.read();
  const history = await recordHubRemovals(admin, file, earlierRows, io);
  const earlier = byName(earlierRows);
  const pending = byName((await file.readPending('add')).filter(({ username }) => !earlier.has(username)));
  const check = (rows: readonly DeviceRow[]) =>
    sendDevices(admin, 'check', { devices: rows.map(loginOf) }, io);

  // A device that an interrupted run did not reach is added only if it is named again. Its row stays pending, because
  // the hub may still store that run's request.
  const unnamed = await check([...pending.values()].filter(({ username }) => !names.has(username)));
  const isDue = ({ username }: DeviceRow): boolean => unnamed.get(username) !== 'not-found';
  for (const name of names) {
    if (earlier.has(name) || pending.has(name)) continue;
    const password = options.certificate ? '' : generateDevicePassword(passwordHash);
    pending.set(name, newRow(name, password, endpoint, file.path));
  }
  const pendingRows = [...pending.values()];
  await file.writePending('add', pendingRows);
  const results = new Map<string, DeviceResults['results'][number]>();
  const leftovers = options.fresh ? 'delete' : options.keep && 'keep';
  const request = {
    devices: pendingRows.filter(isDue).map(loginOf),
    leftovers,
    ignoreLimits: options.restore,
  };
  const created = await sendDevices(admin, 'add', request, io, {
    onResult: (result) => results.set(result.name, result),
  });
  const newRows = pendingRows.filter(({ username }) => isSuccess(created.get(username)));
  const allRows = [...earlierRows, ...newRows];
  await appendHistory(
    file,
    newRows.flatMap(({ username }) => additionEvents(history, username, results.get(username)?.deletedAtMs)),
  );
  if (newRows.length > 0) await file.write(allRows);
  await file.writePending(
    'add',
    pendingRows.filter((row) => !isDue(row)),
  );

  warnOfIgnoredPasswords(newRows, listedPasswords, history, options, io);

  // A user may have been deleted because its device was stolen.
  const listed = [...names].flatMap((name) => earlier.get(name) ?? []);
  const allowed = listed.filter(
    ({ username, password }) => history.barredAtMs(username, password) === undefined,
  );
  const known: Outcomes = new Map([
    ...listed.map(({ username }) => [username, 'removed'] as const),
    ...(await (options.restore ? restoreUsers(admin, allowed, history, io) : check(allowed))),
  ]);
  const restored = [...names].filter((name) => known.get(name) === 'changed');
  if (restored.length > 0)
    io.err(
      `warning: restored ${shortList(restored)}, whose old credentials work again. To lock a device out, run polylog devices remove.\n`,
    );
  if (options.restore) {
    const differing = allowed.filter(({ username }) =>
      ['other-password', 'changing'].includes(known.get(username)!),
    );
    const renewed = await restorePasswords(admin, differing, history, options.force === true, io);
    for (const [name, outcome] of renewed) known.set(name, outcome);
    const admitted = namesWith(renewed, 'changed');
    if (admitted.length > 0)
      io.err(
        `warning: the hub had other passwords for ${shortList(admitted)}. Those in ${options.out} work again, and their first use ends the others.\n`,
      );
    const current = allowed.flatMap(({ username }) => (isSuccess(known.get(username)) ? username : []));
    await restoreDeadlines(admin, current, history, io);
  }

  const outcomes: Outcomes = new Map();
  for (const name of names)
    outcomes.set(name, isSuccess(created.get(name)) ? 'changed' : (created.get(name) ?? known.get(name)!));
  await printRows('Devices added', outcomes, byName(allRows), options, io);
  const sample = [...names].find((name) => isSuccess(outcomes.get(name)));
  if (sample !== undefined) await warnOfMissingRules(admin, sample, marksDevices, io);
  const advice = options.restore
    ? 'If the file is newer than the hub, add --force'
    : 'If the hub was restored from a backup, use --restore';
  rejectSkipped(
    outcomes,
    {
      'other-password': `The user exists, and its password is not in ${options.out}. ${advice}. For a new password, run polylog devices passwd`,
      changing: `The device has been given a new password, which is not in ${options.out}. ${advice}`,
      'not-found': `The user is in ${options.out}, but not in the hub. If the device was removed, run polylog devices unblock with its name, and add it again for a new password. If the hub was restored from a backup, use --restore`,
      outdated: `The hub deleted this user after it got the password in ${options.out}, so that may be stolen. For a new password, run polylog devices unblock with its name, and add it again. To admit the old one, run polylog devices readmit with --force`,
      'no-room': shortageAdvice([...results.values()].flatMap(({ shortage }) => shortage ?? [])),
      'has-leftovers': `A removed device had this name, and has left ${describeLeftovers(results.values())}. For another device, add --fresh to start with nothing. For the same device, add --keep`,
    },
    io,
  );
}

function describeLeftovers(results: Iterable<DeviceResults['results'][number]>): string {
  const all = [...results].flatMap(({ leftovers }) => leftovers ?? []);
  const labels = { retained: 'retained messages', lastValues: 'last values', rules: 'allow rules' } as const;
  return (['retained', 'lastValues', 'rules'] as const)
    .flatMap((kind) => (all.some((each) => each[kind] > 0) ? labels[kind] : []))
    .join(', ');
}
