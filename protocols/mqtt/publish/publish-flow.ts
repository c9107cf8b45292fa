// Tracks a client's publishes until they are stored, and acknowledges them in arrival order. The queue is bounded,
// which applies backpressure to a client that publishes faster than the disk.
import { FairQueue } from '../../../storage/base/fair-queue.ts';
import type { Owner } from '../../access/owners.ts';
import type { AppendRejected, Published } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import { ACKNOWLEDGEMENT } from '../packets/acknowledgement.ts';
import type { QoS } from '../packets/publish.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import type { Session } from '../session/session.ts';

const RECORD_FRAME_BYTES = 48;

/** Packet bytes awaiting storage, across all connections. When it is full, users take turns. */
export class UnstoredBytes {
  readonly #bytesMax: number;
  readonly #capacityWaiters = new FairQueue<() => void>();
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
    while (!this.isFull && !this.#capacityWaiters.isEmpty) this.#capacityWaiters.shift()!();
  }

  /** Calls `proceed` once, when usage falls below the limit. */
  waitForCapacity(owner: Owner, proceed: () => void): void {
    this.#capacityWaiters.add(owner, proceed);
  }

  cancelWait(owner: Owner, proceed: () => void): void {
    this.#capacityWaiters.delete(owner, proceed);
  }
}

/** A message that may have been stored cannot be refused. Closing the connection makes the client send it again. */
const OUTCOME_UNKNOWN = REASON.SERVER_BUSY;

/** Takes the place of the QoS in an entry that gets a PUBREC but leaves the session's state unchanged. */
const QOS_2_DUPLICATE = 3;

/** Initial capacity of the ring buffer. */
const ENTRIES_MIN = 16;
const NO_ENTRIES = new Uint32Array(0);

/** Consecutive publishes that share a flush, and therefore a promise. */
interface PublishBatch {
  readonly logWrite: Promise<Published | AppendRejected> | undefined;
  /** Undefined while the flush is pending. */
  reasonCode: number | undefined;
  message: string;
  /** The first publish, packed by {@link packEntry}. The others are in the flow's ring buffer. */
  readonly firstEntry: number;
  count: number;
  /** The accepted publishes among `count`, without duplicates, rejects and their copies. */
  appendCount: number;
  bytes: number;
  next: PublishBatch | undefined;
  readonly flow: PublishFlow;
  /** The next batch, of any client, that waits for the same log write. */
  nextWaiting: PublishBatch | undefined;
}

/** The batch that started last, until its write ends. Consecutive batches that wait for the same write share one callback. */
let lastWaiting: PublishBatch | undefined;

interface PublishFlowOptions {
  readonly callbacks: PublishCallbacks;
  readonly session: Session;
  readonly counters: MqttCounters;
  readonly unstored: UnstoredBytes;
  readonly publishesMax: number;
  readonly bytesMax: number;
}

export interface PublishCallbacks {
  /** Called once after {@link PublishFlow.watchProgress}, when one or more publishes have completed. */
  onProgress(): void;
  /** MQTT 3 has no negative acknowledgement, so a rejected publish must close the connection [MQTT-3.3.5-2]. */
  onFatalRejection(reasonCode: number, message: string): void;
  /** Called for every rejection, at any QoS. */
  onRejected(reasonCode: number, message: string): void;
}

export class PublishFlow {
  readonly #callbacks: PublishCallbacks;
  readonly #session: Session;
  readonly #counters: MqttCounters;
  readonly #unstored: UnstoredBytes;
  readonly #publishesMax: number;
  readonly #bytesMax: number;
  #isWatched = false;
  /** A linked queue, because an array that empties after each publish reallocates its elements every time. */
  #firstBatch: PublishBatch | undefined;
  #lastBatch: PublishBatch | undefined;
  /** Ring buffer of the publishes after each batch's first. Its length is a power of two. */
  #entries = NO_ENTRIES;
  #headIndex = 0;
  #entryCount = 0;
  #count = 0;
  #bytes = 0;
  #isCompleting = false;
  #hasRetained = false;
  #closed = false;
  #emptyWaiters: (() => void)[] | undefined;

