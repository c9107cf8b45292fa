// The twin test. Each device goes offline, stalls and changes nodes, while a twin with the same subscriptions stays
// connected. The oracle requires the same messages of both, in the order of the senders' history.
import { expect, onTestFinished } from 'vitest';
import { until } from '../helpers/wait.ts';
import type { Client } from './client.ts';
import { History } from './oracle.ts';
import { Choices, DEVICES, PARTITIONS, Senders } from './senders.ts';
import type { OpenSite, Signal, Site } from './sites.ts';
import { StallWatch } from './stalls.ts';

/** Limits that no run reaches, although some senders' timestamps are older. */
const LIMITS = '[mqtt]\nqueue_count_max = 20000\nqueue_age_max = "1h"\n';
const FILTERS = [
  ['cmd/d0/#', 'cfg/d0/#', 'job/d0/#'],
  ['+/d1/#'],
  ['+/d2/open', '+/d2/close', 'cmd/d2/+', 'cfg/d2/set'],
  ['cmd/+/+', 'cfg/+/+', 'job/#'],
];
const DELIVERY_TIMEOUT_MS = 30_000;

interface Pair {
  readonly filters: readonly string[];
  readonly device: Client;
  readonly twin: Client;
}

/** Happens in the middle of a round, during a transaction. */
export type Event = (twins: Twins) => Promise<unknown>;

export class Twins {
  readonly site: Site;
  readonly choices: Choices;
  readonly history = new History();
  readonly senders = new Senders(this.history);
  readonly pairs: Pair[] = [];
  readonly #replays: Pair[] = [];
  readonly #stalls: StallWatch;
  #partitionCount = PARTITIONS.cmd;
  #checkCount = 0;

  private constructor(site: Site, seed: number) {
    this.site = site;
    this.choices = new Choices(seed);
    this.#stalls = new StallWatch(site, this.history.stalls);
  }

  static async start(open: OpenSite, seed: number): Promise<Twins> {
    const site = await open(LIMITS);
    onTestFinished(() => site.close());
    const twins = new Twins(site, seed);
    for (const [topic, count] of Object.entries(PARTITIONS)) await site.createTopic(topic, count);
    await twins.senders.connect(site);
    for (const [index, filters] of FILTERS.entries()) {
      const subscriber = async (id: string) => (await site.connect(id, index)).subscribe(filters);
      const id = DEVICES[index]!;
      twins.pairs.push({ filters, device: await subscriber(id), twin: await subscriber(`${id}-twin`) });
    }
    return twins;
  }

  /** Runs one round per event, and then checks everything. */
  async run(events: readonly Event[]): Promise<void> {
    for (const event of events) {
      await Promise.all([this.traffic(), ...this.pairs.map(({ device }) => this.#misbehave(device))]);
      await this.#stalls.sample();
      await this.senders.beginTransaction(this.choices);
      await event(this);
      await this.#stalls.sample();
      await this.senders.endTransaction(this.choices.below(3) === 0);
      await this.traffic();
      await this.#checkValues();
      await this.#stalls.sample();
    }
    await this.addReplay(this.choices.below(3));
    const violations = await this.violations();
    expect(violations, this.history.explain(violations)).toEqual([]);
  }

  /** Two chains of messages at once. Each has its own seed, so their interleaving does not change what they send. */
  traffic(length = 6): Promise<unknown> {
    return Promise.all(
      [0, 1].map(() => this.senders.chain(new Choices(this.choices.below(2 ** 32)), length)),
    );
  }

  addPartition(): Promise<unknown> {
    return Promise.all([this.traffic(), this.site.addPartitions('cmd', ++this.#partitionCount)]);
  }

  /** Kills a node while messages are in flight. */
  async crash(): Promise<void> {
    const node = this.choices.below(this.site.size);
    await Promise.all([this.traffic(12), this.traffic(2).then(() => this.restart(node, 'SIGKILL'))]);
  }

  async restart(
    node: number,
    signal: Signal,
    options: { whileStopped?(dataDirectory: string): void; readonly program?: string } = {},
  ): Promise<void> {
    const { nodes, size } = this.site;
    await this.#stalls.sample();
    const fromMs = performance.now();
    const dataDirectory = await nodes.stop(node, signal);
    options.whileStopped?.(dataDirectory);
    await nodes.start(node, options.program);
    await this.#stalls.reset();
    this.history.outages.push({
      fromMs,
      toMs: performance.now(),
      isCrash: signal === 'SIGKILL',
      isPartial: size > 1,
    });
  }

  /** Brings every device back, and judges all subscribers once they have their messages. */
  async violations(): Promise<string[]> {
    await Promise.all(this.pairs.map(({ device }) => device.connect(this.choices.below(3))));
    const judge = (check: 'missing' | 'violations') =>
      [...this.pairs, ...this.#replays].flatMap(({ filters, device, twin }) =>
        [device, twin].flatMap(({ id, received }) =>
          this.history[check](filters, received).map((text) => `${id}: ${text}`),
        ),
      );
    // The verdict names whatever is still missing.
    await until('all has arrived', () => judge('missing').length === 0, DELIVERY_TIMEOUT_MS).catch(() => {});
    await this.#stalls.sample();
    return judge('violations');
  }

  async #misbehave(device: Client): Promise<void> {
    const action = this.choices.pick([
      'leave',
      'drop',
      'silence',
      'stall',
      'resume',
      'move',
      'move',
    ] as const);
    device.receiveMaximum = this.choices.pick([1, 3, 1000]);
    if (action === 'move' || action === 'stall') await device.connect(this.choices.below(3));
    if (action !== 'move') await device[action]();
  }

  /** Adds a latecomer that replays one device's history, and must then have the same as its twin. */
  async addReplay(node: number): Promise<void> {
    const pair = this.pairs[this.choices.below(3)]!;
    const device = await this.site.connect(`replay-${this.#replays.length}`, node);
    await device.subscribe(pair.filters.map((filter) => `$replay/earliest/${filter}`));
    await device.take(1);
    this.#replays.push({ ...pair, device });
  }

  async #checkValues(): Promise<void> {
    const candidates = this.history.sent.filter(({ retain }) => retain);
    const topics = [...new Set(candidates.map(({ topic }) => topic))].filter(
      (topic) => !topic.startsWith('job/'),
    );
    for (const prefix of ['', '$last/']) {
      const reader = await this.site.connect(`values-${this.#checkCount++}`, this.choices.below(3));
      await reader.subscribe(
        topics.map((topic) => prefix + topic),
        { withRetained: true },
      );
      const values = await reader.take(topics.length);
      expect.soft(this.history.outdated(candidates, values), prefix || 'retained').toEqual([]);
      await reader.leave();
    }
  }
}

export const traffic: Event = (twins) => twins.traffic();
export const addPartition: Event = (twins) => twins.addPartition();
export const crash: Event = (twins) => twins.crash();

/** `POLYLOG_TWIN_RUNS` seeds from `POLYLOG_TWIN_FIRST` on. */
export function seeds(first: number, count: number): number[] {
  const { POLYLOG_TWIN_FIRST = first, POLYLOG_TWIN_RUNS = count } = process.env;
  return Array.from({ length: Number(POLYLOG_TWIN_RUNS) }, (_, index) => Number(POLYLOG_TWIN_FIRST) + index);
}
