// Tracks a client's publishes until they are stored, and acknowledges them in arrival order. The queue is bounded,
// which applies backpressure to a client that publishes faster than the disk.
import { FairQueue } from '../../../../storage/base/fair-queue.ts';
import { freeBuffer } from '../../../../storage/base/free-buffer.ts';
import type { Owner } from '../../../access/owners.ts';
import type { AppendRejected, Published } from '../../../port/index.ts';
import { isRetriableAppend } from '../../../writes/error-classes.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../../reason-codes.ts';
import { ACKNOWLEDGEMENT } from '../../wire/packets/acknowledgement.ts';
import type { Session } from '../live/session.ts';
import type { PublishRejection } from './routes.ts';
import {
  type Answer,
  type InboundPublish,
  type WaitingContext,
  WaitingPublishes,
} from './waiting-publishes.ts';

const RECORD_FRAME_BYTES = 48;

interface CapacityWaiter {
  onInputTurn(): void;
}

/** Packet bytes awaiting storage, across all connections. When it is full, users take turns. */
export class UnstoredBytes {
  readonly #bytesMax: number;
  readonly #capacityWaiters = new FairQueue<CapacityWaiter>();
  readonly #isForwarded: boolean;
  #bytes = 0;

  constructor(bytesMax: number, isForwarded = false) {
    this.#bytesMax = bytesMax;
    this.#isForwarded = isForwarded;
  }

  /** Backpressure must begin before a cluster's forwarding queue, which holds whole records, is full. */
  sizeOf(packetBytes: number, attributeBytes: number): number {
    return this.#isForwarded ? packetBytes + attributeBytes + RECORD_FRAME_BYTES : packetBytes;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  remove(bytes: number): void {
    this.#bytes -= bytes;
    while (!this.isFull && !this.#capacityWaiters.isEmpty) this.#capacityWaiters.shift()!.onInputTurn();
  }

  /** Calls `onInputTurn` once, when usage falls below the limit. */
  waitForCapacity(owner: Owner, waiter: CapacityWaiter): void {
    this.#capacityWaiters.add(owner, waiter);
  }

  cancelWait(owner: Owner, waiter: CapacityWaiter): void {
    this.#capacityWaiters.delete(owner, waiter);
  }
}

/** A message that may have been stored cannot be refused. Closing the connection makes the client send it again. */
const OUTCOME_UNKNOWN = REASON.SERVER_BUSY;

/** With `isInLog`, the append has succeeded, and only the retained table lacks the message so far. */
export type PublishResult =
  Published | (AppendRejected & { readonly isInLog?: true; readonly confirm?: InboundPublish['confirm'] });

interface Outcome extends Answer, Pick<InboundPublish, 'confirm'> {
  /** Set for a temporary failure: the hub retries the publishes, or leaves them for the client to send again. */
  readonly fate?: 'waiting' | 'discarded';
  readonly isDiskFault?: boolean;
}

const STORED: Outcome = { reasonCode: REASON.SUCCESS, message: '' };

/** Consecutive publishes that share a flush, and therefore a promise. */
interface PublishBatch {
  readonly logWrite: Promise<Published | AppendRejected> | undefined;
  /** Undefined while the flush is pending. */
  outcome: Outcome | undefined;
  /** The publishes that need an answer. Those with QoS 0 are only counted. */
  first: InboundPublish | undefined;
  last: InboundPublish | undefined;
  /** The publish repeats a QoS 2 publish, whose state it must not change. */
  isDuplicate: boolean;
  count: number;
  /** The accepted publishes among `count`, without duplicates, rejects and their copies. */
  appendCount: number;
  bytes: number;
  /** Input buffers that no later batch refers to. */
  inputs: Buffer[] | undefined;
  next: PublishBatch | undefined;
  readonly flow: PublishFlow;
  /** The next batch, of any client, that waits for the same log write. */
  nextWaiting: PublishBatch | undefined;
}

/** The batch that started last, until its write ends. Consecutive batches that wait for the same write share one callback. */
let lastWaiting: PublishBatch | undefined;

interface FlowContext extends WaitingContext {
  readonly unstored: UnstoredBytes;
}

interface PublishFlowOptions {
  readonly callbacks: PublishCallbacks;
  readonly session: Session;
  readonly context: FlowContext;
  readonly publishesMax: number;
  readonly bytesMax: number;
}

export interface PublishCallbacks {
  /** Called once after {@link PublishFlow.watchProgress}, when one or more publishes have completed. */
  onProgress(): void;
  /** MQTT 3 has no negative acknowledgement, so a rejected publish must close the connection [MQTT-3.3.5-2]. */
  onFatalRejection(reasonCode: number, message: string): void;
  /** Called for every rejection, at any QoS. */
  onRejected(reasonCode: number, message: string, qos0Count: number): void;
  /** Handles a waiting publish again. A promise means that it must be called again afterwards. */
  retryPublish(publish: InboundPublish): Promise<unknown> | undefined;
  fail(error: unknown): void;
}

export class PublishFlow {
  readonly #callbacks: PublishCallbacks;
  readonly #session: Session;
  readonly #context: FlowContext;
  readonly #unstored: UnstoredBytes;
  readonly #publishesMax: number;
  readonly #bytesMax: number;
  #isWatched = false;
  /** A linked queue, because an array that empties after each publish reallocates its elements every time. */
  #firstBatch: PublishBatch | undefined;
  #lastBatch: PublishBatch | undefined;
  /** Set from a temporary failure until its publishes are answered. */
  #waiting: WaitingPublishes | undefined;
  #count = 0;
  #bytes = 0;
  #isCompleting = false;
  #delaysSubscribe = false;
  #closed = false;
  #emptyWaiters: (() => void)[] | undefined;

