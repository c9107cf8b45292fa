// Bounds the open spans of all partitions together.
import type { OpenSpan } from './open-span.ts';

export const OPEN_SPANS_BYTES = 32 * 1024 * 1024;
/** The log bytes that a crash makes the hub index again. */
const LOG_BYTES_MAX = 256 * 1024 * 1024;
/** Spans are stored until this share of both limits is left in use. */
const RELIEVED_SHARE = 0.75;

interface Charge {
  memoryBytes: number;
  logBytes: number;
  /** Stores or drops the span. Never rejects. */
  store(): Promise<void>;
}

export class OpenSpanBudget {
  memoryBytes = 0;
  logBytes = 0;
  /** Defined while the budget is exceeded. No span may grow until it resolves. Never rejects. */
  relief: Promise<void> | undefined;
  readonly #memoryBytesMax: number;
  readonly #charges = new Map<OpenSpan, Charge>();

  constructor(memoryBytesMax: number) {
    this.#memoryBytesMax = memoryBytesMax;
  }

  add(span: OpenSpan, store: Charge['store']): void {
    this.#charges.set(span, { memoryBytes: 0, logBytes: 0, store });
  }

  /** Call when the span may have grown. */
  update(span: OpenSpan): void {
    this.#charge(span, span.memoryBytes, span.logBytes);
    if (this.#shareOf(this) <= 1) return;
    this.relief ??= this.#storeLargest().finally(() => {
      this.relief = undefined;
    });
  }

  remove(span: OpenSpan): void {
    this.#charge(span, 0, 0);
    this.#charges.delete(span);
  }

  /** Stores the spans with at least this much of the log, largest first, and then the `others`. */
  async storeAll(logBytesMin: number, others: readonly OpenSpan[] = []): Promise<void> {
    for (const charge of this.#largestFirst()) if (charge.logBytes >= logBytesMin) await charge.store();
    for (const span of others) await this.#charges.get(span)?.store();
  }

  async #storeLargest(): Promise<void> {
    for (const charge of this.#largestFirst()) if (this.#shareOf(this) > RELIEVED_SHARE) await charge.store();
  }

  #shareOf({ memoryBytes, logBytes }: Omit<Charge, 'store'>): number {
    return Math.max(memoryBytes / this.#memoryBytesMax, logBytes / LOG_BYTES_MAX);
  }

  #largestFirst(): Charge[] {
    return [...this.#charges.values()].sort((left, right) => this.#shareOf(right) - this.#shareOf(left));
  }

  #charge(span: OpenSpan, memoryBytes: number, logBytes: number): void {
    const charge = this.#charges.get(span);
    if (charge === undefined) return;
    this.memoryBytes += memoryBytes - charge.memoryBytes;
    this.logBytes += logBytes - charge.logBytes;
    charge.memoryBytes = memoryBytes;
    charge.logBytes = logBytes;
  }
}
