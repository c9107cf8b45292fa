// Estimates who writes the most, from a sample of the written bytes. A write between two samples costs one subtraction.
// Only newer writes displace samples, so the writer that filled a disk is still known after the writes have stopped.
import { truncate } from '../../../protocols/access/audit.ts';
import { ANONYMOUS } from '../../../protocols/access/principals.ts';
import type { Clock, HeavyWriter, Principal } from '../../../protocols/port/index.ts';

const BYTES_PER_SAMPLE = 32 * 1024;
const SAMPLES_MAX = 4096;
/** Fewer samples of one writer can be chance. */
const WRITER_SAMPLES_MIN = 16;
export const WRITERS_MAX = 3;
/** Varies the distance between samples, which could otherwise always hit the same of several alternating writers. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

export class WriteSamples {
  readonly #clock: Clock;
  /** A ring buffer. */
  readonly #samples: { readonly label: string; readonly atMs: number }[] = [];
  #takenCount = 0;
  #bytesUntilSample = BYTES_PER_SAMPLE;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(principal: Principal, clientId: string, bytes: number): void {
    this.#bytesUntilSample -= bytes;
    if (this.#bytesUntilSample <= 0) this.#take(principal, clientId);
  }

  heaviest(): HeavyWriter[] {
    const nowMs = this.#clock.monotonic();
    const counts = new Map<string, number>();
    let periodMs = 1;
    for (const { label, atMs } of this.#samples) {
      counts.set(label, (counts.get(label) ?? 0) + 1);
      periodMs = Math.max(periodMs, nowMs - atMs);
    }
    return [...counts]
      .filter(([, count]) => count >= WRITER_SAMPLES_MIN)
      .sort(([, left], [, right]) => right - left)
      .slice(0, WRITERS_MAX)
      .map(([label, count]) => ({ label, bytes: count * BYTES_PER_SAMPLE, periodMs }));
  }

  #take({ name }: Principal, clientId: string): void {
    const [kind, id] = name === ANONYMOUS && clientId !== '' ? ['client', clientId] : ['user', name];
    const sample = { label: `${kind} ${JSON.stringify(truncate(id))}`, atMs: this.#clock.monotonic() };
    while (this.#bytesUntilSample <= 0) {
      this.#samples[this.#takenCount++ % SAMPLES_MAX] = sample;
      this.#bytesUntilSample += Math.round(
        BYTES_PER_SAMPLE * (0.5 + ((this.#takenCount * GOLDEN_RATIO) % 1)),
      );
    }
  }
}
