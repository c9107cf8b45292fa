// Loads the queues of the state partitions that this node leads, and serves their requests.
import { FairShare } from '../../storage/base/fair-share.ts';
import type {
  Hub,
  MetricSink,
  PeerIdentity,
  QueueFilters,
  QueueSummary,
  StatePartitionState,
  StateTable,
  Timer,
} from '../port/index.ts';
import { Dispatcher } from './dispatcher.ts';
import { queueError, UNAVAILABLE } from './errors.ts';
import { MEMBER_BYTES_MAX, PARTITIONS_MAX, PENDING_RECORDS_MAX, QUEUES_MAX, STATE_TOPIC } from './limits.ts';
import type { Methods, Reply, Request } from './messages.ts';
import { OPERATIONS, refresh } from './operations.ts';
import { NO_DEFINITION, Queue, type QueueContext, type QueueStorage } from './queue.ts';
import { replayRecord, type StoredQueue } from './state-records.ts';
import { collectQueue, summarize } from './views.ts';

const MAINTAIN_MS = 1000;
/** Every tenth round also reads the log, for the metrics. */
const ROUNDS_PER_REFRESH = 10;

export interface CoordinatorOptions {
  filters(): QueueFilters | undefined;
  isConsumerGroup(name: string): Promise<boolean>;
}

interface Entry {
  readonly dispatcher: Dispatcher;
  readonly statePartition: number;
  /** Requests in progress. A queue with nothing to store is unloaded after the last one. */
  callCount: number;
  lastExclusive: Promise<unknown>;
  reportedDiscards: number;
}

export class Coordinator {
  table!: StateTable;
  readonly #hub: Hub;
  readonly #options: CoordinatorOptions;
  readonly #context: QueueContext;
  readonly #entries = new Map<string, Entry>();
  /** The state partitions that are being replayed. Afterwards, memory is ahead of the records, which are ignored. */
  readonly #replays = new Map<number, Map<string, StoredQueue>>();
  readonly #serving = new Set<number>();
  #stopListening: (() => void) | undefined;
  #timer: Timer | undefined;
  #round = 0;
  #isRefreshing = false;
  #isClosed = false;

  private constructor(hub: Hub, options: CoordinatorOptions) {
    this.#hub = hub;
    this.#options = options;
    const shares = {
      queues: new FairShare(QUEUES_MAX),
      partitions: new FairShare(PARTITIONS_MAX),
      records: new FairShare(PENDING_RECORDS_MAX),
      memberBytes: new FairShare(MEMBER_BYTES_MAX),
    };
    this.#context = { hub, cursor: hub.cursor(), shares, filters: options.filters };
  }

  static async open(hub: Hub, options: CoordinatorOptions): Promise<Coordinator> {
    const coordinator = new Coordinator(hub, options);
    coordinator.table = await hub.stateTable({
      topic: STATE_TOPIC,
      apply: (partition, key, value) => coordinator.#replay(partition, key, value),
      onState: (partition, state) => coordinator.#onState(partition, state),
    });
    coordinator.#stopListening = hub.topics.onChange(() => {
      for (const { dispatcher } of coordinator.#entries.values()) dispatcher.uncover();
    });
    // Loading changes a queue that is ahead of its logs, for example after a restore.
    for (const { dispatcher } of coordinator.#entries.values()) void dispatcher.queue.flush();
    coordinator.#schedule();
    return coordinator;
  }

