// Loads the queues of the state partitions that this node leads, and serves their requests.

import type {
  Hub,
  MetricSink,
  PeerIdentity,
  QueueFilters,
  QueueSummary,
  StatePartitionState,
  StateTable,
  Timer,
} from '../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { FairShare } from '../../../storage/base/fair-share.ts';
import { inSlices } from '../../../storage/base/scheduler.ts';
import { Dispatcher } from './dispatcher.ts';
import { queueError, UNAVAILABLE } from './errors.ts';
import {
  GIVEN_UP_RECORDS_MAX,
  MEMBER_BYTES_MAX,
  PARTITIONS_MAX,
  PENDING_RECORDS_MAX,
  QUEUES_MAX,
  STATE_TOPIC,
} from './limits.ts';
import type { Methods, Reply, Request } from './messages.ts';
import { OPERATIONS, refresh } from './operations.ts';
import { NO_DEFINITION, type QueueContext, type QueueStorage } from './queue.ts';
import { emptyQueue, replayRecord, type StoredQueue } from './state-records.ts';
import { collectQueue, summarize } from './views.ts';

const MAINTAIN_MS = 1000;
/** Every tenth round also reads the log, for the metrics. */
const ROUNDS_PER_REFRESH = 10;
/** Idle queues take turns at reading the log, so that their number does not affect the cost. */
const IDLE_REFRESHES_PER_ROUND = 10;
const IDLE_REFRESHES_PER_LIST = 100;
/** Queues that are refreshed, or whose members are woken, in one turn of the event loop. */
const QUEUES_PER_CHECK = 50;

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
  /** The counts that have been logged. */
  reported: { readonly discarded: number; readonly forgotten: number };
}

