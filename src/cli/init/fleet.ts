// The topics, backend user and access rules of `polylog init --fleet`.

import { isDeepStrictEqual } from 'node:util';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import { DEFAULT_TEMPLATES, DeviceTopics } from '../../../protocols/mapping/device-topics.ts';
import type { DeviceTemplates } from '../../../protocols/port/index.ts';
import { type LifetimeOptions, lifetimeSettings } from './command-lifetime.ts';
import { tomlList, tomlString, topicTables, writableCommands } from './fleet-topics.ts';
import type { LayoutName } from './topic-options.ts';

export interface Fleet {
  readonly templates: DeviceTemplates;
  readonly layout: LayoutName | undefined;
  readonly commandLifetime: number | undefined;
}

export function fleetMqttSettings(templates: DeviceTemplates, lifetime: LifetimeOptions = {}): string {
  const filters = isDeepStrictEqual(templates, DEFAULT_TEMPLATES)
    ? ['commands/#']
    : new DeviceTopics(templates).allCommandFilters;
  return `# Only commands get receipts, so a device cannot cause one for another's command.
receipts_for = ${tomlList(filters)}
${lifetimeSettings(lifetime)}`;
}

export function fleetInstructions({ layout }: Fleet): string {
  const guides =
    layout === undefined
      ? 'docs/start/fleet.md has a device program and a backend. For microcontrollers, see docs/guides/firmware.md.'
      : 'docs/guides/device-topics.md has the settings for the devices, Home Assistant and Node-RED.';
  return `Then add devices from the same directory:
  export POLYLOG_USER=admin POLYLOG_PASSWORD="$(cat admin.password)"
  polylog devices add pump-7

${guides}
`;
}

export function fleetTables(
  backendPasswordHash: string,
  templates = DEFAULT_TEMPLATES,
  layout?: LayoutName,
): string {
  return `[security]
# The rules for "${ALL_DEVICES}" apply to the users of \`polylog devices add\`.
mark_devices = true
# Generated passwords are random, so they need no slow hash. Devices log in with "plain".
device_password_hash = "sha-512"

[[user]]
name = "backend"
password_hash = "${backendPasswordHash}"

[[topic]]
name = "readings"

[[topic]]
name = "status"

[[topic]]
name = "commands"

${topicTables(templates)}# Limits each device, per second, so that one in a loop cannot quickly fill the disk. Faster messages wait.
# The same limit applies to each user of a customer. Raise it for a busy gateway with \`polylog quotas set\`.
[[quota]]
user = "${ALL_DEVICES}"
producer_byte_rate = "64KiB"
producer_message_rate = 200

# Each device is a user. Its client ID is its user name, and it may use only its own topics.
${rule(ALL_DEVICES, 'write', 'client_id', '{user}')}
${deviceRules(templates).join('\n')}
# The backend may use Kafka and MQTT.
${rule('backend', 'read', 'topic', 'readings')}
${rule('backend', 'read', 'topic', 'status')}
${rule('backend', 'read', 'topic', 'receipts')}
${rule('backend', 'write', 'topic', 'commands')}
${rule('backend', 'read', 'group', 'backend*')}
${rule('backend', 'write', 'transactional_id', 'backend*')}
# These client IDs are reserved for the backend. It may also use any other, except a device's.
${rule('backend', 'write', 'client_id', 'backend*')}
${rule('backend', 'write', 'client_id', '*')}
# This also keeps devices out of shared subscriptions, where one member can delay the others.
${rule('backend', 'read', 'group', '$share/*')}${layout === undefined ? '' : controllerRules(layout)}`;
}

function controllerRules(layout: LayoutName): string {
  const tasmota = `
# Home Assistant clears the discovery messages of a device that you delete there.
${rule('backend', 'write', 'mqtt', 'tasmota/discovery/#')}`;
  return `
# Home Assistant logs in as the backend. It reads the commands and the discovery messages.
${rule('backend', 'read', 'topic', 'commands')}
${rule('backend', 'read', 'mqtt', 'homeassistant/#')}
${rule('backend', 'read', 'mqtt', 'tasmota/discovery/#')}
# It publishes its own status here, and clears the discovery messages of deleted entities.
${rule('backend', 'write', 'mqtt', 'homeassistant/#')}${layout === 'tasmota' ? tasmota : ''}`;
}

function deviceRules(templates: DeviceTemplates): string[] {
  const { readings, status, commands, broadcasts } = templates;
  const reading = (template: string) => rule(ALL_DEVICES, 'read', 'mqtt', template);
  return [
    ...[...readings, ...status].map((template) => rule(ALL_DEVICES, 'write', 'mqtt', template)),
    ...writableCommands(templates).map(
      (template) =>
        `# Otherwise a device's own message could wait for it as a command.\n${rule(ALL_DEVICES, 'write', 'mqtt', template, 'deny')}`,
    ),
    ...commands.map(reading),
    ...broadcasts.map(
      (template) =>
        `# A command to ${template.replace(/\/#$/, '')} reaches every device.\n${reading(template)}`,
    ),
  ];
}

function rule(user: string, operation: string, kind: string, name: string, effect = 'allow'): string {
  return `[[access]]\nuser = "${user}"\n${effect} = ["${operation}"]\n${kind} = ${tomlString(name)}\n`;
}
