// The number of messages that a session has yet to receive or acknowledge, as the admin API reports it.
import { withDeadline } from '../../../storage/base/timeout.ts';
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { Scope } from '../../mapping/scopes.ts';
import type { Partition, QueueSize } from '../../port/index.ts';
import type { Context } from '../client.ts';
import type { Forecast, Queue, QueueCount } from '../delivery/backlog/queues.ts';
import type { Session } from '../sessions/live/session.ts';
import type { SessionContents } from '../sessions/persistence/session-store.ts';

/** The longest queue whose records are read to count it: for one session, and for each row of a list. */
export const READ_MAX = { detail: 1000, row: 16 } as const;
const REFRESH_WAIT_MS = 200;
/** An index that is being built, or an unavailable partition, turns a count into an estimate after this long. */
const COUNT_WAIT_MS = 1000;
/** A list with more scopes refreshes every partition once. */
const LIST_SCOPES_MAX = 4;

export type Refresh = (stored: SessionContents) => Promise<void> | undefined;

export interface MeasuredQueue extends QueueSize {
  /** The partitions with messages, apart from those in flight. */
  readonly queuedByPartition: ReadonlyMap<Partition, number>;
}

export class QueueSizes {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /** In a cluster, waits briefly for the ends of the partitions that the subscriptions can reach. */
  refresh(subscriptions: Iterable<{ readonly filter: string }>): Promise<void> {
    const { scopes } = mappingOf(this.#context.hub);
    return this.#refreshScope(scopes.of(Array.from(subscriptions, ({ filter }) => filter)));
  }

  async #refreshScope(scope: Scope): Promise<void> {
    const { clock, cluster } = this.#context.hub;
    const refreshed = cluster.multiNode?.dataPlane.refreshScope(scope);
    if (refreshed !== undefined) await withDeadline(clock, REFRESH_WAIT_MS, refreshed);
  }

  /** Refreshes for those of the clients that are connected to this node. */
  async refreshLive(clientIds: Iterable<string>): Promise<void> {
    const { hub, clients } = this.#context;
    if (hub.cluster.multiNode === undefined) return;
    const scopes = new Set(Array.from(clientIds, (id) => clients.get(id)?.session?.lag?.scope));
    const filters = [...scopes].flatMap((scope) => scope?.filters ?? []);
    if (filters.length > 0) await this.#refreshScope(mappingOf(hub).scopes.of(filters));
  }

  /** Like {@link refresh}, but once for each scope among the sessions of one list. */
  createListRefresh(): Refresh {
    const { hub } = this.#context;
    const { scopes } = mappingOf(hub);
    const started = new Map<Scope, Promise<void>>();
    return ({ subscriptions }) => {
      if (hub.cluster.multiNode === undefined) return undefined;
      const own = scopes.of(subscriptions.map(({ filter }) => filter));
      const scope = started.has(own) || started.size < LIST_SCOPES_MAX ? own : scopes.of(['#']);
      if (!started.has(scope)) started.set(scope, this.#refreshScope(scope));
      return started.get(scope);
    };
  }

  /** Reads neither the index nor the log. */
  estimateLive(session: Session): MeasuredQueue {
    const { queues } = this.#context.dispatchers;
    return toMeasured(queues.estimate(queues.ofSession(session)), passedCount(session));
  }

  ofLive(session: Session): Promise<MeasuredQueue> {
    const queue = this.#context.dispatchers.queues.ofSession(session);
    // Delivery continues during the count, which must agree with the messages that are in flight now.
    const cursors = queue.cursors.map((cursor) => cursor.copy());
    return this.#measure({ ...queue, cursors }, passedCount(session), READ_MAX.detail);
  }

  ofStored(
    clientId: string,
    stored: SessionContents,
    readMax: number = READ_MAX.detail,
  ): Promise<MeasuredQueue> {
    return this.#measure(
      this.#context.dispatchers.queues.ofStored(clientId, stored),
      (stored.inflight ?? 0) + (stored.held?.length ?? 0),
      readMax,
      () => this.#context.forecasts.of(clientId, stored),
    );
  }

  async #measure(
    queue: Queue,
    inflight: number,
    readMax: number,
    loadForecast?: () => Promise<Forecast | undefined>,
  ): Promise<MeasuredQueue> {
    const { hub, dispatchers } = this.#context;
    const counted = await withDeadline(
      hub.clock,
      COUNT_WAIT_MS,
      dispatchers.queues.count(queue, readMax, loadForecast),
    );
    return toMeasured(counted === 'deadline' ? dispatchers.queues.estimate(queue) : counted, inflight);
  }
}

/** The unfinished messages behind the session's cursors. */
function passedCount({ inflightCount, commands }: Session): number {
  return inflightCount + (commands?.held?.count ?? 0);
}

function toMeasured({ count, isExact, byPartition }: QueueCount, inflight: number): MeasuredQueue {
  return { queued: inflight + count, queuedIsEstimate: !isExact, queuedByPartition: byPartition };
}
