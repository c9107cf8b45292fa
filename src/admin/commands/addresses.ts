// Converts between a command's target and its MQTT topic. A target is a device's name, `@all` or `@GROUP`.
import { ALL, type CommandTarget, deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { Hub, Principal } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';

export const isGroup = (to: string): boolean => to.startsWith('@');

function parseTarget(to: string): CommandTarget {
  if (to === ALL) return { kind: 'all' };
  return isGroup(to) ? { kind: 'group', name: to.slice(1) } : { kind: 'device', name: to };
}

/** Undefined if the topic would fit no template of `[device_topics]`. */
export function commandTopic(
  { settings }: Hub,
  to: string,
  subtopic: string | undefined,
): string | undefined {
  return deviceTopicsOf(settings).commandTopic(parseTarget(to), subtopic);
}

/** @throws AdminError `invalid_request` */
export function requireCommandTopic(hub: Hub, to: string, subtopic: string | undefined): string {
  const topic = commandTopic(hub, to, subtopic);
  if (topic !== undefined) return topic;
  const filters = filtersOf(hub, to);
  if (filters.length === 0)
    throw new AdminError('invalid_request', `[device_topics] has no topic for commands to ${to}`, {
      field: 'to',
    });
  throw new AdminError(
    'invalid_request',
    `a command to ${to} needs a subtopic that fits ${filters.join(' or ')}`,
    {
      field: 'subtopic',
    },
  );
}

/** The filters of the commands to one target, or to any. */
export function filtersOf({ settings }: Hub, to: string | undefined): readonly string[] {
  const topics = deviceTopicsOf(settings);
  return to === undefined ? topics.allCommandFilters : topics.targetFilters(parseTarget(to));
}

/** The partition is -1 if the Kafka topic does not exist. @throws AdminError if no client may publish to the topic */
export function storageOf(
  target: AdminTarget,
  mqttTopic: string,
  { name }: Principal,
): { readonly topic: string; readonly partition: number } {
  const mapping = requireMessaging(target).mappings.ofTopic(mqttTopic, '$admin', name);
  if (typeof mapping === 'string') throw new AdminError('invalid_request', `${mqttTopic}: ${mapping}`);
  const { topic, partition, publishes, delivers } = mapping;
  if (topic !== undefined && publishes && delivers) return { topic, partition };
  throw new AdminError('conflict', `the mapping does not both store and deliver messages to ${mqttTopic}`, {
    hint: 'see polylog mapping resolve',
  });
}
