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
  PAUSE_COMMITS_MIN,
  PRODUCER_EPOCH_MAX,
  QUEUED_BYTES_MAX,
  retryDelayMs,
} from './limits.ts';
import { type AppendReply, type AppendRequest, METHOD } from './messages.ts';
import type { Round, RoundMember, Rounds } from './ordering/rounds.ts';

type Result = Published | AppendRejected;
type Fill = (writer: RecordWriter) => void;

export interface AtomicBatchOptions {
  readonly logAppendTime: boolean;
  readonly byteLengthHint: number;
}

/** The node's forwarders share its producer ID until one of them has used all epochs. */
export interface ProducerIdSource {
  readonly initial: number;
  allocate(): Promise<number>;
}

interface QueuedBatch {
  readonly records: DetachedBatch;
  readonly logAppendTime: boolean;
  /** The batch is held until this is released. */
  readonly round: Round | undefined;
  /** Pairs of a record's index and the round's rank from that record on. */
  readonly ranks: number[];
  readonly deadlineMs: number;
  readonly result: Promise<Result>;
  resolve(result: Result): void;
  /** Assigned when the batch is first sent. */
  baseSequence: number | undefined;
  sentAtMs: number;
  /** The requests that are not known to have appended nothing. */
  possibleAppends: number;
  /** The reply in the current attempt. */
  reply: AppendReply | undefined;
}

const RETRIABLE: readonly AppendRejection[] = ['not-leader', 'timeout', 'gap'];

