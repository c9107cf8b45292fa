// Keeps a KeyCache in step with one etcd prefix.
//
// A watch delivers most changes. It can stall silently, so a cache that is still behind after a grace period is updated
// by a read, for which etcd scans the whole prefix.
//
// A watch does not report the revisions of other prefixes. If etcd has other writers, the mirror therefore writes a
// barrier: once the watch has delivered it, the cache has every earlier change. Progress notifications would need no
// write, but some supported etcd releases send them ahead of events.
import { isDeepStrictEqual } from 'node:util';
import { assert } from '../../../storage/base/assert.ts';
import type { MetaChange, MetaEntry, Timer } from '../../../storage/index.ts';
import { type EtcdEntry, EtcdError, type KeyRange, NO_REVISION } from './etcd.ts';
import { KeyCache } from './key-cache.ts';
import type { EtcdSession } from './session.ts';

const PAGE_KEYS = 1000;
const WATCH_GRACE_MS = 50;
const REWATCH_DELAY_MS = 50;
const STALL_CHECK_INTERVAL_MS = 1000;
/** With other writers, each stall check costs a barrier, so it is skipped for this long after a watch event. */
const WATCH_TRUST_MS = 5000;

/** Undefined on success. */
type Failure = EtcdError | undefined;
type Listener = (changes: readonly MetaChange[]) => void;

export class PrefixMirror {
  readonly cache = new KeyCache();
  readonly #session: EtcdSession;
  /** Also the key of the barrier, which is watched but not cached. */
  readonly #prefix: string;
  /** The cached keys. */
  readonly #range: KeyRange;
  readonly #listeners = new Set<Listener>();
  readonly #revisionWaiters = new Set<() => void>();
  #cancelWatch: (() => void) | undefined;
  #lastEventAtMs = Number.NEGATIVE_INFINITY;
  #hasOtherWriters = false;
  /** A revision that etcd had reached before a read reported a lower one. */
  #doubtedRevision: number | undefined;

