// Generates a script from a seed. It mixes ingredients, and knows no fault.
import { SeededRandom } from '../../simulation/random.ts';
import type { Publish, Qos, Script, Step, Subscribe, Wake } from './script.ts';

const BACKLOG_MAX = 1000;
const OWN_TOPICS = ['own', 'own/a', 'own/b'];
const BROADCAST_TOPICS = ['all', 'all/a'];
const OWN_FILTERS = ['own/#', 'own/#', 'own/#', 'own', 'own/a', 'own/+'];
const BROADCAST_FILTERS = ['all/#', 'all/#', 'all/#', 'all', 'all/a'];
const QOS_LEVELS: readonly Qos[] = [0, 1, 1, 2];

export function generateScript(seed: number): Script {
  return new Generator(new SeededRandom(seed)).script();
}

class Generator {
  readonly #random: SeededRandom;
  /** Messages meet more often on few topics. */
  readonly #topics: readonly string[];
  readonly #retainChance: number;
  readonly #retained = new Set<string>();
  readonly #cleared = new Set<string>();
  #next = 1;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#topics = [OWN_TOPICS, BROADCAST_TOPICS].flatMap((all) =>
      this.#several(1, 2, () => random.pick(all)),
    );
    this.#retainChance = random.pick([0, 0.3, 0.3, 0.7]);
  }

  script(): Script {
    const random = this.#random;
    const version = random.pick([3, 4, 4, 4, 5, 5] as const);
    const mixed: Wake['start'][] = ['clean', 'persistent', 'persistent', version === 5 ? 'renewed' : 'clean'];
    const starts = random.pick<readonly Wake['start'][]>([['clean'], ['clean'], ['persistent'], mixed]);
    let firmware = this.#firmware();
    let hasSession = false;
    const steps = this.#several(2, 5, (): Step[] => {
      const start = random.pick(starts);
      if (random.chance(0.15)) firmware = this.#firmware();
      const skipChance = hasSession && start === 'persistent' ? 0.5 : 0.05;
      const subscribes = random.chance(skipChance) ? [] : firmware;
      hasSession = start !== 'clean';
      return [
        ...this.#publishes(5),
        { action: 'wake', start },
        ...subscribes.flatMap((subscribe) => [...(random.chance(0.15) ? this.#publishes(2) : []), subscribe]),
        ...(random.chance(0.5) ? this.#publishes(3) : []),
        { action: 'sleep' },
      ];
    }).flat();
    const [isAdded, isHasty, asksForReceipts] = [0.9, 0.3, 0.5].map((chance) => random.chance(chance));
    return { version, isAdded, isHasty, asksForReceipts, steps };
  }

  /** Returns the SUBSCRIBEs that a device sends at each start. */
  #firmware(): Subscribe[] {
    const random = this.#random;
    const filters = [
      ...(random.chance(0.95) ? [random.pick(OWN_FILTERS)] : []),
      ...(random.chance(0.5) ? [random.pick(BROADCAST_FILTERS)] : []),
    ];
    if (filters.length === 0 || random.chance(0.25))
      filters.push(random.pick([...OWN_FILTERS, ...BROADCAST_FILTERS]));
    if (random.chance(0.25)) filters.reverse();
    const usualQos = random.pick(QOS_LEVELS);
    const subscriptions = filters.map((filter) => ({
      filter,
      qos: random.chance(0.8) ? usualQos : random.pick(QOS_LEVELS),
    }));
    const isOnePacket = new Set(filters).size === filters.length && random.chance(0.5);
    const packets = isOnePacket ? [subscriptions] : subscriptions.map((each) => [each]);
    return packets.map((packet) => ({ action: 'subscribe', subscriptions: packet }));
  }

  /** At most one of them is a backlog. */
  #publishes(countMax: number): Publish[] {
    const random = this.#random;
    const backlogIndex = random.chance(0.5) ? random.below(countMax) : -1;
    return this.#several(0, countMax, (index) => {
      const topic = random.pick(this.#topics);
      const mayClear = this.#retained.has(topic) && !this.#cleared.has(topic);
      const usualKind = random.chance(this.#retainChance) ? 'retained' : 'plain';
      const kind = mayClear && random.chance(0.25) ? 'clear' : usualKind;
      if (kind !== 'plain') (kind === 'clear' ? this.#cleared : this.#retained).add(topic);
      const isBacklog = index === backlogIndex && kind !== 'clear';
      const count = isBacklog ? 1 + random.below(random.pick([10, 100, BACKLOG_MAX, BACKLOG_MAX])) : 1;
      const first = this.#next;
      this.#next += count;
      return { action: 'publish', topic, qos: random.pick([0, ...QOS_LEVELS]), kind, first, count };
    });
  }

  #several<Item>(min: number, max: number, create: (index: number) => Item): Item[] {
    return Array.from({ length: min + this.#random.below(max - min + 1) }, (_, index) => create(index));
  }
}
