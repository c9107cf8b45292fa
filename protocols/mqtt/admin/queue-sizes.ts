// The number of messages that a session has yet to receive or acknowledge, as the admin API reports it.
import { withDeadline } from '../../../storage/base/timeout.ts';
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { Partition, QueueSize } from '../../port/index.ts';
import type { Context } from '../client.ts';
import type { SessionContents } from '../persistence/session-store.ts';
import type { Queue, QueueCount } from '../reader/queues.ts';
import type { Session } from '../session/session.ts';

/** The longest queue whose records are read to count it: for one session, and for each row of a list. */
export const READ_MAX = { detail: 1000, row: 16 } as const;
const REFRESH_WAIT_MS = 200;
/** An index that is being built, or an unavailable partition, turns a count into an estimate after this long. */
const COUNT_WAIT_MS = 1000;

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
  async refresh(subscriptions: Iterable<{ readonly filter: string }>): Promise<void> {
    const { hub } = this.#context;
    const { clock, cluster } = hub;
    const refreshed = cluster.multiNode?.dataPlane.refreshScope(
      mappingOf(hub).scopes.of(Array.from(subscriptions, ({ filter }) => filter)),
    );
    if (refreshed !== undefined) await withDeadline(clock, REFRESH_WAIT_MS, refreshed);
  }

  /** Refreshes for those of the clients that are connected to this node. */
  async refreshLive(clientIds: readonly string[]): Promise<void> {
    const sessions = clientIds.flatMap((id) => this.#context.clients.get(id)?.session ?? []);
    const filters = new Set(sessions.flatMap(({ lag }) => lag?.scope?.filters ?? []));
    if (filters.size > 0) await this.refresh(Array.from(filters, (filter) => ({ filter })));
  }

  /** For a list, which can have any session. */
  refreshAll(): Promise<void> {
    return this.refresh([{ filter: '#' }]);
  }

  /** Reads neither the index nor the log. */
  estimateLive(session: Session): MeasuredQueue {
    const { queues } = this.#context.dispatchers;
    return toMeasured(queues.estimate(queues.ofSession(session)), session.inflightCount);
  }

  ofLive(session: Session): Promise<MeasuredQueue> {
    const queue = this.#context.dispatchers.queues.ofSession(session);
    // Delivery continues during the count, which must agree with the messages that are in flight now.
    const cursors = queue.cursors.map((cursor) => cursor.copy());
    return this.#measure({ ...queue, cursors }, session.inflightCount, READ_MAX.detail);
  }

  ofStored(
    clientId: string,
    stored: SessionContents,
    readMax: number = READ_MAX.detail,
  ): Promise<MeasuredQueue> {
    return this.#measure(
      this.#context.dispatchers.queues.ofStored(clientId, stored),
      stored.inflight ?? 0,
      readMax,
    );
  }

  async #measure(queue: Queue, inflight: number, readMax: number): Promise<MeasuredQueue> {
    const { hub, dispatchers } = this.#context;
    const counted = await withDeadline(hub.clock, COUNT_WAIT_MS, dispatchers.queues.count(queue, readMax));
    return toMeasured(counted === 'deadline' ? dispatchers.queues.estimate(queue) : counted, inflight);
  }
}

function toMeasured({ count, isExact, byPartition }: QueueCount, inflight: number): MeasuredQueue {
  return { queued: inflight + count, queuedIsEstimate: !isExact, queuedByPartition: byPartition };
}
