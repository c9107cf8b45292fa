// Finds the devices that are known to have used their newest password, and so need no earlier one.

import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import type { DeviceRow } from './device-file.ts';
import { listLogins, loginOf, sendDevices } from './device-requests.ts';

export async function findSwitchedDevices(
  admin: AdminClient,
  rows: readonly DeviceRow[],
  io: CliIo,
): Promise<Set<string>> {
  const switched = new Set<string>();
  const unknown = new Set<string>();
  await sendDevices(admin, 'check', { devices: rows.map(loginOf) }, io, {
    onResult: ({ name, outcome, hasSwitched }) => {
      if (outcome === 'unchanged') (hasSwitched ? switched : unknown).add(name);
    },
  });
  if (unknown.size === 0) return switched;
  // An entry can lack the record of that use. A connected device that has only one password has used that.
  const changing = await listLogins(admin, 'changing', unknown);
  try {
    for await (const { user } of admin.items<DeviceItem>('/api/v1/mqtt/devices?state=connected'))
      if (user !== null && unknown.has(user) && !changing.has(user)) switched.add(user);
  } catch (error) {
    // A hub without an MQTT listener has no such list.
    if (!(error instanceof CommandError) || error.code !== 'not_found') throw error;
  }
  return switched;
}