  /** Undefined if this node does not coordinate the queue. */
  async serve<Name extends keyof Methods>(
    method: Name,
    name: string,
    request: Request<Name>,
    from?: PeerIdentity,
  ): Promise<Reply<Name> | undefined> {
    const statePartition = this.table.partitionOf(name);
    if (!this.#serving.has(statePartition)) return undefined;
    let entry = this.#entries.get(name);
    if (entry === undefined) {
      const creator = creatorOf(request);
      if (creator !== undefined && this.#context.shares.queues.refusal(creator.owner) !== undefined)
        return queueError(
          'limit',
          `The limit of ${QUEUES_MAX} queues, or this user's share of it, has been reached.`,
        );
      const definition = { ...NO_DEFINITION, owner: creator?.owner };
      entry = this.#load(statePartition, name, { definition, progress: new Map() });
    }
    const { dispatcher } = entry;
    const { queue } = dispatcher;
    const exclusive = <Result>(work: () => Promise<Result>): Promise<Result> => {
      const result = entry.lastExclusive.then(work);
      entry.lastExclusive = result.catch(() => undefined); // the caller handles the error
      return result;
    };
    const isConsumerGroup = () => this.#options.isConsumerGroup(name);
    entry.callCount++;
    try {
      const reply = await OPERATIONS[method](
        { dispatcher, queue, from, exclusive, isConsumerGroup },
        request,
      );
      return queue.isClosed ? undefined : reply;
    } catch (error) {
      this.#hub.log.error('queue-failed', { queue: name, error });
      return UNAVAILABLE;
    } finally {
      entry.callCount--;
      this.#unloadIfVoid(entry);
    }
  }

  /** Undefined while a state partition that this node leads is loading. */
  async list(): Promise<QueueSummary[] | undefined> {
    const { cluster } = this.#hub;
    for (let partition = 0; partition < this.table.partitions; partition++)
      if (cluster.leaderOf(STATE_TOPIC, partition) === cluster.nodeId && !this.#serving.has(partition))
        return undefined;
    for (const dispatcher of this.#existing()) await refresh(dispatcher, false);
    return this.#existing().map(summarize);
  }

  collect(sink: MetricSink): void {
    const nowMs = this.#hub.clock.now();
    for (const dispatcher of this.#existing()) collectQueue(summarize(dispatcher), nowMs, sink);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#stopListening?.();
    await Promise.all([...this.#entries.values()].map(({ dispatcher }) => dispatcher.queue.flush()));
    for (const partition of this.#serving) this.#onState(partition, 'gone');
  }

  #existing(): Dispatcher[] {
    return [...this.#entries.values()]
      .map(({ dispatcher }) => dispatcher)
      .filter(({ queue }) => queue.definition.exists);
  }

  #replay(partition: number, key: Buffer, value: Buffer | null): void {
    if (this.#serving.has(partition)) return;
    const queues = this.#replays.get(partition) ?? new Map();
    this.#replays.set(partition, queues);
    replayRecord(queues, key, value);
  }

  #onState(partition: number, state: StatePartitionState): void {
    const replayed = this.#replays.get(partition);
    this.#replays.delete(partition);
    this.#serving.delete(partition);
    for (const entry of this.#entries.values()) if (entry.statePartition === partition) this.#unload(entry);
    if (state !== 'serving' || this.#isClosed) return;
    this.#serving.add(partition);
    for (const [name, stored] of replayed ?? []) this.#load(partition, name, stored);
  }

  #load(statePartition: number, name: string, stored: StoredQueue): Entry {
    const storage: QueueStorage = {
      // An unloaded queue must not overwrite the state that a later load has read.
      write: async (records) =>
        queue.isClosed
          ? { refused: 'not-leader', message: 'the coordinator has moved' }
          : this.table.write(statePartition, records),
      confirm: () => this.table.confirm(statePartition),
    };
    const queue: Queue = new Queue(this.#context, storage, name, stored);
    const dispatcher = new Dispatcher(queue);
    const entry = {
      dispatcher,
      statePartition,
      callCount: 0,
      lastExclusive: Promise.resolve(),
      reportedDiscards: 0,
    };
    this.#entries.set(name, entry);
    return entry;
  }

  #unload({ dispatcher }: Entry): void {
    this.#entries.delete(dispatcher.queue.name);
    dispatcher.close();
  }

  #unloadIfVoid(entry: Entry): void {
    const { queue } = entry.dispatcher;
    if (entry.callCount === 0 && !queue.isClosed && queue.isVoid && queue.writer.isIdle) this.#unload(entry);
  }

  #schedule(): void {
    this.#timer = this.#hub.clock.setTimer(MAINTAIN_MS, () => {
      this.#schedule();
      for (const entry of this.#entries.values()) {
        entry.dispatcher.maintain();
        this.#unloadIfVoid(entry);
      }
      if (++this.#round % ROUNDS_PER_REFRESH === 0 && !this.#isRefreshing) void this.#refreshAll();
    });
  }

  async #refreshAll(): Promise<void> {
    const { log, cluster } = this.#hub;
    this.#isRefreshing = true;
    for (const entry of [...this.#entries.values()]) {
      const { queue } = entry.dispatcher;
      const count = queue.counts.discarded - entry.reportedDiscards;
      if (count > 0) log.warn('queue-records-discarded', { queue: queue.name, count });
      entry.reportedDiscards += count;
      try {
        // A topic that is missing from the cache is known to be deleted only after a sync.
        const orphans = [...queue.partitions.values()].filter((partition) => partition.log === undefined);
        if (orphans.length > 0 && (await cluster.sync()))
          for (const orphan of orphans)
            if (orphan.log === undefined && queue.partitions.get(orphan.key) === orphan) queue.remove(orphan);
        if (!queue.isClosed) await refresh(entry.dispatcher, false);
      } catch (error) {
        log.error('queue-failed', { queue: queue.name, error });
      }
    }
    this.#isRefreshing = false;
  }
}

/** The client whose request may create a queue, if it is such a request. */
export function creatorOf(
  request: Request<keyof Methods>,
): { readonly owner: string | undefined } | undefined {
  if ('worker' in request) {
    const { member } = request.worker;
    return typeof member === 'string' || !('recordsMax' in request) ? undefined : member;
  }
  if ('memberEpoch' in request) return request.memberEpoch === 0 ? request : undefined;
  return 'changes' in request || 'offsets' in request ? request : undefined;
}
