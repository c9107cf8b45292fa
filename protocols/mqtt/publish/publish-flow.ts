// Tracks a client's publishes until they are stored, and acknowledges them in arrival order. The queue is bounded,
// which applies backpressure to a client that publishes faster than the disk.
import type { AppendRejected, Published } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import { ACKNOWLEDGEMENT } from '../packets/acknowledgement.ts';
import type { QoS } from '../packets/publish.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import type { Session } from '../session/session.ts';

/** Payload bytes awaiting storage, across all connections. */
export class UnstoredBytes {
  readonly #bytesMax: number;
  readonly #waiting = new Set<() => void>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  remove(bytes: number): void {
    const wasFull = this.isFull;
    this.#bytes -= bytes;
    if (!wasFull || this.isFull) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const proceed of waiting) proceed();
  }

  /** Calls `proceed` once, when usage falls below the limit. */
  waitForCapacity(proceed: () => void): void {
    this.#waiting.add(proceed);
  }

  cancelWait(proceed: () => void): void {
    this.#waiting.delete(proceed);
  }
}

/** Initial capacity of the ring buffer. */
const ENTRIES_MIN = 16;

/** Consecutive publishes that share a flush, and therefore a promise. */
interface Run {
  readonly stored: Promise<Published | AppendRejected> | undefined;
  /** Undefined while the flush is pending. */
  reasonCode: number | undefined;
  message: string;
  count: number;
  bytes: number;
}

interface PublishFlowOptions extends PublishCallbacks {
  readonly session: Session;
  readonly counters: MqttCounters;
  readonly unstored: UnstoredBytes;
  readonly publishesMax: number;
  readonly bytesMax: number;
}

export interface PublishCallbacks {
  /** Called after one or more publishes have completed. */
  onProgress(): void;
  /** MQTT 3 has no negative acknowledgement, so a rejected publish must close the connection [MQTT-3.3.5-2]. */
  onFatalRejection(reasonCode: number, message: string): void;
  /** Called for every rejection, at any QoS. */
  onRejected(reasonCode: number, message: string): void;
}

export class PublishFlow {
  readonly #options: PublishFlowOptions;
  readonly #runs: Run[] = [];
  /** Ring buffer of pending publishes, packed by {@link entryOf}. Its length is a power of two. */
  #entries = new Uint32Array(0);
  #first = 0;
  #count = 0;
  #bytes = 0;
  #completing = false;
  #closed = false;
  readonly #waiting: (() => void)[] = [];

  constructor(options: PublishFlowOptions) {
    this.#options = options;
  }