  constructor(options: PublishFlowOptions) {
    this.#callbacks = options.callbacks;
    this.#session = options.session;
    this.#context = options.context;
    this.#unstored = options.context.unstored;
    this.#publishesMax = options.publishesMax;
    this.#bytesMax = options.bytesMax;
  }

  /** Whether the next publish has to wait. */
  get isFull(): boolean {
    return this.#count >= this.#publishesMax || this.#bytes >= this.#bytesMax || this.#unstored.isFull;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** The publishes that a new one must not overtake, if any. */
  get blocking(): WaitingPublishes | undefined {
    return this.#waiting?.isBlocking ? this.#waiting : undefined;
  }

  /** Whether a publish that must be stored before the next SUBSCRIBE may be among the pending ones. */
  get delaysSubscribe(): boolean {
    return this.#delaysSubscribe;
  }

  /** Call for the publish that was just added. */
  delaySubscribe(): void {
    this.#delaysSubscribe = true;
  }

  watchProgress(): void {
    this.#isWatched = true;
  }

  /** Resolves when no write is pending. Publishes may still wait for a retry. */
  settled(): Promise<void> {
    if (this.isEmpty) return Promise.resolve();
    return new Promise((resolve) => {
      this.#emptyWaiters ??= [];
      this.#emptyWaiters.push(resolve);
    });
  }

  /** Frees an input buffer once the pending publishes need no retry from it. {@link WaitingPublishes} has its own copies. */
  freeAfterPending(input: Buffer): void {
    const batch = this.#lastBatch;
    if (batch === undefined) freeBuffer(input);
    else if (batch.inputs === undefined) batch.inputs = [input];
    else batch.inputs.push(input);
  }

  /** Tracks a publish that has been appended to the log. Here and below, `publish` is undefined at QoS 0. */
  add(
    logWrite: Promise<Published | AppendRejected>,
    publish: InboundPublish | undefined,
    bytes: number,
  ): void {
    this.#bytes += bytes;
    this.#unstored.add(bytes);
    if (publish?.qos === 2) this.#session.received.set(publish.packetId, 'storing');
    const lastBatch = this.#lastBatch;
    if (lastBatch === undefined || lastBatch.logWrite !== logWrite || lastBatch.outcome !== undefined) {
      this.#startBatch(logWrite, publish, bytes).appendCount++;
      return;
    }
    if (publish !== undefined) {
      if (lastBatch.last === undefined) lastBatch.first = publish;
      else lastBatch.last.nextInBatch = publish;
      lastBatch.last = publish;
    }
    this.#count++;
    lastBatch.count++;
    lastBatch.appendCount++;
    lastBatch.bytes += bytes;
  }

  /** Tracks a write without a response, such as the copy of a rejected publish. Later responses and the session's end wait for it. */
  addUnanswered(logWrite: Promise<Published | AppendRejected>, bytes: number): void {
    this.#bytes += bytes;
    this.#unstored.add(bytes);
    this.#startBatch(logWrite, undefined, bytes);
  }

  #startBatch(
    logWrite: Promise<Published | AppendRejected>,
    publish: InboundPublish | undefined,
    bytes: number,
  ): PublishBatch {
    const batch = this.#enqueue(logWrite, publish, bytes);
    if (lastWaiting?.logWrite === logWrite) lastWaiting.nextWaiting = batch;
    else void logWrite.then(PublishFlow.#onWritten.bind(undefined, batch));
    lastWaiting = batch;
    return batch;
  }

  static #onWritten(first: PublishBatch, result: Published | AppendRejected): void {
    // Close the chain first, so that a re-entrant publish with the same promise gets a new callback.
    if (lastWaiting?.logWrite === first.logWrite) lastWaiting = undefined;
    const outcome = outcomeOf(result);
    for (let next: PublishBatch | undefined = first; next !== undefined;) {
      const batch: PublishBatch = next;
      next = batch.nextWaiting;
      // A batch that is queued behind a stalled write must not keep other clients' batches alive.
      batch.nextWaiting = undefined;
      try {
        batch.flow.#decide(batch, outcome);
      } catch (error) {
        // Report an internal error without withholding the other clients' acknowledgements.
        void Promise.reject(error);
      }
    }
  }

