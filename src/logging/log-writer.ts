// Writes log lines without blocking the event loop. `process.stderr` would block on a file or a terminal, and buffer
// without a limit for a pipe.
import type { LogOutput } from './logger.ts';

/** Above this, the older half of the waiting lines is dropped. The newest ones explain a crash. */
const PENDING_CHARACTERS_MAX = 2 * 1024 * 1024;
const FULL_PIPE_RETRY_MS = 10;
/** At exit, a pipe's reader may pause for this long. */
const EXIT_WAIT_MS = 1000;
/** At exit, the time for a background write to get ahead of the remaining lines. */
const IN_FLIGHT_WAIT_MS = 20;
const NO_BYTES: Buffer = Buffer.alloc(0);

export type BackgroundWrite = (bytes: Buffer) => Promise<number>;

/** Both writes return the number of bytes written. */
export interface LogDevice {
  readonly isTTY: boolean;
  /** Throws EAGAIN if a pipe is full. */
  writeNow(bytes: Buffer): number;
  /** Set if `writeNow` can block. Resolves once a thread is free for one write. */
  readonly findThread: (() => Promise<BackgroundWrite>) | undefined;
}

export class LogWriter implements LogOutput {
  readonly isTTY: boolean;
  /** Called with the number of lost lines, once the device works again. */
  onDropped: ((count: number) => void) | undefined;
  readonly #device: LogDevice;
  #lines: string[] = [];
  #characters = 0;
  /** The unwritten rest of the lines that precede `#lines`. */
  #chunk = NO_BYTES;
  #droppedCount = 0;
  #isDraining = false;
  #isInFlight = false;
  #drained: Promise<void> = Promise.resolve();

  constructor(device: LogDevice) {
    this.#device = device;
    this.isTTY = device.isTTY;
  }

  write(line: string): void {
    if (this.#characters > PENDING_CHARACTERS_MAX) {
      for (const dropped of this.#lines.splice(0, Math.ceil(this.#lines.length / 2))) {
        this.#characters -= dropped.length;
        this.#droppedCount++;
      }
    }
    this.#lines.push(line);
    this.#characters += line.length;
    if (!this.#isDraining) this.#drained = this.#drain();
  }

  /** Resolves when no line is waiting. */
  drained(): Promise<void> {
    return this.#drained;
  }

  /** Blocks until the waiting lines are written. Call it only when the process exits. */
  finish(): void {
    if (this.#isInFlight) {
      this.#chunk = NO_BYTES;
      sleep(IN_FLIGHT_WAIT_MS);
    }
    for (let waitedMs = 0; waitedMs < EXIT_WAIT_MS && this.#hasChunk();) {
      try {
        this.#onWritten(this.#device.writeNow(this.#chunk));
        waitedMs = 0;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return;
        sleep(FULL_PIPE_RETRY_MS);
        waitedMs += FULL_PIPE_RETRY_MS;
      }
    }
  }

  /** Never rejects. */
  async #drain(): Promise<void> {
    const { findThread } = this.#device;
    this.#isDraining = true;
    while (this.#hasChunk()) {
      try {
        // Until a thread is free, the chunk stays available to `finish`.
        const writeInBackground = findThread && (await findThread());
        this.#isInFlight = writeInBackground !== undefined;
        this.#onWritten(
          writeInBackground ? await writeInBackground(this.#chunk) : this.#device.writeNow(this.#chunk),
        );
      } catch (error) {
        this.#isInFlight = false;
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') this.#dropChunk();
        else await new Promise((resolve) => setTimeout(resolve, FULL_PIPE_RETRY_MS).unref());
      }
    }
    this.#isDraining = false;
  }

  /** Makes the waiting lines the next chunk, once the current one is written. */
  #hasChunk(): boolean {
    if (this.#chunk.length === 0) {
      this.#chunk = Buffer.from(this.#lines.join(''));
      this.#lines = [];
      this.#characters = 0;
    }
    return this.#chunk.length > 0;
  }

  #onWritten(byteLength: number): void {
    const count = this.#droppedCount;
    this.#isInFlight = false;
    this.#chunk = this.#chunk.subarray(byteLength);
    this.#droppedCount = 0;
    if (count > 0) this.onDropped?.(count);
  }

  #dropChunk(): void {
    this.#droppedCount += this.#chunk.toString('latin1').split('\n').length - 1;
    this.#chunk = NO_BYTES;
  }
}

function sleep(durationMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs);
}
