// Makes large writes wait for the scheduler, and for socket memory. Queueing one payload for thousands of clients is
// cheap, but the kernel copies it for each of them.
import { defer, mayRun } from '../../../../storage/base/scheduler.ts';
import { SOCKET_MEMORY } from '../../../net/socket-memory.ts';

interface PacedWriter {
  /** Writes the pending output. */
  onTurn(): void;
}

export class WritePacer {
  /** Returns whether the writer may write now. Otherwise it gets `onTurn` later. */
  admit(writer: PacedWriter, bytes: number): boolean {
    // The copies of one message have nearly the same size, so another message does not wait for all of them.
    const lane = String(bytes >> 10);
    if (!SOCKET_MEMORY.isOutputPaused && mayRun('mqtt-output', lane)) return true;
    this.#defer(writer, lane);
    return false;
  }

  #defer(writer: PacedWriter, lane: string): void {
    defer('mqtt-output', lane, () => {
      if (!SOCKET_MEMORY.isOutputPaused) writer.onTurn();
      else SOCKET_MEMORY.afterPause(() => this.#defer(writer, lane));
    });
  }
}
