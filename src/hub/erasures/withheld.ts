// Finds the readings that a device uploads after a move, but that are dated within its former customer's time.
import { deviceTopicsOf, fillName } from '../../../protocols/mapping/device-topics.ts';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub, PayloadBytes } from '../../../protocols/port/index.ts';
import { ownTemplates } from './templates.ts';

/** How long a device is listed after its last withheld reading. */
const LISTED_MS = 24 * 3_600_000;
const LISTED_MAX = 1000;

type Host = Pick<Hub, 'access' | 'arrivals' | 'clock' | 'rules' | 'settings' | 'users'>;

/** Returns the times that a payload states, or none if its rule's `lateness` does not reach back to `untilMs`. */
export type PayloadTimes = (
  mqttTopic: string,
  payload: Buffer,
  messageMs: number,
  untilMs: number,
) => number[];

export class WithheldReadings {
  /** Set while a `[[readings]]` rule has a `time`. */
  payloadTimes: PayloadTimes | undefined;
  readonly #hub: Host;
  /** The monotonic time and the arrival stamp of each device's last withheld reading on this node, oldest first. */
  readonly #recent = new Map<string, { readonly atMs: number; readonly stamp: number }>();
  #cached: { readonly version: number; readonly templates: readonly string[] } | undefined;

  constructor(hub: Host) {
    this.#hub = hub;
  }

  /** See `Erasures.withholds`. */
  withholds(mqttTopic: string, timestampMs: number | undefined, payload: PayloadBytes): boolean {
    if (timestampMs === undefined && this.payloadTimes === undefined) return false;
    return this.#withholds(mqttTopic, timestampMs, payload);
  }

  /** Separate, because its closures would cost every publish an allocation. */
  #withholds(mqttTopic: string, timestampMs: number | undefined, payload: PayloadBytes): boolean {
    const { access, clock, settings, users } = this.#hub;
    const customers = users.deviceLogins?.customers;
    if (customers === undefined || !access.hasDeviceRules) return false;
    const isOwn = (name: string): boolean =>
      this.#templates().some((template) => matchesFilter(fillName(template, name), mqttTopic));
    const name = mqttTopic.split('/').find((level) => {
      const time = customers.formerTimeOf(level);
      if (time === undefined || !isOwn(level)) return false;
      const isFormer = (timeMs: number): boolean => time.fromMs <= timeMs && timeMs <= time.untilMs;
      if (timestampMs !== undefined && isFormer(timestampMs)) return true;
      const bytes = payload.bytes.subarray(payload.payloadStart, payload.payloadEnd);
      const messageMs = timestampMs !== undefined && timestampMs > time.untilMs ? timestampMs : clock.now();
      return this.payloadTimes?.(mqttTopic, bytes, messageMs, time.untilMs).some(isFormer) === true;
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
