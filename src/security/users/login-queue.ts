// Schedules password checks and applies the backoff after failed ones.
//
// A check acquires three semaphores in order:
// 1. One per address and user name, with a single permit. It is held during the backoff, so parallel connections do not
//    speed up guessing. No account is ever locked.
// 2. One per address, so that a flood from one address does not queue ahead of others. The check also waits here while the
//    address is over its budget of wrong passwords, which limits guessing across many names.
// 3. A global one that limits the number of hashing threads.
import { availableParallelism } from 'node:os';
import type { Clock } from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { type Budget, Budgets } from '../quotas/budgets.ts';
import { KeyedSemaphore } from './keyed-semaphore.ts';

const PENDING_MAX = 50_000;
export const PENDING_PER_ADDRESS_MAX = 10_000;
const WAIT_MAX_MS = 30_000;
/** The initial backoff after a wrong password. It also hides differences in hashing time between users. */
const BACKOFF_MIN_MS = 100;
const FAILURES_BEFORE_DOUBLING = 3;
const GUESSES_PER_ADDRESS_PER_SECOND = 20;
const FAILURE_MEMORY_MS = 600_000;
/** The oldest record is dropped when this many exist. */
const FAILURE_RECORDS_MAX = 50_000;

export interface Attempt<Result> {
  readonly address: string;
  readonly user: string;
  /**
   * Returns a digest of the password, used to recognize repeats. Unset for SCRAM, which does not reveal the password.
   */
  readonly fingerprint?: () => string;
  readonly signal?: AbortSignal | undefined;
  /** Resolves to undefined if the password is wrong. */
  readonly verify: () => Promise<Result | undefined>;
}

interface Failures {
  readonly count: number;
  readonly atMs: number;
  readonly fingerprint: string | undefined;
}

/** `backoff` is set after a wrong password. */
interface Outcome<Result> {
  readonly result: Result | undefined | 'busy';
  readonly backoff?: Promise<void>;
  /**
   * Whether the wrong password equals the previous wrong one. A repeat is not a new guess, so it does not delay other
   * clients with the same address and user name.
   */
  readonly isRepeat?: boolean;
}

/** Leaves at least half of libuv's thread pool for disk flushes. */
export function hashingThreads(): number {
  const poolSize = Number(process.env['UV_THREADPOOL_SIZE']) || 4;
  return Math.max(1, Math.min(Math.floor(poolSize / 2), availableParallelism()));
}

export class LoginQueue {
  backoffMaxMs: number;
  readonly #clock: Clock;
  readonly #accounts = new KeyedSemaphore(1);
  readonly #addresses: KeyedSemaphore;
  readonly #threads: Semaphore;
  readonly #failures = new Map<string, Failures>();
  readonly #guesses = new Budgets();
  readonly #pendingByAddress = new Map<string, number>();
  #pending = 0;
  #isClosed = false;

  constructor(clock: Clock, threads: number, backoffMaxMs: number) {
    this.#clock = clock;
    this.#addresses = new KeyedSemaphore(threads);
    this.#threads = new Semaphore(threads);
    this.backoffMaxMs = backoffMaxMs;
  }

  get pending(): number {
    return this.#pending;
  }

  /** Resolves to `busy` if the attempt was not verified: the queue is full, it waited too long or it was aborted. */
  async attempt<Result>(attempt: Attempt<Result>): Promise<Result | undefined | 'busy'> {
    const { address } = attempt;
    const fromAddress = this.#pendingByAddress.get(address) ?? 0;
    if (this.#pending >= PENDING_MAX || fromAddress >= PENDING_PER_ADDRESS_MAX) return 'busy';
    this.#countPending(address, 1);
    try {
      return await this.#verifyInTurn(attempt);
    } finally {
      this.#countPending(address, -1);
    }
  }

  /** Runs hashing work for an address within the thread limit. */
  async hash<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    await this.#addresses.acquire(address);
    return this.#threads.run(work).finally(() => this.#addresses.release(address));
  }

