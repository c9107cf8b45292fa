// Reads the arrival of each device's newest reading from the last values.
import { deviceTopicsOf, fillName, NAME_LEVEL } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { levelAt, matchesAny } from '../../../mapping/topic-filter.ts';
import { WITHHELD_PREFIX } from '../../../mapping/withheld-topic.ts';
import type { Hub, LastValue, LastValuesGap, Partition } from '../../../port/index.ts';
import type { LastValues } from '../../delivery/last/last-values.ts';
import { hasLeftLog } from '../../delivery/last/value-reader.ts';

export interface Readings {
  /** Arrival stamps by device. A retained message whose record has left the log does not count. */
  readonly stamps: ReadonlyMap<string, number>;
  /** Why a device may have a later reading. */
  readonly gap: LastValuesGap | undefined;
  /** Whether records have arrived and left the log since the previous complete result. */
  readonly hasMissed: boolean;
}

export class NewestReadings {
  readonly #hub: Hub;
  readonly #lastValues: LastValues;
  /** The offsets up to which the previous complete result has covered the partitions of the readings. */
  #ends: (readonly [Partition, number])[] = [];

  constructor(hub: Hub, lastValues: LastValues) {
    this.#hub = hub;
    this.#lastValues = lastValues;
  }

  async read(): Promise<Readings> {
    const topics = deviceTopicsOf(this.#hub.settings);
    const filters = topics.filters('readings', '+');
    const { partitions } = mappingOf(this.#hub).scopes.of(filters);
    const ends = partitions.map((partition) => [partition, partition.lastStableOffset] as const);
    const gaps = await Promise.all(filters.map((filter) => this.#lastValues.refresh(filter)));
    // A status or a command can lie below the readings.
    const others = [...topics.filters('status', '+'), ...topics.allCommandFilters];
    const stamps = new Map<string, number>();
    for (const template of topics.templates.readings)
      for (const prefix of ['', WITHHELD_PREFIX]) await this.#scan(prefix, template, others, stamps);
    // A reload can replace the index during the scan.
    const isReplaced = !this.#lastValues.isEnabled || this.#lastValues.status().gap === 'indexing';
    const gap = gaps.find(Boolean) ?? (isReplaced ? 'indexing' : undefined);
    const hasMissed = this.#ends.some(
      ([partition, end]) => partition.deleted || partition.logStartOffset > end,
    );
    if (gap === undefined) this.#ends = ends;
    return { stamps, gap, hasMissed };
  }

  async #scan(
    prefix: string,
    template: string,
    others: readonly string[],
    stamps: Map<string, number>,
  ): Promise<void> {
    const nameDepth = (prefix + template).split('/').indexOf(NAME_LEVEL);
    const accepts = (value: LastValue): false => {
      const name = levelAt(value.topic, nameDepth)!;
      const isNewer = value.stamp > (stamps.get(name) ?? 0) && !hasLeftLog(value);
      if (isNewer && !matchesAny(others, value.topic.slice(prefix.length))) stamps.set(name, value.stamp);
      return false;
    };
    const filter = prefix + fillName(template, '+');
    await this.#lastValues.search(
      { filter, after: undefined, limit: 1, allows: () => true, accepts },
      undefined,
    );
  }
}
