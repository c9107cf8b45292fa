// Hands the records of one queue to its workers, and applies their acknowledgements.
import type {
  Acknowledged,
  Acquired,
  AcquireRequest,
  Grant,
  Partition,
  PartitionAcknowledgements,
  QueueError,
  QueuePartitionId,
  Timer,
  TopicView,
} from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { DeadLetters } from './dead-letters.ts';
import { queueError, UNAVAILABLE, unknownQueue } from './errors.ts';
import { WAIT_MS_MAX, WORKER_IDLE_MS } from './limits.ts';
import type { Interrupted } from './member-window.ts';
import { Queue, type QueueOptions } from './queue.ts';
import type { QueuePartition } from './queue-partition.ts';
import { spread } from './spread.ts';
import { partitionKey } from './state-records.ts';
import { WaitingLetters } from './waiting-letters.ts';
import type { Worker } from './workers.ts';

interface Waiter {
  readonly worker: Worker;
  readonly recordsMax: number;
  readonly keys: ReadonlySet<string>;
  readonly timer: Timer;
  resolve(grants: Grant[]): void;
}

/** How long a request that may not wait still waits for the log to be examined. */
const SCAN_WAIT_MS = 250;
/** A scan covers one of two lanes, and one in progress may have missed the newest records. */
const SCANS_PER_POLL_MAX = 3;
/** Stands for the version of the filters in a queue that has no filter. */
const NO_FILTER = -1;
/** A larger backlog has enough for every worker, and small shares would only cost requests. */
const SPREAD_BACKLOG_MAX = 1000;
/** Beyond the number of records, this many waiting workers are compared for the least loaded ones. */
const SPREAD_SPARE_WAITERS = 32;
const UNLIMITED = Number.POSITIVE_INFINITY;

export class Dispatcher {
  readonly queue: Queue;
  readonly deadLetters: DeadLetters;
  readonly waitingLetters: WaitingLetters;
  /** Why new partitions cannot be started, if so. */
  coverageFailure: string | undefined;
  /** The longest waiting worker is served first. */
  readonly #waiters = new Map<Worker, Waiter>();
  /** Scans that have exceeded SCAN_WAIT_MS. A slow partition must not delay every poll. */
  readonly #overdueScans = new WeakSet<Promise<void>>();
  /** The version of the filters for which all partitions have been started. */
  #coveredVersion: number | undefined;
  /** Rotates the partition that a request tries first. */
  #turn = 0;

