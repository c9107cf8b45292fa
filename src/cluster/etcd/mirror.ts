// Keeps a KeyCache in step with one etcd prefix.
//
// A watch delivers most changes. It can stall silently, and it does not report the revisions of other prefixes, so a
// cache that is still behind after a grace period is updated by a read. Progress notifications are not used: some
// supported etcd releases send them ahead of events.
import type { MetaChange, MetaEntry } from '../../../storage/index.ts';
import { type EtcdEntry, EtcdError, type KeyRange } from './etcd.ts';
import { KeyCache } from './key-cache.ts';
import type { EtcdSession } from './session.ts';

const PAGE_KEYS = 1000;
const WATCH_GRACE_MS = 50;
const REWATCH_DELAY_MS = 50;
const STALL_CHECK_INTERVAL_MS = 1000;

/** Undefined on success. */
type Failure = EtcdError | undefined;
type Listener = (changes: readonly MetaChange[]) => void;

export class PrefixMirror {
  readonly cache = new KeyCache();
  readonly #session: EtcdSession;
  readonly #range: KeyRange;
  readonly #listeners = new Set<Listener>();
  readonly #revisionWaiters = new Set<() => void>();
  #cancelWatch: (() => void) | undefined;

  /** Waits until the cache includes every transaction that completed before the call. */
  readonly sync = sharedRuns(() => this.#syncOnce());
  readonly #refresh = sharedRuns(() => this.#refreshOnce());

  /** @param prefix ends with a slash */
  constructor(session: EtcdSession, prefix: string) {
    this.#session = session;
    // "0" is the character after "/".
    this.#range = { start: prefix, end: `${prefix.slice(0, -1)}0` };
  }

  onChange(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Waits until the cache includes a revision that etcd has reported. */
  async reach(revision: number): Promise<Failure> {
    if (this.cache.revision < revision && this.#cancelWatch !== undefined) await this.#waitForWatch(revision);
    if (this.cache.revision >= revision) return undefined;
    const failure = await this.#refresh();
    return failure ?? this.#checkNotRestored(this.cache.revision, revision);
  }

  /** Detects stalled watches and logs outages, until the session closes. */
  async monitor(): Promise<void> {
    const session = this.#session;
    let previous: Failure;
    while (await session.sleep(STALL_CHECK_INTERVAL_MS)) {
      const failure = await this.sync();
      if (session.permanentError !== undefined) return;
      if (failure && !previous) session.log.warn('etcd-unavailable', { reason: failure.message });
      if (previous && !failure) session.log.info('etcd-available');
      previous = failure;
    }
  }

  /** Call after the session has closed. */
  close(): void {
    this.#cancelWatch?.();
    for (const check of this.#revisionWaiters) check();
  }

  async #syncOnce(): Promise<Failure> {
    if (this.#cancelWatch === undefined) return this.#refresh();
    const { start } = this.#range;
    const seenRevision = this.cache.revision;
    const result = await this.#session.call((etcd) => etcd.range({ start, end: `${start}\0`, limit: 1 }));
    if (result instanceof EtcdError) return result;
    return this.#checkNotRestored(result.revision, seenRevision) ?? this.reach(result.revision);
  }

  /** Revisions guard every write, so the store must not be used once etcd can assign them a second time. */
  #checkNotRestored(revision: number, seenRevision: number): Failure {
    if (revision >= seenRevision) return undefined;
    this.#session.log.error('etcd-revision-regressed', { revision, seenRevision });
    const message = `etcd is at revision ${revision} but had reached ${seenRevision}; it was restored or replaced`;
    this.#session.permanentError = new EtcdError('unavailable', message);
    this.#cancelWatch?.();
    this.#notify([], revision);
    return this.#session.permanentError;
  }

  #waitForWatch(revision: number): Promise<void> {
    return new Promise((resolve) => {
      const finish = () => {
        timer.cancel();
        this.#revisionWaiters.delete(check);
        resolve();
      };
      const check = () => {
        if (this.cache.revision >= revision || this.#session.isClosed) finish();
      };
      const timer = this.#session.clock.setTimer(WATCH_GRACE_MS, finish);
      this.#revisionWaiters.add(check);
    });
  }

  /** Reads the keys written since the cached revision, or all keys if the count shows that some were deleted. */
  async #refreshOnce(): Promise<Failure> {
    const { cache } = this;
    const changedAfter = cache.revision;
    const page = await this.#session.call((etcd) =>
      etcd.range({ ...this.#range, limit: PAGE_KEYS, changedAfter }),
    );
    if (page instanceof EtcdError) return page;
    const { revision } = page;
    const restored = this.#checkNotRestored(revision, changedAfter);
    if (restored) return restored;

    let changes = this.#decodeNew(page.entries);
    const addedCount = changes.filter(({ key }) => cache.get(key) === undefined).length;
    if (revision > cache.revision && (page.hasMore || cache.size + addedCount !== page.count)) {
      const snapshot = await this.#list(revision);
      if (snapshot instanceof EtcdError) return snapshot;
      changes = cache.changesTo(snapshot, revision);
    }
    if (this.#session.permanentError) return this.#session.permanentError;
    // The watch may have overtaken the read.
    const isNewer = revision > cache.revision;
    if (isNewer) this.#apply(changes, revision);
    if (this.#cancelWatch === undefined || (isNewer && changes.length > 0)) this.#restartWatch();
    return undefined;
  }

  async #list(atRevision: number): Promise<MetaEntry[] | EtcdError> {
    const entries: MetaEntry[] = [];
    let { start, end } = this.#range;
    for (;;) {
      const page = await this.#session.call((etcd) =>
        etcd.range({ start, end, limit: PAGE_KEYS, atRevision }),
      );
      if (page instanceof EtcdError) return page;
      for (const entry of page.entries) entries.push(this.#decode(entry));
      if (!page.hasMore) return entries;
      start = `${page.entries.at(-1)!.key}\0`;
    }
  }

  #restartWatch(): void {
    this.#cancelWatch?.();
    if (this.#session.isClosed) return;
    // Starts one revision early: etcd can omit a deletion at exactly the compacted revision without reporting an error.
    this.#cancelWatch = this.#session.etcd.watch(this.#range, this.cache.revision, {
      onEvents: (events) => {
        const changes = this.#decodeNew(events);
        // One change per key, so that listeners never receive a value that the cache has already replaced.
        const latest = new Map(changes.map((change) => [change.key, change]));
        if (changes.length > 0) this.#apply([...latest.values()], changes.at(-1)!.revision);
      },
      onEnd: async () => {
        this.#cancelWatch = undefined;
        if (await this.#session.sleep(REWATCH_DELAY_MS)) await this.#refresh();
      },
    });
  }

  #apply(changes: MetaChange[], revision: number): void {
    this.cache.apply(changes, revision);
    for (const check of this.#revisionWaiters) check();
    if (changes.length === 0) return;
    changes.sort((left, right) => left.revision - right.revision);
    this.#notify(changes, revision);
  }

  #notify(changes: readonly MetaChange[], revision: number): void {
    for (const listener of this.#listeners) {
      try {
        listener(changes);
      } catch (error) {
        this.#session.log.error('etcd-change-not-applied', { revision, error });
      }
    }
  }

  #decodeNew(entries: readonly EtcdEntry[]): MetaChange[] {
    return entries
      .filter(({ revision }) => revision > this.cache.revision)
      .map((entry) => this.#decode(entry));
  }

  #decode({ key: fullKey, value, revision }: EtcdEntry): MetaChange {
    const key = fullKey.slice(this.#range.start.length);
    try {
      return { key, value: value === undefined ? undefined : JSON.parse(value), revision };
    } catch {
      // Kept as text, because a malformed entry must not look like a deleted one.
      this.#session.log.error('etcd-value-malformed', { key: fullKey, revision });
      return { key, value, revision };
    }
  }
}

/** Runs `work` one at a time. Concurrent callers share a run, but never one that started before their call. */
function sharedRuns<Result>(work: () => Promise<Result>): () => Promise<Result> {
  let latest: Promise<unknown> = Promise.resolve();
  let waiting: Promise<Result> | undefined;
  const start = () => {
    waiting = undefined;
    return work();
  };
  return () => {
    waiting ??= latest.then(start, start);
    latest = waiting;
    return waiting;
  };
}
