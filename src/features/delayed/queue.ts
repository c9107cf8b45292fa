// The delay queue of one node. It admits messages on every node, and runs the scheduler while the node leads the topic.

import type {
  AppendRejected,
  Clock,
  DelayedQuery,
  DelayedView,
  DelayLimits,
  DelayQueue,
  DelaySummary,
  Hub,
  MetricSink,
  Partition,
  StatePartitionState,
} from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { createAppendBarrier } from './append-barrier.ts';
import { correctedDueMs } from './due-times.ts';
import { Intake } from './intake.ts';
import type { LoadedMessage } from './message-reader.ts';
import { Pending } from './pending.ts';
import { formatId, laneName, type MessageId, parseId } from './records.ts';
import { Scheduler } from './scheduler.ts';
import { Statistics } from './statistics.ts';
import { Term, type TermServices } from './term.ts';

/** Messages and bytes that one page may examine. */
const LIST_COUNT_MAX = 10_000;
const LIST_BYTES_MAX = 32 * 1024 * 1024;
const LIST_STEP_COUNT = 1000;
const LIST_STEP_BYTES = 1024 * 1024;
const UNLIMITED = Number.POSITIVE_INFINITY;

export interface QueueOptions extends Pick<TermServices, 'resolvePublish'> {
  limits(): DelayLimits;
}

export class Queue implements DelayQueue {
  readonly #hub: Hub;
  readonly #statistics: Statistics;
  #pending = new Pending();
  #scheduler: Scheduler | undefined;
  #isClosed = false;
  // Set by `open`.
  partition!: Partition;
  #intake!: Intake;
  #services: TermServices | undefined;

  static async open(hub: Hub, { limits, resolvePublish }: QueueOptions): Promise<Queue> {
    const queue = new Queue(hub);
    const table = await hub.stateTable({
      topic: DELAY_TOPIC,
      partitions: 1,
      apply: (_partition, key, value, offset) => queue.#pending.apply(key, value, offset),
      onState: (_partition, state) => queue.#onState(state),
    });
    const partition = hub.topics.partition(DELAY_TOPIC, 0)!;
    queue.partition = partition;
    queue.#intake = new Intake({ hub, partition, limits, pending: () => queue.#scheduler?.term.pending });
    const barrier = createAppendBarrier(hub);
    queue.#services = { hub, table, barrier, statistics: queue.#statistics, resolvePublish };
    // The scan after a crash must find the records that an open intent has appended.
    hub.guardRemovals(async (log, endOffset) => {
      const intent = endOffset === UNLIMITED ? undefined : queue.#pending.intents.get(laneName(log));
      return Math.min(endOffset, intent?.fromOffset ?? endOffset);
    });
    if (table.stateOf(0) === 'serving') queue.#onState('serving');
    return queue;
  }

  private constructor(hub: Hub) {
    this.#hub = hub;
    this.#statistics = new Statistics(hub);
  }

  readonly admit: DelayQueue['admit'] = (messages) => this.#intake.admit(messages);
  readonly requestRoom: DelayQueue['requestRoom'] = (message) => this.#intake.requestRoom(message);

  summary(): DelaySummary | undefined {
    if (this.#scheduler === undefined) return undefined;
    const { index, bytes } = this.#pending;
    const { delivered, cancelled, dropped, lastDropAtMs } = this.#statistics;
    return {
      pending: index.size,
      bytes: bytes.total,
      nextDueMs: this.#scheduler.nextDueMs ?? null,
      delivered,
      cancelled,
      dropped,
      overdueReason: this.#scheduler.error ?? null,
      lastDropAtMs,
    };
  }

  async list({ after, limit, matches, onListed }: DelayedQuery): ReturnType<DelayQueue['list']> {
    const { pending, reader } = this.#serving.term;
    const items: DelayedView[] = [];
    let last: MessageId | undefined = after === undefined ? undefined : parseId(after);
    for (
      let count = 0, bytes = 0;
      count < LIST_COUNT_MAX && bytes < LIST_BYTES_MAX;
      await nextSlice('queries')
    ) {
      const stepCount = count === 0 ? limit + 1 : LIST_STEP_COUNT;
      const entries = pending.index.range(last, UNLIMITED, stepCount, LIST_STEP_BYTES);
      if (entries.length === 0) return { items, next: undefined };
      const messages = await reader.load(entries, { caches: false });
      for (const loaded of messages) {
        const view = toView(loaded, this.#hub.clock);
        if (!matches(view, loaded.message)) continue;
        if (items.length === limit) return { items, next: items.at(-1)!.id };
        items.push(view);
        onListed?.(view.id, loaded.message);
      }
      last = entries.at(-1);
      count += entries.length;
      for (const entry of entries) bytes += entry.bytes;
    }
    return { items, next: formatId(last!) };
  }

  async get(id: string): ReturnType<DelayQueue['get']> {
    const loaded = await load(this.#serving.term, id);
    return loaded && { view: toView(loaded, this.#hub.clock), message: loaded.message };
  }

  async cancel(id: string): Promise<'cancelled' | 'not-found' | 'busy' | AppendRejected> {
    const scheduler = this.#serving;
    const { term } = scheduler;
    const loaded = await load(term, id);
    if (loaded === undefined || term.pending.index.get(loaded.entry) === undefined) return 'not-found';
    if (!term.isAvailable(loaded.entry)) return 'busy';
    const rejection = await scheduler.remove([loaded]);
    if (rejection === undefined) this.#statistics.cancelled++;
    return rejection ?? 'cancelled';
  }

  collect(sink: MetricSink): void {
    const summary = this.summary();
    const overdueMs = this.#hub.clock.now() - (summary?.nextDueMs ?? UNLIMITED);
    sink.add('delayed_pending', summary?.pending ?? 0);
    sink.add('delayed_pending_bytes', summary?.bytes ?? 0);
    sink.add('delayed_overdue_seconds', Math.max(0, overdueMs) / 1000);
    this.#statistics.collect(sink);
  }

  /** Stops delivering. Messages are still admitted, such as the wills of the connections that are closing. */
  async drain(): Promise<void> {
    this.#isClosed = true;
    await this.#scheduler?.drain();
  }

  close(): void {
    this.#isClosed = true;
    this.#scheduler?.stop();
  }

  get #serving(): Scheduler {
    if (this.#scheduler === undefined) throw new Error('this node does not serve the delay topic');
    return this.#scheduler;
  }

  #onState(state: StatePartitionState): void {
    if (state === 'gone') {
      this.#scheduler?.stop();
      this.#scheduler = undefined;
      this.#pending = new Pending();
    } else if (state === 'serving' && this.#services !== undefined && !this.#isClosed) {
      this.#scheduler ??= new Scheduler(new Term(this.#services, this.#pending));
    }
  }
}

async function load({ pending, reader }: Term, id: string): Promise<LoadedMessage | undefined> {
  const entry = pending.index.get(parseId(id));
  return entry && (await reader.load([entry], { caches: false }))[0];
}

function toView({ entry, message }: LoadedMessage, clock: Clock): DelayedView {
  return {
    id: formatId(entry),
    protocol: message.protocol,
    topic: message.topic,
    user: message.principal.name,
    clientId: message.protocol === 'mqtt' ? message.clientId : null,
    acceptedAtMs: message.acceptedAtMs,
    dueMs: Math.ceil(correctedDueMs(message, clock)),
    bytes: entry.bytes,
  };
}
