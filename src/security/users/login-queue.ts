// Schedules password checks and applies the backoff after failed ones.
//
// A check acquires three semaphores in order:
// 1. One per address and user name, by default with a single permit. It is held during the backoff, so parallel connections do not
//    speed up guessing. No account is ever locked.
// 2. One per address, so that a flood from one address does not queue ahead of others. The check also waits here while the
//    address is over its budget of wrong passwords, which limits guessing across many names.
// 3. A global one that limits the number of hashing threads.
//
// Devices with an outdated password share the first semaphore with the rest of their fleet, so they are kept out of it:
// - A password that has failed before is not a new guess. It is rejected without a check, and delays only its own reply.
// - SCRAM hides the password, so clients whose last login failed enter the queue one at a time. Other clients then wait
//   for at most one backoff.
import { createHash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import type { Clock } from '../../../protocols/port/index.ts';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import { threadPoolSize } from '../../../storage/base/thread-pool.ts';
import { type Budget, Budgets } from '../quotas/budgets.ts';
import { FailureCounts } from './failure-counts.ts';
import { KeyedSemaphore } from './keyed-semaphore.ts';

const PENDING_MAX = 50_000;
export const PENDING_PER_ADDRESS_MAX = 10_000;
const WAIT_MAX_MS = 30_000;
/** The initial backoff after a wrong password. It also hides differences in hashing time between users. */
const BACKOFF_MIN_MS = 100;
const FAILURES_BEFORE_DOUBLING = 3;
const GUESSES_PER_ADDRESS_PER_SECOND = 20;

export interface Attempt<Result> {
  readonly address: string;
  readonly user: string;
  /** Chosen by the client, so it affects only the order of checks and never their rate. */
  readonly clientId?: string | undefined;
  /**
   * Returns a digest of the password and the credential that `verify` would use now. Unset for SCRAM, which does not
   * reveal the password.
   */
  readonly fingerprint?: () => string;
  readonly signal?: AbortSignal | undefined;
  /** Resolves to undefined if the password is wrong, and to `busy` if it could not be checked. */
  readonly verify: () => Promise<Result | undefined | 'busy'>;
}

interface Outcome<Result> {
  readonly result: Result | undefined | 'busy';
  /** Set after a wrong password. */
  readonly replyAtMs?: number;
  /** Whether the password was checked and wrong. The account's next check then also waits until `replyAtMs`. */
  readonly isGuess?: boolean;
}

/** The only key of the global semaphore. */
const ALL_ADDRESSES = '';
const BUSY = { result: 'busy' } as const;

/** Leaves at least half of libuv's thread pool for disk flushes. */
export function hashingThreads(): number {
  return Math.max(1, Math.min(Math.floor(threadPoolSize() / 2), availableParallelism()));
}

export class LoginQueue {
  backoffMaxMs: number;
  readonly #clock: Clock;
  readonly #accounts: KeyedSemaphore;
  readonly #addresses: KeyedSemaphore;
  readonly #threads: KeyedSemaphore;
  readonly #retries = new KeyedSemaphore(1);
  readonly #failedAccounts = new FailureCounts();
  readonly #failedPasswords = new FailureCounts();
  readonly #failedClients = new FailureCounts();
  readonly #guesses = new Budgets();
  readonly #pendingByAddress = new Map<string, number>();
  #pending = 0;
  #isClosed = false;

  /** @param permits the concurrent checks for one address, and for one user name from one address */
  constructor(
    clock: Clock,
    threads: number,
    backoffMaxMs: number,
    permits = { address: threads, account: 1 },
  ) {
    this.#clock = clock;
    this.#accounts = new KeyedSemaphore(permits.account);
    this.#addresses = new KeyedSemaphore(permits.address, true);
    this.#threads = new KeyedSemaphore(threads, true);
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
      const { result, replyAtMs = 0 } = await this.#schedule(attempt);
      await this.#waitUntil(replyAtMs);
      return result;
    } finally {
      this.#countPending(address, -1);
    }
  }

  /** Runs hashing work for an address within the thread limit. */
  async hash<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    await this.#addresses.acquire(address);
    await this.#threads.acquire(ALL_ADDRESSES);
    try {
      return await work();
    } finally {
      this.#threads.release(ALL_ADDRESSES);
      this.#addresses.release(address);
    }
  }

  close(): void {
    this.#isClosed = true;
  }

  async #schedule<Result>(attempt: Attempt<Result>): Promise<Outcome<Result>> {
    const repeat = this.#rejectRepeat(attempt);
    if (repeat !== undefined) return repeat;
    const nowMs = this.#clock.monotonic();
    const inTurn = () => this.#verifyInTurn(attempt, nowMs + WAIT_MAX_MS);
    if (this.#failedClients.get(clientKey(attempt), nowMs) === 0) return inTurn();
    const account = accountKey(attempt);
    if (!(await this.#retries.acquire(account, attempt.signal))) return BUSY;
    return inTurn().finally(() => this.#retries.release(account));
  }

  async #verifyInTurn<Result>(attempt: Attempt<Result>, deadlineMs: number): Promise<Outcome<Result>> {
    const account = accountKey(attempt);
    if (!(await this.#accounts.acquire(account, attempt.signal))) return BUSY;
    try {
      const outcome = this.#rejectRepeat(attempt) ?? (await this.#verifyPaced(attempt, deadlineMs));
      // An abort must not end this wait, or a guesser would disconnect instead of waiting for the reply.
      if (outcome.isGuess) await this.#waitUntil(outcome.replyAtMs ?? 0);
      return outcome;
    } finally {
      this.#accounts.release(account);
    }
  }

  /**
   * Runs a password check once the address is within its rate limit for wrong passwords. The semaphore key differs from
   * that of {@link hash}, so that wrong passwords do not delay the address's JWT logins.
   */
  async #verifyPaced<Result>(attempt: Attempt<Result>, deadlineMs: number): Promise<Outcome<Result>> {
    const key = `password ${attempt.address}`;
    if (!(await this.#addresses.acquire(key, attempt.signal))) return BUSY;
    const nowMs = this.#clock.monotonic();
    await this.#waitUntil(nowMs + this.#guessBudget(attempt.address).waitMs(nowMs));
    try {
      if (!(await this.#threads.acquire(ALL_ADDRESSES, attempt.signal))) return BUSY;
      return await this.#verify(attempt, deadlineMs).finally(() => this.#threads.release(ALL_ADDRESSES));
    } finally {
      this.#addresses.release(key);
    }
  }

  async #verify<Result>(attempt: Attempt<Result>, deadlineMs: number): Promise<Outcome<Result>> {
    if (!mayRun('connections')) await nextSlice('connections');
    const startedAtMs = this.#clock.monotonic();
    if (this.#isClosed || attempt.signal?.aborted || startedAtMs > deadlineMs) return BUSY;
    // The credential can change during the check.
    const password = passwordKey(attempt);
    const result = await attempt.verify();
    if (result === 'busy') return BUSY;
    if (result !== undefined) {
      this.#failedAccounts.delete(accountKey(attempt));
      this.#failedClients.delete(clientKey(attempt));
      return { result };
    }
    const nowMs = this.#clock.monotonic();
    if (password !== undefined) this.#failedPasswords.add(password, nowMs);
    this.#failedClients.add(clientKey(attempt), nowMs);
    const delayMs = this.#backoffMs(this.#failedAccounts.add(accountKey(attempt), nowMs));
    if (delayMs > 0) this.#guessBudget(attempt.address).charge(1, nowMs);
    return { result, isGuess: true, replyAtMs: startedAtMs + delayMs };
  }

  /** Returns undefined unless the attempt's password has recently failed against the current credential. */
  #rejectRepeat(attempt: Attempt<unknown>): Outcome<never> | undefined {
    const password = passwordKey(attempt);
    const nowMs = this.#clock.monotonic();
    if (password === undefined || this.#failedPasswords.get(password, nowMs) === 0) return undefined;
    const delayMs = this.#backoffMs(this.#failedPasswords.add(password, nowMs));
    return { result: undefined, replyAtMs: nowMs + delayMs };
  }

  #guessBudget(address: string): Budget {
    return this.#guesses.get(address, 'guesses', GUESSES_PER_ADDRESS_PER_SECOND, this.#clock.monotonic());
  }

  #backoffMs(failures: number): number {
    const doublings = Math.max(0, failures - FAILURES_BEFORE_DOUBLING);
    return backOffMs({ minMs: BACKOFF_MIN_MS, maxMs: this.backoffMaxMs }, doublings);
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

function accountKey({ address, user }: Attempt<unknown>): string {
  return `${address} ${user}`;
}

function passwordKey(attempt: Attempt<unknown>): string | undefined {
  return attempt.fingerprint && `${attempt.fingerprint()} ${accountKey(attempt)}`;
}

/** A digest, because a client ID can have 65,535 bytes. */
function clientKey(attempt: Attempt<unknown>): string {
  return createHash('sha256')
    .update(`${accountKey(attempt)}\0${attempt.clientId ?? ''}`)
    .digest('base64');
}