  /** Whether the next publish has to wait. */
  get isFull(): boolean {
    const { publishesMax, bytesMax, unstored } = this.#options;
    return this.#count >= publishesMax || this.#bytes >= bytesMax || unstored.isFull;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Resolves when no publishes are pending. */
  settled(): Promise<void> {
    if (this.isEmpty) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Tracks a publish that has been appended to the log. */
  add(stored: Promise<Published | AppendRejected>, qos: QoS, packetId: number, bytes: number): void {
    this.#push(entryOf(qos, packetId));
    this.#bytes += bytes;
    this.#options.unstored.add(bytes);
    if (qos === 2) this.#options.session.received.set(packetId, 'storing');
    const last = this.#runs.at(-1);
    if (last !== undefined && last.stored === stored) {
      last.count++;
      last.bytes += bytes;
      return;
    }
    this.#startRun(stored, bytes);
  }

  /** Separate from {@link add}, which would otherwise allocate a closure context for every publish. */
  #startRun(stored: Promise<Published | AppendRejected>, bytes: number): void {
    const run: Run = { stored, reasonCode: undefined, message: '', count: 1, bytes };
    this.#runs.push(run);
    void stored.then((result) => {
      run.reasonCode = result.refused === undefined ? REASON.SUCCESS : REASON_BY_ERROR[result.refused];
      run.message = result.refused === undefined ? '' : result.message;
      this.#settle();
    });
  }

  /** Rejects a publish without appending it. The acknowledgement still waits for earlier publishes. */
  reject(reasonCode: number, message: string, qos: QoS, packetId: number): void {
    this.#push(entryOf(qos, packetId));
    this.#runs.push({ stored: undefined, reasonCode, message, count: 1, bytes: 0 });
    this.#settle();
  }

  /** Acknowledges a duplicate QoS 2 publish without storing it again [MQTT-4.3.3-10]. */
  acknowledgeDuplicate(packetId: number): void {
    const { session } = this.#options;
    if (session.received.get(packetId) !== 'stored') return;
    session.acknowledge(ACKNOWLEDGEMENT.PUBREC, packetId, REASON.SUCCESS);
  }

  /** Stops acknowledging. Pending bytes stay counted until their writes finish. */
  close(): void {
    this.#closed = true;
  }

  /** Acknowledges completed runs, up to the first pending one. */
  #settle(): void {
    // A callback may publish and re-enter here. The outer loop then handles the new run in order.
    if (this.#completing || !this.#completeRuns()) return;
    if (this.isEmpty) for (const resolve of this.#waiting.splice(0)) resolve();
    this.#options.onProgress();
  }

  /** Returns whether any run was complete. */
  #completeRuns(): boolean {
    let hasSettled = false;
    this.#completing = true;
    try {
      for (;;) {
        const run = this.#runs[0];
        if (run?.reasonCode === undefined) break;
        // Remove it first, so that a re-entrant `add` cannot extend it.
        this.#runs.shift();
        hasSettled = true;
        this.#bytes -= run.bytes;
        this.#completeRun(run, run.reasonCode);
        this.#options.unstored.remove(run.bytes);
      }
    } finally {
      this.#completing = false;
    }
    return hasSettled;
  }

  #completeRun(run: Run, reasonCode: number): void {
    const failed = isFailure(reasonCode);
    if (failed) {
      this.#options.counters.publishesRefused += run.count;
      this.#options.onRejected(reasonCode, run.message);
    }
    let isFatal = false;
    for (let left = run.count; left > 0; left--) {
      const entry = this.#shift();
      if (entry === 0) continue;
      if (entry >> 16 === 2) this.#noteReceived(entry & 0xffff, failed);
      if (this.#closed || isFatal) continue;
      if (failed && this.#options.session.version < 5) {
        isFatal = true;
        this.#options.onFatalRejection(reasonCode, run.message);
      } else if (failed) {
        const qos = (entry >> 16) as QoS;
        this.#options.session.rejectPublish(qos, entry & 0xffff, reasonCode, run.message);
      } else {
        this.#acknowledge(entry >> 16, entry & 0xffff, reasonCode);
      }
    }
  }

  /** A rejection ends the QoS 2 flow (section 4.3.3). An early PUBREL may have ended it already. */
  #noteReceived(packetId: number, failed: boolean): void {
    const { received, durable } = this.#options.session;
    if (failed) {
      received.delete(packetId);
      durable?.received.refused(packetId);
    } else if (received.has(packetId)) {
      received.set(packetId, 'stored');
      durable?.received.stored(packetId);
    }
  }

  #acknowledge(qos: number, packetId: number, reasonCode: number): void {
    const firstByte = qos === 1 ? ACKNOWLEDGEMENT.PUBACK : ACKNOWLEDGEMENT.PUBREC;
    this.#options.session.acknowledge(firstByte, packetId, reasonCode);
  }

  #push(entry: number): void {
    if (this.#count === this.#entries.length) this.#growEntries();
    this.#entries[(this.#first + this.#count) & (this.#entries.length - 1)] = entry;
    this.#count++;
  }

  #shift(): number {
    const entry = this.#entries[this.#first]!;
    this.#first = (this.#first + 1) & (this.#entries.length - 1);
    this.#count--;
    return entry;
  }

  #growEntries(): void {
    const entries = this.#entries;
    const grown = new Uint32Array(Math.max(ENTRIES_MIN, entries.length * 2));
    grown.set(entries.subarray(this.#first));
    grown.set(entries.subarray(0, this.#first), entries.length - this.#first);
    this.#entries = grown;
    this.#first = 0;
  }
}

/** Packs QoS and packet ID. Returns 0 for QoS 0, which is not acknowledged. */
function entryOf(qos: QoS, packetId: number): number {
  return qos === 0 ? 0 : (qos << 16) | packetId;
}
