// The current users: those declared in the configuration, merged with the stored ones.
import { isDeepStrictEqual } from 'node:util';
import type { Role, SecurityError } from '../../../protocols/port/index.ts';
import { USERS_MAX } from '../../config/definitions/user-names.ts';
import type { DeclaredUser } from '../../config/users.ts';
import type { StoredMap } from '../../hub/stored-map.ts';
import type { Roles } from '../service.ts';
import type { Credential, CredentialFactory } from './credentials.ts';
import { DeviceMarkIndex } from './devices/marks.ts';
import { NO_TOKENS, type StoredToken, type StoredUser } from './stored-user.ts';

export interface User {
  readonly name: string;
  /** Stays the same when the user is modified, but changes if the user is deleted and created again. */
  readonly identity: number;
  readonly source: 'file' | 'runtime';
  readonly role: Role | undefined;
  /**
   * Plain logins use the first. A login stays valid while it would get the same credential object, so updates reuse
   * unchanged objects.
   */
  readonly credentials: readonly Credential[];
  /** A device's new password. Its credential objects later move to `credentials`. */
  readonly next:
    | { readonly credentials: readonly Credential[]; readonly oldUntilMs: number | undefined }
    | undefined;
  /** Differs after every change. */
  readonly version: number;
  readonly tokens: readonly StoredToken[];
}

export class UserDirectory implements Roles {
  /** Set while a login service or JWTs are in use, because a new local user can end their logins of that name. */
  revokesOnCreation = false;
  readonly devices = new DeviceMarkIndex();
  readonly #stored: StoredMap<StoredUser>;
  readonly #factory: CredentialFactory;
  readonly #onRevocation: (names: readonly string[]) => void;
  readonly #users = new Map<string, User>();
  readonly #tokensByHash = new Map<string, StoredToken & { readonly user: string }>();
  readonly #roleListeners: ((users: readonly string[]) => void)[] = [];
  #version = 0;
  #declared: ReadonlyMap<string, DeclaredUser> = new Map();

  constructor(
    stored: StoredMap<StoredUser>,
    factory: CredentialFactory,
    onRevocation: (names: readonly string[]) => void,
  ) {
    this.#stored = stored;
    this.#factory = factory;
    this.#onRevocation = onRevocation;
    this.#refresh(stored.entries.keys());
    stored.onChange((names) => this.#refresh(names));
  }

  get users(): ReadonlyMap<string, User> {
    return this.#users;
  }

  findToken(hash: string): (StoredToken & { readonly user: string }) | undefined {
    return this.#tokensByHash.get(hash);
  }

  /** Returns an error unless there is room for that many new run-time users. Tombstones do not count. */
  limitError(newUsers: number): SecurityError | undefined {
    if (newUsers === 0 || this.#stored.entries.size - this.devices.removed.size + newUsers <= USERS_MAX)
      return undefined;
    return { error: 'limit', message: `At most ${USERS_MAX} users can be stored. Remove unused ones.` };
  }

  roleOf(user: string): Role | undefined {
    return this.#users.get(user)?.role;
  }

  onRoleChange(listener: (users: readonly string[]) => void): void {
    this.#roleListeners.push(listener);
  }

  /** Replaces the users from the configuration. */
  declare(users: readonly DeclaredUser[]): void {
    const before = this.#declared;
    const after = new Map(users.map((user) => [user.name, user]));
    this.#declared = after;
    const names = [...new Set([...before.keys(), ...after.keys()])];
    this.#refresh(names.filter((name) => !isDeepStrictEqual(before.get(name), after.get(name))));
  }

  #refresh(names: Iterable<string>): void {
    const withNewRole: string[] = [];
    const revoked: string[] = [];
    const changedDevices: string[] = [];
    for (const name of names) {
      const before = this.#users.get(name);
      const after = this.#build(name, before);
      for (const { hash } of before?.tokens ?? []) this.#tokensByHash.delete(hash);
      for (const token of after?.tokens ?? []) this.#tokensByHash.set(token.hash, { ...token, user: name });
      if (after === undefined) this.#users.delete(name);
      else this.#users.set(name, after);
      if (before?.role !== after?.role) withNewRole.push(name);
      if (before !== undefined || this.revokesOnCreation) revoked.push(name);
      if (this.devices.update(name, this.#stored.entries.get(name))) changedDevices.push(name);
    }
    if (revoked.length > 0) this.#onRevocation(revoked);
    if (changedDevices.length > 0) this.devices.notify(changedDevices);
    if (withNewRole.length > 0) for (const listener of this.#roleListeners) listener(withNewRole);
  }

  #build(name: string, previous: User | undefined): User | undefined {
    const declared = this.#declared.get(name);
    const source = declared === undefined ? 'runtime' : 'file';
    const entry = this.#stored.entries.get(name);
    const stored = entry?.source === source ? entry : undefined;
    const definition = declared ?? stored;
    if (definition === undefined || stored?.removedAtMs !== undefined) return undefined;
    const current =
      declared?.password === undefined
        ? this.#factory.fromHashes(definition.passwordHash ?? '', stored?.isGenerated)
        : this.#factory.fromPassword(name, declared.password);
    if (current[1] !== undefined && current[1].kind === stored?.lastMechanism) current.reverse();
    const known = [...(previous?.credentials ?? []), ...(previous?.next?.credentials ?? [])];
    const reuse = (credential: Credential) =>
      known.find((old) => isSameCredential(old, credential)) ?? credential;
    const version = ++this.#version;
    return {
      name,
      identity: previous?.identity ?? version,
      version,
      source,
      role: definition.role,
      credentials: current.map(reuse),
      next: stored?.next && {
        credentials: this.#factory
          .fromHashes(stored.next.passwordHash ?? '', stored.next.isGenerated)
          .map(reuse),
        oldUntilMs: stored.next.oldUntilMs,
      },
      tokens: stored?.tokens ?? NO_TOKENS,
    };
  }
}

function isSameCredential(left: Credential, right: Credential): boolean {
  return left.kind === right.kind && left.source === right.source;
}
