// Retires a device's old password when the new one is first used, or at the stated time. The node that sees either
// refuses the old password at once and stores the change in the background, so no login waits for the MetaStore.
import { auditChange } from '../../../../protocols/access/audit.ts';
import type { Timer } from '../../../../protocols/port/index.ts';
import { RetryTimer } from '../../../../storage/base/retry-timer.ts';
import { plausibleTimes, systemTimeMs } from '../../../../storage/base/wall-time.ts';
import { CHANGES_PER_TRANSACTION_MAX, type StoredMap } from '../../../hub/stored-map.ts';
import type { SecurityContext } from '../../service.ts';
import type { Credential } from '../credentials.ts';
import type { User, UserDirectory } from '../directory.ts';
import { type StoredUser, withPassword } from '../stored-user.ts';

const CHECK_MIN_MS = 1000;
/** Bounds the delay after the clock has been set. */
const CHECK_MAX_MS = 60_000;

export class PasswordChanges {
  readonly #context: SecurityContext;
  readonly #stored: StoredMap<StoredUser>;
  readonly #directory: UserDirectory;
  /** The deadline of each user with two passwords; Infinity if there is none. */
  readonly #deadlines = new Map<string, number>();
  readonly #used = new WeakSet<Credential>();
  /** The users whose change may have to be stored. */
  readonly #due = new Set<string>();
  readonly #retry: RetryTimer;
  #check: Timer | undefined;
  #checkAtMs = Number.POSITIVE_INFINITY;
  #isStoring = false;
  #isClosed = false;

  constructor(context: SecurityContext, stored: StoredMap<StoredUser>, directory: UserDirectory) {
    this.#context = context;
    this.#stored = stored;
    this.#directory = directory;
    this.#retry = new RetryTimer(context.clock, { minMs: 50, maxMs: 10_000 });
    this.#track(stored.entries.keys());
    stored.onChange((names) => this.#track(names));
  }

  get size(): number {
    return this.#deadlines.size;
  }

  /** The credentials of each password that is valid now, oldest first. */
  validPasswords(name: string): (readonly Credential[])[] {
    const user = this.#directory.users.get(name);
    if (user?.next === undefined) return user === undefined ? [] : [user.credentials];
    return this.#isOver(user, systemTimeMs(this.#context.clock))
      ? [user.next.credentials]
      : [user.credentials, user.next.credentials];
  }

  /** The users whose old password ends by this time, with their deadlines. */
  endingBy(timeMs: number): [name: string, deadlineMs: number][] {
    return [...this.#deadlines].filter(([, deadlineMs]) => deadlineMs <= timeMs);
  }

  /** Whether the first use of this credential has yet to be stored. That use can come after the deadline. */
  isNew(name: string, credential: Credential): boolean {
    const user = this.#directory.users.get(name);
    if (user?.next !== undefined) return user.next.credentials.includes(credential);
    return (
      this.#stored.entries.get(name)?.isUsed === false && user?.credentials.includes(credential) === true
    );
  }

  /** Whether the device is known to have logged in with its newest password, which a change gave it. */
  hasSwitched(name: string): boolean {
    const user = this.#directory.users.get(name);
    if (user === undefined) return false;
    if ((user.next ?? user).credentials.some((credential) => this.#used.has(credential))) return true;
    return user.next === undefined && this.#stored.entries.get(name)?.isUsed === true;
  }

  onUse(name: string, credential: Credential): void {
    if (!this.isNew(name, credential)) return;
    this.#used.add(credential);
    this.#due.add(name);
    void this.#store();
  }

  close(): void {
    this.#isClosed = true;
    this.#check?.cancel();
    this.#retry.cancel();
  }

  #isOver({ next }: User, timeMs: number): boolean {
    if (next === undefined) return false;
    return (
      timeMs >= (next.oldUntilMs ?? Number.POSITIVE_INFINITY) ||
      next.credentials.some((credential) => this.#used.has(credential))
    );
  }

  /** Deleting a password cannot be undone, so a clock that has jumped ahead must not cause it. */
  #certainTimeMs(): number {
    return plausibleTimes(this.#context.clock).earliestMs;
  }

  #track(names: Iterable<string>): void {
    for (const name of names) {
      const next = this.#stored.entries.get(name)?.next;
      if (next === undefined) this.#deadlines.delete(name);
      else this.#deadlines.set(name, next.oldUntilMs ?? Number.POSITIVE_INFINITY);
      if (next?.oldUntilMs !== undefined) this.#checkBy(next.oldUntilMs);
    }
  }

  #checkBy(deadlineMs: number): void {
    if (deadlineMs === Number.POSITIVE_INFINITY) return;
    const { clock } = this.#context;
    const delayMs = Math.min(Math.max(deadlineMs - this.#certainTimeMs(), CHECK_MIN_MS), CHECK_MAX_MS);
    if (clock.monotonic() + delayMs >= this.#checkAtMs) return;
    this.#checkAtMs = clock.monotonic() + delayMs;
    this.#check?.cancel();
    this.#check = clock.setTimer(delayMs, () => this.#checkDeadlines());
  }

  #checkDeadlines(): void {
    const timeMs = this.#certainTimeMs();
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const [name, deadlineMs] of this.#deadlines) {
      if (deadlineMs <= timeMs) this.#due.add(name);
      earliestMs = Math.min(earliestMs, deadlineMs);
    }
    this.#checkAtMs = Number.POSITIVE_INFINITY;
    this.#checkBy(earliestMs);
    void this.#store();
  }

  async #store(): Promise<void> {
    if (this.#isStoring || this.#retry.isPending) return;
    this.#isStoring = true;
    let isStored = true;
    while (isStored && this.#due.size > 0 && !this.#isClosed) isStored = await this.#storeBatch();
    this.#isStoring = false;
    if (!isStored && !this.#isClosed) this.#retry.schedule(() => void this.#store());
  }

  async #storeBatch(): Promise<boolean> {
    const { log } = this.#context;
    const changes = new Map<string, StoredUser>();
    const retired: string[] = [];
    const plan = () => {
      const timeMs = this.#certainTimeMs();
      for (const name of this.#due) {
        const user = this.#directory.users.get(name);
        const entry = this.#stored.entries.get(name);
        const isUsed = this.hasSwitched(name);
        if (user && entry?.next && this.#isOver(user, timeMs)) {
          changes.set(name, withPassword(entry, entry.next, isUsed));
          retired.push(name);
        } else if (entry?.isUsed === false && isUsed) changes.set(name, { ...entry, isUsed });
        this.#due.delete(name);
        if (changes.size === CHANGES_PER_TRANSACTION_MAX) break;
      }
      return changes;
    };
    const failure = await this.#stored
      .update(plan)
      .catch((error: unknown) => ({ error: 'storage', message: String(error) }));
    if (failure === undefined) {
      this.#retry.reset();
      for (const name of retired) auditChange(log, undefined, 'old-password-retired', { name });
      return true;
    }
    for (const name of changes.keys()) this.#due.add(name);
    // Every node acts on a deadline, so conflicts are normal.
    if (failure.error !== 'conflict' && !this.#isClosed)
      log.warn('old-passwords-kept', { devices: this.#due.size, reason: failure.message });
    return false;
  }
}
