// Combines the frames that one tick sends to a socket into one write.
import type { Writable } from 'node:stream';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import { byteLengthOf } from './frames.ts';

/** Up to this size, a copy into Node's buffer pool is cheaper than a vectored write. */
const COPIED_BYTES_MAX = 4000;

export class SocketWriter {
  readonly #socket: Writable;
  #chunks: Buffer[] = [];
  #callbacks: (() => void)[] = [];

  constructor(socket: Writable) {
    this.#socket = socket;
  }

  /** @param chunks at least one */
  write(chunks: readonly Buffer[], onWritten: () => void): void {
    for (const chunk of chunks) this.#chunks.push(chunk);
    if (this.#callbacks.push(onWritten) === 1) process.nextTick(this.flush);
  }

  readonly flush = (): void => {
    const socket = this.#socket;
    const chunks = this.#chunks;
    const callbacks = this.#callbacks;
    if (callbacks.length === 0) return;
    this.#chunks = [];
    this.#callbacks = [];
    if (CHECKS_BUFFERS) chunks.forEach(assertNotFreed);
    const onWritten = (): void => {
      for (const callback of callbacks) callback();
    };
    if (chunks.length === 1) socket.write(chunks[0], onWritten);
    else if (byteLengthOf(chunks) <= COPIED_BYTES_MAX) socket.write(Buffer.concat(chunks), onWritten);
    else {
      const last = chunks.pop();
      socket.cork();
      for (const chunk of chunks) socket.write(chunk);
      socket.write(last, onWritten);
      socket.uncork();
    }
  };
}
