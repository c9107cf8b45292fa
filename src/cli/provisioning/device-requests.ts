// Sends a command's devices to the hub in batches.
import type { DeviceLoginSettings, DeviceOutcome } from '../../../protocols/port/index.ts';
import type { DeviceResults } from '../../admin/security/device-logins.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import type { DeviceRow } from './device-file.ts';
import { shortList } from './requested-names.ts';

const LOGINS_PATH = '/api/v1/device-logins';
const DEVICES_PER_REQUEST = 300;
const DEVICES_PER_PROGRESS_LINE = 1500;
/** Allows for the highest `security.password_iterations`. */
const TIMEOUT_MS = 600_000;

export type Outcomes = Map<string, DeviceOutcome>;

export const isSuccess = (outcome: DeviceOutcome | undefined): boolean =>
  outcome === 'changed' || outcome === 'unchanged';

export const loginOf = ({ username, password }: DeviceRow) => ({
  name: username,
  password: password || null,
});

/** Returns undefined for a node older than version 0.8.0. */
export async function findLoginSettings(admin: AdminClient): Promise<DeviceLoginSettings | undefined> {
  try {
    return await admin.request('GET', `${LOGINS_PATH}/settings`);
  } catch (error) {
    if (!(error instanceof CommandError) || error.code !== 'not_found') throw error;
    return undefined;
  }
}

export async function readLoginSettings(admin: AdminClient): Promise<DeviceLoginSettings> {
  const settings = await findLoginSettings(admin);
  if (settings !== undefined) return settings;
  throw new CommandError('This node is older than version 0.8.0. Name an upgraded node with --admin.');
}

export async function sendDevices(
  admin: AdminClient,
  action: 'add' | 'check' | 'passwd' | 'mark' | 'remove' | 'unblock',
  {
    devices,
    ...options
  }: { readonly devices: readonly { readonly name: string }[]; readonly [option: string]: unknown },
  io: CliIo,
): Promise<Outcomes> {
  const progress = new Progress(io);
  const outcomes: Outcomes = new Map();
  const sessionErrors = new Map<string, string>();
  const status = (): string =>
    `${action === 'check' ? 'checking ' : ''}${outcomes.size} of ${devices.length} devices`;
  try {
    for (let start = 0; start < devices.length; start += DEVICES_PER_REQUEST) {
      const { results, isSettled } = await admin.request<DeviceResults>('POST', `${LOGINS_PATH}:${action}`, {
        body: { devices: devices.slice(start, start + DEVICES_PER_REQUEST), ...options },
        signal: AbortSignal.timeout(TIMEOUT_MS),
      });
      for (const { name, outcome, sessionError } of results) {
        outcomes.set(name, outcome);
        if (sessionError !== undefined) sessionErrors.set(name, sessionError);
      }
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
    throw new CommandError(
      `${error.message}\nStopped after ${status()}. Run the same command again to continue.`,
      error.exitCode,
    );
  } finally {
    progress.end();
    warnOfMissingSessions(sessionErrors, io);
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
