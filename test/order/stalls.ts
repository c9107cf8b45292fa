// Finds the periods in which a hub gave up on a slow partition or node, as it can on an overloaded machine.
import { addressOf } from '../helpers/ports.ts';
import type { Period } from './oracle.ts';
import type { Site } from './sites.ts';

const COUNTERS = /^polylog_(?:mqtt_order_stalls|cluster_order_timeouts)_total (\d+)$/gm;

export class StallWatch {
  readonly #site: Site;
  readonly #periods: Period[];
  #count = 0;
  #sampledAtMs = 0;
  #open: Period | undefined;

  constructor(site: Site, periods: Period[]) {
    this.#site = site;
    this.#periods = periods;
  }

  /** A hub counts only the start of a stall, so a period lasts until a sample shows no increase. */
  async sample(): Promise<void> {
    const [count, fromMs] = [this.#count, this.#sampledAtMs];
    await this.reset();
    if (this.#open !== undefined) this.#open.toMs = performance.now();
    this.#open = this.#count > count ? { fromMs, toMs: Number.POSITIVE_INFINITY } : undefined;
    if (this.#open !== undefined) this.#periods.push(this.#open);
  }

  /** Call after a restart, which clears a node's counters. */
  async reset(): Promise<void> {
    this.#sampledAtMs = performance.now();
    const pages = await Promise.all(
      this.#site.nodes
        .ports('http')
        .map(async (port) => (await fetch(`http://${addressOf(port)}/metrics`)).text()),
    );
    this.#count = [...pages.join('\n').matchAll(COUNTERS)].reduce((sum, [, value]) => sum + Number(value), 0);
  }
}
