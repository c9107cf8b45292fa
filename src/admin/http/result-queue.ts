// Keeps the results of concurrent series queries within the memory budget, which would otherwise close connections.
// A result's size is unknown in advance, so results grow in a shared pool. One that outgrows the pool needs a slot.
import type { Clock, Timer } from '../../../protocols/port/index.ts';

/** A result takes up to a third of the budget. An owner gets one slot at a time. */
const SLOTS = 2;
const POOL_FRACTION = 1 / 8;
/** A result up to this part of the budget never waits. */
const SMALL_FRACTION = 1 / 1024;
/** After this time, a client that has not read its response loses its slot to a waiting query. */
const SLOT_MS = 60_000;

export interface ResultHolder {
  readonly owner: string;
  /** Closes the connection, which must lead to {@link ResultQueue.release}. */
  evict(): void;
}

interface Slot {
  readonly holder: ResultHolder;
  readonly timer: Timer;
  state: 'held' | 'overdue' | 'evicted';
}

interface Budget {
  readonly bytesMax: number;
  delays: number;
  evictions: number;
}

export class ResultQueue {
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #budget: Budget;
  readonly #pooled = new Map<ResultHolder, number>();
  readonly #slotsByOwner = new Map<string, Slot>();
  /** In FIFO order. The limit of concurrent queries bounds it. */
  readonly #waiting = new Map<ResultHolder, () => void>();
  readonly #released = new WeakSet<ResultHolder>();

  constructor(clock: Pick<Clock, 'setTimer'>, budget: Budget) {
    this.#clock = clock;
    this.#budget = budget;
  }

  /** Records a result's size. After false, the caller must discard the result and {@link wait}. */
  tryHold(holder: ResultHolder, bytes: number): boolean {
    if (this.#released.has(holder) || this.#slotsByOwner.get(holder.owner)?.holder === holder) return true;
    const { bytesMax } = this.#budget;
    let totalBytes = bytes;
    for (const [other, otherBytes] of this.#pooled) if (other !== holder) totalBytes += otherBytes;
    if (bytes > bytesMax * SMALL_FRACTION && totalBytes > bytesMax * POOL_FRACTION)
      return this.#tryTakeSlot(holder);
    this.#pooled.set(holder, bytes);
    return true;
  }

  /** Resolves when the holder has a slot or is released. @param keptBytes the memory that it holds meanwhile */
  async wait(holder: ResultHolder, keptBytes: number): Promise<void> {
    if (this.#released.has(holder)) return;
    this.#budget.delays++;
    this.#pooled.set(holder, keptBytes);
    await new Promise<void>((resolve) => {
      this.#waiting.set(holder, resolve);
      this.#startWaiting();
    });
  }

  release(holder: ResultHolder): void {
    this.#released.add(holder);
    this.#pooled.delete(holder);
    this.#resume(holder);
    const slot = this.#slotsByOwner.get(holder.owner);
    if (slot?.holder !== holder) return;
    slot.timer.cancel();
    this.#slotsByOwner.delete(holder.owner);
    this.#startWaiting();
  }

  #tryTakeSlot(holder: ResultHolder): boolean {
    if (this.#slotsByOwner.size === SLOTS || this.#slotsByOwner.has(holder.owner)) return false;
    const timer = this.#clock.setTimer(SLOT_MS, () => {
      slot.state = 'overdue';
      this.#startWaiting();
    });
    const slot: Slot = { holder, timer, state: 'held' };
    this.#slotsByOwner.set(holder.owner, slot);
    this.#pooled.delete(holder);
    return true;
  }

  #startWaiting(): void {
    for (const holder of this.#waiting.keys()) {
      if (this.#tryTakeSlot(holder)) this.#resume(holder);
      else this.#evictOverdueFor(holder);
    }
  }

  #evictOverdueFor({ owner }: ResultHolder): void {
    const slots = this.#slotsByOwner;
    const slot = slots.get(owner) ?? [...slots.values()].find(({ state }) => state !== 'held');
    if (slot?.state !== 'overdue') return;
    slot.state = 'evicted';
    this.#budget.evictions++;
    slot.holder.evict();
  }

  #resume(holder: ResultHolder): void {
    this.#waiting.get(holder)?.();
    this.#waiting.delete(holder);
  }
}
