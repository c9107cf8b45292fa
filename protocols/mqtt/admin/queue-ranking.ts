// Finds the offline sessions with the longest queues. Each request counts for a bounded time, beginning with the
// sessions whose counts are the oldest, and reuses the earlier counts of the others.

import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Context } from '../client.ts';
import type { IndexEntry } from '../sessions/persistence/session-index.ts';
import type { QueueSizes, Refresh } from './queue-sizes.ts';

/** A request spends this long on counts that are recent, and on those that are missing or outdated. */
const RECENT_TIME_MAX_MS = 400;
const TIME_MAX_MS = 1500;
const OUTDATED_MS = 60_000;
const CONCURRENT_READS = 64;

export interface Ranked {
  readonly clientId: string;
  readonly value: number;
}

/** Valid until the session record is replaced. */
interface Measurement {
  readonly clientId: string;
  readonly sessionOffset: number;
  atMs: number;
  value: number;
}

export class QueueRanking {
  readonly #context: Context;
  readonly #sizes: QueueSizes;
  readonly #measurements = new WeakMap<Readonly<IndexEntry>, Measurement>();

  constructor(context: Context, sizes: QueueSizes) {
    this.#context = context;
    this.#sizes = sizes;
  }

  /** The result is partial if a session has not been counted within {@link OUTDATED_MS}. */
  async top(
    sessions: readonly (readonly [clientId: string, entry: Readonly<IndexEntry>])[],
    limit: number,
    refresh: Refresh,
  ): Promise<{ ranked: Ranked[]; isPartial: boolean }> {
    const { clock } = this.#context.hub;
    const startMs = clock.monotonic();
    const isOutdated = ({ atMs }: Measurement) => startMs - atMs > OUTDATED_MS;
    const all = sessions
      .filter(([, entry]) => entry.chunks.length + entry.inlineSubscriptionCount + entry.inFlightCount > 0)
      .map(([clientId, entry]) => this.#measurementOf(clientId, entry))
      .sort((left, right) => left.atMs - right.atMs || 0);
    for (let at = 0; at < all.length; at += CONCURRENT_READS) {
      if (clock.monotonic() - startMs > (isOutdated(all[at]!) ? TIME_MAX_MS : RECENT_TIME_MAX_MS)) break;
      await Promise.all(
        all.slice(at, at + CONCURRENT_READS).map((measurement) => this.#update(measurement, refresh)),
      );
      await nextSlice('queries');
    }
    all.sort((left, right) => right.value - left.value);
    return { ranked: all.slice(0, limit), isPartial: all.some(isOutdated) };
  }

  #measurementOf(clientId: string, entry: Readonly<IndexEntry>): Measurement {
    const { sessionOffset, inFlightCount } = entry;
    const known = this.#measurements.get(entry);
    if (known?.sessionOffset === sessionOffset) return known;
    const measurement = { clientId, sessionOffset, atMs: Number.NEGATIVE_INFINITY, value: inFlightCount };
    this.#measurements.set(entry, measurement);
    return measurement;
  }

  /** An unreadable session counts as empty. Its own page reports the error. */
  async #update(measurement: Measurement, refresh: Refresh): Promise<void> {
    const { clientId } = measurement;
    const stored = await this.#context.sessions.peek(clientId).catch(() => undefined);
    if (stored !== undefined) await refresh(stored);
    measurement.value = stored === undefined ? 0 : (await this.#sizes.ofStored(clientId, stored, 0)).queued;
    measurement.atMs = this.#context.hub.clock.monotonic();
  }
}
