// Creates, changes and deletes users and API tokens at run time.
import { randomBytes } from 'node:crypto';
import type {
  DeviceLogins,
  DeviceMarks,
  Principal,
  ScramMechanism,
  SecurityError,
  TokenView,
  UserAdmin,
  UserChange,
  UserDeletion,
  UserView,
} from '../../../protocols/port/index.ts';
import type { StoredMap } from '../../hub/stored-map.ts';
import type { SecurityContext } from '../service.ts';
import { isScram } from './credentials.ts';
import type { User, UserDirectory } from './directory.ts';
import type { UserGenerations } from './generations.ts';
import { hashPassword, hashToken, verifyPassword } from './hashing.ts';
import type { LoginQueue } from './login-queue.ts';
import { type StoredToken, type StoredUser, withPassword } from './stored-user.ts';
import {
  changeProblem,
  firstRoleProblem,
  mergeScram,
  outdatedMechanism,
  rolePasswordProblem,
} from './user-change.ts';

const TOKENS_PER_USER_MAX = 100;
const LABEL_LENGTH_MAX = 256;
/** Lets secret scanners recognize a token. */
const TOKEN_PREFIX = 'polylog_';

const EXTERNAL_HINT = ' For a user of the login service, use "polylog users delete --external".';

interface UserAdminParts extends SecurityContext {
  readonly stored: StoredMap<StoredUser>;
  readonly directory: UserDirectory;
  readonly generations: UserGenerations;
  readonly deviceLogins: DeviceLogins;
  readonly queue: LoginQueue;
  readonly iterations: number;
  hasLoginService(): boolean;
}

export class HubUserAdmin implements UserAdmin {
  readonly #parts: UserAdminParts;

  constructor(parts: UserAdminParts) {
    this.#parts = parts;
  }

  get devices(): DeviceMarks {
    return this.#parts.directory.devices;
  }

  get deviceLogins(): DeviceLogins {
    return this.#parts.deviceLogins;
  }

  get count(): number {
    return this.#parts.directory.users.size;
  }

  list(): readonly UserView[] {
    return [...this.#parts.directory.users.values()]
      .map(userView)
      .sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  get(name: string): UserView | undefined {
    const user = this.#parts.directory.users.get(name);
    return user && userView(user);
  }

  generationOf(name: string): number {
    return this.#parts.generations.of(name);
  }

  generationForNewState(name: string): number {
    return this.#parts.generations.forNewState(name);
  }

  onDeletion(listener: (users: readonly string[]) => void): () => void {
    return this.#parts.generations.onChange(listener);
  }

  deletions(): UserDeletion[] {
    return this.#parts.generations.deletions();
  }

  isSettled(deletion: UserDeletion): boolean {
    return this.#parts.generations.isSettled(deletion);
  }

  forgetDeletions(deletions: readonly UserDeletion[]): Promise<SecurityError | undefined> {
    return this.#parts.generations.forget(deletions);
  }

  async put(
    actor: Principal,
    name: string,
    change: UserChange,
    mode: 'create' | 'update' | 'upsert',
  ): Promise<UserView | SecurityError> {
    const { queue, iterations, audit, log } = this.#parts;
    const problem = changeProblem(name, change);
    if (problem !== undefined) return problem;
    const { password, scram } = change;
    const newHash =
      password === undefined
        ? change.passwordHash
        : await queue.hash(actor.remoteAddress, () => hashPassword(password, iterations));
    await this.#parts.generations.settled();
    let action = 'user-created';
    let outdated: ScramMechanism | undefined;
    const error = await this.#update(name, (before) => {
      if (before?.source === 'file') return declared(name);
      if (before === undefined && mode === 'update') return notFound(name);
      if (before !== undefined && mode === 'create')
        return { error: 'exists', field: 'name', message: `User "${name}" already exists.` };
      if (this.devices.removed.has(name)) return blocked(name);
      if (before !== undefined) action = 'user-changed';
      const addedAtMs = before?.addedAtMs ?? (change.isDevice && Math.floor(this.#parts.clock.now()));
      const after = withChange(before, change, newHash);
      const weakness = rolePasswordProblem(after.role, password);
      const unproven = firstRoleProblem(before, change);
      if (unproven !== undefined) return { error: 'invalid', field: 'password', message: unproven };
      outdated = outdatedMechanism(before, scram);
      if (weakness !== undefined) return { error: 'invalid', message: weakness };
      return { ...after, addedAtMs, ...(!before && { createdAfter: this.#parts.generations.forgotten }) };
    });
    if (error !== undefined) return error;
    if (outdated !== undefined) log.warn('scram-credential-removed', { user: name, mechanism: outdated });
    audit.changed(actor, action, {
      name,
      role: change.role,
      passwordChanged: (newHash ?? scram) !== undefined,
    });
    return this.get(name) ?? notFound(name);
  }

  async matchesPassword(actor: Principal, name: string, password: string): Promise<boolean> {
    const { directory, queue } = this.#parts;
    const credential = directory.users.get(name)?.credentials[0];
    if (credential === undefined) return false;
    return queue.hash(actor.remoteAddress, async () =>
      verifyPassword(Buffer.from(password), await credential.hash()),
    );
  }

  async remove(actor: Principal, name: string): Promise<SecurityError | undefined> {
    let isDevice = false;
    const error = await this.#update(name, (before) => {
      if (before === undefined) return notFound(name, this.#parts.hasLoginService() ? EXTERNAL_HINT : '');
      isDevice = before.addedAtMs !== undefined;
      if (isDevice) return { error: 'conflict', message: `User "${name}" is a device.` };
      return before.source === 'file' ? declared(name) : undefined;
    });
    if (isDevice) {
      // Without a tombstone, its certificate would stay valid.
      const outcomes = await this.deviceLogins.remove(actor, [name], false);
      return 'error' in outcomes ? outcomes : undefined;
    }
    if (error === undefined) this.#parts.audit.changed(actor, 'user-removed', { name });
    return error;
  }

  async removeExternal(actor: Principal, name: string): Promise<SecurityError | undefined> {
    const { directory, generations, audit } = this.#parts;
    const problem = changeProblem(name, {});
    if (problem !== undefined) return problem;
    if (directory.users.has(name) || generations.isDeclaredByMember(name))
      return { error: 'invalid', message: `User "${name}" is a local user. Leave out --external.` };
    const error = await generations.delete(name);
    if (error === undefined) audit.changed(actor, 'user-removed', { name, external: true });
    return error;
  }

  async createToken(
    actor: Principal,
    name: string,
    { label, expiresAtMs }: Pick<TokenView, 'label' | 'expiresAtMs'>,
  ): Promise<(TokenView & { readonly token: string }) | SecurityError> {
    const createdAtMs = this.#parts.clock.now();
    if (label.length > LABEL_LENGTH_MAX) {
      return {
        error: 'invalid',
        field: 'label',
        message: `The label must be at most ${LABEL_LENGTH_MAX} characters.`,
      };
    }
    if (expiresAtMs !== undefined && !(new Date(expiresAtMs).getTime() > createdAtMs)) {
      return { error: 'invalid', field: 'expiresAtMs', message: 'The expiry must be a time in the future.' };
    }
    const token = TOKEN_PREFIX + randomBytes(32).toString('base64url');
    const view = { id: randomBytes(8).toString('hex'), label, createdAtMs, expiresAtMs };
    const error = await this.#update(name, (before) => {
      if (before === undefined) return notFound(name);
      const unexpired = before.tokens.filter(
        (old) => old.expiresAtMs === undefined || old.expiresAtMs > createdAtMs,
      );
      if (unexpired.length >= TOKENS_PER_USER_MAX) {
        return {
          error: 'limit',
          message: `User "${name}" has ${TOKENS_PER_USER_MAX} tokens, which is the limit. Remove one first.`,
        };
      }
      return { ...before, tokens: [...unexpired, { ...view, hash: hashToken(token) }] };
    });
    if (error !== undefined) return error;
    this.#parts.audit.changed(actor, 'token-created', { name, id: view.id, label, expiresAtMs });
    return { ...view, token };
  }

  async removeToken(actor: Principal, name: string, id: string): Promise<SecurityError | undefined> {
    const error = await this.#update(name, (before) => {
      if (before === undefined) return notFound(name);
      const tokens = before.tokens.filter((token) => token.id !== id);
      if (tokens.length < before.tokens.length) return { ...before, tokens };
      // The message omits the ID, because a caller may have passed the secret token by mistake.
      return { error: 'not-found', message: `User "${name}" has no token with this ID.` };
    });
    if (error === undefined) this.#parts.audit.changed(actor, 'token-removed', { name, id });
    return error;
  }

