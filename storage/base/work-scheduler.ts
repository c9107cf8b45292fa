// Gives all bulk work one time budget per turn of the event loop, and divides it by kind and then by owner.
//
// Work runs at once while the budget lasts, unless deferred work has a better claim. That resumes at the end of a turn, one
// slice at a time. A slice lasts until its microtasks have run, so callers need not report its end.
import { OwnerLanes, sharesOf, type WorkOwner } from './owner-lanes.ts';

/** Competing kinds get time in these proportions. Work that follows the log outweighs the writers, so that it keeps up. */
const SHARES = {
  requests: 4,
  produce: 1,
  fetch: 2,
  'mqtt-input': 1,
  'mqtt-output': 2,
  'fan-out': 4,
  backlog: 2,
  retained: 1,
  connections: 2,
  indexes: 4,
  schemas: 1,
  queues: 2,
  sinks: 2,
  queries: 1,
  maintenance: 2,
  backup: 1,
} as const;

export type WorkKind = keyof typeof SHARES;

export const BUDGET_MS = 2;
/** The budget once no small request has arrived for QUIET_MS. Longer turns make for larger writes. */
export const QUIET_BUDGET_MS = 8;
export const QUIET_MS = 250;
/** A client that sends again sooner than this is a stream, for which throughput matters more than latency. */
const REQUEST_PAUSE_MS_MIN = 20;
/** Bounds a kind's credit and debt. With its credit, a kind that uses little goes first, even after one slow piece. */
const BALANCE_MS_MAX = 8;
/** An owner is charged at most this, or the budget if that is larger. A longer slice probably includes a pause of the process. */
const CHARGE_MS_MAX = 20;
/** A piece that overruns the budget also uses up that of this many following turns at most. */
const OWED_TURNS_MAX = 4;
const AVERAGED_TURNS = 16;
/** A turn adds at most this many budgets to the average, so that one pause does not lengthen the turns that follow it. */
const SAMPLE_BUDGETS_MAX = 3;
export const LONG_TURN_MS = 250;

export interface EventLoop {
  /** Monotonic milliseconds. */
  now(): number;
  /** Calls back after the next poll for I/O, or after the current one. */
  atTurnEnd(callback: () => void): void;
  /** Calls back after the current callback and its microtasks. */
  afterTask(callback: () => void): void;
}

export interface LongTurn {
  readonly durationMs: number;
  /** The kind that took the most time. `other` is everything outside the scheduler. */
  readonly kind: WorkKind | 'other';
  readonly kindMs: number;
}

interface Slice {
  readonly group: Group;
  readonly owner: WorkOwner;
  /** The owner's share at the start, because the slice can change it. */
  readonly ownerShares: number;
  readonly startMs: number;
}

class Group {
  readonly kind: WorkKind;
  readonly lanes = new OwnerLanes();
  /** Time used, divided by the kind's shares. */
  virtualMs = 0;
  turnMs = 0;
  totalMs = 0;

  constructor(kind: WorkKind) {
    this.kind = kind;
  }
}

export class WorkScheduler {
  readonly longTurnListeners = new Set<(turn: LongTurn) => void>();
  readonly #loop: EventLoop;
  readonly #groups = (Object.keys(SHARES) as WorkKind[]).map((kind) => new Group(kind));
  readonly #byKind = new Map(this.#groups.map((group) => [group.kind, group]));
  #waitingCount = 0;
  #virtualMs = 0;

  /** While a turn is open, its end is scheduled, so the event loop does not sleep. */
  #isTurnOpen = false;
  #turnStartMs = 0;
  #spentMs = 0;
  /** The average time of a turn outside the scheduler. */
  #otherMs = 0;
  #quietFromMs = 0;
  #isPostponed = false;
  #resumedAtMs = 0;

  /** The running piece. */
  #group: Group | undefined;
  #owner: WorkOwner;
  #pieceStartMs = 0;
  #isJustResumed = false;
  /** A piece can pass the rest of its slice to work that it causes. The slice still counts against its own share. */
  #slice: Slice | undefined;

  constructor(loop: EventLoop) {
    this.#loop = loop;
  }

  /** The time that each kind has taken so far. */
  get totals(): readonly { readonly kind: WorkKind; readonly totalMs: number }[] {
    return this.#groups;
  }

  /** Whether a small request has arrived within QUIET_MS. */
  get hasRecentRequest(): boolean {
    return this.#loop.now() < this.#quietFromMs;
  }

