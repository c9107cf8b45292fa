// Finds the offline sessions that have lost messages to retention, or may have. It works only when asked.
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { Context } from '../client.ts';
import { isUnused } from '../sessions/state-records/session-records.ts';

/** A longer search continues in the background, and a later request reports its result. */
const WAIT_MS = 200;
/** A search is followed by a pause of this many times its duration. */
const PAUSE_FACTOR = 50;
/** Without a further deletion, a search is repeated after this long, for the sessions that have left or moved here. */
const REPEAT_MS = 10 * 60_000;

export class OvertakenSessions {
  readonly #context: Context;
  /** The version of each overtaken session, by client ID. */
  readonly #found = new Map<string, number>();
  #deletedCount = 0;
  /** Infinity during a search. */
  #pauseEndMs = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  async clientIds(): Promise<string[]> {
    const { clock, topics } = this.#context.hub;
    let deletedCount = 0;
    for (const { internal, partitions } of topics.list())
      if (!internal) for (const { logStartOffset } of partitions) deletedCount += logStartOffset;
    const dueMs = this.#pauseEndMs + (deletedCount === this.#deletedCount ? REPEAT_MS : 0);
    if (deletedCount + this.#found.size > 0 && clock.monotonic() >= dueMs) {
      this.#deletedCount = deletedCount;
      await withDeadline(clock, WAIT_MS, this.#search());
    }
    for (const [clientId, version] of this.#found)
      if (this.#versionOf(clientId) !== version) this.#found.delete(clientId);
    return [...this.#found.keys()];
  }

  /** Never rejects. An unreadable session is left out, and its own page reports the error. */
  async #search(): Promise<void> {
    const { hub, sessions } = this.#context;
    const startMs = hub.clock.monotonic();
    this.#pauseEndMs = Number.POSITIVE_INFINITY;
    for (const clientId of [...sessions.clientIds()]) {
      await yieldIfDue('queries');
      const version = this.#versionOf(clientId);
      if (version === undefined) continue;
      if (await this.#isOvertaken(clientId).catch(() => false)) this.#found.set(clientId, version);
      else this.#found.delete(clientId);
    }
    const endMs = hub.clock.monotonic();
    this.#pauseEndMs = endMs + PAUSE_FACTOR * (endMs - startMs);
  }

  async #isOvertaken(clientId: string): Promise<boolean> {
    const { queues } = this.#context.dispatchers;
    const stored = await this.#context.sessions.peek(clientId);
    const losses = stored && (await queues.countDeleted(queues.ofStored(clientId, stored)));
    return losses !== undefined && (losses.lostToRetention > 0 || losses.hasUnknownLoss === true);
  }

  /** Changes whenever the session's cursors are stored. Undefined unless a client has left the session. */
  #versionOf(clientId: string): number | undefined {
    const { clients, sessions } = this.#context;
    if (clients.has(clientId) || sessions.connectedNodeOf(clientId) !== undefined) return undefined;
    const entry = sessions.entryOf(clientId);
    if (isUnused(entry)) return undefined;
    return entry && Math.max(entry.cursorsOffset, entry.deliveryOffset);
  }
}