export class Forwarder implements RoundMember {
  isStalled = false;
  readonly #rounds: Rounds;
  readonly #context: ForwardingContext;
  readonly #route: LeaderRoute;
  readonly #producerIds: ProducerIdSource;
  readonly #onCommitted: (endOffset: number) => void;
  /** Bounded by {@link QUEUED_BYTES_MAX}. The first `#sentCount` batches are in flight. */
  readonly #queue: QueuedBatch[] = [];
  #sentCount = 0;
  /** The round trip of the latest committed batch. */
  #commitMs = 0;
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
    rounds: Rounds,
    onCommitted: (endOffset: number) => void,
  ) {
    this.#onCommitted = onCommitted;
    this.#context = context;
    this.#route = route;
    this.#rounds = rounds;
    this.#producerIds = producerIds;
    this.#producerId = FORWARDING_ID_MIN + producerIds.initial;
  }

  get route(): LeaderRoute {
    return this.#route;
  }

  get hasPendingWrites(): boolean {
    return this.#queue.length > 0;
  }

  /** Queues records. Without `atomic`, they join the batch of other recent writes. */
  write(fill: Fill, atomic?: AtomicBatchOptions): Promise<Result> | AppendRejected {
    const { counters } = this.#context;
    const { predecessor, open } = this.#rounds;
    this.#rounds.predecessor = undefined;
    const rejection = this.#checkWrite();
    if (rejection !== undefined) {
      counters.refusals++;
      return rejection;
    }
    const last = this.#queue.at(-1);
    const needsRound = predecessor !== undefined || isHeld(last);
    try {
      if (atomic !== undefined || !last?.records.hasRoom || (needsRound && (!open || last.round !== open))) {
        const batch = this.#enqueue(fill, atomic, needsRound);
        rankRecord(batch, 0, predecessor);
        return batch.result;
      }
      assert(last.baseSequence === undefined, 'no record joins a batch that has a baseSequence');
      const { byteLength, recordCount } = last.records;
      last.records.add(fill);
      rankRecord(last, recordCount, predecessor);
      counters.queuedBytes += last.records.byteLength - byteLength;
      this.#sendSoon();
      return last.result;
    } catch (error) {
      if (error instanceof StorageError) return toAppendRejection(error);
      throw error;
    }
  }

  isReadyFor(round: Round): boolean {
    const next = this.#queue[this.#sentCount];
    if (next !== undefined && !isHeld(next)) return false;
    if (this.#queue.slice(0, this.#sentCount).some(({ reply }) => reply?.refused !== undefined)) return false;
    // A retry may reach the leader after the lock request, so only its commit counts.
    if (this.#failures > 0 && this.#sentCount > 0) return false;
    if (next?.round !== round) return true;
    return (
      this.#sentCount < BATCHES_IN_FLIGHT_MAX &&
      this.#route.leader !== NO_LEADER &&
      this.#retryTimer === undefined
    );
  }

  onLeaderChanged(): void {
    if (this.#route.leader !== NO_LEADER) this.isStalled = false;
    this.#failures = 0;
    this.#endAttempt();
    this.#sendSoon();
  }

  /** Fails every queued batch, so that none overtakes a failed one. */
  fail(rejection: AppendRejected): void {
    this.#endAttempt();
    this.#failures = 0;
    // The log may hold the failed batches. Under their epoch, it would take later ones for duplicates of them.
    if (this.#queue[0]?.baseSequence !== undefined) {
      this.#producerEpoch++;
      this.#nextSequence = 0;
    }
    this.#context.counters.refusals += this.#queue.length;
    const uncertain: AppendRejected = { ...rejection, isUncertain: true };
    for (const batch of this.#queue.splice(0))
      this.#complete(batch, batch.possibleAppends > 0 ? uncertain : rejection);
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

  #enqueue(fill: Fill, atomic: AtomicBatchOptions | undefined, needsRound: boolean): QueuedBatch {
    const { clock, counters } = this.#context;
    const records = new DetachedBatch(atomic?.byteLengthHint);
    records.add(fill);
    if (atomic !== undefined) records.finish();
    let resolve!: QueuedBatch['resolve'];
    const result = new Promise<Result>((settle) => {
      resolve = settle;
    });
    const batch: QueuedBatch = {
      records,
      round: needsRound ? this.#rounds.join(this) : undefined,
      ranks: [],
      logAppendTime: atomic?.logAppendTime ?? false,
      deadlineMs: clock.monotonic() + FORWARD_TIMEOUT_MS,
      result,
      resolve,
      baseSequence: undefined,
      sentAtMs: 0,
      possibleAppends: 0,
      reply: undefined,
    };
    this.#queue.push(batch);
    counters.queuedBytes += records.byteLength + BATCH_OVERHEAD_BYTES;
    this.#sendSoon();
    return batch;
  }

  #sendSoon(): void {
    if (this.#sentCount < this.#queue.length && !this.#isCollecting) this.#context.sends.add(this);
  }

  /** A batch of sporadic messages stays open until the earlier batches are committed, as in Nagle's algorithm. */
  get #isCollecting(): boolean {
    if (this.#sentCount === 0 || this.#sentCount !== this.#queue.length - 1) return false;
    const { hasRoom, clientPauseMs } = this.#queue[this.#sentCount]!.records;
    return (
      hasRoom &&
      clientPauseMs >= PAUSE_COMMITS_MIN * this.#commitMs &&
      this.#context.linger.isSporadic(clientPauseMs)
    );
  }

  sendQueued(): void {
    this.#rounds.notify();
    if (this.#retryTimer !== undefined || this.#queue.length === 0) return;
    if (this.#route.leader === NO_LEADER) this.#onRefused(this.#noLeader());
    else if (this.#producerEpoch > PRODUCER_EPOCH_MAX) {
      void this.#replaceProducerId();
      this.#onRefused({
        refused: 'timeout',
        message: 'no producer ID is available; check that etcd is healthy',
      });
    } else {
      while (
        this.#sentCount < Math.min(this.#queue.length, BATCHES_IN_FLIGHT_MAX) &&
        !isHeld(this.#queue[this.#sentCount])
      )
        this.#send(this.#queue[this.#sentCount++]!);
    }
  }

  #send(batch: QueuedBatch): void {
    const context = this.#context;
    assert(context.brokerEpoch !== undefined, '#queue is empty while the node has no brokerEpoch');
    const { key, leader, leaderEpoch } = this.#route;
    const { bytes, recordCount, isMarked, needsFlush = false } = batch.records.finish();
    if (batch.baseSequence === undefined) {
      batch.baseSequence = this.#nextSequence;
      this.#nextSequence = sequenceAfter(this.#nextSequence, recordCount);
    }
    const grant = batch.round?.grant;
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
      // A lingering leader would append the batch after the lock has ended.
      clientPauseMs: grant === undefined ? batch.records.clientPauseMs : 0,
      bytes,
      recordCount,
      isMarked,
      needsFlush,
      ...(grant && {
        round: {
          lockId: grant.lockId,
          stamps: batch.ranks.map((value, at) => (at % 2 === 0 ? value : grant.firstStamp + value)),
        },
      }),
    };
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
      this.isStalled = false;
      this.#onCommitted(reply.baseOffset + batch.records.finish().recordCount);
      this.#complete(batch, reply);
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
    for (const batch of this.#queue.slice(0, this.#sentCount)) batch.reply = undefined;
    this.#sentCount = 0;
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
  }

  #complete(batch: QueuedBatch, result: Result): void {
    this.#context.counters.queuedBytes -= batch.records.byteLength + BATCH_OVERHEAD_BYTES;
    batch.resolve(result);
    this.#rounds.notify();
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

function isHeld(batch: QueuedBatch | undefined): boolean {
  return batch?.round?.isReleased === false;
}

function rankRecord(
  { round, ranks }: QueuedBatch,
  index: number,
  predecessor: RoundMember | undefined,
): void {
  if (round === undefined) return;
  if (predecessor !== undefined) {
    round.predecessors.add(predecessor);
    round.rank++;
  }
  if (ranks.at(-1) !== round.rank) ranks.push(index, round.rank);
}
