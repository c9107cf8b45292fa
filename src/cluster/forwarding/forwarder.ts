// Sends one partition's writes to its leader, which may be this node, as an idempotent producer. Replies are applied in
// order, and a retry sends all unacknowledged batches again.

import type {
  AppendRejected,
  AppendRejection,
  PeerResult,
  Published,
  RecordWriter,
  Timer,
} from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { DetachedBatch, StorageError, sequenceAfter } from '../../../storage/index.ts';
import { toAppendRejection } from '../../hub/storage-errors.ts';
import { FORWARDING_ID_MIN } from '../metadata/producer-ids.ts';
import { NO_LEADER } from '../metadata/records.ts';
import type { ForwardingContext } from './context.ts';
import type { LeaderRoute } from './leader-route.ts';
import {
  BATCH_OVERHEAD_BYTES,
  BATCHES_IN_FLIGHT_MAX,
  FORWARD_TIMEOUT_MS,
  HELD_OVERHEAD_BYTES,
  PAUSE_COMMITS_MIN,
  PRODUCER_EPOCH_MAX,
  QUEUED_BYTES_MAX,
  ROUNDS_IN_FLIGHT_MAX,
  retryDelayMs,
} from './limits.ts';
import { type AppendReply, type AppendRequest, METHOD } from './messages.ts';

type Result = Published | AppendRejected;
export type Fill = (writer: RecordWriter) => void;

export interface AtomicBatchOptions {
  readonly logAppendTime: boolean;
  readonly byteLengthHint: number;
}

/** The node's forwarders share its producer ID until one of them has used all epochs. */
export interface ProducerIdSource {
  readonly initial: number;
  allocate(): Promise<number>;
}

/** The owner of the held writes. */
export interface HeldWrites {
  notify(): void;
  drop(forwarder: Forwarder): void;
}

interface PendingRecords {
  readonly records: DetachedBatch;
  /** The share of the node's `queuedBytes`. */
  countedBytes: number;
  readonly result: Promise<Result>;
  resolve(result: Result): void;
}

/** One connection's consecutive records for a partition. They wait outside the queue, where they delay nobody else. */
export interface HeldWrite extends PendingRecords {
  readonly forwarder: Forwarder;
  /** The write's range in `records`, which also holds the connection's other writes. */
  readonly start: number;
  end: number;
}

export interface QueuedBatch extends PendingRecords {
  readonly logAppendTime: boolean;
  readonly deadlineMs: number;
  /** In the current attempt. A batch that has failed also counts as `appended`, because nothing need wait for it. */
  progress: 'queued' | 'sent' | 'confirming' | 'appended';
  /** See {@link AppendRequest.isDependent}. */
  isDependent: boolean;
  /** Set if a round's batch must not overtake this one, because it could have later writes of the same connection. */
  keepsPlace: boolean;
  /** Assigned when the batch is first sent. */
  baseSequence: number | undefined;
  sentAtMs: number;
  /** The requests that are not known to have appended nothing. */
  possibleAppends: number;
  /** The reply in the current attempt. */
  reply: AppendReply | undefined;
}

/** A round's claim on a partition. Its batch stays outside the queue until it is sent, so other writes overtake it. */
export interface Booking {
  readonly lockId: number;
  readonly firstStamp: number;
  readonly attempt: number;
  /** See {@link AppendRequest.round}. */
  readonly stamps: number[];
  batch: QueuedBatch | undefined;
  /** Makes the round call {@link Forwarder.sendBooked} now. */
  settle(): void;
}

const RETRIABLE: readonly AppendRejection[] = ['not-leader', 'timeout', 'gap'];

