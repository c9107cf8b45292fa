// Remembers the latest event of one kind for each client, so that `polylog status` can name the clients.
import type { Clock } from '../../../port/index.ts';

/** The client with the oldest event is forgotten first. */
export const CLIENTS_MAX = 1000;
/** Missing readings and commands are often noticed late. */
export const REPORTED_MS = 60 * 60_000;

export class RecentClients<Detail = void> {
  readonly #clock: Clock;
  readonly #reportedMs: number;
  /** By client ID, oldest first. */
  readonly #events = new Map<string, { readonly detail: Detail; readonly atMs: number }>();

  constructor(clock: Clock, reportedMs = REPORTED_MS) {
    this.#clock = clock;
    this.#reportedMs = reportedMs;
  }

  add(clientId: string, detail: Detail): void {
    this.#events.delete(clientId);
    this.#events.set(clientId, { detail, atMs: this.#clock.monotonic() });
    if (this.#events.size > CLIENTS_MAX) this.#events.delete(this.#events.keys().next().value!);
  }

  get(clientId: string): Detail | undefined {
    return this.#isRecent(clientId) ? this.#events.get(clientId)!.detail : undefined;
  }

  /** The client IDs, newest first. */
  recent(): string[] {
    return this.list().map(([clientId]) => clientId);
  }

  /** Newest first. */
  list(): (readonly [clientId: string, detail: Detail])[] {
    return [...this.#events]
      .filter(([clientId]) => this.#isRecent(clientId))
      .map(([clientId, { detail }]) => [clientId, detail] as const)
      .reverse();
  }

  #isRecent(clientId: string): boolean {
    const event = this.#events.get(clientId);
    return event !== undefined && this.#clock.monotonic() - event.atMs < this.#reportedMs;
  }
}
