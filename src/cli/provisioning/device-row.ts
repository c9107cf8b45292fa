// The settings of a new device, and a check that the rules allow their topics.
import path from 'node:path';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import { commandFilters, deviceTopics } from '../../../protocols/mapping/device-topics.ts';
import type { DecisionItem } from '../../admin/security/rules.ts';
import type { AdminClient } from '../admin-client.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import type { DeviceRow } from './device-file.ts';
import type { Endpoint } from './endpoint.ts';

export function newRow(
  name: string,
  password: string,
  { host, port, caFile }: Endpoint,
  outputFile: string,
): DeviceRow {
  const { readings, status, commands } = deviceTopics(name);
  const [own, broadcast] = commandFilters(name);
  return {
    client_id: name,
    username: name,
    password,
    host,
    port,
    ca_file: caFile === undefined ? '' : path.relative(path.dirname(outputFile), caFile),
    readings_topic: readings,
    status_topic: status,
    commands_topic: commands,
    commands_filter: own,
    broadcast_filter: broadcast,
  };
}

/** The hub may have other rules than those of `init --fleet`. */
export async function warnOfMissingRules(
  admin: AdminClient,
  user: string,
  usesMarks: boolean,
  io: CliIo,
): Promise<void> {
  const selector = usesMarks ? ALL_DEVICES : '*';
  for (const [purpose, name] of Object.entries(deviceTopics(user))) {
    const operation = purpose === 'commands' ? 'read' : 'write';
    const body = { user, clientId: user, operation, kind: 'mqtt', name };
    if ((await admin.request<DecisionItem>('POST', '/api/v1/access/test', { body })).allowed) continue;
    const mark = usesMarks ? '. If it is not marked as a device, first run polylog devices mark' : '';
    io.err(
      `warning: ${user} may not ${operation} ${name}${mark}. To allow it: polylog access allow '${selector}' ${operation} --mqtt '${purpose}/{user}/#'\n`,
    );
  }
}
