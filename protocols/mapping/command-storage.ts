// Finds the Kafka topics that store the commands of devices.
import type { Hub } from '../port/index.ts';
import { deviceTopicsOf } from './device-topics.ts';
import { mappingOf } from './hub-mapping.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';

const ANY_LEVEL = 'device';

export function hasDevices({ users: { devices } }: Hub): boolean {
  return devices.added.size + devices.removed.size > 0;
}

/** Whether the device was added, and may have been removed since. */
export function isKnownDevice({ users: { devices } }: Hub, name: string): boolean {
  return devices.added.has(name) || devices.removed.has(name);
}

/** If a template starts with the name, each device has a Kafka topic of that name. */
export function storesCommands(hub: Hub, kafkaTopic: string): boolean {
  if (kafkaTopic === OVERFLOW_TOPIC) return false;
  const { mappings } = mappingOf(hub);
  return deviceTopicsOf(hub.settings)
    .commandFilters(isKnownDevice(hub, kafkaTopic) ? kafkaTopic : ANY_LEVEL)
    .some((filter) => mappings.belongsTo(filter.replaceAll(/[+#]/g, ANY_LEVEL), kafkaTopic));
}

/** Whether this is the MQTT topic of the records whose key selects none, in a fleet's Kafka topic for commands. */
export function isUnaddressedCommand(hub: Hub, mqttTopic: string): boolean {
  return hasDevices(hub) && hub.topics.get(mqttTopic) !== undefined && storesCommands(hub, mqttTopic);
}