export class Coordinator {
  table!: StateTable;
  readonly #hub: Hub;
  readonly #options: CoordinatorOptions;
  readonly #context: QueueContext;
  readonly #entries = new Map<string, Entry>();
  /** Each entry is in one of these sets. Only busy ones are maintained; idle ones are in the order of their refreshes. */
  readonly #busy = new Set<Entry>();
  readonly #idle = new Set<Entry>();
  /** The state partitions that are being replayed. Afterwards, memory is ahead of the records, which are ignored. */
  readonly #replays = new Map<number, Map<string, StoredQueue>>();
  readonly #serving = new Set<number>();
  readonly #wakeUps = new CoalescedWork(() => this.#wakeFilterMembers());
  #stopListening: (() => void)[] = [];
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
      redirectedPartitions: new FairShare(PARTITIONS_MAX),
      records: new FairShare(PENDING_RECORDS_MAX),
      givenUp: new FairShare(GIVEN_UP_RECORDS_MAX),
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
    const uncover = (): void => {
      for (const { dispatcher } of coordinator.#entries.values()) dispatcher.uncover();
      void coordinator.#wakeUps.run();
    };
    coordinator.#stopListening = [hub.topics.onChange(uncover), hub.mapping.onChange(uncover)];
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
      entry = this.#load(statePartition, name, emptyQueue(definition));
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
    this.#wake(entry);
    try {
      const reply = await OPERATIONS[method](
        { dispatcher, queue, from, exclusive, isConsumerGroup },
        request,
      );
      return queue.state === 'unloaded' ? undefined : reply;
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
    for await (const entry of this.#dueForRefresh(IDLE_REFRESHES_PER_LIST)) await this.#refresh(entry);
    return this.#existing().map(summarize);
  }

  collect(sink: MetricSink): void {
    const nowMs = this.#hub.clock.now();
    for (const dispatcher of this.#existing()) collectQueue(summarize(dispatcher), nowMs, sink);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const stop of this.#stopListening) stop();
    await Promise.all([...this.#entries.values()].map(({ dispatcher }) => dispatcher.queue.flush()));
    for (const partition of this.#serving) this.#onState(partition, 'gone');
  }

  /** A queue with members is never idle. */
  async #wakeFilterMembers(): Promise<void> {
    for await (const entries of inSlices('queues', [...this.#busy], QUEUES_PER_CHECK))
      for (const { dispatcher } of entries) dispatcher.wakeFilterMembers();
  }

  #existing(): Dispatcher[] {
    return [...this.#entries.values()]
      .map(({ dispatcher }) => dispatcher)
      .filter(({ queue }) => queue.state === 'created');
  }

  #replay(partition: number, key: Buffer, value: Buffer | null): void {
    if (this.#serving.has(partition)) return;
    const queues = this.#replays.getOrInsertComputed(partition, () => new Map());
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
      write: (records) => this.table.write(statePartition, records),
      confirm: () => this.table.confirm(statePartition),
    };
    const dispatcher = new Dispatcher({ context: this.#context, storage, name, stored });
    const entry = {
      dispatcher,
      statePartition,
      callCount: 0,
      lastExclusive: Promise.resolve(),
      reported: { discarded: 0, forgotten: 0 },
    };
    this.#entries.set(name, entry);
    this.#busy.add(entry);
    return entry;
  }

  #wake(entry: Entry): void {
    if (this.#idle.delete(entry)) this.#busy.add(entry);
  }

  #unload(entry: Entry): void {
    const { dispatcher } = entry;
    this.#busy.delete(entry);
    this.#idle.delete(entry);
    this.#entries.delete(dispatcher.queue.name);
    dispatcher.close();
  }

  #unloadIfVoid(entry: Entry): void {
    const { queue } = entry.dispatcher;
    if (entry.callCount === 0 && queue.state === 'void' && queue.writer.isIdle) this.#unload(entry);
  }

  #schedule(): void {
    this.#timer = this.#hub.clock.setTimer(MAINTAIN_MS, () => {
      this.#schedule();
      for (const entry of this.#busy) this.#maintain(entry);
      if (++this.#round % ROUNDS_PER_REFRESH === 0 && !this.#isRefreshing) void this.#refreshAll();
    });
  }

  #maintain(entry: Entry): void {
    entry.dispatcher.maintain();
    this.#unloadIfVoid(entry);
    if (entry.callCount > 0 || !entry.dispatcher.isIdle || !this.#busy.delete(entry)) return;
    this.#idle.add(entry);
    this.#reportLosses(entry);
  }

  #reportLosses(entry: Entry): void {
    const { name: queue, counts } = entry.dispatcher.queue;
    const { log } = this.#hub;
    const discarded = counts.discarded - entry.reported.discarded;
    const forgotten = counts.forgotten - entry.reported.forgotten;
    if (discarded > 0) log.warn('queue-records-discarded', { queue, count: discarded });
    if (forgotten > 0) log.warn('queue-records-forgotten', { queue, count: forgotten });
    entry.reported = { ...counts };
  }

  /** The busy queues, and the idle ones whose turn it is. */
  async *#dueForRefresh(idleCount: number): AsyncGenerator<Entry> {
    const due = [...this.#busy, ...[...this.#idle].slice(0, idleCount)];
    for await (const entries of inSlices('queues', due, QUEUES_PER_CHECK)) yield* entries;
  }

  async #refreshAll(): Promise<void> {
    this.#isRefreshing = true;
    for await (const entry of this.#dueForRefresh(IDLE_REFRESHES_PER_ROUND)) {
      this.#reportLosses(entry);
      await this.#removeOrphans(entry);
      // Without workers, nothing else tells a node without a replica that retention has deleted jobs.
      await this.#refresh(entry, !entry.dispatcher.queue.hasMembers);
    }
    this.#isRefreshing = false;
  }

  async #removeOrphans({ dispatcher: { queue } }: Entry): Promise<void> {
    // A topic that is missing from the cache is known to be deleted only after a sync.
    const orphans = [...queue.partitions.values()].filter((partition) => partition.log === undefined);
    if (orphans.length === 0 || !(await this.#hub.cluster.sync())) return;
    for (const orphan of orphans) if (orphan.log === undefined && queue.serves(orphan)) queue.remove(orphan);
  }

  async #refresh(entry: Entry, needsLatestOffsets = false): Promise<void> {
    const { queue } = entry.dispatcher;
    try {
      if (queue.state === 'created') await refresh(entry.dispatcher, needsLatestOffsets);
    } catch (error) {
      this.#hub.log.error('queue-failed', { queue: queue.name, error });
    }
    // The next round stores what the refresh has changed, and puts an idle queue last in line.
    this.#wake(entry);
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
