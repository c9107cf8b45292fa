// A self-replacing progress line, shown only on a terminal and only after an initial delay.
import type { CliIo } from './cli-io.ts';

const INITIAL_DELAY_MS = 500;
const INTERVAL_MS = 200;

export class Progress {
  readonly #io: Pick<CliIo, 'progress'>;
  #nextUpdateAtMs = performance.now() + INITIAL_DELAY_MS;
  #isShown = false;

  constructor(io: Pick<CliIo, 'progress'>) {
    this.#io = io;
  }

  update(render: () => string): void {
    if (this.#io.progress === undefined || performance.now() < this.#nextUpdateAtMs) return;
    this.#io.progress(render());
    this.#nextUpdateAtMs = performance.now() + INTERVAL_MS;
    this.#isShown = true;
  }

  end(): void {
    if (this.#isShown) this.#io.progress?.('');
    this.#isShown = false;
  }
}