  mayRun(kind: WorkKind, owner: WorkOwner): boolean {
    const nowMs = this.#loop.now();
    const budgetMs = this.#budgetAt(nowMs);
    const running = this.#group;
    const hasTime =
      this.#spentMs + (running === undefined ? 0 : nowMs - this.#pieceStartMs) < budgetMs &&
      (this.#waitingCount === 0 || this.#slice === undefined || nowMs - this.#slice.startMs < budgetMs / 2);
    if (running?.kind === kind && this.#owner === owner) {
      const mustProgress = this.#isJustResumed;
      this.#isJustResumed = false;
      return mustProgress || hasTime;
    }
    if (!hasTime || this.hasWaiting(kind, owner)) return false;
    const group = this.#groupOf(kind);
    if (running === undefined) {
      // A kind that is behind need not queue. A socket would otherwise be read only once per turn.
      const isBehind = group.lanes.waitingCount === 0 && group.virtualMs <= this.#virtualMs;
      if (this.#waitingCount > 0 && !isBehind) return false;
      this.#openTurn(nowMs);
      this.#slice = { group, owner, ownerShares: sharesOf(owner), startMs: nowMs };
      this.#loop.afterTask(this.#onInlineSliceEnd);
    } else this.#endPiece(nowMs);
    this.#startPiece(group, owner, nowMs);
    return true;
  }

  defer(kind: WorkKind, owner: WorkOwner, resume: () => void): void {
    this.#groupOf(kind).lanes.add(owner, resume);
    this.#waitingCount++;
    if (!this.#isTurnOpen) this.#openTurn(this.#loop.now());
  }

  hasWaiting(kind: WorkKind, owner: WorkOwner): boolean {
    return this.#waitingCount > 0 && this.#byKind.get(kind)!.lanes.has(owner);
  }

  /** Keeps the turns short for a while. @param pauseMs the time since the client's previous input */
  noteSmallRequest(pauseMs: number): void {
    if (pauseMs >= REQUEST_PAUSE_MS_MIN) this.#quietFromMs = this.#loop.now() + QUIET_MS;
  }

  /**
   * Keeps deferred work out of this turn, unless it has already waited for BUDGET_MS. libuv accepts one connection per
   * listener and turn, so each connection in the kernel's queue would otherwise wait for a whole budget more.
   */
  noteAccepted(): void {
    this.#isPostponed = this.#waitingCount > 0;
  }

  /** Also limits the credit that the kind has gained while it was idle. */
  #groupOf(kind: WorkKind): Group {
    const group = this.#byKind.get(kind)!;
    group.virtualMs = Math.max(group.virtualMs, this.#virtualMs - BALANCE_MS_MAX);
    return group;
  }

  /** Bulk work gets at least as much time as all other work, so that a flood of small requests cannot starve it. */
  #budgetAt(nowMs: number): number {
    return Math.max(nowMs < this.#quietFromMs ? BUDGET_MS : QUIET_BUDGET_MS, this.#otherMs);
  }

  #openTurn(nowMs: number): void {
    if (this.#isTurnOpen) return;
    this.#isTurnOpen = true;
    this.#turnStartMs = nowMs;
    this.#loop.atTurnEnd(this.#resumeNext);
  }

  #startPiece(group: Group, owner: WorkOwner, nowMs: number): void {
    this.#group = group;
    this.#owner = owner;
    this.#pieceStartMs = nowMs;
  }

  readonly #onInlineSliceEnd = (): void => this.#endSlice(this.#loop.now());

  #endPiece(nowMs: number): void {
    const group = this.#group!;
    const elapsedMs = nowMs - this.#pieceStartMs;
    this.#group = undefined;
    this.#isJustResumed = false;
    this.#spentMs += elapsedMs;
    group.turnMs += elapsedMs;
    group.totalMs += elapsedMs;
  }

  #endSlice(nowMs: number): void {
    if (this.#slice === undefined) return;
    const { group, owner, ownerShares, startMs } = this.#slice;
    const elapsedMs = nowMs - startMs;
    this.#slice = undefined;
    this.#endPiece(nowMs);
    const chargedMs = Math.min(elapsedMs, Math.max(CHARGE_MS_MAX, this.#budgetAt(nowMs)));
    group.lanes.charge(owner, chargedMs / ownerShares);
    if (this.#waitingCount === 0) return;
    const virtualMs = group.virtualMs + elapsedMs / SHARES[group.kind];
    group.virtualMs = Math.min(virtualMs, this.#virtualMs + BALANCE_MS_MAX);
  }

  readonly #resumeNext = (): void => {
    const nowMs = this.#loop.now();
    this.#endSlice(nowMs);
    const isPostponed = this.#isPostponed && this.#turnStartMs - this.#resumedAtMs < BUDGET_MS;
    this.#isPostponed = false;
    if (this.#waitingCount === 0 || this.#spentMs >= this.#budgetAt(nowMs) || isPostponed) {
      if (!isPostponed) this.#resumedAtMs = nowMs;
      this.#endTurn(nowMs);
      return;
    }
    const group = this.#leastServed();
    const { owner, resume } = group.lanes.shift();
    this.#waitingCount--;
    this.#virtualMs = Math.max(this.#virtualMs, group.virtualMs);
    this.#startPiece(group, owner, nowMs);
    this.#slice = { group, owner, ownerShares: sharesOf(owner), startMs: nowMs };
    this.#isJustResumed = true;
    this.#loop.afterTask(this.#resumeNext);
    resume();
  };

  #leastServed(): Group {
    let least: Group | undefined;
    for (const group of this.#groups)
      if (group.lanes.waitingCount > 0 && (least === undefined || group.virtualMs < least.virtualMs))
        least = group;
    return least!;
  }

  #endTurn(nowMs: number): void {
    const durationMs = nowMs - this.#turnStartMs;
    let otherMs = durationMs;
    for (const group of this.#groups) otherMs -= group.turnMs;
    if (durationMs >= LONG_TURN_MS) this.#reportLongTurn(durationMs, otherMs);
    for (const group of this.#groups) group.turnMs = 0;
    const budgetMs = this.#budgetAt(nowMs);
    const owedMs = Math.min(Math.max(0, this.#spentMs - budgetMs), OWED_TURNS_MAX * budgetMs);
    const sampleMs = Math.min(otherMs, SAMPLE_BUDGETS_MAX * budgetMs, LONG_TURN_MS);
    this.#otherMs += (sampleMs - this.#otherMs) / AVERAGED_TURNS;
    this.#spentMs = this.#waitingCount > 0 ? owedMs : 0;
    this.#isTurnOpen = false;
    if (this.#waitingCount > 0) this.#openTurn(nowMs);
  }

  #reportLongTurn(durationMs: number, otherMs: number): void {
    let turn: LongTurn = { durationMs, kind: 'other', kindMs: otherMs };
    for (const { kind, turnMs } of this.#groups)
      if (turnMs > turn.kindMs) turn = { durationMs, kind, kindMs: turnMs };
    for (const listener of this.longTurnListeners) listener(turn);
  }
}
