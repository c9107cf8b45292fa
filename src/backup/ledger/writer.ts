// Copies the ledger to the target after each change. Every node with a target does so, so a node's loss delays nothing.
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { Timer } from '../../../storage/index.ts';
import type { LoginVersion } from '../points/documents.ts';
import { EntryCopy } from './entry-copy.ts';
import { LoginCopy } from './login-copy.ts';
import type { CopyEnvironment, LedgerPart } from './part.ts';

/** The copy is read again this often, and written again if it is damaged or lost. */
const CHECK_MS = 3_600_000;
/** An attempt that takes longer counts as failed until it ends. */
const ATTEMPT_MS = 10_000;
/** An attempt that nobody awaits follows a pause of this multiple of the last one's duration, within these bounds. */
const PAUSE_FACTOR = 20;
const PAUSE_MS_MAX = 5000;
const RETRY_MS_MIN = 5000;
const RETRY_MS_MAX = 30_000;

export interface LedgerEnvironment extends Omit<CopyEnvironment, 'onChange'> {
  /** Ends the writer, and cancels the calls of the repository. */
  readonly signal: AbortSignal;
  /** Called after each attempt, with a warning while the target lacks a change. */
  onOutcome(warning: string | undefined): void;
}

export class LedgerWriter {
  readonly #environment: LedgerEnvironment;
  readonly #attempts = new CoalescedWork(() => this.#attempt());
  readonly #logins: LoginCopy;
  readonly #parts: readonly LedgerPart[];
  #timer: Timer | undefined;
  /** These three are monotonic times. The last is infinite during an attempt. */
  #checkAtMs: number;
  #pausedUntilMs = 0;
  #nextAtMs = Number.POSITIVE_INFINITY;
  #isRunning = false;
  #hasChanged = false;
  #isOverdue = false;

  constructor(environment: LedgerEnvironment) {
    this.#environment = environment;
    const parts = { ...environment, onChange: () => this.#onChange() };
    this.#logins = new LoginCopy(parts);
    this.#parts = [this.#logins, new EntryCopy(parts)];
    this.#checkAtMs = environment.clock.monotonic() + CHECK_MS;
    void this.#attempts.run();
  }

  /** Resolves with the version of the logins once the copy has every change so far, or with undefined after a failure. */
  async store(): Promise<LoginVersion | undefined> {
    return (await this.#attempts.run()) ? this.#logins.version : undefined;
  }

  /** Resolves with whether {@link store} has succeeded in time. A target that does not answer delays only the first call. */
  async storeInTime(): Promise<boolean> {
    if (this.#isOverdue) return false;
    return (await withDeadline(this.#environment.clock, ATTEMPT_MS, this.#attempts.run())) === true;
  }

  /** Call after aborting the signal. */
  async close(): Promise<void> {
    await this.#attempts.run();
    for (const part of this.#parts) part.close();
  }

  #onChange(): void {
    this.#hasChanged = true;
    if (!this.#isRunning) this.#scheduleBy(this.#pausedUntilMs);
  }

  #scheduleBy(atMs: number): void {
    const { clock } = this.#environment;
    if (atMs >= this.#nextAtMs) return;
    this.#nextAtMs = atMs;
    this.#timer?.cancel();
    this.#timer = clock.setTimer(Math.max(0, atMs - clock.monotonic()), () => void this.#attempts.run());
  }

  async #attempt(): Promise<boolean> {
    const { clock, signal } = this.#environment;
    this.#timer?.cancel();
    if (signal.aborted) return false;
    const startedAtMs = clock.monotonic();
    const rereads = startedAtMs >= this.#checkAtMs;
    this.#nextAtMs = Number.POSITIVE_INFINITY;
    this.#isRunning = true;
    this.#hasChanged = false;
    this.#timer = clock.setTimer(ATTEMPT_MS, () => {
      this.#isOverdue = true;
      this.#report('the upload has not finished');
    });
    const outcomes = await Promise.allSettled(this.#parts.map((part) => part.update(rereads)));
    this.#timer.cancel();
    this.#isRunning = this.#isOverdue = false;
    if (signal.aborted) return false;
    const failure = outcomes.find((outcome) => outcome.status === 'rejected');
    this.#report(failure && (failure.reason as Error).message);
    const nowMs = clock.monotonic();
    if (rereads && !failure) this.#checkAtMs = nowMs + CHECK_MS;
    const pauseMs = PAUSE_FACTOR * (nowMs - startedAtMs);
    this.#pausedUntilMs = nowMs + Math.min(pauseMs, PAUSE_MS_MAX);
    if (this.#hasChanged) this.#scheduleBy(this.#pausedUntilMs);
    else if (failure) this.#scheduleBy(nowMs + Math.min(Math.max(pauseMs, RETRY_MS_MIN), RETRY_MS_MAX));
    else if (this.#parts.some(({ isUsed }) => isUsed)) this.#scheduleBy(this.#checkAtMs);
    return failure === undefined;
  }

  #report(error: string | undefined): void {
    const pending = error === undefined ? [] : this.#parts.flatMap((part) => part.pending ?? []);
    this.#environment.onOutcome(
      pending.length === 0
        ? undefined
        : `a restore could undo the latest ${pending.join(', and the latest ')}, because they cannot be stored in the target: ${error}`,
    );
  }
}
