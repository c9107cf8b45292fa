// The MQTT topics of the devices of `polylog devices add`.

/** No device's name starts with "@". */
export const BROADCAST_TOPIC = 'commands/@all';

/** A device may also use every topic below these. */
export function deviceTopics(name: string): Record<'readings' | 'status' | 'commands', string> {
  return { readings: `readings/${name}`, status: `status/${name}`, commands: `commands/${name}` };
}

export function commandFilters(name: string): readonly [own: string, broadcast: string] {
  return [`${deviceTopics(name).commands}/#`, `${BROADCAST_TOPIC}/#`];
}