  /** Waits until the cache includes every transaction that completed before the call. */
  readonly sync = sharedRuns(() => this.#syncOnce());
  readonly #refresh = sharedRuns(() => this.#refreshOnce());
  readonly #writeBarrier = sharedRuns(() =>
    this.#session.call((etcd) =>
      etcd.transact({
        compare: [],
        put: [{ key: this.#prefix, value: '0' }],
        delete: [],
        leaseId: undefined,
      }),
    ),
  );

  /** @param prefix ends with a slash */
  constructor(session: EtcdSession, prefix: string) {
    this.#session = session;
    this.#prefix = prefix;
    // "0" is the character after "/".
    this.#range = { start: `${prefix}\0`, end: `${prefix.slice(0, -1)}0` };
  }

  /** Whether etcd may have been restored. Revisions guard every write, so none may be sent before the next sync. */
  get isInDoubt(): boolean {
    return this.#doubtedRevision !== undefined;
  }

  onChange(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Waits until the cache includes a revision that etcd has reported.
   * @param isOwnWrite whether that revision changed a key of this prefix, so that the watch will report it
   */
  async reach(revision: number, isOwnWrite = false): Promise<Failure> {
    if (this.cache.revision < revision && this.#cancelWatch !== undefined)
      await this.#waitForWatch(revision, this.#hasOtherWriters && !isOwnWrite);
    if (this.cache.revision >= revision) return undefined;
    const failure = await this.#refresh();
    return failure ?? (this.cache.revision < revision ? this.confirm(revision) : undefined);
  }

  /** Like `sync`, but immune to stale reads, and slower. Fails permanently if etcd has lost `seenRevision`. */
  confirm(seenRevision = this.cache.revision): Promise<Failure> {
    this.#doubt(seenRevision);
    return this.#refresh();
  }

  /** Detects stalled watches and logs outages, until the session closes. */
  async monitor(): Promise<void> {
    const session = this.#session;
    let previous: Failure;
    while (await session.sleep(STALL_CHECK_INTERVAL_MS)) {
      const isWatchTrusted =
        this.#hasOtherWriters && session.clock.monotonic() - this.#lastEventAtMs < WATCH_TRUST_MS;
      const failure = await (isWatchTrusted ? this.#syncOnce(false) : this.sync());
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

  async #syncOnce(mustCatchUp = true): Promise<Failure> {
    if (this.#cancelWatch === undefined) return this.#refresh();
    const start = this.#prefix;
    const seenRevision = this.cache.revision;
    const result = await this.#session.call((etcd) => etcd.range({ start, end: `${start}\0`, limit: 1 }));
    if (result instanceof EtcdError) return result;
    if (result.revision < seenRevision) return this.confirm();
    return mustCatchUp ? this.reach(result.revision) : undefined;
  }

  /** Freezes the cache, so that it can be compared with etcd. */
  #doubt(seenRevision: number): void {
    this.#doubtedRevision = Math.max(seenRevision, this.cache.revision, this.#doubtedRevision ?? 0);
    this.#cancelWatch?.();
    this.#cancelWatch = undefined;
  }

  /**
   * Tells a restored etcd from a stale read, which releases before 3.4.42, 3.5.28 and 3.6.9 can return after a pause.
   * A transaction that could write goes through the Raft log, so its revision is never stale.
   */
  async #resolveDoubt(): Promise<Failure> {
    const [cache, key, seenRevision] = [this.cache, this.#prefix, this.#doubtedRevision];
    assert(seenRevision !== undefined && this.#cancelWatch === undefined, 'no watch runs while isInDoubt');
    const result = await this.#session.call((etcd) =>
      etcd.transact({
        compare: [{ key, revision: NO_REVISION }],
        put: [],
        delete: [key],
        leaseId: undefined,
      }),
    );
    if (result instanceof EtcdError) return result;
    const { revision } = result;
    if (revision < seenRevision) return this.#failAsRestored(revision, seenRevision);
    const snapshot = await this.#list(revision);
    if (snapshot instanceof EtcdError) return snapshot;
    // Other writers may have raised the revision of a restored etcd since the read.
    const isRewritten = (entry: MetaEntry) =>
      entry.revision <= cache.revision && !isDeepStrictEqual(entry, cache.get(entry.key));
    if (snapshot.some(isRewritten)) return this.#failAsRestored(revision, seenRevision);
    if (this.#doubtedRevision === seenRevision) this.#doubtedRevision = undefined;
    if (revision > cache.revision) this.#apply(cache.changesTo(snapshot, revision), revision);
    this.#restartWatch();
    return undefined;
  }

  /** Revisions guard every write, so the store must not be used once etcd can assign them a second time. */
  #failAsRestored(revision: number, seenRevision: number): Failure {
    this.#session.log.error('etcd-revision-regressed', { revision, seenRevision });
    const message = `etcd is at revision ${revision} and has lost changes up to revision ${seenRevision}; it was restored or replaced`;
    this.#session.permanentError = new EtcdError('unavailable', message);
    this.#notify([], revision);
    return this.#session.permanentError;
  }

  #waitForWatch(revision: number, needsBarrier: boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined;
      const finish = () => {
        timer?.cancel();
        this.#revisionWaiters.delete(check);
        resolve();
      };
      const check = () => {
        if (this.cache.revision >= revision || this.#session.isClosed) finish();
      };
      const startGrace = () => {
        if (this.#revisionWaiters.has(check)) timer = this.#session.clock.setTimer(WATCH_GRACE_MS, finish);
      };
      this.#revisionWaiters.add(check);
      if (!needsBarrier) return startGrace();
      this.#writeBarrier().then((result) => (result instanceof EtcdError ? finish() : startGrace()), reject);
    });
  }

  /** Reads the keys written since the cached revision, or all keys if the count shows that some were deleted. */
  async #refreshOnce(): Promise<Failure> {
    if (this.isInDoubt) return this.#resolveDoubt();
    const { cache } = this;
    const changedAfter = cache.revision;
    const page = await this.#session.call((etcd) =>
      etcd.range({ ...this.#range, limit: PAGE_KEYS, changedAfter }),
    );
    if (page instanceof EtcdError) return page;
    const { revision } = page;
    if (revision < changedAfter) this.#doubt(changedAfter);
    if (this.isInDoubt) return this.#resolveDoubt();

    let changes = this.#decodeNew(page.entries);
    const addedCount = changes.filter(({ key }) => cache.get(key) === undefined).length;
    if (revision > cache.revision && (page.hasMore || cache.size + addedCount !== page.count)) {
      const snapshot = await this.#list(revision);
      if (snapshot instanceof EtcdError) return snapshot;
      changes = cache.changesTo(snapshot, revision);
    }
    if (this.#session.permanentError) return this.#session.permanentError;
    if (this.isInDoubt) return this.#resolveDoubt();
    // The watch may have overtaken the read.
    const isNewer = revision > cache.revision;
    if (isNewer && changes.length === 0 && changedAfter > 0) this.#hasOtherWriters = true;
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
    if (this.#session.isClosed || this.isInDoubt) return;
    const range = { ...this.#range, start: this.#prefix };
    // Starts one revision early: etcd can omit a deletion at exactly the compacted revision without reporting an error.
    this.#cancelWatch = this.#session.etcd.watch(range, this.cache.revision, {
      onEvents: (events) => {
        this.#lastEventAtMs = this.#session.clock.monotonic();
        const changes = this.#decodeNew(events.filter(({ key }) => key !== this.#prefix));
        // One change per key, so that listeners never receive a value that the cache has already replaced.
        const latest = new Map(changes.map((change) => [change.key, change]));
        const { revision } = events.at(-1)!;
        if (revision > this.cache.revision) this.#apply([...latest.values()], revision);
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
    const key = fullKey.slice(this.#prefix.length);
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
