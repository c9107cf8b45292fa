// A leader's waits for something other than records to be acknowledged. Each ends after CONFIRMATION_TIMEOUT_MS at most.
import type { Clock } from '../../../protocols/port/index.ts';
import { CONFIRMATION_TIMEOUT_MS } from './limits.ts';

interface Confirmation {
  readonly deadlineMs: number;
  isConfirmed(): boolean;
  resolve(isConfirmed: boolean): void;
}

export class Confirmations {
  readonly #clock: Clock;
  #pending: Confirmation[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#pending.length === 0;
  }

  waitFor(isConfirmed: () => boolean): Promise<boolean> {
    if (isConfirmed()) return Promise.resolve(true);
    const deadlineMs = this.#clock.monotonic() + CONFIRMATION_TIMEOUT_MS;
    return new Promise((resolve) => this.#pending.push({ deadlineMs, isConfirmed, resolve }));
  }

  check(): void {
    if (this.isEmpty) return;
    const nowMs = this.#clock.monotonic();
    for (const confirmation of this.#pending.splice(0)) {
      if (confirmation.isConfirmed()) confirmation.resolve(true);
      else if (confirmation.deadlineMs <= nowMs) confirmation.resolve(false);
      else this.#pending.push(confirmation);
    }
  }

  fail(): void {
    for (const { resolve } of this.#pending.splice(0)) resolve(false);
  }
}
