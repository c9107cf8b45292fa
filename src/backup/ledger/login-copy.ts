// Keeps this node's copy of the logins in the target up to date.
import type { MetaChange, MetaWatch } from '../../../storage/index.ts';
import { isLoginKey, nextVersionMs, SECURITY_PREFIX } from '../../security/ledger.ts';
import { USERS_PREFIX } from '../../security/service.ts';
import { BackupError } from '../format.ts';
import type { LoginVersion } from '../points/documents.ts';
import { hubTag, hubTagOf } from '../points/object-names.ts';
import type { Repository } from '../points/repository.ts';
import {
  compareVersions,
  ERA_KEY,
  type Era,
  type LoginObject,
  type Logins,
  listLoginObjects,
  loginObject,
  NO_LOGINS,
  obsoleteObjects,
  readLogins,
  writeLogins,
} from './login-objects.ts';
import type { CopyEnvironment, LedgerPart } from './part.ts';

/** Above this number of changed entries, a snapshot replaces the changes. */
const CHANGES_MAX = 20_000;
const NAMES_LISTED = 5;

interface Snapshot {
  readonly object: LoginObject;
  /** The entries that have changed since. */
  readonly changes: Logins;
  /** Starts at the snapshot's size, and falls by that of each upload of changes. A new snapshot pays at 0. */
  credit: number;
}

export class LoginCopy implements LedgerPart {
  readonly #environment: CopyEnvironment;
  #watch: MetaWatch | undefined;
  #snapshot: Snapshot | undefined;
  #written: LoginObject | undefined;
  /** False until the hub has had a login. */
  #isUsed = false;
  /** The revision of the last change, and the one up to which the target has all changes. */
  #changedRevision = 0;
  #storedRevision = -1;
  /** Up to {@link CHANGES_MAX} entries whose change the target lacks, with its revision. */
  readonly #pendingKeys = new Map<string, number>();
  /** Never before a point of this hub or its predecessors, because a restore leaves out logins that are older than the point. */
  #timeMs = 0;

  constructor(environment: CopyEnvironment) {
    this.#environment = environment;
  }

  /** The version that the target is known to have. */
  get version(): LoginVersion {
    return this.#written?.version ?? NO_LOGINS;
  }

  get isUsed(): boolean {
    return this.#isUsed;
  }

