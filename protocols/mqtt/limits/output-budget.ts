// Bounds the output that all clients together have not read yet. A client without room gets backpressure: its messages
// wait in the log. Allowances grow on demand and shrink on a timer, so that sending a packet costs one comparison.
import { FairShare } from '../../../storage/base/fair-share.ts';
import type { Owner } from '../../access/owners.ts';
import type { Clock, Timer } from '../../port/index.ts';

/** Every client may hold this much, so that small messages flow whatever the others do. */
export const FREE_OUTPUT_BYTES = 4096;
const PORTION_BYTES = 8192;
const CHECK_INTERVAL_MS = 25;
/** A client that had to wait keeps its allowance for this long, in which it reads its message from the log. */
const RESERVATION_MS = 200;
/** Beyond this share of the budget, a user's clients get more only when they have read their earlier output. */
const BACKLOG_SHARE = 0.75;
/** While clients wait, one whose output has not moved for this long is disconnected, if its user is short of room. */
export const STALLED_OUTPUT_MS = 30_000;

export interface OutputHolder {
  readonly owner: Owner;
  /** Set by the budget. The holder must call {@link OutputBudget.grow} before it holds more. */
  outputAllowance: number;
  heldOutputBytes(): number;
  /** Called once after {@link OutputBudget.grow} has returned false. */
  onOutputRoom(): void;
  onOutputStalled(): void;
}

interface Charge {
  readonly owner: Owner;
  bytes: number;
  lastHeldBytes: number;
  movedAtMs: number;
  reservedUntilMs: number;
}

export class OutputBudget {
  readonly #clock: Clock;
  readonly #share: FairShare;
  readonly #charges = new Map<OutputHolder, Charge>();
  /** The bytes that each waiting holder wants to add to what it holds, in order of arrival. */
  readonly #waiting = new Map<OutputHolder, number>();
  #timer: Timer | undefined;

  constructor(clock: Clock, bytesMax: number) {
    this.#clock = clock;
    this.#share = new FairShare(bytesMax);
  }

  get usedBytes(): number {
    return this.#share.total;
  }

  /** Raises the holder's allowance to at least `bytes`, or returns false and makes the holder wait. */
  grow(holder: OutputHolder, bytes: number): boolean {
    this.#timer ??= this.#clock.setTimer(CHECK_INTERVAL_MS, () => this.#check());
    if (this.#tryCharge(holder, bytes) !== undefined) return true;
    this.#waiting.set(holder, Math.max(0, bytes - holder.heldOutputBytes()));
    return false;
  }

  remove(holder: OutputHolder): void {
    this.#waiting.delete(holder);
    const charge = this.#charges.get(holder);
    if (charge !== undefined) this.#shrink(holder, charge, 0);
    if (this.#charges.size + this.#waiting.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** A message larger than the budget must still be deliverable, so a charge is at most half of it. */
  #chargeFor(heldBytes: number): number {
    const portions = Math.ceil(Math.max(0, heldBytes - FREE_OUTPUT_BYTES) / PORTION_BYTES);
    return Math.min(portions * PORTION_BYTES, Math.floor(this.#share.limit / 2));
  }

  #tryCharge(holder: OutputHolder, heldBytes: number): Charge | undefined {
    const previous = this.#charges.get(holder);
    const owner = previous === undefined ? holder.owner : previous.owner;
    const added = Math.max(0, this.#chargeFor(heldBytes) - (previous?.bytes ?? 0));
    const usesReserve = added > 0 && this.#share.heldBy(owner) + added > BACKLOG_SHARE * this.#share.limit;
    if (usesReserve && holder.heldOutputBytes() > FREE_OUTPUT_BYTES) return undefined;
    if (!this.#share.tryTake(owner, added)) return undefined;
    const charge = previous ?? { owner, bytes: 0, lastHeldBytes: 0, movedAtMs: 0, reservedUntilMs: 0 };
    charge.bytes += added;
    this.#charges.set(holder, charge);
    holder.outputAllowance = Math.max(heldBytes, FREE_OUTPUT_BYTES + charge.bytes);
    return charge;
  }

  #shrink(holder: OutputHolder, charge: Charge, heldBytes: number): void {
    const bytes = this.#chargeFor(heldBytes);
    if (bytes > 0 && bytes >= charge.bytes) return;
    this.#share.release(charge.owner, charge.bytes - bytes);
    charge.bytes = bytes;
    holder.outputAllowance = FREE_OUTPUT_BYTES + bytes;
    if (bytes === 0) this.#charges.delete(holder);
  }

  #isShortOfRoom({ owner, bytes }: Charge): boolean {
    return (
      this.#share.heldBy(owner) > this.#share.limit / 2 || this.#share.refusal(owner, bytes) !== undefined
    );
  }

  #check(): void {
    const nowMs = this.#clock.monotonic();
    for (const [holder, charge] of this.#charges) {
      const heldBytes = holder.heldOutputBytes();
      if (heldBytes < charge.lastHeldBytes || charge.lastHeldBytes === 0) charge.movedAtMs = nowMs;
      charge.lastHeldBytes = heldBytes;
      if (nowMs >= charge.reservedUntilMs) this.#shrink(holder, charge, heldBytes);
      const isStalled = this.#waiting.size > 0 && nowMs - charge.movedAtMs >= STALLED_OUTPUT_MS;
      if (isStalled && this.#isShortOfRoom(charge)) holder.onOutputStalled();
    }
    for (const [holder, bytes] of [...this.#waiting]) {
      const charge = this.#waiting.has(holder)
        ? this.#tryCharge(holder, holder.heldOutputBytes() + bytes)
        : undefined;
      if (charge === undefined) continue;
      charge.reservedUntilMs = nowMs + RESERVATION_MS;
      this.#waiting.delete(holder);
      holder.onOutputRoom();
    }
    const isIdle = this.#charges.size + this.#waiting.size === 0;
    this.#timer?.cancel();
    this.#timer = isIdle ? undefined : this.#clock.setTimer(CHECK_INTERVAL_MS, () => this.#check());
  }
}
