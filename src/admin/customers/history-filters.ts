// The MQTT topics whose messages a device's next customer would see.
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { DeviceFilters } from '../../hub/erasures/device-filters.ts';
import { ownTemplates } from '../../hub/erasures/templates.ts';

/** `unerasable` leaves out the topics that an erasure covers. */
export type HistoryScope = 'all' | 'unerasable';

/** The topics of `[device_topics]`, and any others that a rule opens to a device's customer. */
export function historyFilters(hub: Hub, names: readonly string[], scope: HistoryScope): DeviceFilters {
  const { certain, ambiguous, ofRules } = ownTemplates(hub);
  if (scope === 'unerasable')
    return new DeviceFilters(names, [...ambiguous.keys()], new DeviceFilters(names, certain));
  const { readings, status, commands } = deviceTopicsOf(hub.settings).templates;
  return new DeviceFilters(names, [...readings, ...status, ...commands, ...ofRules]);
}
