// A connected client's membership in one queue: acquires as many records as its window allows, and turns each PUBACK
// into an acknowledgement.
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { delay } from '../../../storage/base/timeout.ts';
import type {
  Acknowledgement,
  Hub,
  Partition,
  PartitionAcknowledgements,
  QueueError,
  QueueWorker,
  RecordOutlet,
  RecordRange,
} from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { Dispatchers } from '../delivery/dispatchers.ts';
import type { RecordReader } from '../delivery/record-reader.ts';
import { isFailure } from '../reason-codes.ts';
import type { Session } from '../session/session.ts';
import type { LogSource } from '../subscriptions/log-source.ts';
import { matchesFilter } from '../subscriptions/session-subscription.ts';
import { parseQueueFilter } from '../topic-filter.ts';

const POLL_WAIT_MS = 10_000;
const RETRY_DELAY_MS = 500;
/** The window of a client that declares no Receive Maximum. Its locks must not expire while messages wait in its socket. */
const DEFAULT_HELD_MAX = 20;
const UNDECLARED_RECEIVE_MAXIMUM = 65_535;

export interface MemberContext {
  readonly hub: Hub;
  readonly reader: RecordReader;
  readonly dispatchers: Dispatchers;
  readonly counters: MqttCounters;
}

interface Held {
  readonly partition: Partition;
  readonly offset: number;
  readonly key: string;
}

export class QueueMember implements RecordOutlet {
  readonly #context: MemberContext;
  readonly #session: Session;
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
  #isStarted = false;
  #isLeaving = false;

  constructor(context: MemberContext, session: Session, subscribed: string) {
    const { queue, filter } = parseQueueFilter(subscribed)!;
    this.#context = context;
    this.#session = session;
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
    return 'error' in reply ? reply : undefined;
  }

  start(): void {
    if (!this.#isStarted) void this.#run();
    this.#isStarted = true;
  }

  /** Sends the remaining acknowledgements, then releases what the client still holds. */
  async leave(): Promise<void> {
    this.#isLeaving = true;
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
    this.#wake?.();
    const isLatest = this.#latestPacketIds.get(held.key) === packetId;
    if (isLatest) this.#latestPacketIds.delete(held.key);
    else if (isFailure(reasonCode)) return;
    const { partition, offset } = held;
    const outcome = isFailure(reasonCode) ? 'release' : 'accept';
    if (!this.#unsent.has(partition)) this.#unsent.set(partition, []);
    this.#unsent.get(partition)!.push({ firstOffset: offset, lastOffset: offset, outcome });
    this.#acknowledging ??= this.#acknowledge();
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
      // Even an empty request joins the queue, and can create it and set its filter.
      if (!this.#isAllowed()) continue;
      // Without credit, the request only keeps the membership alive.
      const reply = await worker.acquire({ recordsMax: this.#credit(), waitMs: POLL_WAIT_MS });
      let isHealthy = !('error' in reply);
      for (const grant of 'error' in reply ? [] : reply.grants) {
        if (this.#context.dispatchers.sourceOf(grant) === undefined) await hub.cluster.sync();
        isHealthy = (await worker.deliver(grant, this)) && isHealthy;
      }
      if (this.#isLeaving) return;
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
    const declared = session.connectInfo?.receiveMaximum ?? UNDECLARED_RECEIVE_MAXIMUM;
    const heldMax = declared === UNDECLARED_RECEIVE_MAXIMUM ? DEFAULT_HELD_MAX : declared;
    return Math.max(0, Math.min(session.inflightMax - session.inflightCount, heldMax - this.#held.size));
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
      const timer = clock.setTimer(POLL_WAIT_MS, end);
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
      !session.mayRead(match.topic, partition.topic)
    )
      return 'decline';
    const message = reader.readForResend(match, session.version === 5);
    if (message.remainingMs <= 0) {
      counters.droppedExpired++;
      return 'gap';
    }
    const packetId = session.deliverFromQueue(message, subscription, deliveryCount);
    if (packetId === 'blocked') return 'return';
    if (packetId === 'refused') return 'decline';
    const { offset } = reader;
    const key = `${partition.topicId}/${partition.partition}/${offset}`;
    this.#held.set(packetId, { partition, offset, key });
    this.#latestPacketIds.set(key, packetId);
    return 'sent';
  }

  close(range: RecordRange): void {
    this.#context.reader.close(range);
  }
}
