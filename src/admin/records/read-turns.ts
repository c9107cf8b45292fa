// Starts one owner's record reads one after the other. A batch's size is known only once it has been read, so
// simultaneous reads would all allocate before the first is charged to the memory budget.
import type { Hub, Principal } from '../../../protocols/port/index.ts';

/** A slow read, for example of a partition without a leader, delays the next one by at most this long. */
const TURN_MS_MAX = 250;

export class ReadTurns {
  readonly #clock: Hub['clock'];
  /** The end of each owner's last turn. */
  readonly #lastTurns = new Map<string, Promise<void>>();

  constructor(clock: Hub['clock']) {
    this.#clock = clock;
  }

  async run<Result>({ name }: Principal, read: () => Promise<Result>): Promise<Result> {
    const previous = this.#lastTurns.get(name);
    let endTurn!: () => void;
    const turn = new Promise<void>((resolve) => {
      endTurn = resolve;
    });
    this.#lastTurns.set(name, turn);
    await previous;
    const timer = this.#clock.setTimer(TURN_MS_MAX, endTurn);
    try {
      return await read();
    } finally {
      timer.cancel();
      endTurn();
      if (this.#lastTurns.get(name) === turn) this.#lastTurns.delete(name);
    }
  }
}
