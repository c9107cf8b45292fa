// Decides who may still add connections, subscriptions or other entries while memory is short. Users who hold few keep a
// small reserve, so the user who caused the shortage does not lock them out.
import type { MemoryPressure } from './memory-budget.ts';

/** The entries by which a table may grow during a shortage. */
export const RESERVE_ENTRIES = 200;
/** A user with this many entries gets no part of the reserve. */
export const RESERVE_ENTRIES_PER_USER = 50;

export class ShortageReserve {
  readonly #pressure: Pick<MemoryPressure, 'isShort'> | undefined;
  /** The lowest total that has been seen in the current shortage. */
  #baseline = Number.POSITIVE_INFINITY;

  /** @param pressure undefined if the table grows even while memory is short */
  constructor(pressure: Pick<MemoryPressure, 'isShort'> | undefined) {
    this.#pressure = pressure;
  }

  /**
   * Call before adding an entry.
   * @param total the entries of all users
   * @param held the entries of the user; undefined without logins, where there is no reserve
   */
  refuses(total: number, held: number | undefined): boolean {
    if (this.#pressure?.isShort !== true) {
      this.#baseline = Number.POSITIVE_INFINITY;
      return false;
    }
    this.#baseline = Math.min(this.#baseline, total);
    return (
      held === undefined || held >= RESERVE_ENTRIES_PER_USER || total >= this.#baseline + RESERVE_ENTRIES
    );
  }
}
