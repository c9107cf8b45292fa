// The devices for which this node has given up a command for one reason. `polylog status` names them.
import type { Clock } from '../../../port/index.ts';

const REPORT_MS = 3_600_000;
/** Beyond this number, the oldest entry is forgotten. */
const DEVICES_MAX = 1000;

export class RecentDevices {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #byName = new Map<string, { readonly bytes: number; readonly atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(name: string, bytes: number): void {
    this.#byName.delete(name);
    this.#byName.set(name, { bytes, atMs: this.#clock.monotonic() });
    if (this.#byName.size > DEVICES_MAX) this.#byName.delete(this.#byName.keys().next().value!);
  }

  /** Those of the last hour, newest first, with the size of the payload. */
  list(): { readonly name: string; readonly bytes: number }[] {
    const sinceMs = this.#clock.monotonic() - REPORT_MS;
    return [...this.#byName]
      .flatMap(([name, { bytes, atMs }]) => (atMs > sinceMs ? { name, bytes } : []))
      .reverse();
  }
}
