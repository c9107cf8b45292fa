// Remembers the clients that were disconnected because they read none of their output.
import type { Clock } from '../../../port/index.ts';

const RECENT_MS = 15 * 60_000;
const CLIENTS_MAX = 1000;

export class StalledClients {
  readonly #clock: Clock;
  /** The monotonic time of each client's last eviction, oldest first. */
  readonly #evictedAtMs = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(clientId: string): void {
    const times = this.#evictedAtMs;
    times.delete(clientId);
    times.set(clientId, this.#clock.monotonic());
    if (times.size > CLIENTS_MAX) times.delete(times.keys().next().value!);
  }

  /** The client IDs, newest first. */
  recent(): string[] {
    const nowMs = this.#clock.monotonic();
    return [...this.#evictedAtMs]
      .flatMap(([clientId, atMs]) => (nowMs - atMs < RECENT_MS ? clientId : []))
      .reverse();
  }
}
