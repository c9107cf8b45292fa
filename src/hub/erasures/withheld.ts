// Finds the readings that a device uploads after a move, but that are dated within its former customer's time.
import { deviceTopicsOf, fillName } from '../../../protocols/mapping/device-topics.ts';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { ownTemplates } from './templates.ts';

/** How long a device is listed after its last withheld reading. */
const LISTED_MS = 24 * 3_600_000;
const LISTED_MAX = 1000;

type Host = Pick<Hub, 'access' | 'arrivals' | 'clock' | 'rules' | 'settings' | 'users'>;

export class WithheldReadings {
  readonly #hub: Host;
  /** The monotonic time and the arrival stamp of each device's last withheld reading on this node, oldest first. */
  readonly #recent = new Map<string, { readonly atMs: number; readonly stamp: number }>();
  #cached: { readonly version: number; readonly templates: readonly string[] } | undefined;

  constructor(hub: Host) {
    this.#hub = hub;
  }

  /** See `Erasures.withholds`. */
  withholds(mqttTopic: string, timestampMs: number): boolean {
    const { access, settings, users } = this.#hub;
    const customers = users.deviceLogins?.customers;
    if (customers === undefined || !access.hasDeviceRules) return false;
    const isOwn = (name: string): boolean =>
      this.#templates().some((template) => matchesFilter(fillName(template, name), mqttTopic));
    const name = mqttTopic.split('/').find((level) => {
      const time = customers.formerTimeOf(level);
      return time !== undefined && time.fromMs <= timestampMs && timestampMs <= time.untilMs && isOwn(level);
    });
    if (name === undefined || deviceTopicsOf(settings).isCommand(mqttTopic)) return false;
    this.#note(name);
    return true;
  }

  /** The devices that had a reading withheld on this node in the last day, and after their latest erasure. */
  devices(erasedStampOf: (name: string) => number): string[] {
    const sinceMs = this.#hub.clock.monotonic() - LISTED_MS;
    return [...this.#recent].flatMap(([name, { atMs, stamp }]) =>
      atMs > sinceMs && stamp > erasedStampOf(name) ? name : [],
    );
  }

  #note(name: string): void {
    const recent = this.#recent;
    recent.delete(name);
    recent.set(name, { atMs: this.#hub.clock.monotonic(), stamp: this.#hub.arrivals.next() });
    if (recent.size > LISTED_MAX) recent.delete(recent.keys().next().value!);
  }

  /** The topics that a customer can see. */
  #templates(): readonly string[] {
    const { version } = this.#hub.access;
    if (this.#cached?.version !== version)
      this.#cached = { version, templates: ownTemplates(this.#hub).ofRules };
    return this.#cached.templates;
  }
}
