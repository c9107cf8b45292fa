// The MQTT topics that belong to some devices.
import { fillName } from '../../../protocols/mapping/device-topics.ts';
import { matchesAny } from '../../../protocols/mapping/topic-filter.ts';

export class DeviceFilters {
  readonly #byName: ReadonlyMap<string, readonly string[]>;
  readonly #except: DeviceFilters | undefined;

  /** @param except has the topics that do not count for a device, although they match its filters */
  constructor(names: readonly string[], templates: readonly string[], except?: DeviceFilters) {
    const distinct = [...new Set(templates)];
    this.#byName = new Map(names.map((name) => [name, distinct.map((each) => fillName(each, name))]));
    this.#except = except;
  }

  of(names: Iterable<string>): string[] {
    return [...names].flatMap((name) => this.#byName.get(name) ?? []);
  }

  /** A device's name is a whole level of each of its filters. */
  devicesOf(topic: string): string[] {
    return topic.split('/').filter((level) => this.#has(level, topic));
  }

  #has(name: string, topic: string): boolean {
    const filters = this.#byName.get(name);
    if (filters === undefined || !matchesAny(filters, topic)) return false;
    return this.#except === undefined || !this.#except.#has(name, topic);
  }
}
