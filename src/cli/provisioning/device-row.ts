// The settings of a new device, and a check that the rules allow their topics.
import path from 'node:path';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import { baseTopicOf, DEFAULT_TEMPLATES, fillName } from '../../../protocols/mapping/device-topics.ts';
import type { DeviceRole } from '../../../protocols/port/index.ts';
import type { DeviceSettings } from '../../admin/security/device-logins.ts';
import type { DecisionItem } from '../../admin/security/rules.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import type { DeviceRow } from './device-file.ts';
import { type Endpoint, readDeviceTopics } from './endpoint.ts';

/** The row has each role's first template. A topic is empty if that template has a `+`, which the firmware fills. */
export function newRow(
  name: string,
  password: string,
  { host, port, caFile, topics }: Endpoint,
  outputFile: string,
): DeviceRow {
  const first = (role: DeviceRole): string => topics.filters(role, name)[0] ?? '';
  const topicOf = (role: DeviceRole): string => baseTopicOf(first(role)) ?? '';
  return {
    client_id: name,
    username: name,
    password,
    host,
    port,
    ca_file: caFile === undefined ? '' : path.relative(path.dirname(outputFile), caFile),
    readings_topic: topicOf('readings'),
    status_topic: topicOf('status'),
    commands_topic: topicOf('commands'),
    commands_filter: first('commands'),
    broadcast_filter: first('broadcasts'),
  };
}

/** @throws CommandError if a name is a fixed level of the hub's device topics */
export function refuseReservedNames(names: ReadonlySet<string>, settings: DeviceSettings): void {
  const reserved = settings.reservedNames?.find((name) => names.has(name));
  if (reserved === undefined) return;
  throw new CommandError(
    `The device name ${JSON.stringify(reserved)} is a fixed level of the fleet's topics, so the device could use topics that are not its own. Choose another name. No device was changed.`,
    EXIT.usage,
  );
}

/** The hub may have other rules than those of `init --fleet`. */
export async function warnOfMissingRules(
  admin: AdminClient,
  user: string,
  usesMarks: boolean,
  io: CliIo,
): Promise<void> {
  const selector = usesMarks ? ALL_DEVICES : '*';
  const topics = await readDeviceTopics(admin);
  const may = async (operation: string, name: string): Promise<boolean> => {
    const body = { user, clientId: user, operation, kind: 'mqtt', name };
    return (await admin.request<DecisionItem>('POST', '/api/v1/access/test', { body })).allowed;
  };
  for (const role of ['readings', 'status', 'commands'] as const) {
    const operation = role === 'commands' ? 'read' : 'write';
    for (const template of topics.templates[role]) {
      const name = fillName(template, user).replace(/\/#$/, '').replaceAll('+', 'x');
      // A device must not write the part of a template that is also a command.
      if (operation === 'write' && topics.isCommand(name)) continue;
      if (role === 'commands' && topics.templates !== DEFAULT_TEMPLATES && (await may('write', name)))
        io.err(
          `warning: ${user} may write ${name}. Without mqtt.keep_commands, its own messages can wait for it as commands. To prevent that: polylog access deny '${selector}' write --mqtt '${template}'\n`,
        );
      if (await may(operation, name)) continue;
      const mark = usesMarks ? '. If it is not marked as a device, first run polylog devices mark' : '';
      io.err(
        `warning: ${user} may not ${operation} ${name}${mark}. To allow it: polylog access allow '${selector}' ${operation} --mqtt '${template}'\n`,
      );
    }
  }
}
