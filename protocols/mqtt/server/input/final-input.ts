// Delays the end of a connection until it has handled the input that has reached this host. A client never repeats a
// QoS 0 publish, so a takeover, a reset or a shutdown would otherwise lose the rest of an upload.
import type { Clock, Timer } from '../../../port/index.ts';

export const FINAL_INPUT_MS_MAX = 5000;
/** More than the kernel buffers of both sides hold. */
export const SOCKET_BYTES_MAX = 16 * 1024 * 1024;

interface FinalInputHost {
  /** False while a packet waits for the hub. */
  isReading(): boolean;
  /** Resolves when the input that has reached the host has been read. */
  pollInput(): Promise<void>;
}

export class FinalInput {
  readonly ended: Promise<void>;
  /** The input has a QoS 0 publish. Any other input is given up as soon as it has to wait, because it gets no response. */
  isUpload = false;
  readonly #host: FinalInputHost;
  readonly #timer: Timer;
  #onEnded: (() => void) | undefined;
  #receivedBytes = 0;
  #isPolling = false;

  /** @param onEnded is called synchronously, before `ended` resolves */
  constructor(host: FinalInputHost, clock: Clock, onEnded: () => void) {
    this.#host = host;
    this.ended = new Promise((resolve) => {
      this.#onEnded = () => {
        onEnded();
        resolve();
      };
    });
    this.#timer = clock.setTimer(FINAL_INPUT_MS_MAX, () => this.end());
  }

  noteReceived(bytes: number): void {
    this.#receivedBytes += bytes;
    // A client that sends this much has not finished.
    if (this.#receivedBytes > SOCKET_BYTES_MAX) this.end();
  }

  /** Call whenever the connection has handled all the packets that it can. */
  check(): void {
    const isReading = this.#host.isReading();
    if (!isReading && !this.isUpload) this.end();
    if (this.#isPolling || this.#onEnded === undefined || !isReading) return;
    this.#isPolling = true;
    const receivedBytes = this.#receivedBytes;
    void this.#host.pollInput().then(() => {
      this.#isPolling = false;
      if (this.#receivedBytes === receivedBytes && this.#host.isReading()) this.end();
      else this.check();
    });
  }

  end(): void {
    const onEnded = this.#onEnded;
    this.#onEnded = undefined;
    this.#timer.cancel();
    onEnded?.();
  }
}
