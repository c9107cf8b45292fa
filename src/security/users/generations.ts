// Tells a user from deleted users of the same name. Each deletion stores a higher generation for the name. MQTT state
// records the generation of its owner, so a node can recognize a deleted user's state at any later time, and a node whose
// cache lags never mistakes a new user's state for it. deletion-sweeper.ts removes the entries that revoke nothing.
import { isDeepStrictEqual } from 'node:util';
import * as z from 'zod';
import { auditChange } from '../../../protocols/access/audit.ts';
import type { SecurityError, Timer, UserDeletion } from '../../../protocols/port/index.ts';
import { ageMs } from '../../../storage/base/wall-time.ts';
import { USERS_MAX } from '../../config/definitions/user-names.ts';
import { type Changes, type Put, StoredMap } from '../../hub/stored-map.ts';
import { GENERATIONS_PREFIX, type SecurityContext } from '../service.ts';

export const DECLARED_PREFIX = 'security/declared/';
/** Keeps an entry below etcd's request limit. */
const NAMES_PER_ENTRY = 2000;
const RETRY_DELAY_MS = 5000;
/** A reserved user name. Its entry has the highest forgotten generation, which new state may carry. */
const FORGOTTEN = '*';
const HOUR_MS = 3_600_000;
/** Outlasts cached logins and dashboard sessions. A node that saw the deletion also waits this long in monotonic time. */
const SETTLED_AGE_MS = 7 * 24 * HOUR_MS;
/** Outlasts the writes that the previous process has sent to other nodes. */
const SETTLED_AFTER_START_MS = HOUR_MS;

export class UserGenerations {
  readonly #context: SecurityContext;
  readonly #generations: StoredMap<number>;
  readonly #nodeId: number;
  readonly #namesKept: number;
  /** The names that each node last declared, which reveal a `[[user]]` that was removed while it was stopped. */
  readonly #declaredEntries: StoredMap<string[]>;
  readonly #nameSets = new WeakMap<readonly string[], ReadonlySet<string>>();
  #declared: readonly string[];
  /** Removed `[[user]]`s whose generation is not stored yet. */
  readonly #pending = new Set<string>();
  /** Removed `[[user]]`s that another node seemed to declare. They are checked again once the removal is stored. */
  readonly #undecided = new Set<string>();
  readonly #openedAtMonotonicMs: number;
  /** The monotonic times of the deletions since then. */
  readonly #seenAtMs = new Map<string, number>();
  #isUser: (name: string) => boolean = () => true;
  readonly #listeners = new Set<(names: readonly string[]) => void>();
  #storing = Promise.resolve();
  #retry: Timer | undefined;
  #isClosed = false;

