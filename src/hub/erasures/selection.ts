// Decides which messages an erasure covers: those on a device's own topics, up to its cutoff.
import { fillName } from '../../../protocols/mapping/device-topics.ts';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { correctedMs } from '../../../storage/base/wall-time.ts';
import type { Cutoff } from './records.ts';

/** One device's erasure. It is sent to other nodes. */
export interface Target extends Cutoff {
  readonly name: string;
  readonly templates: readonly string[];
  readonly receiptStamp: number;
}

export const filtersOf = ({ name, templates }: Pick<Target, 'name' | 'templates'>): string[] =>
  templates.map((template) => fillName(template, name));

export class Selection {
  readonly targets: readonly Target[];
  readonly #hub: Pick<Hub, 'settings' | 'clock'>;
  readonly #byName: ReadonlyMap<string, { readonly target: Target; readonly filters: readonly string[] }>;

  constructor(hub: Pick<Hub, 'settings' | 'clock'>, targets: readonly Target[]) {
    this.targets = targets;
    this.#hub = hub;
    this.#byName = new Map(targets.map((target) => [target.name, { target, filters: filtersOf(target) }]));
  }

  get filters(): string[] {
    return [...this.#byName.values()].flatMap(({ filters }) => filters);
  }

  /** @param stamp the message's arrival stamp. One without a stamp has 0, and is older than any erasure. */
  readonly includes = (mqttTopic: string, stamp: number): boolean => {
    const target = this.#targetOf(mqttTopic);
    if (target === undefined) return false;
    const { receiptsTopic } = this.#hub.settings;
    const isReceipt = receiptsTopic !== undefined && mqttTopic === `${receiptsTopic}/${target.name}`;
    return stamp <= (isReceipt ? target.receiptStamp : target.stamp);
  };

  includesDelayed(mqttTopic: string, acceptedAtMs: number): boolean {
    const { clock } = this.#hub;
    const target = this.#targetOf(mqttTopic);
    return target !== undefined && correctedMs(clock, acceptedAtMs) <= correctedMs(clock, target.timeMs);
  }

  /** A device's name is a whole level of each of its filters, and no topic has two devices. */
  #targetOf(mqttTopic: string): Target | undefined {
    const levels = mqttTopic.split('/');
    for (const level of levels) {
      const device = this.#byName.get(level);
      if (device?.filters.some((filter) => matchesFilter(filter, mqttTopic))) return device.target;
    }
    return undefined;
  }
}