  constructor(options: PublishFlowOptions) {
    this.#callbacks = options.callbacks;
    this.#session = options.session;
    this.#counters = options.counters;
    this.#unstored = options.unstored;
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

  /** Whether a retained publish may be among the pending ones. */
  get hasRetained(): boolean {
    return this.#hasRetained;
  }

  /** Marks the publish that was just added as retained. */
  markRetained(): void {
    this.#hasRetained = true;
  }

  watchProgress(): void {
    this.#isWatched = true;
  }

  /** Resolves when no publishes are pending. */
  settled(): Promise<void> {
    if (this.isEmpty) return Promise.resolve();
    return new Promise((resolve) => {
      this.#emptyWaiters ??= [];
      this.#emptyWaiters.push(resolve);
    });
  }

  /** Tracks a publish that has been appended to the log. */
  add(logWrite: Promise<Published | AppendRejected>, qos: QoS, packetId: number, bytes: number): void {
    this.#bytes += bytes;
    this.#unstored.add(bytes);
    if (qos === 2) this.#session.received.set(packetId, 'storing');
    const lastBatch = this.#lastBatch;
    if (lastBatch === undefined || lastBatch.logWrite !== logWrite) {
      this.#startBatch(logWrite, packEntry(qos, packetId), bytes).appendCount++;
      return;
    }
    this.#push(packEntry(qos, packetId));
    this.#count++;
    lastBatch.count++;
    lastBatch.appendCount++;
    lastBatch.bytes += bytes;
  }

  /** Tracks the copy of a rejected publish, so that the response follows its write and backpressure applies. */
  addKeptReject(logWrite: Promise<Published | AppendRejected>, bytes: number): void {
    this.#bytes += bytes;
    this.#unstored.add(bytes);
    this.#startBatch(logWrite, packEntry(0, 0), bytes);
  }

  #startBatch(logWrite: Promise<Published | AppendRejected>, entry: number, bytes: number): PublishBatch {
    const batch = this.#enqueue(logWrite, entry, bytes);
    if (lastWaiting?.logWrite === logWrite) lastWaiting.nextWaiting = batch;
    else void logWrite.then(PublishFlow.#onWritten.bind(undefined, batch));
    lastWaiting = batch;
    return batch;
  }

  static #onWritten(first: PublishBatch, result: Published | AppendRejected): void {
    // Close the chain first, so that a re-entrant publish with the same promise gets a new callback.
    if (lastWaiting?.logWrite === first.logWrite) lastWaiting = undefined;
    let reasonCode: number = result.refused === undefined ? REASON.SUCCESS : REASON_BY_ERROR[result.refused];
    if (result.refused !== undefined && result.isUncertain) reasonCode = OUTCOME_UNKNOWN;
    for (let next: PublishBatch | undefined = first; next !== undefined; ) {
      const batch: PublishBatch = next;
      next = batch.nextWaiting;
      // A batch that is queued behind a stalled write must not keep other clients' batches alive.
      batch.nextWaiting = undefined;
      batch.reasonCode = reasonCode;
      if (result.refused !== undefined) batch.message = result.message;
      try {
        batch.flow.#acknowledgeCompleted();
      } catch (error) {
        // Report an internal error without withholding the other clients' acknowledgements.
        void Promise.reject(error);
      }
    }
  }

  /** Rejects a publish without appending it. The acknowledgement still waits for earlier publishes. */
  reject(reasonCode: number, message: string, qos: QoS, packetId: number): void {
    this.#addCompleted(packEntry(qos, packetId), reasonCode, message);
  }

  /** Acknowledges a publish that is not stored. At QoS 2 it leaves no state, because a repetition does no harm. */
  acknowledgeDropped(qos: QoS, packetId: number): void {
    this.#addCompleted(packEntry(qos === 2 ? QOS_2_DUPLICATE : qos, packetId), REASON.SUCCESS, '');
  }