  close(): void {
    this.#isClosed = true;
  }

  async #verifyInTurn<Result>(attempt: Attempt<Result>): Promise<Result | undefined | 'busy'> {
    const { address, user, signal } = attempt;
    const account = `${address} ${user}`;
    const deadlineMs = this.#clock.monotonic() + WAIT_MAX_MS;
    if (!(await this.#accounts.acquire(account, signal))) return 'busy';
    let outcome: Outcome<Result>;
    try {
      outcome = await this.#paced(address, () => this.#verify(attempt, account, deadlineMs));
      if (!outcome.isRepeat) await outcome.backoff;
    } finally {
      this.#accounts.release(account);
    }
    await outcome.backoff;
    return outcome.result;
  }

  /**
   * Runs a password check once the address is within its rate limit for wrong passwords. The semaphore key differs from
   * that of {@link hash}, so that wrong passwords do not delay the address's JWT logins.
   */
  async #paced<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    const key = `password ${address}`;
    await this.#addresses.acquire(key);
    const nowMs = this.#clock.monotonic();
    await this.#waitUntil(nowMs + this.#guessBudget(address).delayMs(nowMs));
    return this.#threads.run(work).finally(() => this.#addresses.release(key));
  }

  async #verify<Result>(
    { address, signal, verify, fingerprint }: Attempt<Result>,
    account: string,
    deadlineMs: number,
  ): Promise<Outcome<Result>> {
    const startedAtMs = this.#clock.monotonic();
    if (this.#isClosed || signal?.aborted || startedAtMs > deadlineMs) return { result: 'busy' };
    const result = await verify();
    if (result !== undefined) {
      this.#resetBackoff(account);
      return { result };
    }
    const { delayMs, isRepeat } = this.#recordFailure(account, fingerprint?.());
    if (!isRepeat && delayMs > 0) this.#guessBudget(address).charge(1, this.#clock.monotonic());
    return { result, isRepeat, backoff: this.#waitUntil(startedAtMs + delayMs) };
  }

  #guessBudget(address: string): Budget {
    return this.#guesses.get(address, 'guesses', GUESSES_PER_ADDRESS_PER_SECOND, this.#clock.monotonic());
  }

  /**
   * Resets the failure count after a successful login. The fingerprint is kept, because another device on the same
   * account may still be retrying an outdated password.
   */
  #resetBackoff(account: string): void {
    const last = this.#failures.get(account);
    if (last !== undefined) this.#failures.set(account, { ...last, count: 0 });
  }

  #recordFailure(account: string, fingerprint: string | undefined): { delayMs: number; isRepeat: boolean } {
    const atMs = this.#clock.monotonic();
    const last = this.#failures.get(account);
    const count = last !== undefined && atMs - last.atMs < FAILURE_MEMORY_MS ? last.count + 1 : 1;
    this.#failures.delete(account);
    if (this.#failures.size >= FAILURE_RECORDS_MAX)
      this.#failures.delete(this.#failures.keys().next().value!);
    this.#failures.set(account, { count, atMs, fingerprint });
    return {
      delayMs: Math.min(
        this.backoffMaxMs,
        BACKOFF_MIN_MS * 2 ** Math.max(0, count - FAILURES_BEFORE_DOUBLING),
      ),
      isRepeat: fingerprint !== undefined && fingerprint === last?.fingerprint,
    };
  }

  async #waitUntil(atMs: number): Promise<void> {
    const delayMs = atMs - this.#clock.monotonic();
    if (delayMs > 0) await new Promise<void>((resolve) => this.#clock.setTimer(delayMs, resolve));
  }

  #countPending(address: string, change: number): void {
    this.#pending += change;
    const count = (this.#pendingByAddress.get(address) ?? 0) + change;
    if (count === 0) this.#pendingByAddress.delete(address);
    else this.#pendingByAddress.set(address, count);
  }
}
