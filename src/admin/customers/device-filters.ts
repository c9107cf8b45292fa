// The MQTT topics that belong to some devices.

import { DEVICE_LEVEL } from '../../../protocols/access/customers.ts';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import { coversFilter } from '../../../protocols/mapping/reach.ts';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { widestLevels } from '../../security/rules/filter-index.ts';

export class DeviceFilters {
  readonly #byName: ReadonlyMap<string, readonly string[]>;

  constructor(names: readonly string[], filtersOf: (name: string) => readonly string[]) {
    this.#byName = new Map(names.map((name) => [name, [...new Set(filtersOf(name))]]));
  }

  of(names: Iterable<string>): string[] {
    return [...names].flatMap((name) => this.#byName.get(name) ?? []);
  }

  /** A device's name is a whole level of each of its filters. */
  devicesOf(topic: string): string[] {
    const levels = topic.split('/');
    return levels.filter((level) => this.#byName.get(level)?.some((each) => matchesFilter(each, topic)));
  }
}

/** `unerasable` leaves out the topics of `[device_topics]`, which an erasure covers. */
export type HistoryScope = 'all' | 'unerasable';

/** The topics of `[device_topics]`, and any others that a rule opens to a device's customer. */
export function historyFilters(
  { settings, rules }: Hub,
  names: readonly string[],
  scope: HistoryScope,
): DeviceFilters {
  const templates = rules.list().flatMap(({ name }) => (name.includes(DEVICE_LEVEL) ? name : []));
  const topics = deviceTopicsOf(settings);
  return new DeviceFilters(names, (name) => {
    const own = topics.ownFilters(name);
    const others = templates
      .map((template) => widestLevels(template.replace(DEVICE_LEVEL, () => name)).join('/'))
      .filter((filter) => !own.some((each) => coversFilter(each, filter)));
    return scope === 'all' ? [...own, ...others] : others;
  });
}
