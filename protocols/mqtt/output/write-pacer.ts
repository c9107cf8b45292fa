// Spreads large writes over turns of the event loop. Queueing one payload for thousands of clients is cheap, but the
// kernel copies it for each of them.
import { FairQueue } from '../../../storage/base/fair-queue.ts';
import { timers } from '../../../storage/base/timers.ts';
import { SOCKET_MEMORY } from '../../net/socket-memory.ts';

/** About 6 ms of plain TCP writes. */
export const PACED_BYTES_PER_TURN = 8 * 1024 * 1024;
const PAUSED_RETRY_MS = 50;

interface PacedWriter {
  /** Writes the pending output, and returns its size. */
  onTurn(): number;
}

export class WritePacer {
  readonly #schedule: (callback: () => void) => void;
  readonly #waiters = new FairQueue<PacedWriter>();
  #turnBytes = 0;
  #isScheduled = false;

  constructor(schedule: (callback: () => void) => void) {
    this.#schedule = schedule;
  }

  /** Returns whether the writer may write now. Otherwise it gets `onTurn` later. */
  admit(writer: PacedWriter, bytes: number): boolean {
    const isAdmitted = this.#hasRoom() && this.#waiters.isEmpty;
    if (isAdmitted) this.#turnBytes += bytes;
    // The copies of one message have nearly the same size, so another message does not wait for all of them.
    else this.#waiters.add(String(bytes >> 10), writer);
    this.#scheduleTurn();
    return isAdmitted;
  }

  #hasRoom(): boolean {
    return this.#turnBytes < PACED_BYTES_PER_TURN && !SOCKET_MEMORY.isOutputPaused;
  }

  #scheduleTurn(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    if (SOCKET_MEMORY.isOutputPaused) timers.setTimeout(this.#takeTurn, PAUSED_RETRY_MS);
    else this.#schedule(this.#takeTurn);
  }

  readonly #takeTurn = (): void => {
    this.#isScheduled = false;
    this.#turnBytes = 0;
    while (this.#hasRoom() && !this.#waiters.isEmpty) {
      const bytes = this.#waiters.shift()!.onTurn();
      this.#turnBytes += bytes;
    }
    if (this.#turnBytes > 0 || !this.#waiters.isEmpty) this.#scheduleTurn();
  };
}
