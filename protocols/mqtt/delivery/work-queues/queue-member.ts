// A connected client's membership in one queue: acquires as many records as its window allows, and turns each PUBACK
// into an acknowledgement.
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { matchesFilter, parseQueueFilter } from '../../../mapping/topic-filter.ts';
import type {
  Acknowledgement,
  Hub,
  Outcome,
  Partition,
  PartitionAcknowledgements,
  QueueError,
  QueueWorker,
  RecordOutlet,
  RecordRange,
  Timer,
} from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import { MqttError } from '../../errors.ts';
import { isFailure, REASON } from '../../reason-codes.ts';
import type { QueueDeparture, Session } from '../../sessions/live/session.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import { DELIVERY_COUNT_PROPERTY } from '../../wire/output/message-output.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';

const POLL_WAIT_MS = 10_000;
const RETRY_DELAY_MS = 500;
/** The window of a client that declares no Receive Maximum, unless the queue sets one. */
const DEFAULT_HELD_MAX = 20;
const UNDECLARED_RECEIVE_MAXIMUM = 65_535;
/** A stalled client is disconnected after this many lock durations. Until then, a slow job can still succeed. */
const STALLED_LOCKS_MAX = 10;
/** A job keeps those of other queues waiting for this many lock durations, as it does those of its own queue. */
const WAITED_LOCKS_MAX = 2;
/** A client that disconnects this soon after it could have begun a job is taken not to have begun it. */
const BETWEEN_JOBS_MS = 1000;
const RENEWALS_PER_LOCK = 4;
const DELIVERY_COUNT_NAME = Buffer.from(DELIVERY_COUNT_PROPERTY);

export interface MemberContext {
  readonly hub: Hub;
  readonly reader: DeliveryReader;
  readonly dispatchers: Dispatchers;
  readonly counters: MqttCounters;
  /** Connected clients by client identifier. */
  readonly clients: Pick<ReadonlyMap<string, { fail(error: unknown): void }>, 'get'>;
}

/** The jobs of all queues on one connection. The client receives them in one order, and may work in that order. */
export interface ConnectionJobs {
  /** Packet IDs of the jobs that await a PUBACK, including those of queues that the client has left. */
  readonly packetIds: Set<number>;
  readonly members: ReadonlyMap<string, QueueMember>;
  /** The sequence of the last job that was sent. */
  sentSequence: number;
  /** The highest sequence that has a PUBACK; 0 if none has. */
  answeredSequence: number;
  answeredAtMs: number;
}

interface Held {
  readonly partition: Partition;
  readonly offset: number;
  readonly key: string;
  readonly sequence: number;
  readonly sentAtMs: number;
}

export class QueueMember implements RecordOutlet {
  readonly #context: MemberContext;
  readonly #session: Session;
  readonly #jobs: ConnectionJobs;
  readonly #subscribed: string;
  readonly #queue: string;
  readonly #filter: string;
  readonly #worker: Promise<QueueWorker>;
  /** By packet ID. */
  readonly #held = new Map<number, Held>();
  /** The packet ID of each record's latest delivery. A PUBACK for an earlier one must not release that. */
  readonly #latestPacketIds = new Map<string, number>();
  readonly #unsent = new Map<Partition, Acknowledgement[]>();
  #source: LogSource | undefined;
  #acknowledging: Promise<void> | undefined;
  #wake: (() => void) | undefined;
  /** The queue's settings, as of the coordinator's last reply. */
  #lockMs = Number.POSITIVE_INFINITY;
  #window: number | undefined;
  #sentAtMs = 0;
  #renewalTimer: Timer | undefined;
  #isRenewing = false;
  #isStarted = false;
  #isLeaving = false;

