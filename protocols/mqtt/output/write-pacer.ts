// Makes large writes wait for the scheduler, and for socket memory. Queueing one payload for thousands of clients is
// cheap, but the kernel copies it for each of them.
import { defer, mayRun } from '../../../storage/base/scheduler.ts';
import { timers } from '../../../storage/base/timers.ts';
import { SOCKET_MEMORY } from '../../net/socket-memory.ts';

const PAUSED_RETRY_MS = 50;

interface PacedWriter {
  /** Writes the pending output. */
  onTurn(): void;
}

export class WritePacer {
  /** The writers that wait for socket memory, with their lanes. */
  readonly #paused: [PacedWriter, string][] = [];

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
      else if (this.#paused.push([writer, lane]) === 1) this.#retry();
    });
  }

  readonly #retry = (): void => {
    if (SOCKET_MEMORY.isOutputPaused) timers.setTimeout(this.#retry, PAUSED_RETRY_MS);
    else for (const [writer, lane] of this.#paused.splice(0)) this.#defer(writer, lane);
  };
}