  get pending(): string | undefined {
    if (!this.#isUsed || this.#storedRevision >= this.#changedRevision) return undefined;
    const users = this.#pendingKeys.keys().filter((key) => key.startsWith(USERS_PREFIX));
    const names = Array.from(users.take(NAMES_LISTED), (key) =>
      JSON.stringify(decodeURIComponent(key.slice(USERS_PREFIX.length))),
    );
    return `changes to users, tokens and rules${names.length === 0 ? '' : `, including those of ${names.join(', ')}`}`;
  }

  async update(rereads: boolean): Promise<void> {
    this.#timeMs = Math.max(this.#timeMs, Math.floor(this.#environment.clock.now()));
    await this.#follow();
    if (!this.#isUsed) return;
    await this.#watch?.sync?.();
    if (this.pending === undefined && !rereads) return;
    const repository = this.#environment.repository();
    let listed = await listLoginObjects(repository, this.#environment.clusterId);
    if (rereads && !(await this.#isIntact(repository, listed))) this.#snapshot = undefined;
    else if (this.pending === undefined) return;
    // Another node may delete the snapshot during the upload of its changes.
    let revision: number;
    do {
      revision = await this.#write(repository, listed);
      listed = await listLoginObjects(repository, this.#environment.clusterId);
    } while (!this.#written!.isSnapshot && !this.#hasSnapshot(listed));
    this.#storedRevision = revision;
    for (const [key, changedAt] of this.#pendingKeys)
      if (changedAt <= revision) this.#pendingKeys.delete(key);
    try {
      for (const { key } of obsoleteObjects(listed, this.#written!))
        await repository.target.delete(key, repository.signal);
    } catch {
      // A target may forbid deletions. Pruning reports that.
    }
  }

  close(): void {
    this.#watch?.close();
  }

  async #follow(): Promise<void> {
    const { metaStore } = this.#environment;
    while (this.#watch === undefined) {
      const revision = await metaStore.revision();
      this.#isUsed = (await metaStore.get(ERA_KEY)) !== undefined || (await this.#readAll()).size > 0;
      const watch = metaStore.watch(SECURITY_PREFIX, revision, (changes) => this.#onChanges(changes));
      if (watch !== 'compacted') this.#watch = watch;
    }
  }

  #onChanges(all: readonly MetaChange[]): void {
    const changes = all.filter(({ key }) => isLoginKey(key));
    if (changes.length === 0) return;
    this.#isUsed = true;
    for (const { key, value, revision } of changes) {
      this.#snapshot?.changes.set(key, value);
      this.#changedRevision = Math.max(this.#changedRevision, revision);
      if (this.#pendingKeys.size < CHANGES_MAX || this.#pendingKeys.has(key))
        this.#pendingKeys.set(key, revision);
    }
    if (this.#snapshot && this.#snapshot.changes.size > CHANGES_MAX) this.#snapshot = undefined;
    this.#environment.onChange();
  }

  async #readAll(): Promise<Logins> {
    const entries = await this.#environment.metaStore.list(SECURITY_PREFIX);
    return new Map(entries.filter(({ key }) => isLoginKey(key)).map(({ key, value }) => [key, value]));
  }

  #hasSnapshot(listed: readonly LoginObject[]): boolean {
    return listed.some(({ key }) => key === this.#snapshot?.object.key);
  }

  async #isIntact(repository: Repository, listed: readonly LoginObject[]): Promise<boolean> {
    try {
      return this.#written !== undefined && Boolean(await readLogins(repository, this.#written, listed));
    } catch (error) {
      if (error instanceof BackupError) return false;
      throw error;
    }
  }

  /** Returns the revision up to which the new object has all changes. */
  async #write(repository: Repository, listed: readonly LoginObject[]): Promise<number> {
    const { clusterId, nodeId, clock, random } = this.#environment;
    const { era, revision } = await this.#position(listed.at(-1)?.version ?? NO_LOGINS);
    const version: LoginVersion = [era.id, era.offset + revision];
    const id = random.uuid().slice(-8);
    const isFirst = era.id !== this.version[0];
    if (isFirst)
      for (const { generation, timeMs } of await repository.listPoints())
        if (hubTagOf(generation) === hubTag(clusterId)) this.#timeMs = Math.max(this.#timeMs, timeMs);
    const snapshot = this.#snapshot;
    let object: LoginObject;
    let logins: Logins;
    if (
      snapshot?.object.version[0] === era.id &&
      snapshot.credit > snapshot.changes.size &&
      this.#hasSnapshot(listed)
    ) {
      object = loginObject(clusterId, { ...snapshot.object, version }, id);
      logins = snapshot.changes;
      snapshot.credit -= logins.size;
    } else {
      object = loginObject(clusterId, { version, nodeId, snapshotId: id });
      const next: Snapshot = { object, changes: new Map(), credit: 0 };
      this.#snapshot = next;
      logins = await this.#readAll();
      next.credit = logins.size;
    }
    await writeLogins(repository, object, {
      logins,
      timeMs: Math.max(this.#timeMs, Math.floor(clock.now())),
      changedKeys: isFirst ? [...this.#pendingKeys.keys()] : undefined,
    });
    this.#written = object;
    return revision;
  }

  /** Begins a new era unless the metadata is at least as recent as `newest`, which must have been listed before the call. */
  async #position(newest: LoginVersion): Promise<{ readonly era: Era; readonly revision: number }> {
    const { metaStore, clock } = this.#environment;
    for (;;) {
      const entry = await metaStore.get(ERA_KEY);
      const revision = await metaStore.revision();
      const era = entry?.value as Era | undefined;
      if (era && compareVersions([era.id, era.offset + revision], newest) >= 0) return { era, revision };
      const result = await metaStore.transact({
        if: [entry ? { key: ERA_KEY, revision: entry.revision } : { key: ERA_KEY, absent: true }],
        put: [{ key: ERA_KEY, value: { id: nextVersionMs({ atMs: newest[0] }, clock.now()), offset: 0 } }],
      });
      if (result.outcome === 'unknown') throw result.cause;
    }
  }
}
