// Adds and checks devices through the user routes, because a node of version 0.7.0 has no routes for device logins.
import type { DeviceOutcome } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { DeviceRow } from './device-file.ts';
import type { Outcomes } from './device-requests.ts';

const USERS_PATH = '/api/v1/users';
const CONCURRENCY = 4;

/** `check` only finds the user, because such a node cannot check a password without creating a missing user. */
export async function sendToOlderNode(
  admin: AdminClient,
  action: 'add' | 'check',
  rows: readonly DeviceRow[],
): Promise<Outcomes> {
  if (rows.length === 0) return new Map();
  const users = new Set<string>();
  for await (const { name } of admin.items<{ name: string }>(USERS_PATH)) users.add(name);
  const send = async ({ username: name, password }: DeviceRow): Promise<DeviceOutcome> => {
    if (action === 'check') return users.has(name) ? 'unchanged' : 'not-found';
    try {
      await admin.request('POST', USERS_PATH, {
        body: { name, password: password || undefined, retry: true },
      });
      return users.has(name) ? 'unchanged' : 'changed';
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (error.code === 'exists' || error.code === 'declared') return 'other-password';
      throw new CommandError(`${error.message}\nRun the same command again to continue.`, error.exitCode);
    }
  };
  return new Map(
    await mapConcurrently(rows, CONCURRENCY, async (row) => [row.username, await send(row)] as const),
  );
}
