// Ordered delivery with seeded delays, for the in-memory etcd and network.
import type { Clock, Timer } from '../../storage/index.ts';
import type { RandomSource } from './faulty-file-system.ts';

export interface SimulationOptions {
  readonly clock: Clock;
  readonly random: RandomSource;
  /** The longest one-way delay. Defaults to 2 ms. */
  readonly delayMaxMs?: number;
}

export function randomDelayMs({ random, delayMaxMs = 2 }: SimulationOptions): number {
  return Math.ceil(random() * delayMaxMs);
}

export class DelayLine {
  readonly #options: SimulationOptions;
  readonly #isBlocked: () => boolean;
  readonly #queue: { readonly dueMs: number; deliver(): void }[] = [];
  #timer: Timer | undefined;

  /** @param isBlocked holds deliveries; call `resume` when it may have become false */
  constructor(options: SimulationOptions, isBlocked = () => false) {
    this.#options = options;
    this.#isBlocked = isBlocked;
  }

  push(deliver: () => void, delayMs = randomDelayMs(this.#options)): void {
    this.#queue.push({ dueMs: this.#options.clock.monotonic() + delayMs, deliver });
    this.resume();
  }

  resume(): void {
    const { clock } = this.#options;
    const [first] = this.#queue;
    if (first === undefined || this.#timer !== undefined || this.#isBlocked()) return;
    this.#timer = clock.setTimer(Math.max(0, first.dueMs - clock.monotonic()), () => {
      const nowMs = Math.max(first.dueMs, clock.monotonic());
      while (this.#queue.length > 0 && this.#queue[0]!.dueMs <= nowMs && !this.#isBlocked())
        this.#queue.shift()!.deliver();
      this.#timer = undefined;
      this.resume();
    });
  }

  clear(): void {
    this.#queue.length = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
