// Admits new devices only while their sessions fit, because commands do not wait for a device without one.
import type { DeviceReservation, SessionShortage } from '../../../port/index.ts';
import { sessionBytes } from '../../sessions/persistence/session-index.ts';
import { baseFilters } from '../commands/command-filters.ts';
import type { Context } from './device-changes.ts';

/** An added device's session is written, and reaches every node's index, within this time unless a limit prevents it. */
const PREPARATION_MS = 10_000;

export class DeviceRoom {
  readonly #context: Context;
  /** The admitted names of the requests in progress. */
  readonly #reservations = new Set<readonly string[]>();

  constructor(context: Context) {
    this.#context = context;
  }

  /** See `MqttDeviceAdmin.reserve`. */
  reserve(names: readonly string[]): DeviceReservation {
    const { limits } = this.#context.sessions;
    const expected = this.#expectedNames();
    let bytes = 0;
    for (const name of expected) bytes += this.#bytesOf(name);
    const admitted: string[] = [];
    const refused = new Map<string, SessionShortage>();
    for (const name of names) {
      if (expected.has(name) || limits.stored.has(name)) continue;
      const ownBytes = this.#bytesOf(name);
      const shortage = limits.shortageAfter({ count: expected.size + admitted.length, bytes }, ownBytes);
      if (shortage === undefined) {
        admitted.push(name);
        bytes += ownBytes;
      } else refused.set(name, shortage);
    }
    this.#reservations.add(admitted);
    return { refused, release: () => void this.#reservations.delete(admitted) };
  }

  /** The devices whose sessions are about to be stored. */
  #expectedNames(): Set<string> {
    const { hub, sessions } = this.#context;
    const names = [...this.#reservations].flat();
    const sinceMs = hub.clock.now() - PREPARATION_MS;
    for (const [name, addedAtMs] of hub.users.devices.added) if (addedAtMs > sinceMs) names.push(name);
    return new Set(names.filter((name) => !sessions.limits.stored.has(name)));
  }

  #bytesOf(name: string): number {
    return sessionBytes(name, baseFilters(this.#context.hub, name).length);
  }
}