  private constructor(
    context: SecurityContext,
    nodeId: number,
    generations: StoredMap<number>,
    declared: StoredMap<string[]>,
    namesKept: number,
  ) {
    this.#context = context;
    this.#nodeId = nodeId;
    this.#namesKept = namesKept;
    this.#generations = generations;
    this.#declaredEntries = declared;
    this.#declared = this.#declaredBy((id) => id === nodeId);
    this.#openedAtMonotonicMs = context.clock.monotonic();
    generations.onChange((names) => {
      for (const name of names) this.#seenAtMs.delete(name);
      const risen = names.filter((name) => name !== FORGOTTEN && generations.entries.has(name));
      for (const name of risen) this.#seenAtMs.set(name, context.clock.monotonic());
      if (risen.length > 0) this.#notify(risen);
      if (this.#hasExcess) this.#store();
    });
  }

  /** @throws StorageError */
  static async open(
    context: SecurityContext,
    nodeId: number,
    namesKept: number = USERS_MAX,
  ): Promise<UserGenerations> {
    const open = <Value>(prefix: string, schema: z.ZodType<Value>) =>
      StoredMap.open({
        metaStore: context.metaStore,
        prefix,
        entriesMax: Number.POSITIVE_INFINITY,
        parse: (value) => schema.parse(value),
      });
    const generations = await open(GENERATIONS_PREFIX, z.int().positive());
    const declared = await open(DECLARED_PREFIX, z.array(z.string())).catch((error: unknown) => {
      generations.close();
      throw error;
    });
    return new UserGenerations(context, nodeId, generations, declared, namesKept);
  }

  /** 0 if no deletion of this name is known, and Infinity until a deletion is stored. */
  of(name: string): number {
    return this.#pending.has(name) ? Number.POSITIVE_INFINITY : (this.#generations.entries.get(name) ?? 0);
  }

  /** No earlier deletion of the name exceeds the result, even a forgotten one that a restored snapshot brings back. */
  forNewState(name: string): number {
    return this.of(name) || this.of(FORGOTTEN);
  }

  /** The highest generation whose entry has been dropped. */
  get forgotten(): number | undefined {
    return this.#generations.entries.get(FORGOTTEN);
  }

  /** Calls the listener after a generation has risen. Returns a function that unsubscribes. */
  onChange(listener: (names: readonly string[]) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  deletions(): UserDeletion[] {
    return [...this.#generations.entries].filter(([name]) => name !== FORGOTTEN);
  }

  isSettled([name, generation]: UserDeletion): boolean {
    const { clock } = this.#context;
    if (this.of(name) !== generation || this.#isUser(name)) return false;
    const seenAtMs = this.#seenAtMs.get(name);
    const settledAtMs =
      seenAtMs === undefined ? this.#openedAtMonotonicMs + SETTLED_AFTER_START_MS : seenAtMs + SETTLED_AGE_MS;
    return clock.monotonic() >= settledAtMs && ageMs(clock, generation) >= SETTLED_AGE_MS;
  }

  forget(deletions: readonly UserDeletion[]): Promise<SecurityError | undefined> {
    return this.#generations.update(() =>
      this.#removalOf(deletions.filter((deletion) => this.isSettled(deletion))),
    );
  }

  /** Whether a stopped or removed node still lists the name, so that its deletion has not been recorded. */
  isDeclared(name: string): boolean {
    return this.#declaredBy(() => true).includes(name);
  }

  /** Whether the file of another cluster member lists the name. */
  isDeclaredByMember(name: string): boolean {
    for (const [key, names] of this.#declaredEntries.entries) {
      const nodeId = Number.parseInt(key, 10);
      if (nodeId === this.#nodeId || this.#context.isMember?.(nodeId) !== true) continue;
      const nameSet = this.#nameSets.getOrInsertComputed(names, () => new Set(names));
      if (nameSet.has(name)) return true;
    }
    return false;
  }

  /** Records the deletion of a user who has no entry. */
  async delete(name: string): Promise<SecurityError | undefined> {
    return this.#generations.update(() => new Map([[name, this.#next(name)]]));
  }

  /** The writes that must be in the transaction that deletes a run-time user. */
  deletion(name: string): Put[] {
    return [this.#generations.put(name, this.#next(name))];
  }

  /**
   * Takes the names of the current `[[user]]`s, and treats those that have gone as deleted, unless another node
   * still declares them. One node with a wrong file must not end the sessions of the whole cluster.
   * @param isUser true for a current user, such as a run-time user that reused a name while this node was stopped
   */
  declare(names: readonly string[], isUser: (name: string) => boolean): void {
    this.#isUser = isUser;
    const before = this.#declared;
    this.#declared = names;
    for (const name of this.#deleteUndeclared(before)) this.#undecided.add(name);
    this.#store();
  }

  /** Resolves when the changes so far have been stored or have failed. */
  settled(): Promise<void> {
    return this.#storing;
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    this.#generations.close();
    this.#declaredEntries.close();
  }

  /** Raises FORGOTTEN first, because the changes may take several transactions. */
  #removalOf(deletions: readonly UserDeletion[]): Changes<number> {
    const highest = deletions.reduce((max, [, generation]) => Math.max(max, generation), this.of(FORGOTTEN));
    const changes = new Map<string, number | undefined>(deletions.length > 0 ? [[FORGOTTEN, highest]] : []);
    for (const [name] of deletions) changes.set(name, undefined);
    return changes;
  }

  #declaredBy(isIncluded: (nodeId: number) => boolean): string[] {
    return [...this.#declaredEntries.entries].flatMap(([key, names]) =>
      isIncluded(Number.parseInt(key, 10)) ? names : [],
    );
  }

  /** Begins to delete the names that are no longer users. Returns those that are kept for another node. */
  #deleteUndeclared(names: readonly string[]): string[] {
    const removed = names.filter((name) => !this.#isUser(name));
    if (removed.length === 0) return [];
    const { isMember, log } = this.#context;
    const elsewhere = new Set(this.#declaredBy((id) => id !== this.#nodeId && isMember?.(id) === true));
    const deleted = removed.filter((name) => !elsewhere.has(name));
    if (deleted.length > 0) {
      for (const name of deleted) {
        this.#pending.add(name);
        auditChange(log, undefined, 'user-removed', { name });
      }
      this.#notify(deleted);
    }
    return removed.filter((name) => elsewhere.has(name));
  }

  /** Based on the time, so that it also exceeds a generation whose entry has been dropped. */
  #next(name: string): number {
    const previous = Math.max(this.#generations.entries.get(name) ?? 0, this.of(FORGOTTEN));
    return Math.max(Math.floor(this.#context.clock.now()), previous + 1);
  }

  #notify(names: readonly string[]): void {
    for (const listener of [...this.#listeners]) listener(names);
  }

  #store(): void {
    this.#storing = this.#storing.then(async () => {
      this.#retry?.cancel();
      const reason = this.#isClosed ? undefined : await this.#write().catch(String);
      if (reason === undefined || this.#isClosed) return;
      this.#context.log.error('user-deletion-not-stored', { reason });
      this.#retry = this.#context.clock.setTimer(RETRY_DELAY_MS, () => this.#store());
    });
  }

  /** A name leaves the declared entries only after its generation is stored. Returns the reason for a failure. */
  async #write(): Promise<string | undefined> {
    const [removed, undecided, declared] = [[...this.#pending], [...this.#undecided], this.#declared];
    if (removed.length > 0) {
      const error = await this.#generations.update(
        () => new Map(removed.map((name) => [name, this.#next(name)])),
      );
      if (error !== undefined) return error.message;
      for (const name of removed) this.#pending.delete(name);
    }
    if (this.#hasExcess) {
      const error = await this.#generations.update(() => this.#removalOf(this.#excess()));
      if (error !== undefined) return error.message;
    }
    const { entries } = this.#declaredEntries;
    const keyOf = (index: number) => `${this.#nodeId}-${index}`;
    for (let index = 0; index * NAMES_PER_ENTRY < declared.length || entries.has(keyOf(index)); index++) {
      const names = declared.slice(index * NAMES_PER_ENTRY, (index + 1) * NAMES_PER_ENTRY);
      if (isDeepStrictEqual(names, entries.get(keyOf(index)))) continue;
      const error = await this.#declaredEntries.update(() => new Map([[keyOf(index), names]]));
      if (error !== undefined) return error.message;
    }
    // Of the nodes that remove a name at the same time, the last to write sees the removals of all others.
    for (const name of undecided) this.#undecided.delete(name);
    this.#deleteUndeclared(undecided);
    return undecided.some((name) => this.#pending.has(name)) ? this.#write() : undefined;
  }

  /** At 10% above `namesKept`, the older names are dropped, even if state still refers to them. */
  get #hasExcess(): boolean {
    return this.#generations.entries.size > 1.1 * this.#namesKept;
  }

  #excess(): UserDeletion[] {
    if (!this.#hasExcess) return [];
    const newestFirst = this.deletions().sort(([, left], [, right]) => right - left);
    return newestFirst.slice(this.#namesKept);
  }
}