  #addCompleted(entry: number, reasonCode: number, message: string): void {
    const batch = this.#enqueue(undefined, entry, 0);
    batch.reasonCode = reasonCode;
    batch.message = message;
    this.#acknowledgeCompleted();
  }

  #enqueue(logWrite: PublishBatch['logWrite'], firstEntry: number, bytes: number): PublishBatch {
    const batch: PublishBatch = {
      logWrite,
      reasonCode: undefined,
      message: '',
      firstEntry,
      count: 1,
      appendCount: 0,
      bytes,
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
    packetId: number,
    confirm?: () => Promise<Published | AppendRejected> | undefined,
  ): void {
    if (this.#session.received.get(packetId) !== 'stored') return;
    const confirmation = confirm?.();
    const entry = packEntry(QOS_2_DUPLICATE, packetId);
    if (confirmation === undefined) this.#addCompleted(entry, REASON.SUCCESS, '');
    else this.#startBatch(confirmation, entry, 0);
  }

  /** Stops acknowledging. Pending bytes stay counted until their writes finish. */
  close(): void {
    this.#closed = true;
  }

  /** Acknowledges completed batches, up to the first pending one. */
  #acknowledgeCompleted(): void {
    // A callback may publish and re-enter here. The outer loop then handles the new batch in order.
    if (this.#isCompleting || !this.#completeBatches()) return;
    if (this.isEmpty) {
      this.#hasRetained = false;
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
        if (batch?.reasonCode === undefined) break;
        // Remove it first, so that a re-entrant `add` cannot extend it.
        this.#firstBatch = batch.next;
        if (batch.next === undefined) this.#lastBatch = undefined;
        batch.next = undefined;
        hasCompletedAny = true;
        this.#bytes -= batch.bytes;
        this.#completeBatch(batch, batch.reasonCode);
        this.#unstored.remove(batch.bytes);
      }
    } finally {
      this.#isCompleting = false;
    }
    return hasCompletedAny;
  }

  #completeBatch(batch: PublishBatch, reasonCode: number): void {
    const hasFailed = isFailure(reasonCode);
    if (hasFailed) {
      this.#counters.publishesRefused += batch.count;
      this.#callbacks.onRejected(reasonCode, batch.message);
    } else {
      this.#counters.publishesStored += batch.appendCount;
    }
    let isFatal = false;
    for (let index = 0; index < batch.count; index++) {
      const entry = index === 0 ? batch.firstEntry : this.#shift();
      this.#count--;
      if (entry === 0) continue;
      // A publish of unknown outcome stays pending in its session until a scan of the log decides.
      if (entry >> 16 === 2 && reasonCode !== OUTCOME_UNKNOWN) this.#noteReceived(entry & 0xffff, hasFailed);
      if (this.#closed || isFatal) continue;
      if (hasFailed && (this.#session.version < 5 || reasonCode === OUTCOME_UNKNOWN)) {
        isFatal = true;
        this.#callbacks.onFatalRejection(reasonCode, batch.message);
      } else if (hasFailed) {
        const qos = (entry >> 16) as QoS;
        this.#session.rejectPublish(qos, entry & 0xffff, reasonCode, batch.message);
      } else {
        this.#acknowledge(entry >> 16, entry & 0xffff, reasonCode);
      }
    }
  }

  /** A rejection ends the QoS 2 flow (section 4.3.3). An early PUBREL may have ended it already. */
  #noteReceived(packetId: number, hasFailed: boolean): void {
    const { received, durable } = this.#session;
    if (hasFailed) {
      received.delete(packetId);
      durable?.received.refused(packetId);
    } else if (received.has(packetId)) {
      received.set(packetId, 'stored');
      durable?.received.stored(packetId);
    }
  }

  #acknowledge(qos: number, packetId: number, reasonCode: number): void {
    const firstByte = qos === 1 ? ACKNOWLEDGEMENT.PUBACK : ACKNOWLEDGEMENT.PUBREC;
    this.#session.acknowledge(firstByte, packetId, reasonCode);
  }

  #push(entry: number): void {
    if (this.#entryCount === this.#entries.length) this.#growEntries();
    this.#entries[(this.#headIndex + this.#entryCount) & (this.#entries.length - 1)] = entry;
    this.#entryCount++;
  }

  #shift(): number {
    const entry = this.#entries[this.#headIndex]!;
    this.#headIndex = (this.#headIndex + 1) & (this.#entries.length - 1);
    this.#entryCount--;
    return entry;
  }

  #growEntries(): void {
    const entries = this.#entries;
    const grown = new Uint32Array(Math.max(ENTRIES_MIN, entries.length * 2));
    grown.set(entries.subarray(this.#headIndex));
    grown.set(entries.subarray(0, this.#headIndex), entries.length - this.#headIndex);
    this.#entries = grown;
    this.#headIndex = 0;
  }
}

/** Packs QoS and packet ID. Returns 0 for QoS 0, which is not acknowledged. */
function packEntry(qos: QoS | typeof QOS_2_DUPLICATE, packetId: number): number {
  return qos === 0 ? 0 : (qos << 16) | packetId;
}