export class Forwarder {
  /** Set when a sender has stopped waiting for the partition, until it commits a batch or gets another leader. */
  isStalled = false;
  /** At most one per sender. */
  #bookings: readonly Booking[] = [];
  /** The first stamp of the latest round that has sent a batch. */
  #roundStamp = 0;
  readonly #senders: HeldWrites;
  readonly #held = new Set<HeldWrite>();
  readonly #context: ForwardingContext;
  readonly #route: LeaderRoute;
  readonly #producerIds: ProducerIdSource;
  readonly #onCommitted: (endOffset: number) => void;
  /** Bounded by {@link QUEUED_BYTES_MAX}. The first `#sentCount` batches are in flight. */
  readonly #queue: QueuedBatch[] = [];
  #sentCount = 0;
  /** The round trip of the latest committed batch. */
  #commitMs = 0;
  #hasCommittedInAttempt = false;
  #attempt = 0;
  #failures = 0;
  #producerId: number;
  #producerEpoch = 0;
  #nextSequence = 0;
  #isAllocating = false;
  #retryTimer: Timer | undefined;

  constructor(
    context: ForwardingContext,
    route: LeaderRoute,
    producerIds: ProducerIdSource,
    senders: HeldWrites,
    onCommitted: (endOffset: number) => void,
  ) {
    this.#onCommitted = onCommitted;
    this.#context = context;
    this.#route = route;
    this.#senders = senders;
    this.#producerIds = producerIds;
    this.#producerId = FORWARDING_ID_MIN + producerIds.initial;
  }

  get route(): LeaderRoute {
    return this.#route;
  }

  get lastBatch(): QueuedBatch | undefined {
    return this.#queue.at(-1);
  }

  /** Whether the present leader has accepted a batch, and refused none since. */
  get isEstablished(): boolean {
    return this.#hasCommittedInAttempt && this.#isHealthy;
  }

  /** A retry may reach the leader after a later request, so only its commit counts. */
  get #isHealthy(): boolean {
    for (let index = 0; index < this.#sentCount; index++)
      if (this.#queue[index]!.reply?.refused !== undefined) return false;
    return this.#failures === 0;
  }

  /** Queues records. Without `atomic`, they join the batch of other recent writes. */
  write(fill: Fill, atomic?: AtomicBatchOptions, isDependent = false): Promise<Result> | AppendRejected {
    const last = atomic === undefined ? this.#queue.at(-1) : undefined;
    const records = this.#addRecords(fill, last?.records, atomic);
    if ('refused' in records) return records;
    const batch = records === last?.records ? last : this.#enqueue(records, atomic);
    assert(batch.baseSequence === undefined, 'no record joins a batch that has a baseSequence');
    this.#countBatch(batch);
    batch.isDependent ||= isDependent;
    this.#sendSoon();
    return batch.result;
  }

  /** Adds records to a connection's held writes, until {@link release}. */
  hold(fill: Fill, held: HeldWrite[]): Promise<Result> | AppendRejected {
    const last = held.at(-1);
    const open = last?.records.hasRoom ? last.records : undefined;
    const start = open?.recordCount ?? 0;
    const earlierBytes = open?.byteLength ?? -BATCH_OVERHEAD_BYTES;
    const records = this.#addRecords(fill, open);
    if ('refused' in records) return records;
    let write = last;
    if (write?.forwarder !== this || write.records !== records || write.end !== start) {
      const { result, resolve } = pendingResult();
      write = { forwarder: this, records, countedBytes: 0, start, end: start, result, resolve };
      this.#count(write, HELD_OVERHEAD_BYTES);
      this.#held.add(write);
      held.push(write);
    }
    write.end = records.recordCount;
    this.#count(write, write.countedBytes + records.byteLength - earlierBytes);
    return write.result;
  }

  /** Moves a held write to a batch, by default at the end of the queue, and returns that batch. */
  release(write: HeldWrite, batch: QueuedBatch = this.openBatch()): QueuedBatch {
    const wasHeld = this.#held.delete(write);
    assert(wasHeld, 'a write is released once, and not after it has failed');
    relayResult(batch.result, batch.records.recordCount - write.start, write.resolve);
    write.records.copyTo(batch.records, write.start, write.end);
    batch.isDependent = true;
    this.#count(write, 0);
    this.#countBatch(batch);
    this.#sendSoon();
    return batch;
  }

  /** Whether {@link openBatch} could be sent at once. */
  get canJoinGroup(): boolean {
    const next = this.#queue[this.#sentCount];
    return this.#canSend && (next === undefined || (next === this.lastBatch && next.records.hasRoom));
  }

  get #canSend(): boolean {
    return (
      this.#sentCount + this.#bookedCount < BATCHES_IN_FLIGHT_MAX &&
      this.#route.leader !== NO_LEADER &&
      this.#producerEpoch <= PRODUCER_EPOCH_MAX &&
      this.#isHealthy
    );
  }

