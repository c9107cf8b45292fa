// `polylog devices add`: creates a user for each device. It never changes an existing user.
import { randomBytes } from 'node:crypto';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { UserItem } from '../../admin/security/users.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { table } from '../terminal/table.ts';
import { DeviceFile, type DeviceRow } from './device-file.ts';
import { newRow, warnOfMissingRules } from './device-row.ts';
import { findEndpoint } from './endpoint.ts';
import { requestedNames, shortList } from './requested-names.ts';

export interface AddOptions extends AdminOptions {
  readonly from?: string;
  readonly column?: string;
  readonly out: string;
  readonly host?: string;
  readonly restore?: true;
}

const USERS_PATH = '/api/v1/users';
const PASSWORD_BYTES = 16;
const CONCURRENCY = 4;
const DEVICES_PER_PROGRESS_LINE = 1000;

export async function addDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: AddOptions,
  io: CliIo,
): Promise<void> {
  const names = await requestedNames(operands, options, io);
  const file = await DeviceFile.open(options.out, io);
  try {
    const users = new Set<string>();
    for await (const { name } of admin.items<UserItem>(USERS_PATH)) users.add(name);
    // With logins, the caller itself is a user.
    if (users.size === 0)
      throw new CommandError('The hub has no logins. Set one up with polylog init --fleet --host NAME.');
    const endpoint = await findEndpoint(admin, options, io);
    const earlierRows = await file.read();
    const earlier = byName(earlierRows);
    const pending = byName((await file.readPending()).filter(({ username }) => !earlier.has(username)));
    const interrupted = new Set(pending.keys());

    const missing = [...names].filter((name) => !users.has(name));
    for (const name of missing)
      if (!earlier.has(name) && !pending.has(name))
        pending.set(name, newRow(name, randomBytes(PASSWORD_BYTES).toString('hex'), endpoint, file.path));
    // A user may have been deleted because its device was stolen.
    const deleted = missing.flatMap((name) => earlier.get(name) ?? []);
    // A device that an interrupted run did not reach is added only if it is named again. Its row stays pending, because
    // the hub may still store that run's request.
    const isDue = ({ username }: DeviceRow): boolean => names.has(username) || users.has(username);
    const pendingRows = [...pending.values()];
    const due = pendingRows.filter(isDue);

    await file.writePending(pendingRows);
    const created = await createUsers(admin, options.restore ? [...due, ...deleted] : due, interrupted, io);
    const allRows = [...earlierRows, ...due.filter(({ username }) => created.has(username))];
    if (allRows.length > earlierRows.length) await file.write(allRows);
    await file.writePending(pendingRows.filter((row) => !isDue(row)));

    const stored = byName(allRows);
    const foreign = [...names].filter((name) => !stored.has(name));
    warnOfSkipped(io, foreign, `The user exists, and its password is not in ${options.out}`);
    warnOfSkipped(
      io,
      deleted.map(({ username }) => username).filter((name) => !created.has(name)),
      `The user is in ${options.out}, but not in the hub. For a new password, remove its row; for the same one, use --restore`,
    );
    const rows = [...names]
      .filter((name) => users.has(name) || created.has(name))
      .flatMap((name) => stored.get(name) ?? []);
    const added = rows.filter(({ username }) => created.has(username)).length;
    await printResult(rows, { requested: names.size, added }, options, io);
    if (rows[0] !== undefined) await warnOfMissingRules(admin, rows[0].username, io);
    // A production line must not flash a device that has no settings.
    if (rows.length < names.size)
      throw new CommandError(
        `Skipped ${names.size - rows.length} of ${names.size} devices; see the warnings.`,
      );
  } finally {
    await file.close();
  }
}

function byName(rows: readonly DeviceRow[]): Map<string, DeviceRow> {
  return new Map(rows.map((row) => [row.username, row]));
}

/**
 * Returns the names whose users now have the row's password. Another caller has created the others.
 * @param interrupted the names that an earlier run may have created
 */
async function createUsers(
  admin: AdminClient,
  rows: readonly DeviceRow[],
  interrupted: ReadonlySet<string>,
  io: CliIo,
): Promise<Set<string>> {
  const progress = new Progress(io);
  const created = new Set<string>();
  let done = 0;
  let failure: CommandError | undefined;
  const status = (): string => `${done} of ${rows.length} devices`;
  // The requests in flight finish before a failure is thrown, so that none outlasts the file's lock.
  await mapConcurrently(rows, CONCURRENCY, async ({ username: name, password }) => {
    if (failure !== undefined) return;
    try {
      await admin.request('POST', USERS_PATH, {
        body: { name, password, ...(interrupted.has(name) && { retry: true }) },
      });
      created.add(name);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (error.code !== 'exists' && error.code !== 'declared') {
        failure ??= error;
        return;
      }
    }
    done++;
    progress.update(status);
    if (io.progress === undefined && done % DEVICES_PER_PROGRESS_LINE === 0) io.err(`${status()}\n`);
  }).finally(() => progress.end());
  if (failure === undefined) return created;
  throw new CommandError(
    `${failure.message}\nStopped after ${status()}. Run the same command again to continue.`,
    failure.exitCode,
  );
}

async function printResult(
  rows: readonly DeviceRow[],
  { requested, added }: Record<'requested' | 'added', number>,
  { output, out, from }: AddOptions,
  io: CliIo,
): Promise<void> {
  if (output === 'json') {
    for (const row of rows)
      if (!(await io.write(`${JSON.stringify({ ...row, port: Number(row['port']) })}\n`))) return;
    return;
  }
  if (rows.length === 1 && from === undefined)
    io.out(`${table(['SETTING', 'VALUE'], Object.entries(rows[0]!), undefined)}\n`);
  io.out(
    `Devices added: ${added}. Unchanged: ${rows.length - added}. Skipped: ${requested - rows.length}.\n`,
  );
  if (rows.length > 0)
    io.out(`The settings are in ${out}. Keep it secret; it has the only copy of the passwords.\n`);
}

function warnOfSkipped(io: CliIo, names: readonly string[], reason: string): void {
  if (names.length > 0) io.err(`warning: skipped ${shortList(names)}. ${reason}.\n`);
}