  /** Rejects a publish without appending it. The acknowledgement still waits for earlier publishes. */
  reject({ reasonCode, message, isRetriable }: PublishRejection, publish: InboundPublish | undefined): void {
    const outcome: Outcome = isRetriable ? { reasonCode, message, fate: 'waiting' } : { reasonCode, message };
    this.#decide(this.#enqueue(undefined, publish, 0), outcome);
  }

  /** Acknowledges a publish that is not stored. At QoS 2 it leaves no state, because a repetition does no harm. */
  acknowledgeDropped(publish: InboundPublish): void {
    if (publish.qos === 2) this.#session.received.delete(publish.packetId);
    this.#decide(this.#enqueue(undefined, publish, 0), STORED);
  }

  #decide(batch: PublishBatch, outcome: Outcome): void {
    batch.outcome = outcome;
    if (outcome.fate !== undefined && batch.first !== undefined && !this.#closed)
      this.#block(outcome, batch.first);
    this.#acknowledgeCompleted();
  }

  /** Hands all unanswered publishes to {@link WaitingPublishes}. */
  #block({ message, isDiskFault }: Outcome, failed: InboundPublish): void {
    const wasBlocking = this.blocking !== undefined;
    this.#waiting ??= this.#startWaiting(message);
    this.#waiting.noteFailure(message, isDiskFault ? failed.partition : undefined);
    if (wasBlocking) return;
    for (let batch = this.#firstBatch; batch !== undefined; batch = batch.next)
      for (let publish = batch.first; publish !== undefined; publish = publish.nextInBatch)
        if (publish.state === undefined) this.#waiting.add(publish, 'writing');
  }

  #startWaiting(message: string): WaitingPublishes {
    this.#context.hub.log.warn('mqtt-publish-waiting', { clientId: this.#session.clientId, message });
    return new WaitingPublishes({
      context: this.#context,
      session: this.#session,
      bytesMax: this.#bytesMax,
      retry: (publish) => this.#retry(publish),
      isFlowFull: () => this.isFull,
      answer: (publish, answer) => this.#answer(publish, answer),
      fail: (error) => this.#callbacks.fail(error),
      onDrained: () => {
        this.#waiting = undefined;
      },
    });
  }

