// Sends a command's devices to the hub in batches.
import type { DeviceOutcome } from '../../../protocols/port/index.ts';
import type {
  DeviceLogin,
  DeviceResult,
  DeviceResults,
  DeviceSettings,
} from '../../admin/security/device-logins.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { queryString } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import type { DeviceRow } from './device-file.ts';
import { shortList } from './requested-names.ts';

const LOGINS_PATH = '/api/v1/device-logins';
const DEVICES_PER_REQUEST = 300;
const DEVICES_PER_PROGRESS_LINE = 1500;
/** Allows for the highest `security.password_iterations`. */
const TIMEOUT_MS = 600_000;

/** The hub never gets a `switched` device of `readmit --from`, or an `outdated` password of `passwd --use-listed` or `add --restore`. */
export type Outcome = DeviceOutcome | 'switched' | 'outdated';
export type Outcomes = Map<string, Outcome>;

export const isSuccess = (outcome: Outcome | undefined): boolean =>
  outcome === 'changed' || outcome === 'unchanged';

export const loginOf = ({ username, password }: DeviceRow) => ({
  name: username,
  password: password || null,
});

export function readLoginSettings(admin: AdminClient): Promise<DeviceSettings> {
  return admin.request('GET', `${LOGINS_PATH}/settings`);
}

/** Returns the hub's entries for these names, or for all. */
export async function listLogins(
  admin: AdminClient,
  state: DeviceLogin['state'] | undefined,
  names?: ReadonlySet<string>,
): Promise<Map<string, DeviceLogin>> {
  const search = names?.size === 1 ? [...names][0] : undefined;
  const logins = new Map<string, DeviceLogin>();
  for await (const login of admin.items<DeviceLogin>(LOGINS_PATH + queryString({ state, search })))
    if (names?.has(login.name) !== false) logins.set(login.name, login);
  return logins;
}

interface SendHooks {
  /** Tells what an incomplete run has done. */
  describeStop?(outcomes: Outcomes): string;
  /** Called if the backup target lacks a request's changes. */
  onNotBackedUp?(): void;
  onResult?(result: DeviceResult): void;
}

/** The first Ctrl-C stops after the current request, so that the output can tell the state. */
export async function sendDevices(
  admin: AdminClient,
  action: 'add' | 'check' | 'passwd' | 'readmit' | 'mark' | 'remove' | 'unblock' | 'assign',
  {
    devices,
    ...options
  }: { readonly devices: readonly { readonly name: string }[]; readonly [option: string]: unknown },
  io: CliIo,
  { describeStop, onResult, onNotBackedUp }: SendHooks = {},
): Promise<Outcomes> {
  const progress = new Progress(io);
  const outcomes: Outcomes = new Map();
  const sessionErrors = new Map<string, string>();
  const status = (): string =>
    `${action === 'check' ? 'checking ' : ''}${outcomes.size} of ${devices.length} devices`;
  const { interrupted } = io;
  const onInterrupt = (): void =>
    io.err('Stopping after the current request. If you quit before that, run the same command again.\n');
  interrupted?.addEventListener('abort', onInterrupt);
  let unconfirmedCount = 0;
  try {
    for (let start = 0; start < devices.length; start += DEVICES_PER_REQUEST) {
      if (interrupted?.aborted) throw new CommandError('Interrupted.');
      const batch = devices.slice(start, start + DEVICES_PER_REQUEST);
      if (action !== 'check') unconfirmedCount = batch.length;
      const { results, isSettled, isBackedUp, warning } = await admin.request<DeviceResults>(
        'POST',
        `${LOGINS_PATH}:${action}`,
        {
          body: { devices: batch, ...options },
          signal: AbortSignal.timeout(TIMEOUT_MS),
        },
      );
      unconfirmedCount = 0;
      for (const result of results) {
        const { name, outcome, sessionError } = result;
        onResult?.(result);
        outcomes.set(name, outcome);
        if (sessionError !== undefined) sessionErrors.set(name, sessionError);
      }
      if (warning !== undefined) io.err(`warning: ${escapeControlCharacters(warning)}\n`);
      if (isBackedUp === false) onNotBackedUp?.();
      if (isSettled === false)
        io.err(
          `warning: the hub is still updating the sessions of ${shortList(results.map(({ name }) => name))}. Before you send them commands, check polylog devices list.\n`,
        );
      progress.update(status);
      if (io.progress === undefined && outcomes.size % DEVICES_PER_PROGRESS_LINE === 0)
        io.err(`${status()}\n`);
    }
    return outcomes;
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const doubt = unconfirmedCount > 0 ? ` Up to ${unconfirmedCount} more may have been changed.` : '';
    const stop = `Stopped after ${status()}.${doubt} Run the same command again to continue.`;
    throw new CommandError(
      [error.message, stop, describeStop?.(outcomes)].filter(Boolean).join('\n'),
      error.exitCode,
    );
  } finally {
    interrupted?.removeEventListener('abort', onInterrupt);
    progress.end();
    warnOfMissingSessions(sessionErrors, io);
  }
}

/** Finds which of each device's candidates, if any, is its newest password in the hub. It tries the last one first. */
export async function findHubPasswords(
  admin: AdminClient,
  candidates: ReadonlyMap<string, readonly string[]>,
  io: CliIo,
): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  for (let back = 1; ; back++) {
    const devices = [...candidates].flatMap(([name, passwords]) => {
      const password = found.has(name) ? undefined : passwords.at(-back);
      return password === undefined ? [] : { name, password };
    });
    if (devices.length === 0) return found;
    const outcomes = await sendDevices(admin, 'check', { devices }, io);
    for (const { name, password } of devices)
      if (outcomes.get(name) === 'unchanged') found.set(name, password);
  }
}

function warnOfMissingSessions(errorByName: ReadonlyMap<string, string>, io: CliIo): void {
  for (const error of new Set(errorByName.values())) {
    const names = [...errorByName.keys()].filter((name) => errorByName.get(name) === error);
    io.err(
      `warning: commands do not wait for ${shortList(names)}. ${error}. Devices that have never connected may use three quarters of that limit, so raise it before you send commands. The memory for sessions grows with server.memory_limit.\n`,
    );
  }
}
