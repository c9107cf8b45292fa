// A protocol-independent load generator: sends timestamped payloads and measures their end-to-end latency.
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';

export interface Sender {
  /** Maximum payloads per `send`. */
  readonly batchRecordsMax: number;
  /** Maximum unacknowledged payloads. */
  readonly inFlightRecordsMax: number;
  /** Resolves when the hub has acknowledged the payloads. */
  send(payloads: readonly Buffer[]): Promise<void>;
}

export interface LoadOptions {
  readonly records: number;
  /** Payload size in bytes, at least {@link PAYLOAD_BYTES_MIN}. */
  readonly size: number;
  /** Records per second, or undefined for no limit. */
  readonly rate: number | undefined;
  readonly interrupted: AbortSignal | undefined;
  progress?(arrived: number): void;
}

export interface LoadResult {
  readonly sent: number;
  readonly arrived: number;
  readonly seconds: number;
  readonly recordsPerSecond: number;
  readonly megabytesPerSecond: number;
  /** Latencies run from the scheduled send time to arrival. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  readonly maxMs: number | null;
}

const RUN_ID_BYTES = 8;
/** Every payload starts with the run ID and the send time, an 8-byte double. */
const PAYLOAD_BYTES_MIN = RUN_ID_BYTES + 8;
/** Outstanding records count as lost when nothing has arrived for this long. */
const IDLE_TIMEOUT_MS = 10_000;
const TICK_MS = 1;

export class LoadGenerator {
  readonly #options: LoadOptions;
  readonly #runId = randomBytes(RUN_ID_BYTES);
  readonly #latenciesMs: Float32Array;
  #receivedCount = 0;
  #lastArrivalMs = 0;
  #inFlightCount = 0;
  #failure: Error | undefined;
  #wake: () => void = () => undefined;

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#latenciesMs = new Float32Array(options.records);
  }

  /** Records an arrival. Ignores payloads that this run did not send. */
  receive(value: Uint8Array): void {
    if (value.length < PAYLOAD_BYTES_MIN || this.#receivedCount === this.#latenciesMs.length) return;
    const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
    if (this.#runId.compare(bytes, 0, RUN_ID_BYTES) !== 0) return;
    this.#lastArrivalMs = performance.now();
    this.#latenciesMs[this.#receivedCount++] = this.#lastArrivalMs - bytes.readDoubleBE(RUN_ID_BYTES);
    if (this.#receivedCount === this.#latenciesMs.length) this.#wake();
  }

  fail(error: Error): void {
    this.#failure ??= error;
    this.#wake();
  }

  /** Sends all records and waits for them to arrive. Returns a partial result when interrupted. */
  async run(sender: Sender): Promise<LoadResult> {
    const { progress, interrupted } = this.#options;
    const timer = setInterval(() => progress?.(this.#receivedCount), 1_000).unref();
    const wake = (): void => this.#wake();
    interrupted?.addEventListener('abort', wake);
    const startMs = performance.now();
    this.#lastArrivalMs = startMs;
    try {
      const sent = await this.#send(sender, startMs);
      await this.#awaitArrivals(sent);
      return this.#result(sent, startMs);
    } finally {
      clearInterval(timer);
      interrupted?.removeEventListener('abort', wake);
    }
  }

  async #send(sender: Sender, startMs: number): Promise<number> {
    const { records, rate, interrupted } = this.#options;
    let sent = 0;
    while (sent < records && interrupted?.aborted !== true) {
      if (this.#failure !== undefined) throw this.#failure;
      const nowMs = performance.now();
      const scheduledCount =
        rate === undefined ? records : Math.floor(((nowMs - startMs) * rate) / 1_000) + 1;
      const count = Math.min(scheduledCount - sent, records - sent, sender.batchRecordsMax);
      if (count <= 0) await delay(TICK_MS);
      else if (this.#inFlightCount + count > sender.inFlightRecordsMax) await this.#nextEvent();
      else {
        this.#sendBatch(sender, count, (index) =>
          // Use the scheduled time to avoid coordinated omission.
          rate === undefined ? nowMs : startMs + ((sent + index) * 1_000) / rate,
        );
        sent += count;
      }
    }
    return sent;
  }

  #sendBatch(sender: Sender, count: number, scheduledAtMs: (index: number) => number): void {
    const payloads = Array.from({ length: count }, (_, index) => {
      const payload = Buffer.alloc(this.#options.size, '.');
      this.#runId.copy(payload);
      payload.writeDoubleBE(scheduledAtMs(index), RUN_ID_BYTES);
      return payload;
    });
    this.#inFlightCount += count;
    sender.send(payloads).then(
      () => {
        this.#inFlightCount -= count;
        this.#wake();
      },
      (error: Error) => this.fail(error),
    );
  }

  async #awaitArrivals(sent: number): Promise<void> {
    const { interrupted } = this.#options;
    const waitStartMs = performance.now();
    while (this.#receivedCount < sent || this.#inFlightCount > 0) {
      if (this.#failure !== undefined) throw this.#failure;
      const idleMs = performance.now() - Math.max(waitStartMs, this.#lastArrivalMs);
      if (interrupted?.aborted === true || idleMs >= IDLE_TIMEOUT_MS) return;
      await Promise.race([this.#nextEvent(), delay(IDLE_TIMEOUT_MS - idleMs, undefined, { ref: false })]);
    }
  }

  /** Resolves on an acknowledgement, the last arrival, an interrupt or a failure. */
  #nextEvent(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      if (this.#failure !== undefined || this.#options.interrupted?.aborted === true) resolve();
    });
  }

  #result(sent: number, startMs: number): LoadResult {
    const seconds = (this.#lastArrivalMs - startMs) / 1_000;
    const sortedLatenciesMs = this.#latenciesMs.subarray(0, this.#receivedCount).sort();
    const recordsPerSecond = seconds > 0 ? this.#receivedCount / seconds : 0;
    const quantile = (fraction: number): number | null => {
      const latencyMs = sortedLatenciesMs[Math.max(0, Math.ceil(sortedLatenciesMs.length * fraction) - 1)];
      return latencyMs === undefined ? null : roundTo(latencyMs, 3);
    };
    return {
      sent,
      arrived: this.#receivedCount,
      seconds: roundTo(seconds, 3),
      recordsPerSecond: Math.round(recordsPerSecond),
      megabytesPerSecond: roundTo((recordsPerSecond * this.#options.size) / 1e6, 3),
      p50Ms: quantile(0.5),
      p99Ms: quantile(0.99),
      maxMs: quantile(1),
    };
  }
}

function roundTo(value: number, digits: number): number {
  return Number(value.toFixed(digits));
}
