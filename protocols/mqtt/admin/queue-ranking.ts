// Finds the offline sessions with the longest queues without reading every session from the log. A queue grows by at
// most the matches of its filters, which the backlog index counts, so only the sessions with the highest bounds are read.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { Context } from '../client.ts';
import { type IndexEntry, unpackChunks } from '../persistence/session-index.ts';
import { RECORD_KIND } from '../state-records/session-records.ts';
import { subscriptionsKey } from '../state-records/subscription-record.ts';
import type { QueueSizes } from './queue-sizes.ts';

const TIME_MAX_MS = 400;
const READS_PER_TURN = 64;

export interface Ranked {
  readonly clientId: string;
  readonly value: number;
}

/** Valid until the session record or the index is replaced. */
interface Measurement {
  readonly sessionOffset: number;
  readonly indexStartedAtMs: number;
  /** The queue size less the matches counted at that time. */
  readonly base: number;
}

export class QueueRanking {
  readonly #context: Context;
  readonly #sizes: QueueSizes;
  readonly #measurements = new WeakMap<Readonly<IndexEntry>, Measurement>();

  constructor(context: Context, sizes: QueueSizes) {
    this.#context = context;
    this.#sizes = sizes;
  }

  /** The result includes the `limit` longest queues, unless it is partial. */
  async top(
    sessions: readonly (readonly [clientId: string, entry: Readonly<IndexEntry>])[],
    limit: number,
  ): Promise<{ ranked: Ranked[]; isPartial: boolean }> {
    const { clock } = this.#context.hub;
    const deadlineMs = clock.monotonic() + TIME_MAX_MS;
    const candidates = sessions
      .map(([clientId, entry]) => ({ clientId, entry, bound: this.#boundOf(clientId, entry) }))
      .filter(({ bound }) => bound > 0)
      .sort((left, right) => right.bound - left.bound || 0);
    let ranked: Ranked[] = [];
    for (let at = 0; at < candidates.length; at += READS_PER_TURN) {
      if (candidates[at]!.bound <= (ranked[limit - 1]?.value ?? 0)) break;
      if (at > 0 && clock.monotonic() > deadlineMs) return { ranked, isPartial: true };
      const batch = candidates.slice(at, at + READS_PER_TURN);
      const measured = await mapConcurrently(batch, READS_PER_TURN, ({ clientId, entry }) =>
        this.#measure(clientId, entry),
      );
      ranked = [...ranked, ...measured].sort((left, right) => right.value - left.value).slice(0, limit);
      await nextTurn();
    }
    return { ranked, isPartial: false };
  }

  #boundOf(clientId: string, entry: Readonly<IndexEntry>): number {
    if (entry.chunks.length === 0 && entry.inlineSubscriptionCount === 0) return entry.inFlightCount;
    const { startedAtMs } = this.#context.indexer;
    const known = this.#measurements.get(entry);
    if (known?.sessionOffset === entry.sessionOffset && known.indexStartedAtMs === startedAtMs)
      return known.base + this.#matchesOf(clientId, entry);
    // A session with messages in flight may have fallen behind before the matches were counted.
    const isCounted = entry.disconnectedAtMs >= startedAtMs && entry.inFlightCount === 0;
    return isCounted ? this.#matchesOf(clientId, entry) : Number.POSITIVE_INFINITY;
  }

  #matchesOf(clientId: string, { chunks }: Readonly<IndexEntry>): number {
    const { filters } = this.#context.dispatchers.backlog;
    let matches = 0;
    for (const { number } of unpackChunks(chunks)) {
      const owner = subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, number, clientId).toString('latin1');
      for (const { queuedMatches } of filters.of(owner)) matches += queuedMatches;
    }
    return matches;
  }

  /** An unreadable session counts as empty. Its own page reports the error. */
  async #measure(clientId: string, entry: Readonly<IndexEntry>): Promise<Ranked> {
    const { sessionOffset } = entry;
    const stored = await this.#context.sessions.peek(clientId).catch(() => undefined);
    if (stored === undefined) return { clientId, value: 0 };
    const { queued } = this.#sizes.ofStored(clientId, stored);
    const { startedAtMs: indexStartedAtMs } = this.#context.indexer;
    const base = queued - this.#matchesOf(clientId, entry);
    this.#measurements.set(entry, { sessionOffset, indexStartedAtMs, base });
    return { clientId, value: queued };
  }
}