  #retry(publish: InboundPublish): Promise<unknown> | undefined {
    if (publish.confirm === undefined) return this.#callbacks.retryPublish(publish);
    this.#startBatch(publish.confirm(), publish, 0).appendCount++;
    return undefined;
  }

  #enqueue(
    logWrite: PublishBatch['logWrite'],
    publish: InboundPublish | undefined,
    bytes: number,
  ): PublishBatch {
    const batch: PublishBatch = {
      logWrite,
      outcome: undefined,
      first: publish,
      last: publish,
      isDuplicate: false,
      count: 1,
      appendCount: 0,
      bytes,
      inputs: undefined,
      next: undefined,
      flow: this,
      nextWaiting: undefined,
    };
    if (this.#lastBatch === undefined) this.#firstBatch = batch;
    else this.#lastBatch.next = batch;
    this.#lastBatch = batch;
    this.#count++;
    return batch;
  }

  /**
   * Acknowledges a duplicate QoS 2 publish without storing it again [MQTT-4.3.3-10].
   * @param confirm may return work that the acknowledgement must wait for. Its failures must be uncertain.
   */
  acknowledgeDuplicate(
    publish: InboundPublish,
    confirm?: () => Promise<Published | AppendRejected> | undefined,
  ): void {
    if (this.#session.received.get(publish.packetId) !== 'stored') return;
    const confirmation = confirm?.();
    const batch = confirmation
      ? this.#startBatch(confirmation, publish, 0)
      : this.#enqueue(undefined, publish, 0);
    batch.isDuplicate = true;
    if (confirmation === undefined) this.#decide(batch, STORED);
  }

  /** Stops acknowledging. Pending bytes stay counted until their writes finish. */
  close(): void {
    this.#closed = true;
    this.#waiting?.close();
  }

  /** Acknowledges completed batches, up to the first pending one. */
  #acknowledgeCompleted(): void {
    // A callback may publish and re-enter here. The outer loop then handles the new batch in order.
    if (this.#isCompleting || !this.#completeBatches()) return;
    this.#waiting?.advance();
    if (this.isEmpty) {
      this.#delaysSubscribe = false;
      if (this.#emptyWaiters !== undefined) for (const resolve of this.#emptyWaiters) resolve();
      this.#emptyWaiters = undefined;
    }
    if (!this.#isWatched) return;
    this.#isWatched = false;
    this.#callbacks.onProgress();
  }

  /** Returns whether any batch was complete. */
  #completeBatches(): boolean {
    let hasCompletedAny = false;
    this.#isCompleting = true;
    try {
      for (;;) {
        const batch = this.#firstBatch;
        if (batch?.outcome === undefined) break;
        // Remove it first, so that a re-entrant `add` cannot extend it.
        this.#firstBatch = batch.next;
        if (batch.next === undefined) this.#lastBatch = undefined;
        batch.next = undefined;
        hasCompletedAny = true;
        this.#bytes -= batch.bytes;
        this.#completeBatch(batch, batch.outcome);
        batch.inputs?.forEach(freeBuffer);
        this.#unstored.remove(batch.bytes);
      }
    } finally {
      this.#isCompleting = false;
    }
    return hasCompletedAny;
  }

  #completeBatch(batch: PublishBatch, outcome: Outcome): void {
    const { reasonCode, message, confirm } = outcome;
    const { counters } = this.#context;
    const hasFailed = isFailure(reasonCode);
    let refusedCount = hasFailed ? batch.count : 0;
    let qos0Count = batch.count;
    if (!hasFailed) counters.publishesStored += batch.appendCount;
    this.#count -= batch.count;
    for (let next = batch.first; next !== undefined;) {
      const publish: InboundPublish = next;
      next = publish.nextInBatch;
      publish.nextInBatch = undefined;
      qos0Count--;
      // A publish of unknown outcome stays pending in its session until a scan of the log decides.
      if (publish.qos === 2 && !batch.isDuplicate && reasonCode !== OUTCOME_UNKNOWN)
        this.noteReceived(publish.packetId, hasFailed);
      if (this.#closed) continue;
      // A disconnect would also make the client repeat the stored publishes behind this one. QoS 2 needs the log's scan.
      const canConfirm = confirm !== undefined && publish.qos === 1;
      if (canConfirm) publish.confirm = confirm;
      const fate = canConfirm ? 'waiting' : outcome.fate;
      if (fate === 'waiting') refusedCount--;
      // No later publish may be retried ahead of one that the client has to send again.
      const mustClose = reasonCode === OUTCOME_UNKNOWN && fate === undefined;
      if (publish.state === undefined || mustClose) this.#answer(publish, outcome);
      else this.#waiting!.settle(publish, fate ?? outcome);
    }
    counters.publishesRefused += refusedCount;
    if (refusedCount > 0) this.#callbacks.onRejected(reasonCode, message, qos0Count);
  }

  /** A rejection ends the QoS 2 flow (section 4.3.3). An early PUBREL may have ended it already. */
  noteReceived(packetId: number, hasFailed: boolean): void {
    const { received, durable } = this.#session;
    if (hasFailed) {
      received.delete(packetId);
      durable?.received.refused(packetId);
    } else if (received.has(packetId)) {
      received.set(packetId, 'stored');
      durable?.received.stored(packetId);
    }
  }

  #answer({ qos, packetId }: InboundPublish, { reasonCode, message }: Answer): void {
    if (!isFailure(reasonCode))
      this.#session.acknowledge(
        qos === 1 ? ACKNOWLEDGEMENT.PUBACK : ACKNOWLEDGEMENT.PUBREC,
        packetId,
        reasonCode,
      );
    else if (this.#session.version === 5 && reasonCode !== OUTCOME_UNKNOWN)
      this.#session.rejectPublish(qos, packetId, reasonCode, message);
    else {
      this.close();
      this.#callbacks.onFatalRejection(reasonCode, message);
    }
  }
}

function outcomeOf(result: PublishResult): Outcome {
  if (result.refused === undefined) return STORED;
  const { refused, message, isUncertain, isInLog, confirm } = result;
  // Every retry would add a copy to the log.
  if (isInLog)
    return {
      reasonCode: isUncertain ? OUTCOME_UNKNOWN : REASON.SUCCESS,
      message,
      fate: 'discarded',
      confirm,
    };
  if (isUncertain) return { reasonCode: OUTCOME_UNKNOWN, message };
  const reasonCode = REASON_BY_ERROR[refused];
  return isRetriableAppend(refused)
    ? { reasonCode, message, fate: 'waiting', isDiskFault: refused === 'storage' }
    : { reasonCode, message };
}
