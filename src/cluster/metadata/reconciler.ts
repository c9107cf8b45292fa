// Runs a background task whenever its inputs change, one run at a time, and retries it after a failure.
import type { Timer } from '../../../protocols/port/index.ts';
import { levelOf } from '../../../storage/base/assert.ts';
import type { NodeContext } from './context.ts';

const RETRY_MS = 1000;

export class Reconciler {
  readonly #context: Pick<NodeContext, 'clock' | 'log'>;
  readonly #name: string;
  readonly #task: () => Promise<void>;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isRequested = false;
  #isClosed = false;

  constructor(context: Pick<NodeContext, 'clock' | 'log'>, name: string, task: () => Promise<void>) {
    this.#context = context;
    this.#name = name;
    this.#task = task;
  }

  /** Resolves when no run is in progress. Never rejects. */
  async idle(): Promise<void> {
    await this.#running;
  }

  /** Ensures that a run starts after this call returns. */
  request(): void {
    this.#isRequested = true;
    this.#running ??= Promise.resolve().then(() => this.#run());
  }

  /** Requests a run after a delay, unless one starts earlier. */
  requestAfter(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#isClosed) this.#timer = this.#context.clock.setTimer(delayMs, () => this.request());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    while (this.#isRequested && !this.#isClosed) {
      this.#isRequested = false;
      this.#timer?.cancel();
      try {
        await this.#task();
      } catch (error) {
        const reason = error instanceof Error ? error.message : String(error);
        if (!this.#isClosed)
          this.#context.log[levelOf(error)]('cluster-task-failed', { task: this.#name, reason });
        this.requestAfter(RETRY_MS);
      }
    }
    this.#running = undefined;
  }
}