  constructor(context: MemberContext, session: Session, jobs: ConnectionJobs, subscribed: string) {
    const { queue, filter } = parseQueueFilter(subscribed)!;
    this.#context = context;
    this.#session = session;
    this.#jobs = jobs;
    this.#subscribed = subscribed;
    this.#queue = queue;
    this.#filter = filter;
    const { clientId, owner, principal } = session;
    this.#worker = context.hub.queues.worker(queue, {
      filter,
      clientId,
      owner,
      host: principal.remoteAddress,
    });
  }

  /** Resolves once the queue and its start offsets are durable. */
  async join(): Promise<QueueError | undefined> {
    const reply = await (await this.#worker).acquire({ recordsMax: 0, waitMs: 0 });
    if ('error' in reply) return reply;
    this.#window = reply.window;
    return undefined;
  }

  start(): void {
    if (!this.#isStarted) void this.#run();
    this.#isStarted = true;
  }

  /**
   * Sends the remaining acknowledgements, then releases what the client still holds. The coordinator counts the oldest
   * of those as attempted, so the jobs that cannot have caused the departure are returned first.
   */
  async leave(departure: QueueDeparture): Promise<void> {
    const isUnstarted = (departure === 'orderly' && this.#isBetweenJobs()) || this.#isBehindOtherQueue();
    for (const [packetId, held] of this.#held) {
      const isReturned =
        departure === 'shutdown' || (isUnstarted && held.sequence > this.#jobs.answeredSequence);
      if (isReturned && this.#latestPacketIds.get(held.key) === packetId) this.#note(held, 'return');
    }
    this.#isLeaving = true;
    this.#renewalTimer?.cancel();
    this.#wake?.();
    const worker = await this.#worker;
    if (this.#unsent.size > 0) void worker.acknowledge(this.#takeUnsent(), 'each');
    await worker.close();
  }

  onCapacity(): void {
    this.#wake?.();
  }

  onPuback(packetId: number, reasonCode: number): void {
    const held = this.#held.get(packetId);
    if (held === undefined) return;
    this.#held.delete(packetId);
    const jobs = this.#jobs;
    jobs.answeredSequence = Math.max(jobs.answeredSequence, held.sequence);
    jobs.answeredAtMs = this.#context.hub.clock.monotonic();
    for (const member of jobs.members.values()) if (member !== this) void member.#renew();
    this.#wake?.();
    const isLatest = this.#latestPacketIds.get(held.key) === packetId;
    if (isLatest) this.#latestPacketIds.delete(held.key);
    else if (isFailure(reasonCode)) return;
    this.#note(held, isFailure(reasonCode) ? 'release' : 'accept');
    this.#acknowledging ??= this.#acknowledge();
  }

  #note({ partition, offset }: Held, outcome: Outcome): void {
    if (!this.#unsent.has(partition)) this.#unsent.set(partition, []);
    this.#unsent.get(partition)!.push({ firstOffset: offset, lastOffset: offset, outcome });
  }

  /** The oldest job that the client has not gone past. */
  #nextJob(): Held | undefined {
    for (const held of this.#held.values()) if (held.sequence > this.#jobs.answeredSequence) return held;
    return undefined;
  }

  /** A client that leaves without a single PUBACK may have failed at its first job, however soon. */
  #isBetweenJobs(): boolean {
    const { answeredSequence, answeredAtMs } = this.#jobs;
    const reachedAtMs = Math.max(answeredAtMs, this.#nextJob()?.sentAtMs ?? 0);
    return answeredSequence > 0 && this.#context.hub.clock.monotonic() - reachedAtMs < BETWEEN_JOBS_MS;
  }

  #isBehindOtherQueue(): boolean {
    const sequence = this.#nextJob()?.sequence ?? 0;
    const nowMs = this.#context.hub.clock.monotonic();
    return [...this.#jobs.members.values()].some((member) => {
      const job = member.#nextJob();
      if (job === undefined || job.sequence >= sequence) return false;
      return nowMs - Math.max(job.sentAtMs, this.#jobs.answeredAtMs) < WAITED_LOCKS_MAX * member.#lockMs;
    });
  }

  /** Restarts the lock of the next job. The coordinator sees only its own queue, and not the jobs that are ahead. */
  async #renew(): Promise<void> {
    const job = this.#nextJob();
    if (job === undefined || this.#isRenewing) return;
    this.#isRenewing = true;
    const { topicId, partition } = job.partition;
    const acknowledgements = [{ firstOffset: job.offset, lastOffset: job.offset, outcome: 'renew' as const }];
    await (await this.#worker).acknowledge([{ topicId, partition, acknowledgements }], 'each');
    this.#isRenewing = false;
  }

  #renewWhileBehind(): void {
    if (this.#renewalTimer !== undefined || this.#jobs.members.size < 2 || !this.#isBehindOtherQueue())
      return;
    this.#renewalTimer = this.#context.hub.clock.setTimer(this.#lockMs / RENEWALS_PER_LOCK, () => {
      this.#renewalTimer = undefined;
      if (this.#isBehindOtherQueue()) void this.#renew();
      this.#renewWhileBehind();
    });
  }

  /** How long the window has been full without a PUBACK; 0 if it has room. */
  #stalledMs(): number {
    const session = this.#session;
    const isFull = this.#held.size >= this.#heldMax() || session.inFlight.windowCount >= session.inflightMax;
    if (!isFull || this.#held.size === 0) return 0;
    return this.#context.hub.clock.monotonic() - Math.max(this.#sentAtMs, this.#jobs.answeredAtMs);
  }

  /** Only a new connection frees the packet IDs of messages that a client never acknowledges. */
  #disconnectStalled(): void {
    const message = `No PUBACK for ${this.#held.size} messages of queue "${this.#queue}" in ${STALLED_LOCKS_MAX} lock durations`;
    const client = this.#context.clients.get(this.#session.clientId);
    client?.fail(new MqttError('queue-stalled', REASON.IMPLEMENTATION_SPECIFIC_ERROR, message));
  }

  async #acknowledge(): Promise<void> {
    // Also collects the acknowledgements that arrived together.
    const worker = await this.#worker;
    while (this.#unsent.size > 0) await worker.acknowledge(this.#takeUnsent(), 'each');
    this.#acknowledging = undefined;
  }

  #takeUnsent(): PartitionAcknowledgements[] {
    const unsent = [...this.#unsent];
    this.#unsent.clear();
    return unsent.map(([{ topicId, partition }, acknowledgements]) => ({
      topicId,
      partition,
      acknowledgements,
    }));
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { hub } = this.#context;
    const worker = await this.#worker;
    let lastError: string | undefined;
    while (!this.#isLeaving) {
      if (this.#credit() === 0) await this.#waitForCredit();
      const stalledLocks = this.#isLeaving ? 0 : this.#stalledMs() / this.#lockMs;
      if (stalledLocks >= STALLED_LOCKS_MAX && !this.#isBehindOtherQueue()) this.#disconnectStalled();
      // Even an empty request joins the queue, and can create it and set its filter.
      if (!this.#isAllowed()) continue;
      // Without credit, the request only keeps the membership alive.
      const isStalled = stalledLocks >= 1 && !this.#isBehindOtherQueue();
      const reply = await worker.acquire({ recordsMax: this.#credit(), waitMs: POLL_WAIT_MS, isStalled });
      if (!('error' in reply)) [this.#lockMs, this.#window] = [reply.lockMs, reply.window];
      let isHealthy = !('error' in reply);
      for (const grant of 'error' in reply ? [] : reply.grants) {
        if (this.#context.dispatchers.sourceOf(grant) === undefined) await hub.cluster.sync();
        isHealthy = (await worker.deliver(grant, this)) && isHealthy;
      }
      if (this.#isLeaving) return;
      this.#renewWhileBehind();
      const error = 'error' in reply && reply.error !== 'unavailable' ? reply.message : undefined;
      if (error !== undefined && error !== lastError)
        hub.log.warn('mqtt-queue-refused', {
          clientId: this.#session.clientId,
          queue: this.#queue,
          reason: error,
        });
      lastError = error;
      await (isHealthy ? nextTurn() : delay(hub.clock, RETRY_DELAY_MS));
    }
  }

  #credit(): number {
    const session = this.#session;
    if (!session.hasCapacity || !this.#isAllowed()) return 0;
    return Math.max(
      0,
      Math.min(session.inflightMax - session.inFlight.windowCount, this.#heldMax() - this.#held.size),
    );
  }

  #heldMax(): number {
    const declared = this.#session.connectInfo?.receiveMaximum ?? UNDECLARED_RECEIVE_MAXIMUM;
    return Math.min(
      declared,
      this.#window ?? (declared === UNDECLARED_RECEIVE_MAXIMUM ? DEFAULT_HELD_MAX : declared),
    );
  }

  #isAllowed(): boolean {
    return this.#context.hub.access.allows(this.#session.principal, 'read', 'group', this.#queue);
  }

  #waitForCredit(): Promise<void> {
    const { clock, access } = this.#context.hub;
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        stopListening();
        this.#wake = undefined;
        resolve();
      };
      const timer = clock.setTimer(Math.min(POLL_WAIT_MS, this.#lockMs), end);
      this.#wake = () => {
        if (this.#isLeaving || this.#credit() > 0) end();
      };
      const stopListening = access.onChange(this.#wake);
    });
  }

  open(range: RecordRange, partition: Partition): void {
    this.#source = this.#context.dispatchers.sourceOf(partition);
    this.#context.reader.open(range);
  }

  next(fromOffset: number): number {
    const { reader } = this.#context;
    return reader.next(fromOffset) ? reader.offset : -1;
  }

  send(deliveryCount: number): ReturnType<RecordOutlet['send']> {
    const { reader, counters } = this.#context;
    const session = this.#session;
    const source = this.#source;
    const subscription = session.subscriptions.get(this.#subscribed);
    if (source === undefined || subscription === undefined || this.#isLeaving || this.#credit() === 0)
      return 'return';
    const { partition } = source;
    const match = reader.match(source);
    if (
      !match.delivers ||
      !matchesFilter(this.#filter, match.topic) ||
      !session.mayRead(match.topic, partition.topic, reader.stamp)
    )
      return 'decline';
    // A republished job can carry the delivery count of its earlier life.
    const message = reader.readForResend(match, session.version === 5, DELIVERY_COUNT_NAME);
    if (message.remainingMs <= 0) {
      counters.droppedExpired++;
      return 'gap';
    }
    const packetId = session.deliverFromQueue(message, subscription, deliveryCount);
    if (packetId === 'blocked') return 'return';
    if (packetId === 'refused') return 'decline';
    const { offset } = reader;
    const key = `${partition.topicId}/${partition.partition}/${offset}`;
    this.#sentAtMs = this.#context.hub.clock.monotonic();
    this.#jobs.packetIds.add(packetId);
    this.#held.set(packetId, {
      partition,
      offset,
      key,
      sequence: ++this.#jobs.sentSequence,
      sentAtMs: this.#sentAtMs,
    });
    this.#latestPacketIds.set(key, packetId);
    return 'sent';
  }

  close(range: RecordRange): void {
    this.#context.reader.close(range);
  }
}
