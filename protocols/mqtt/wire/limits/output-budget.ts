// Bounds the output that all clients together have not read yet. A client without room gets backpressure: its messages
// wait in the log. Allowances grow on demand and shrink on a timer, so that sending a packet costs one comparison.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { SOCKET_MEMORY } from '../../../net/socket-memory.ts';
import type { Clock, Timer } from '../../../port/index.ts';
import { RECIPIENT_BYTES } from '../../copy-bytes.ts';
import { RecentClients } from './recent-clients.ts';

/** Every client may hold this much, so that small messages flow whatever the others do. */
export const FREE_OUTPUT_BYTES = 4096;
const PORTION_BYTES = 8192;
const CHECK_INTERVAL_MS = 25;
/** A client that had to wait keeps its allowance for this long, in which it reads its message from the log. */
const RESERVATION_MS = 200;
/** Beyond this share of the budget, a user's clients get more only when they have read their earlier output. */
const BACKLOG_SHARE = 0.75;
/**
 * While room is short, a client whose output has not moved for this long is disconnected. TCP reopens its window in steps of
 * up to about 100 kB, which take 50 s at 2 kB a second.
 */
export const STALLED_OUTPUT_MS = 60_000;
const STALL_REPORTED_MS = 15 * 60_000;
/** Less output, such as responses to pings, is no progress. */
const PROGRESS_BYTES_MIN = 1024;
/**
 * The kernel accepts more output only when a third of its buffer is free, which can take a slow client minutes. Its queues
 * are therefore sampled while a client seems stalled. That takes time for every socket, so it is rare while room is left.
 */
const SAMPLE_INTERVAL_MS = 5000;
const RELAXED_SAMPLE_INTERVAL_MS = 30_000;

/** See `Output`. */
export interface BudgetedOutput {
  readonly sink: object;
  readonly writtenBytes: number;
  readonly borrowedBytes: number;
}

export interface OutputHolder {
  readonly owner: Owner;
  /** Set by the budget. The holder must call {@link OutputBudget.grow} before it holds more. */
  outputAllowance: number;
  readonly output?: BudgetedOutput;
  /** Excludes the borrowed bytes. */
  heldOutputBytes(): number;
  /** Called once after {@link OutputBudget.grow} has returned false. */
  onOutputRoom(): void;
  onOutputStalled(): void;
}

interface Charge {
  readonly owner: Owner;
  bytes: number;
  lastHeldBytes: number;
  lastWrittenBytes: number;
  /** The kernel's queue at the last sample; undefined if the output has moved since. */
  lastQueuedBytes: number | undefined;
  movedAtMs: number;
  reservedUntilMs: number;
}

export class OutputBudget {
  /** The clients that were disconnected because they read none of their output. */
  readonly stalled: RecentClients;
  readonly #clock: Clock;
  readonly #share: FairShare;
  readonly #charges = new Map<OutputHolder, Charge>();
  /** The bytes that each waiting holder wants to add to what it holds, in order of arrival. */
  readonly #waiting = new Map<OutputHolder, number>();
  #timer: Timer | undefined;
  #sampledAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, bytesMax: number) {
    this.stalled = new RecentClients(clock, STALL_REPORTED_MS);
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
    const charge = previous ?? {
      owner,
      bytes: 0,
      lastHeldBytes: 0,
      lastWrittenBytes: 0,
      lastQueuedBytes: undefined,
      movedAtMs: 0,
      reservedUntilMs: 0,
    };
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

  /** A borrower inherits the charge of a payload when its earlier recipients have finished, even above the limit. */
  #inherit(holder: OutputHolder, charge: Charge, heldBytes: number): void {
    const added = this.#chargeFor(heldBytes) - charge.bytes;
    if (added <= 0) return;
    this.#share.take(charge.owner, added);
    charge.bytes += added;
    holder.outputAllowance = Math.max(heldBytes, FREE_OUTPUT_BYTES + charge.bytes);
  }

  /** @param isOvercommitted the unread output would exceed the budget if no payload were shared */
  #evictStalled(nowMs: number, isOvercommitted: boolean): void {
    const hasWaiters = this.#waiting.size > 0;
    const intervalMs = hasWaiters || isOvercommitted ? SAMPLE_INTERVAL_MS : RELAXED_SAMPLE_INTERVAL_MS;
    if (nowMs - this.#sampledAtMs < intervalMs) return;
    this.#sampledAtMs = nowMs;
    const queues = SOCKET_MEMORY.sendQueues();
    for (const [holder, charge] of this.#charges) {
      const queuedBytes = (holder.output && queues.get(holder.output.sink)) ?? 0;
      const { lastQueuedBytes } = charge;
      // The first sample cannot tell whether the queue has been shrinking.
      const mayHaveMoved = lastQueuedBytes === undefined ? queuedBytes > 0 : queuedBytes < lastQueuedBytes;
      if (mayHaveMoved) charge.movedAtMs = nowMs;
      charge.lastQueuedBytes = queuedBytes;
      if (nowMs - charge.movedAtMs < STALLED_OUTPUT_MS) continue;
      const isInTheWay = hasWaiters && this.#isShortOfRoom(charge);
      if (isInTheWay || (isOvercommitted && charge.bytes >= RECIPIENT_BYTES)) holder.onOutputStalled();
    }
  }

  #check(): void {
    const nowMs = this.#clock.monotonic();
    let borrowedBytes = 0;
    let quietSinceMs = nowMs;
    for (const [holder, charge] of this.#charges) {
      const heldBytes = holder.heldOutputBytes();
      noteProgress(charge, heldBytes, holder.output?.writtenBytes ?? 0, nowMs);
      quietSinceMs = Math.min(quietSinceMs, charge.movedAtMs);
      borrowedBytes += holder.output?.borrowedBytes ?? 0;
      this.#inherit(holder, charge, heldBytes);
      if (nowMs >= charge.reservedUntilMs) this.#shrink(holder, charge, heldBytes);
    }
    if (nowMs - quietSinceMs >= SAMPLE_INTERVAL_MS)
      this.#evictStalled(nowMs, borrowedBytes > 0 && this.#share.total + borrowedBytes > this.#share.limit);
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

function noteProgress(charge: Charge, heldBytes: number, writtenBytes: number, nowMs: number): void {
  const hasWritten = writtenBytes - charge.lastWrittenBytes >= PROGRESS_BYTES_MIN;
  if (hasWritten || heldBytes < charge.lastHeldBytes || charge.lastHeldBytes === 0) {
    charge.movedAtMs = nowMs;
    charge.lastQueuedBytes = undefined;
  }
  charge.lastHeldBytes = heldBytes;
  charge.lastWrittenBytes = writtenBytes;
}
