// Creates the missing topics of Metadata requests. A connection's responses are sent in order, so the wait for a
// creation also delays its writes. That wait is limited, and the creations continue in the background.

import { Semaphore } from '../../storage/base/semaphore.ts';
import { type Deadline, withDeadline } from '../../storage/base/timeout.ts';
import { ownerOf } from '../access/owners.ts';
import type { Hub, Principal, TopicError, TopicView } from '../port/index.ts';
import { isRetriableCreation } from '../writes/error-classes.ts';
import { ERROR_CODES, type ErrorCode, TOPIC_ERROR_CODES } from './error-codes.ts';
import { reportInternalError } from './internal-errors.ts';

/** Concurrent creations for one small request, and for all large requests together. More would delay the flushes of existing topics. */
const CONCURRENCY = 8;
/** Requests for at most CONCURRENCY topics wait until a creation is this old. */
export const CREATION_WAIT_MS = 2000;
/** A larger request waits only long enough to report immediate refusals. */
const BULK_WAIT_MS = 20;
/** Beyond this, a request waits for CONCURRENCY of its topics instead, and its retries create the others. */
const QUEUED_TOPICS_MAX = 10_000;

interface Requester {
  readonly principal: Principal;
  readonly clientId: string | null;
}

interface Creation {
  readonly done: Promise<ErrorCode>;
  readonly doneOrOverdue: Promise<ErrorCode | Deadline>;
}

export class AutoCreation {
  readonly #hub: Hub;
  /** The unfinished topics of large requests, which a retry must not queue again. */
  readonly #queued = new Set<string>();
  /** Each large request has at most CONCURRENCY waiters here, so a long one cannot starve the others. */
  readonly #permits = new Semaphore(CONCURRENCY);
  /** Keyed by the promise of `Topics.ensure`, which all callers for one topic share. */
  readonly #running = new Map<Promise<TopicView | TopicError>, Creation>();
  #isStopped = false;

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /** Returns the outcomes of the creations that end in time. The caller must have authorized them. */
  async create(names: readonly string[], requester: Requester): Promise<ReadonlyMap<string, ErrorCode>> {
    if (names.length > CONCURRENCY) return this.#createMany(names, requester);
    const codes = await Promise.all(names.map((name) => this.#start(name, requester).doneOrOverdue));
    return new Map(codes.flatMap((code, at) => (code === 'deadline' ? [] : [[names[at]!, code]])));
  }

  /** Drops the queued creations, and resolves when the running ones have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.allSettled(this.#running.keys());
  }

  async #createMany(names: readonly string[], requester: Requester): Promise<ReadonlyMap<string, ErrorCode>> {
    const room = QUEUED_TOPICS_MAX - this.#queued.size;
    const unqueued = names.filter((name) => !this.#queued.has(name));
    if (room < CONCURRENCY) return this.create(unqueued.slice(0, CONCURRENCY), requester);
    const added = unqueued.slice(0, room);
    for (const name of added) this.#queued.add(name);
    const outcomes = new Map<string, ErrorCode>();
    const remaining = added.values();
    const workers = Array.from({ length: CONCURRENCY }, async () => {
      for (const name of remaining) {
        await this.#permits.run(async () => {
          if (!this.#isStopped) outcomes.set(name, await this.#start(name, requester).done);
        });
        this.#queued.delete(name);
      }
    });
    await withDeadline(this.#hub.clock, BULK_WAIT_MS, Promise.all(workers));
    return outcomes;
  }

  #start(name: string, { principal, clientId }: Requester): Creation {
    const { topics, access, clock, log } = this.#hub;
    const ensuring = topics.ensure(name, principal, ownerOf(access, principal));
    const running = this.#running.get(ensuring);
    if (running !== undefined) return running;
    const startedAtMs = clock.monotonic();
    const done = ensuring
      .then((result): ErrorCode => {
        if (!('error' in result)) return ERROR_CODES.NONE;
        const { error, message: reason } = result;
        if (error === 'conflict' || error === 'unknown-outcome') return ERROR_CODES.LEADER_NOT_AVAILABLE;
        // As in Kafka, a wrong replication factor is reported.
        const isRetriable = isRetriableCreation(error) && error !== 'invalid-replication-factor';
        // A slow failure may never reach the client.
        if (isRetriable || clock.monotonic() - startedAtMs >= BULK_WAIT_MS)
          log.warn('kafka-topic-refused', { clientId, topic: name, reason });
        return isRetriable ? ERROR_CODES.LEADER_NOT_AVAILABLE : TOPIC_ERROR_CODES[error];
      })
      .catch((error: unknown) => reportInternalError(this.#hub, `creating ${name}`, error))
      .finally(() => this.#running.delete(ensuring));
    const creation = { done, doneOrOverdue: withDeadline(clock, CREATION_WAIT_MS, done) };
    this.#running.set(ensuring, creation);
    return creation;
  }
}