  constructor(options: QueueOptions) {
    this.queue = new Queue(options, (partition) => this.#offer(partition));
    this.deadLetters = new DeadLetters(this.queue);
    this.waitingLetters = new WaitingLetters(this.queue);
  }

  /** Whether {@link maintain} has nothing to do until the next request. */
  get isIdle(): boolean {
    const { workers, membership, writer, partitions } = this.queue;
    return (
      workers.all.size === 0 &&
      membership.members.size === 0 &&
      writer.isIdle &&
      [...partitions.values()].every(({ deliveries }) => deliveries.dying().length === 0)
    );
  }

  /** The partitions in which the rules store the filter's records. Undefined until the MQTT front end is open. */
  logsMatching(filter: string, currentOnly = false): readonly Partition[] | undefined {
    const { hub, context } = this.queue;
    const covers = context.filters()?.topicTest(filter, currentOnly);
    if (covers === undefined) return undefined;
    return hub.topics
      .list()
      .filter((topic) => this.#isFilterable(topic) && covers(topic.name))
      .flatMap(({ partitions }) => partitions);
  }

  /**
   * The unstarted partitions with redirects to the filter, and where those start. A queue starts all such partitions when
   * it gets its filter, so the matches in later ones are newer than the queue.
   */
  redirectStarts(filter: string, withIgnoredCopies = false): Map<Partition, number> {
    const { hub, partitions } = this.queue;
    return new Map(
      [...hub.mapping.redirectStarts(filter, withIgnoredCopies)].filter(
        ([log]) => !partitions.has(partitionKey(log)) && this.#isFilterable(hub.topics.getById(log.topicId)),
      ),
    );
  }

  /** Starts the partitions that have appeared in the queue's topics or under its filter, at their first record. */
  cover(): void {
    const { queue } = this;
    const { filter } = queue.definition;
    const filtersVersion = filter === undefined ? NO_FILTER : queue.context.filters()?.version;
    if (filtersVersion === undefined || filtersVersion === this.#coveredVersion) return;
    // The queue has the topics of the rules that were replaced in its lifetime. Those of older rules hold no new jobs.
    const logs = [...queue.addedLogs(), ...(filter === undefined ? [] : this.logsMatching(filter, true)!)];
    const starts = new Map(logs.map((log) => [log, log.logStartOffset]));
    this.coverageFailure = queue.start(starts, 'kept')?.message;
    if (filter !== undefined)
      this.coverageFailure ??= queue.startRedirected(this.redirectStarts(filter))?.message;
    this.#coveredVersion = this.coverageFailure === undefined ? filtersVersion : undefined;
  }

  /** Includes the topics that the mapping no longer selects, since they can still hold matching records. */
  #filterKeys(): string[] {
    const { hub, partitions } = this.queue;
    return [...partitions.values()]
      .filter(({ id }) => this.#isFilterable(hub.topics.getById(id.topicId)))
      .map(({ key }) => key);
  }

  #isFilterable(topic: TopicView | undefined): boolean {
    return topic !== undefined && !topic.internal && topic.name !== this.queue.settings.deadLetterTopic;
  }

  /** Call when topics or partitions have changed, and then {@link wakeFilterMembers}. */
  uncover(): void {
    this.#coveredVersion = undefined;
  }

  /** Makes the waiting filter members ask again. */
  wakeFilterMembers(): void {
    for (const waiter of this.#waiters.values()) if (waiter.worker.hasJoined) this.#answer(waiter, []);
  }

  async acquire(worker: Worker, request: AcquireRequest): Promise<Acquired | QueueError> {
    const { queue } = this;
    const { latestGrants } = worker;
    this.cover();
    worker.isStalled = request.isStalled === true;
    const refusal = request.partitions && (await this.#prepare(request.partitions));
    if (refusal !== undefined) return refusal;
    const keys = request.partitions?.map(partitionKey) ?? this.#filterKeys();
    // An MQTT member has no polls, and asks again at once.
    if (worker.window === undefined) await this.#scanBacklog(keys, request.recordsMax);
    // A later request has replaced this one during the wait, so nobody would receive its grants.
    if (worker.latestGrants !== latestGrants) return UNAVAILABLE;
    const grants = request.recordsMax > 0 ? await this.#takeOrWait(worker, keys, request) : [];
    // A deposed coordinator must not hand out a record that its successor has finished.
    if (queue.state === 'unloaded' || (grants.length > 0 && !(await queue.storage.confirm()))) {
      this.giveBack(worker, grants);
      return UNAVAILABLE;
    }
    const { lockMs, mqttWindow, isReadCommitted } = queue.settings;
    return { grants, lockMs, window: mqttWindow, isReadCommitted };
  }

  /** Examines the logs unless enough records are known, so that one poll returns all of a small backlog. */
  async #scanBacklog(keys: readonly string[], recordsMax: number): Promise<void> {
    const { hub, partitions, settings } = this.queue;
    const untilMs = hub.clock.monotonic() + SCAN_WAIT_MS;
    for (let round = 0; round < SCANS_PER_POLL_MAX; round++) {
      const polled = keys.flatMap((key) => partitions.get(key) ?? []);
      const knownCount = polled.reduce((sum, { deliveries }) => sum + deliveries.availableCount(settings), 0);
      if (knownCount >= recordsMax) return;
      const scans = polled
        .flatMap((partition) => partition.scan() ?? [])
        .filter((scan) => !this.#overdueScans.has(scan));
      if (scans.length === 0) return;
      const waitMs = Math.max(1, Math.ceil(untilMs - hub.clock.monotonic()));
      if ((await withDeadline(hub.clock, waitMs, Promise.all(scans))) === 'deadline') {
        for (const scan of scans) this.#overdueScans.add(scan);
        return;
      }
    }
  }

  /** Starts the partitions that a worker names for the first time. */
  async #prepare(ids: readonly QueuePartitionId[]): Promise<QueueError | undefined> {
    const { queue } = this;
    const logs = ids
      .filter((id) => !queue.partitions.has(partitionKey(id)))
      .flatMap(({ topicId, partition }) => queue.hub.topics.getById(topicId)?.partitions[partition] ?? []);
    const starts = logs.length === 0 ? undefined : await queue.findStarts(logs);
    if (queue.state !== 'created') return unknownQueue(queue.name);
    const refusal = starts && queue.start(starts, 'kept');
    for (const id of ids) queue.partitions.get(partitionKey(id))?.markWhole();
    if (logs.length > 0) await queue.storeStarts();
    return refusal;
  }

  #takeOrWait(worker: Worker, keys: readonly string[], request: AcquireRequest): Grant[] | Promise<Grant[]> {
    const { queue } = this;
    const previous = this.#waiters.get(worker);
    if (previous !== undefined) this.#answer(previous, []);
    if (worker.isClosed || queue.state === 'unloaded') return [];
    const grants: Grant[] = [];
    let { recordsMax } = request;
    let isScanning = false;
    const turn = this.#turn++;
    for (let index = 0; index < keys.length && recordsMax > 0; index++) {
      const partition = queue.partitions.get(keys[(turn + index) % keys.length]!);
      if (partition === undefined) continue;
      const grant = this.#take(worker, partition, Math.min(recordsMax, this.#portionOf(worker, partition)));
      isScanning = partition.scan() !== undefined || isScanning;
      if (grant === undefined) continue;
      grants.push(grant);
      for (const { firstOffset, lastOffset } of grant.runs) recordsMax -= lastOffset - firstOffset + 1;
      // Keeps a suspect record apart from those of other partitions too.
      if (worker.window === undefined && grant.runs.some(({ deliveryCount }) => deliveryCount > 2)) break;
    }
    const waitMs = Math.max(Math.min(request.waitMs, WAIT_MS_MAX), isScanning ? SCAN_WAIT_MS : 0);
    if (grants.length > 0 || waitMs <= 0) return grants;
    for (const key of keys) queue.partitions.get(key)?.watch();
    return new Promise((resolve) => {
      const timer = queue.hub.clock.setTimer(waitMs, () => this.#answer(waiter, []));
      const waiter: Waiter = { worker, recordsMax, keys: new Set(keys), timer, resolve };
      this.#waiters.set(worker, waiter);
    });
  }

  #lockUntilMs(): number {
    return this.queue.hub.clock.monotonic() + this.queue.settings.lockMs;
  }

  /** How many more records the worker may hold, apart from its own request. */
  #roomOf({ window }: Worker): number {
    window?.sweep(this.#lockUntilMs());
    return window?.room(this.queue.settings.mqttWindow ?? UNLIMITED) ?? UNLIMITED;
  }

  /** An MQTT member asks again at once, so it takes a small backlog in portions, between which the others ask. */
  #portionOf(worker: Worker, partition: QueuePartition): number {
    if (worker.window === undefined || partition.unsentCount > SPREAD_BACKLOG_MAX) return UNLIMITED;
    const { settings, workers } = this.queue;
    return Math.max(1, Math.ceil(partition.deliveries.availableCount(settings) / workers.all.size));
  }

  #take(worker: Worker, partition: QueuePartition, requestedCount: number): Grant | undefined {
    const { queue } = this;
    const { window } = worker;
    const recordsMax = Math.min(requestedCount, this.#roomOf(worker));
    if (recordsMax === 0 || !queue.hasStarted(partition) || partition.log === undefined) return undefined;
    const acquire = (takesRetries: boolean) => {
      const demand = {
        holder: worker.id,
        recordsMax,
        takesExcluded: window === undefined,
        mayAdmit: queue.context.shares.records.refusal(queue.owner) === undefined,
        lastStableOffset: queue.settings.isReadCommitted ? partition.log?.lastStableOffset : undefined,
        window: window && { heldCount: window.size, takesRetries },
      };
      return partition.deliveries.acquire(demand, queue.settings, queue.hub.clock.monotonic());
    };
    // An overdue member holds one record per lock duration, so retries would keep new records from it.
    let runs = acquire(window?.isOverdue !== true);
    if (runs.length === 0 && window?.isOverdue && !this.#hasResponsiveWorker(partition)) runs = acquire(true);
    if (runs.length === 0) return undefined;
    window?.add(partition, partition.deliveries.recordsOf(runs), this.#lockUntilMs());
    worker.noteLock(this.#lockUntilMs());
    queue.chargeRecords(partition);
    const grant = { ...partition.id, runs };
    worker.latestGrants.grants.push(grant);
    return grant;
  }

  #hasResponsiveWorker({ isWhole }: QueuePartition): boolean {
    for (const { isClosed, hasJoined, window } of this.queue.workers.all.values())
      if (!isClosed && (window === undefined ? isWhole : hasJoined && !window.isOverdue)) return true;
    return false;
  }

  #offer(partition: QueuePartition): void {
    const { queue } = this;
    const { deliveries } = partition;
    if (!queue.serves(partition)) return;
    deliveries.wake(queue.hub.clock.monotonic());
    let isWanted = this.#spread(partition);
    for (const waiter of this.#waiters.values()) {
      if (!waiter.keys.has(partition.key)) continue;
      isWanted = true;
      if (deliveries.availableCount(queue.settings) === 0) break;
      this.#serve(waiter, partition, waiter.recordsMax);
    }
    if (isWanted) {
      partition.watch();
      void partition.scan();
    } else partition.unwatch();
  }

  /** Divides a small backlog among the waiting workers. Returns whether it was offered to any. */
  #spread(partition: QueuePartition): boolean {
    if (this.#waiters.size < 2 || partition.unsentCount > SPREAD_BACKLOG_MAX) return false;
    const count = Math.min(partition.deliveries.availableCount(this.queue.settings), SPREAD_BACKLOG_MAX);
    if (count === 0) return false;
    const waiters: Waiter[] = [];
    for (const waiter of this.#waiters.values())
      if (waiter.keys.has(partition.key) && waiters.push(waiter) >= count + SPREAD_SPARE_WAITERS) break;
    const takers = waiters.map(({ worker, recordsMax }) => ({
      room: Math.min(recordsMax, this.#roomOf(worker)),
      load: worker.window?.size ?? 0,
    }));
    for (const [at, share] of spread(count, takers).entries()) this.#serve(waiters[at]!, partition, share);
    return waiters.length > 0;
  }

  #serve(waiter: Waiter, partition: QueuePartition, recordsMax: number): void {
    const grant = this.#take(waiter.worker, partition, recordsMax);
    if (grant !== undefined) this.#answer(waiter, [grant]);
  }

  #answer(waiter: Waiter, grants: Grant[]): void {
    waiter.timer.cancel();
    this.#waiters.delete(waiter.worker);
    waiter.resolve(grants);
  }

  /** Unlocks records that were not sent, without counting the delivery. */
  giveBack(worker: Worker, grants: readonly Grant[]): void {
    const partitions = grants.map(({ runs, ...id }) => ({
      ...id,
      acknowledgements: runs.map((run) => ({ ...run, outcome: 'return' as const })),
    }));
    this.#applyAll(worker, partitions, 'each');
  }

  async acknowledge(
    worker: Worker,
    partitions: readonly PartitionAcknowledgements[],
    mode: 'atomic' | 'each',
  ): Promise<Acknowledged> {
    const { queue } = this;
    const errors = this.#applyAll(worker, partitions, mode);
    // A renewal writes nothing, so only a confirmation shows that this node still coordinates the queue.
    const failure =
      queue.writer.isIdle && !(await queue.storage.confirm()) ? UNAVAILABLE : await queue.flush();
    return { errors: errors.map((error) => error ?? failure ?? null), lockMs: queue.settings.lockMs };
  }

  #applyAll(
    worker: Worker,
    requests: readonly PartitionAcknowledgements[],
    mode: 'atomic' | 'each',
  ): (QueueError | null)[] {
    const { window } = worker;
    const wasFull = this.#roomOf(worker) === 0;
    const settled = new Set<QueuePartition>();
    const errors = requests.map((request) => this.#apply(worker, request, mode, settled) ?? null);
    if (window !== undefined && requests.some(hasAnswer)) window.noteAnswers(this.#lockUntilMs());
    else window?.sweep(this.#lockUntilMs());
    for (const partition of settled) this.#onSettled(partition);
    // It asks again, and so reaches the partitions that had no room for it.
    const waiter = wasFull ? this.#waiters.get(worker) : undefined;
    if (waiter !== undefined) this.#answer(waiter, []);
    return errors;
  }

  #apply(
    worker: Worker,
    request: PartitionAcknowledgements,
    mode: 'atomic' | 'each',
    settled: Set<QueuePartition>,
  ): QueueError | undefined {
    const { queue } = this;
    const { acknowledgements } = request;
    const partition = queue.partitions.get(partitionKey(request));
    if (partition === undefined) return queueError('unknown-topic', 'The group has not read this partition.');
    const mayRenew = queue.settings.mayRenew || worker.window !== undefined;
    if (!mayRenew && acknowledgements.some(({ outcome }) => outcome === 'renew'))
      return queueError('not-held', 'Renewal is disabled by share.renew.acknowledge.enable.');
    const problem = mode === 'atomic' ? partition.deliveries.check(worker.id, acknowledgements) : undefined;
    if (problem === 'unacquired') return queueError('invalid', 'The offsets are past the acquired records.');
    if (problem === 'not-held')
      return queueError('not-held', 'The member does not hold the record. Its lock may have expired.');
    partition.deliveries.acknowledge(
      worker.id,
      acknowledgements,
      queue.settings,
      queue.hub.clock.monotonic(),
    );
    // Kafka refuses an acknowledgement after the lock has ended. An MQTT member cannot be told, and its work is done.
    if (worker.window !== undefined)
      for (const { firstOffset, lastOffset, outcome } of acknowledgements)
        for (let offset = firstOffset; outcome === 'accept' && offset <= lastOffset; offset++)
          partition.deliveries.acceptLate(offset);
    if (acknowledgements.some(({ outcome }) => outcome === 'renew')) worker.noteLock(this.#lockUntilMs());
    if (acknowledgements.some(({ outcome }) => outcome !== 'renew')) settled.add(partition);
    return undefined;
  }

  /** Releases the worker's records in some partitions, or closes it. */
  release(worker: Worker, ids?: readonly QueuePartitionId[]): void {
    const { hub, partitions, settings, workers } = this.queue;
    if (ids === undefined) {
      worker.close();
      if (worker.node === undefined) workers.all.delete(worker.id);
      const waiter = this.#waiters.get(worker);
      if (waiter !== undefined) this.#answer(waiter, []);
      this.#interrupt(worker.window?.abandon() ?? []);
    }
    for (const key of ids?.map(partitionKey) ?? partitions.keys()) {
      const partition = partitions.get(key);
      if (partition?.deliveries.releaseAll(worker.id, settings, hub.clock.monotonic()))
        this.#onSettled(partition);
    }
  }

  #interrupt(interruptions: readonly Interrupted<QueuePartition>[]): void {
    const { queue } = this;
    const served = interruptions.filter(({ source }) => queue.serves(source));
    for (const { source, record, ...interruption } of served)
      source.deliveries.interrupt(record, interruption, queue.settings, queue.hub.clock.monotonic());
    for (const partition of new Set(served.map(({ source }) => source))) this.#onSettled(partition);
  }

  /** A Kafka member sends no request while it works, which can take as long as its locks last. */
  #isSilent(worker: Worker, nowMs: number): boolean {
    if (nowMs - worker.heardAtMs <= WORKER_IDLE_MS + WAIT_MS_MAX) return false;
    if (worker.isClosed || worker.window !== undefined) return true;
    return nowMs > worker.lockedUntilMs;
  }

  #onSettled(partition: QueuePartition): void {
    this.queue.markChanged(partition);
    this.deadLetters.write(partition);
    this.#offer(partition);
  }

  /** Expires locks and members, and retries failed reads and writes. Called every second. */
  maintain(): void {
    const { queue } = this;
    const { clock, cluster } = queue.hub;
    const nowMs = clock.monotonic();
    queue.membership.expire(nowMs);
    for (const worker of queue.workers.all.values()) {
      const { node } = worker;
      if (worker.window?.size) this.#interrupt(worker.window.expire(nowMs, queue.settings.lockMs));
      const nodeEpoch = node && cluster.multiNode?.dataPlane.brokerEpochOf(node.nodeId);
      if (!this.#isSilent(worker, nowMs) && !worker.hasLostNode(nodeEpoch)) continue;
      this.release(worker);
      queue.workers.all.delete(worker.id);
    }
    queue.recountMembers();
    for (const partition of queue.partitions.values()) {
      partition.maintain();
      if (partition.deliveries.expire(queue.settings, nowMs)) queue.markChanged(partition);
      this.deadLetters.write(partition);
      this.#offer(partition);
    }
    this.deadLetters.retry();
    // Also if the writer is idle: after a failure, another caller's flush may have stored the start offsets.
    void queue.storeStarts();
    if (!queue.writer.isIdle) void queue.flush();
  }

  close(): void {
    this.queue.unload();
    for (const waiter of this.#waiters.values()) this.#answer(waiter, []);
  }
}

/** Whether the client itself has responded. The other outcomes come from its node. */
function hasAnswer({ acknowledgements }: PartitionAcknowledgements): boolean {
  return acknowledgements.some(
    ({ outcome }) => outcome === 'accept' || outcome === 'release' || outcome === 'renew',
  );
}