  /** `change` receives undefined for an unknown user, and returns undefined to delete the entry. */
  #update(
    name: string,
    change: (before: StoredUser | undefined) => StoredUser | SecurityError | undefined,
  ): Promise<SecurityError | undefined> {
    const { stored, directory, generations } = this.#parts;
    let isDeletion = false;
    const plan = () => {
      const user = directory.users.get(name);
      const after = change(
        user?.source === 'file'
          ? { source: 'file', tokens: [...user.tokens] }
          : user && stored.entries.get(name),
      );
      // A new user must not inherit the sessions of a `[[user]]` whose deletion waits for another node.
      isDeletion = after === undefined || (user === undefined && generations.isDeclared(name));
      if (after !== undefined && 'error' in after) return after;
      return directory.limitError(stored.entries.has(name) ? 0 : 1) ?? new Map([[name, after]]);
    };
    return stored.update(plan, () => (isDeletion ? generations.deletion(name) : []));
  }
}

function withChange(
  before: StoredUser | undefined,
  { role, password, scram }: UserChange,
  newHash: string | undefined,
): StoredUser {
  const after: StoredUser = {
    ...before,
    source: 'runtime',
    role: role === null ? undefined : (role ?? before?.role),
    tokens: before?.tokens ?? [],
  };
  if (newHash !== undefined)
    return withPassword(after, {
      passwordHash: newHash,
      ...(password !== undefined && { isDerivedPair: true }),
    });
  return scram === undefined ? after : withPassword(after, mergeScram(before, scram));
}

function userView({ name, role, source, credentials, tokens }: User): UserView {
  const scram = credentials
    .filter(isScram)
    .map(({ kind, iterations }) => ({ mechanism: kind, iterations }))
    .sort((left, right) => (left.mechanism < right.mechanism ? -1 : 1));
  return { name, role, source, hasPassword: credentials.length > 0, scram, tokens: tokens.map(tokenView) };
}

function tokenView({ id, label, createdAtMs, expiresAtMs }: StoredToken): TokenView {
  return { id, label, createdAtMs, expiresAtMs };
}

function notFound(name: string, hint = ''): SecurityError {
  return { error: 'not-found', message: `User "${name}" does not exist.${hint}` };
}

function blocked(name: string): SecurityError {
  return {
    error: 'invalid',
    field: 'name',
    message: `"${name}" is a removed device. To use the name again, run "polylog devices unblock" first.`,
  };
}

function declared(name: string): SecurityError {
  return {
    error: 'declared',
    message: `User "${name}" is declared in the configuration file. Change it there and reload.`,
  };
}
