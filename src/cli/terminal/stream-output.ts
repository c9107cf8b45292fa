// Standard output with backpressure. EPIPE, as from `| head`, ends the output without an error.
import type { Writable } from 'node:stream';

export class StreamOutput {
  readonly #stream: Writable;
  readonly #onFailure: (error: Error) => void;
  #isClosed = false;
  #onDrain: (() => void) | undefined;

  /** @param onFailure called at most once, for an error other than EPIPE */
  constructor(stream: Writable, onFailure: (error: Error) => void) {
    this.#stream = stream;
    this.#onFailure = onFailure;
    stream.on('drain', () => this.#resume());
    stream.on('close', () => this.#end());
    stream.on('error', (error: NodeJS.ErrnoException) => {
      const isFailure = error.code !== 'EPIPE' && !this.#isClosed;
      this.#end();
      if (isFailure) this.#onFailure(error);
    });
  }

  writeWithoutWaiting(text: string): void {
    if (!this.#isClosed) this.#stream.write(text);
  }

  /** Waits for the stream to drain. Resolves to false once it is closed. Calls must not overlap. */
  async write(data: string | Buffer): Promise<boolean> {
    if (!this.#isClosed && !this.#stream.write(data) && !this.#isClosed) {
      await new Promise<void>((resolve) => {
        this.#onDrain = resolve;
      });
    }
    return !this.#isClosed;
  }

  /** Waits for all earlier writes. Resolves to false if the stream closed first. */
  async flush(): Promise<boolean> {
    if (!this.#isClosed) {
      // The error event is emitted after the write callback.
      await new Promise<void>((resolve) => {
        this.#stream.write('', () => setImmediate(resolve));
      });
    }
    return !this.#isClosed;
  }

  #end(): void {
    this.#isClosed = true;
    this.#resume();
  }

  #resume(): void {
    this.#onDrain?.();
    this.#onDrain = undefined;
  }
}
