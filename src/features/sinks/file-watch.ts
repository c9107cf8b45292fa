// Checks that a sink's directory or bucket is still there. The next write may be hours away, or never come.
import { errorText } from './error-text.ts';
import type { CopierContext } from './partition-copier.ts';
import type { FileTarget } from './writer.ts';

/** An outage shows after the interval, the delay and at most two timeouts, which is within five minutes. */
const INTERVAL_MS = 120_000;
const SECOND_READ_DELAY_MS = 10_000;
const TIMEOUT_MS = 60_000;
/** Cannot be a topic's name. */
const QUEUE = '/files';

export class FileWatch {
  readonly #context: CopierContext;
  readonly #files: FileTarget;
  /** From a failed test until a write succeeds, because a target that refuses writes can still be read. */
  #needsWrite = false;
  #wake: (() => void) | undefined;

  constructor(context: CopierContext, files: FileTarget) {
    this.#context = context;
    this.#files = files;
  }

  /** Resolves when the sink stops. Never rejects. */
  async run(): Promise<void> {
    const { attempts, stopping, status, options } = this.#context;
    const subscribe = (wake: () => void) => {
      this.#wake = wake;
      return () => {
        this.#wake = undefined;
      };
    };
    for (let failures = 0; !stopping.isCancelled;) {
      if (this.#needsWrite || failures > 1) await attempts.backOff(Math.max(1, failures), subscribe);
      else await stopping.wait(failures === 0 ? INTERVAL_MS : SECOND_READ_DELAY_MS, subscribe);
      try {
        await attempts.run(() => this.#check(), QUEUE);
        failures = 0;
        if (!this.#needsWrite) status.recover(this);
      } catch (error) {
        // One lost response is no outage.
        const isOutage = ++failures > 1 || this.#needsWrite;
        if (isOutage && !stopping.isCancelled) status.fail(this, errorText(error, options.target));
      }
    }
  }

  /**
   * Tries to write now, and until that succeeds.
   * @param failure why a test on this node has failed. Another node's failure may concern only its own mount.
   */
  suspect(failure?: string): void {
    const { stopping, status } = this.#context;
    this.#needsWrite = true;
    if (failure !== undefined && !stopping.isCancelled) status.fail(this, failure);
    this.#wake?.();
  }

  async #check(): Promise<void> {
    const needsWrite = this.#needsWrite;
    await this.#context.stopping.call(TIMEOUT_MS, (signal) =>
      needsWrite ? this.#files.checkWritable(signal) : this.#files.checkPresent(signal),
    );
    if (needsWrite) this.#needsWrite = false;
  }
}
