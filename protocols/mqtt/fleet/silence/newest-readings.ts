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
  /** Why a device may have a later reading, or have been unable to store one. */
  readonly gap: LastValuesGap | undefined;
  /** Whether records have arrived and left the log since the previous complete result. */
  readonly hasMissed: boolean;
  /** Later readings are unknown, so ages count only until then. */
  readonly knownAtMonotonicMs: number;
}

type Ends = (readonly [Partition, number])[];

export class NewestReadings {
  readonly #hub: Hub;
  readonly #lastValues: LastValues;
  /** The offsets up to which the previous complete result has covered the partitions of the readings. */
  #ends: Ends = [];
  #knownAtMonotonicMs = Number.NEGATIVE_INFINITY;
  /** The high watermarks of an earlier read, from which an open transaction has hidden records. */
  #hidden: { readonly ends: Ends; readonly atMonotonicMs: number } | undefined;

  constructor(hub: Hub, lastValues: LastValues) {
    this.#hub = hub;
    this.#lastValues = lastValues;
  }

  async read(): Promise<Readings> {
    const topics = deviceTopicsOf(this.#hub.settings);
    const filters = topics.filters('readings', '+');
    const { partitions } = mappingOf(this.#hub).scopes.of(filters);
    const atMonotonicMs = this.#hub.clock.monotonic();
    const ends = partitions.map((partition) => [partition, partition.lastStableOffset] as const);
    if (this.#hidden?.ends.every(([log, end]) => log.deleted || log.lastStableOffset >= end)) {
      this.#knownAtMonotonicMs = this.#hidden.atMonotonicMs;
      this.#hidden = undefined;
    }
    const hadTransaction = partitions.some(hasOpenTransaction);
    const gaps = await Promise.all(filters.map((filter) => this.#lastValues.refresh(filter)));
    if (hadTransaction || partitions.some(hasOpenTransaction))
      this.#hidden ??= { ends: partitions.map((log) => [log, log.highWatermark]), atMonotonicMs };
    else [this.#knownAtMonotonicMs, this.#hidden] = [atMonotonicMs, undefined];
    if (refusesWrites(this.#hub, partitions)) gaps.unshift('unavailable');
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
    return { stamps, gap, hasMissed, knownAtMonotonicMs: this.#knownAtMonotonicMs };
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

function hasOpenTransaction({ lastStableOffset, highWatermark }: Partition): boolean {
  return lastStableOffset < highWatermark;
}

/** The hub can still read such a partition, and store its own state. */
function refusesWrites({ cluster, logDirs }: Hub, partitions: readonly Partition[]): boolean {
  const { multiNode } = cluster;
  if (multiNode === undefined) {
    const full = logDirs.list().filter(({ isBelowReserve }) => isBelowReserve);
    return full.some(({ name }) => partitions.some((partition) => logDirs.nameOf(partition) === name));
  }
  const full = multiNode.members().filter(({ conditions }) => conditions.includes('disk-full'));
  return partitions.some(
    ({ topic, partition }) =>
      cluster.inSyncReplicasOf(topic, partition).length < multiNode.minIsrOf(topic, partition) ||
      full.some(({ nodeId }) => nodeId === cluster.leaderOf(topic, partition)),
  );
}
