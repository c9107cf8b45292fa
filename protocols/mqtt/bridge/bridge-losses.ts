// A bridge's undismissed losses. Its session drops the QoS 0 messages of an outage only when it connects again, so until
// then they are counted from the log.
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { namedTopicsOf } from '../../mapping/reach.ts';
import type {
  BridgeOptions,
  ForwarderName,
  LossCounts,
  Partition,
  SubscriberView,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { mayHaveBeenSent } from '../sessions/state-records/session-records.ts';
import type { Crossing } from './crossing.ts';

/** A longer count continues in the background. */
const WAIT_MS = 200;

/** The causes under which the session drops the QoS 0 messages that lie behind its stored cursors. */
const QOS_0_CAUSES = ['offline', 'uncertain'] as const;
type Qos0Cause = (typeof QOS_0_CAUSES)[number];

export class BridgeLosses {
  readonly #context: Context;
  readonly #name: ForwarderName;
  readonly #clientId: string;
  readonly #outgoing: Crossing;
  readonly #queuesQos0: boolean;
  readonly #counting = new CoalescedWork(() => this.#count());
  /** The QoS 0 messages below these offsets have been counted. */
  readonly #readEnds = new WeakMap<Partition, number>();
  /** The values of `dropped` once the session has passed the counted messages. */
  readonly #expectedDrops = { offline: 0, uncertain: 0 };
  /** The last sample of the queue in each partition. Messages from `endOffset` on may be missing from it. */
  #queued = new Map<Partition, { readonly count: number; readonly endOffset: number }>();
  /** Undefined while the bridge is stopped. */
  #stopListening: (() => void) | undefined;

  constructor(context: Context, bridge: BridgeOptions, clientId: string, outgoing: Crossing) {
    this.#context = context;
    this.#name = { kind: 'bridge', name: bridge.name };
    this.#clientId = clientId;
    this.#outgoing = outgoing;
    this.#queuesQos0 = bridge.storeAndForward === true;
  }

  /** The QoS 0 messages that the session has yet to drop. */
  pendingCount(cause: Qos0Cause): number {
    return Math.max(0, this.#expectedDrops[cause] - this.#outgoing.dropped[cause]);
  }

  get counts(): LossCounts {
    const counts = { ...this.#context.hub.losses.of(this.#name) };
    for (const cause of QOS_0_CAUSES) counts[cause] = (counts[cause] ?? 0) + this.pendingCount(cause);
    return Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0));
  }

  /** Never rejects. An unreadable session also fails the bridge's next attempt, which reports it. */
  async refresh(): Promise<void> {
    await withDeadline(
      this.#context.hub.clock,
      WAIT_MS,
      this.#counting.run().catch(() => {}),
    );
  }

  start(): void {
    this.#stopListening ??= this.#context.hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted' && !topic.internal)
        for (const partition of topic.partitions) this.#onDeleted(partition);
    });
  }

  /** Also ends a count that is in progress. */
  stop(): void {
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  /** Keeps a sample of the queue, because the messages of a deleted topic cannot be counted. */
  noteQueue({ connected, positions, queuedByPartition }: SubscriberView): void {
    this.#queued = new Map(
      positions.map(({ partition, offset }) => [
        partition,
        connected
          ? { count: 0, endOffset: offset }
          : { count: queuedByPartition.get(partition) ?? 0, endOffset: partition.lastStableOffset },
      ]),
    );
  }

  /** Returns the dismissed counts. Rejects if they cannot be stored now. */
  async dismiss(): Promise<LossCounts> {
    const { losses } = this.#context.hub;
    const { counts } = this;
    losses.dismiss(this.#name, counts);
    await losses.store();
    return counts;
  }

  #onDeleted(partition: Partition): void {
    const { clients, mappings } = this.#context;
    const lag = clients.get(this.#clientId)?.session?.lag;
    if (lag !== undefined) {
      if (lag.queueCursors().some(({ source }) => source.partition === partition))
        this.#outgoing.lose({ unknown: 1 });
      return;
    }
    const sample = this.#queued.get(partition);
    const mayReach = (filter: string) =>
      /^[#+]/.test(filter) || namedTopicsOf(filter, mappings.rules).includes(partition.topic);
    if (sample === undefined && !this.#outgoing.filters.some(mayReach)) return;
    const hasGrown = (partition.finalOffset ?? 0) > (sample?.endOffset ?? 0);
    this.#outgoing.lose({ topicDeleted: sample?.count ?? 0, unknown: Number(hasGrown) });
  }

  async #count(): Promise<void> {
    const { hub, clients, dispatchers } = this.#context;
    const session = clients.get(this.#clientId)?.session;
    if (session?.durable !== undefined) {
      if (dispatchers.queues.ofSession(session).cursors.some(({ offset, offlineEnd }) => offset < offlineEnd))
        return;
      // A reset or a deletion can remove counted messages before the session drops them.
      for (const cause of QOS_0_CAUSES) this.#outgoing.drop(cause, this.pendingCount(cause));
    } else if (!this.#queuesQos0 && !(await this.#readNewRecords())) return;
    // A restart forgets such messages. If they were dismissed, they must not cancel later losses.
    for (const cause of QOS_0_CAUSES) {
      const count = hub.losses.of(this.#name)[cause] ?? 0;
      if (count < 0 && this.pendingCount(cause) === 0) hub.losses.dismiss(this.#name, { [cause]: count });
    }
  }

  /** Counts the QoS 0 messages that are new in the offline session's queue. False if it could not read them all. */
  async #readNewRecords(): Promise<boolean> {
    const { clients, sessions, dispatchers } = this.#context;
    const { queues } = dispatchers;
    const mayContinue = () => this.#stopListening !== undefined && !clients.has(this.#clientId);
    const stored = await sessions.peek(this.#clientId);
    if (stored === undefined || stored.isConnected || !mayContinue()) return false;
    const queue = queues.ofStored(this.#clientId, stored);
    const ends = this.#readEnds;
    for (const cursor of queue.cursors)
      cursor.offset = Math.max(cursor.offset, ends.get(cursor.source.partition) ?? 0);
    const isRead =
      (await queues.countOfflineQos0(queue)) === 0 ||
      (await queues.visit(queue, ({ partition, offset, origin, verdict }) => {
        if (!mayContinue()) return false;
        ends.set(partition, offset + 1);
        if (verdict !== 'offline') return true;
        const cause = mayHaveBeenSent(stored.interruptedStamp, origin.stamp) ? 'uncertain' : 'offline';
        this.#expectedDrops[cause] = this.#outgoing.dropped[cause] + this.pendingCount(cause) + 1;
        return true;
      }));
    for (const { source, offset, offlineEnd } of isRead ? queue.cursors : [])
      ends.set(source.partition, Math.max(offset, offlineEnd));
    return isRead;
  }
}