  get #bookedCount(): number {
    return this.#bookings.reduce((count, { batch }) => count + (batch === undefined ? 0 : 1), 0);
  }

  /** The earliest place in the queue for a round's batch. */
  get #roundIndex(): number {
    return this.#queue.findLastIndex((batch) => batch.keepsPlace || batch.baseSequence !== undefined) + 1;
  }

  get isBooked(): boolean {
    return this.#bookings.length > 0;
  }

  /** Whether one more round's batch could be sent at once. */
  get canBook(): boolean {
    return (
      this.#canSend &&
      this.#roundIndex === this.#sentCount &&
      this.#queue.filter(({ keepsPlace }) => keepsPlace).length + this.#bookedCount < ROUNDS_IN_FLIGHT_MAX
    );
  }

  book(lockId: number, firstStamp: number, settle: () => void): Booking {
    const booking = { lockId, firstStamp, attempt: this.#attempt, stamps: [], batch: undefined, settle };
    this.#bookings = [...this.#bookings, booking];
    this.#sendSoon();
    return booking;
  }

  /** Whether all batches sent so far will get stamps below the round's records. */
  isValid({ attempt, firstStamp }: Booking): boolean {
    return attempt === this.#attempt && this.#isHealthy && this.#roundStamp < firstStamp;
  }

  /** Returns the booking's batch, if there is a place for it. A new batch must get a write synchronously. */
  batchOf(booking: Booking): QueuedBatch | undefined {
    if (booking.batch === undefined && this.canBook) booking.batch = this.#createBatch(new DetachedBatch());
    return booking.batch;
  }

  /** Ends a booking, and returns whether it has used its reservation. After a failure, its batch is queued without stamps. */
  sendBooked(booking: Booking): boolean {
    const { batch, lockId, stamps, firstStamp } = booking;
    if (batch !== undefined) this.#settleBookingsUpTo(firstStamp - 1);
    this.#bookings = this.#bookings.filter((other) => other !== booking);
    if (batch === undefined) return false;
    const index = this.#roundIndex;
    batch.keepsPlace = true;
    this.#queue.splice(index, 0, batch);
    const isUsed = index === this.#sentCount && this.#canSend && this.isValid(booking);
    if (isUsed) {
      this.#roundStamp = firstStamp;
      this.sendNext(batch, { round: { lockId, stamps } });
    }
    this.#sendSoon();
    return isUsed;
  }

  #settleBookingsUpTo(stamp: number): void {
    for (const booking of this.#bookings) if (booking.firstStamp <= stamp) booking.settle();
  }

  /** Returns the batch at the end of the queue that takes the next released write, which must follow synchronously. */
  openBatch(): QueuedBatch {
    const last = this.lastBatch;
    return last?.records.hasRoom ? last : this.#enqueue(new DetachedBatch());
  }

  sendNext(batch: QueuedBatch, fields: Pick<AppendRequest, 'round' | 'group'>): void {
    assert(batch === this.#queue[this.#sentCount], 'batches are sent in the order of #queue');
    this.#sentCount++;
    this.#send(batch, fields);
  }

  /**
   * Call it before a lock request, and the returned function after the reply. That marks the batches sent so far as
   * appended, unless one of them was refused or the leader has changed.
   */
  prepareConfirmation(): () => void {
    const attempt = this.#attempt;
    const sent = this.#queue.slice(0, this.#sentCount);
    return () => {
      if (attempt !== this.#attempt || !this.#isHealthy) return;
      for (const batch of sent) batch.progress = 'appended';
      this.#senders.notify();
    };
  }

  onLeaderChanged(): void {
    if (this.#route.leader !== NO_LEADER) this.isStalled = false;
    this.#failures = 0;
    this.#endAttempt();
    this.#sendSoon();
  }

  /** Fails every queued batch and held write, so that none overtakes a failed one. */
  fail(rejection: AppendRejected): void {
    this.#endAttempt();
    this.#failures = 0;
    // The log may hold the failed batches. Under their epoch, it would take later ones for duplicates of them.
    if (this.#queue[0]?.baseSequence !== undefined) {
      this.#producerEpoch++;
      this.#nextSequence = 0;
    }
    for (const booking of this.#bookings) {
      if (booking.batch !== undefined) this.#queue.push(booking.batch);
      booking.batch = undefined;
    }
    this.#context.counters.refusals += this.#queue.length + this.#held.size;
    const uncertain: AppendRejected = { ...rejection, isUncertain: true };
    for (const batch of this.#queue.splice(0))
      this.#complete(batch, batch.possibleAppends > 0 ? uncertain : rejection);
    if (this.#held.size === 0) return;
    for (const write of this.#held) this.#settle(write, rejection);
    this.#held.clear();
    this.#senders.drop(this);
  }

  #checkWrite(): AppendRejected | undefined {
    const { brokerEpoch, counters } = this.#context;
    if (brokerEpoch === undefined)
      return { refused: 'not-leader', message: 'this node is not registered in the cluster' };
    if (this.#route.isOffline) return this.#noLeader();
    if (counters.queuedBytes < QUEUED_BYTES_MAX) return undefined;
    return {
      refused: 'timeout',
      message: `${QUEUED_BYTES_MAX} bytes are already waiting for their leaders; retry later`,
    };
  }

  /** Adds the records to `open` if it has room, or else to a new batch. */
  #addRecords(
    fill: Fill,
    open: DetachedBatch | undefined,
    atomic?: AtomicBatchOptions,
  ): DetachedBatch | AppendRejected {
    const { counters } = this.#context;
    const rejection = this.#checkWrite();
    if (rejection !== undefined) {
      counters.refusals++;
      return rejection;
    }
    try {
      const records = open?.hasRoom ? open : new DetachedBatch(atomic?.byteLengthHint);
      records.add(fill);
      if (atomic !== undefined) records.finish();
      return records;
    } catch (error) {
      if (error instanceof StorageError) return toAppendRejection(error);
      throw error;
    }
  }

  #enqueue(records: DetachedBatch, atomic?: AtomicBatchOptions): QueuedBatch {
    const batch = this.#createBatch(records, atomic);
    this.#queue.push(batch);
    return batch;
  }

  #createBatch(records: DetachedBatch, atomic?: AtomicBatchOptions): QueuedBatch {
    const { clock } = this.#context;
    const { result, resolve } = pendingResult();
    return {
      records,
      countedBytes: 0,
      progress: 'queued',
      isDependent: false,
      keepsPlace: false,
      logAppendTime: atomic?.logAppendTime ?? false,
      deadlineMs: clock.monotonic() + FORWARD_TIMEOUT_MS,
      result,
      resolve,
      baseSequence: undefined,
      sentAtMs: 0,
      possibleAppends: 0,
      reply: undefined,
    };
  }

  #sendSoon(): void {
    if (this.#sentCount < this.#queue.length && !this.#isCollecting) this.#context.sends.add(this);
  }

  /** A batch of sporadic messages stays open until the earlier batches are committed, as in Nagle's algorithm. */
  get #isCollecting(): boolean {
    if (this.#sentCount === 0 || this.#sentCount !== this.#queue.length - 1) return false;
    // Rounds overtake an open batch, and could keep it waiting indefinitely.
    if (this.isBooked || this.#queue.some(({ keepsPlace }) => keepsPlace)) return false;
    const { hasRoom, clientPauseMs } = this.#queue[this.#sentCount]!.records;
    return (
      hasRoom &&
      clientPauseMs >= PAUSE_COMMITS_MIN * this.#commitMs &&
      this.#context.linger.isSporadic(clientPauseMs)
    );
  }

  sendQueued(): void {
    // The queued records may have to follow a round that is due.
    if (this.isBooked) this.#settleBookingsUpTo(this.#context.arrivals.next());
    if (this.#retryTimer !== undefined || this.#queue.length === 0) return;
    if (this.#route.leader === NO_LEADER) this.#onRefused(this.#noLeader());
    else if (this.#producerEpoch > PRODUCER_EPOCH_MAX) {
      void this.#replaceProducerId();
      this.#onRefused({
        refused: 'timeout',
        message: 'no producer ID is available; check that etcd is healthy',
      });
    } else {
      // A round needs a free place in all its partitions at once.
      const sentMax = BATCHES_IN_FLIGHT_MAX - Math.max(this.#bookedCount, this.#held.size > 0 ? 1 : 0);
      while (this.#sentCount < Math.min(this.#queue.length, sentMax))
        this.#send(this.#queue[this.#sentCount++]!);
    }
  }

  #send(batch: QueuedBatch, roundFields?: Pick<AppendRequest, 'round' | 'group'>): void {
    const context = this.#context;
    assert(context.brokerEpoch !== undefined, '#queue is empty while the node has no brokerEpoch');
    const { key, leader, leaderEpoch } = this.#route;
    const { bytes, recordCount, isMarked, needsFlush = false } = batch.records.finish();
    if (batch.baseSequence === undefined) {
      batch.baseSequence = this.#nextSequence;
      this.#nextSequence = sequenceAfter(this.#nextSequence, recordCount);
    }
    const request: AppendRequest = {
      key,
      leaderEpoch,
      brokerEpoch: context.brokerEpoch,
      requestNumber: ++context.lastRequestNumber,
      producerId: this.#producerId,
      producerEpoch: this.#producerEpoch,
      baseSequence: batch.baseSequence,
      logAppendTime: batch.logAppendTime,
      isPipelined: batch !== this.#queue[0],
      // A lingering leader would append the batch after its stamps are due.
      clientPauseMs: roundFields === undefined ? batch.records.clientPauseMs : 0,
      bytes,
      recordCount,
      isMarked,
      needsFlush,
      isDependent: batch.isDependent,
      catalogRevision: context.catalogRevision,
      isrRevision: context.isrRevision,
      ...roundFields,
    };
    batch.progress = 'sent';
    this.#senders.notify();
    const attempt = this.#attempt;
    batch.sentAtMs = context.clock.monotonic();
    const timeoutMs = Math.max(1, Math.ceil(batch.deadlineMs - batch.sentAtMs));
    batch.possibleAppends++;
    void context.peers
      .request<AppendRequest, AppendReply | undefined>(leader, METHOD.APPEND, request, timeoutMs)
      .then((result) => {
        const reply = this.#toReply(result);
        if (reply.refused !== undefined && !reply.isUncertain) batch.possibleAppends--;
        if (attempt !== this.#attempt) return;
        batch.reply = reply;
        this.#applyReplies();
      });
  }

  #toReply(result: PeerResult<AppendReply | undefined>): AppendReply {
    if (result.failed === undefined) return result.reply ?? this.#noLeader();
    const message = `the leader of ${this.#route.handle.name} did not confirm the write: ${result.message}`;
    return { refused: 'timeout', message, isUncertain: true };
  }

  #applyReplies(): void {
    for (let batch = this.#queue[0]; batch?.reply !== undefined; batch = this.#queue[0]) {
      const { reply } = batch;
      if (reply.refused !== undefined) {
        // The other replies tell which of the later batches certainly failed.
        if (this.#queue.slice(0, this.#sentCount).every((sent) => sent.reply !== undefined))
          this.#onRefused(reply);
        return;
      }
      assert(this.#sentCount > 0, 'only the first #sentCount batches have a reply');
      this.#queue.shift();
      this.#sentCount--;
      this.#commitMs = this.#context.clock.monotonic() - batch.sentAtMs;
      this.#failures = 0;
      this.#hasCommittedInAttempt = true;
      this.isStalled = false;
      this.#onCommitted(reply.baseOffset + batch.records.finish().recordCount);
      this.#context.isrRevision = Math.max(this.#context.isrRevision, reply.isrRevision ?? 0);
      this.#complete(batch, { baseOffset: reply.baseOffset });
      // If this node is the leader, an unanswered earlier attempt may still read the bytes.
      if (batch.possibleAppends === 1) batch.records.free();
    }
    this.#sendSoon();
  }

  /** A batch that may be in the log is retried after any error, to learn its outcome. */
  #onRefused({ refused, message }: AppendRejected): void {
    const { clock, counters } = this.#context;
    const { deadlineMs, possibleAppends } = this.#queue[0]!;
    const isRetriable = possibleAppends > 0 || RETRIABLE.includes(refused);
    const delayMs = retryDelayMs(this.#failures++);
    if (!isRetriable || this.#route.isOffline || clock.monotonic() + delayMs >= deadlineMs) {
      // A log from before the cluster existed can hold any producer ID, so take another.
      if (refused === 'fenced-producer' || refused === 'invalid-transaction')
        this.#producerEpoch = PRODUCER_EPOCH_MAX;
      this.fail({ refused, message });
      return;
    }
    counters.retries++;
    this.#endAttempt();
    this.#retryTimer = clock.setTimer(delayMs, () => {
      this.#retryTimer = undefined;
      this.sendQueued();
    });
  }

  #endAttempt(): void {
    this.#attempt++;
    for (const batch of this.#queue.slice(0, this.#sentCount)) {
      batch.reply = undefined;
      batch.progress = 'queued';
    }
    this.#hasCommittedInAttempt = false;
    this.#sentCount = 0;
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
  }

  #complete(batch: QueuedBatch, result: Result): void {
    batch.progress = 'appended';
    this.#settle(batch, result);
    this.#senders.notify();
  }

  #settle(pending: PendingRecords, result: Result): void {
    this.#count(pending, 0);
    pending.resolve(result);
  }

  #countBatch(batch: QueuedBatch): void {
    this.#count(batch, batch.records.byteLength + BATCH_OVERHEAD_BYTES);
  }

  #count(pending: PendingRecords, bytes: number): void {
    this.#context.counters.queuedBytes += bytes - pending.countedBytes;
    pending.countedBytes = bytes;
  }

  /** The next attempt repeats a failed allocation. */
  async #replaceProducerId(): Promise<void> {
    if (this.#isAllocating) return;
    this.#isAllocating = true;
    const producerId = await this.#producerIds.allocate().catch(() => undefined);
    this.#isAllocating = false;
    if (producerId === undefined) return;
    assert(this.#queue[0]?.baseSequence === undefined, 'no queued batch was sent under the old #producerId');
    this.#producerId = FORWARDING_ID_MIN + producerId;
    this.#producerEpoch = 0;
  }

  #noLeader(): AppendRejected {
    return { refused: 'not-leader', message: `${this.#route.handle.name} has no available leader` };
  }
}

function pendingResult(): Pick<PendingRecords, 'result' | 'resolve'> {
  const { promise: result, resolve } = Promise.withResolvers<Result>();
  return { result, resolve };
}

/** Passes a batch's result to a write whose records have moved by `shift` places. */
function relayResult(from: Promise<Result>, shift: number, resolve: (result: Result) => void): void {
  void from.then((result) =>
    resolve(result.refused === undefined ? { baseOffset: result.baseOffset! + shift } : result),
  );
}
