// Adds, marks and removes devices, and gives them new passwords.

import type {
  DeviceCustomers,
  DeviceLoginSettings,
  DeviceLogins,
  DeviceLoginView,
  DeviceOutcome,
  DeviceOutcomes,
  DevicePassword,
  DeviceReadmission,
  DeviceUnblocking,
  PasswordChangeOptions,
  Principal,
  ReadmissionOptions,
} from '../../../../protocols/port/index.ts';
import { plausibleTimes } from '../../../../storage/base/wall-time.ts';
import {
  generateDevicePassword,
  isGeneratedPassword,
} from '../../../config/definitions/generated-passwords.ts';
import { parseHashes } from '../../../config/definitions/password-hashes.ts';
import {
  deviceNameProblem,
  isValidPassword,
  userNameProblem,
} from '../../../config/definitions/user-names.ts';
import { CHANGES_PER_TRANSACTION_MAX } from '../../../hub/stored-map.ts';
import { type Credential, isScram } from '../credentials.ts';
import type { User } from '../directory.ts';
import type { UserGenerations } from '../generations.ts';
import { hashGeneratedPassword, hashPassword, type ScramParameters, verifyPassword } from '../hashing.ts';
import type { LoginQueue } from '../login-queue.ts';
import { type StoredPassword, type StoredUser, withPassword } from '../stored-user.ts';
import { rolePasswordProblem } from '../user-change.ts';
import type { Assignments } from './assignments.ts';
import { type BatchParts, type Decision, writeBatch } from './batch-writer.ts';
import { HubDeviceCustomers } from './customers.ts';
import { denyRuleWrites } from './deny-rules.ts';
import type { FormerDevices } from './former-devices.ts';
import type { PasswordChanges } from './password-changes.ts';

/** A removal writes a tombstone, a generation, two rules and an assignment. */
const NAMES_PER_TRANSACTION = Math.floor((2 * CHANGES_PER_TRANSACTION_MAX) / 5);

interface DeviceLoginParts extends BatchParts {
  readonly generations: UserGenerations;
  readonly queue: LoginQueue;
  readonly iterations: number;
  readonly passwordChanges: PasswordChanges;
  readonly former: FormerDevices;
  readonly assignments: Assignments;
  readonly config: { readonly isMarked: boolean; readonly passwordHash: 'scram' | 'sha-512' };
  /** Whether a listener accepts certificates or JWTs. */
  hasExternalLogins(): boolean;
  /** Whether the name is a fixed level of the devices' topics. */
  isReservedName(name: string): boolean;
}

export class HubDeviceLogins implements DeviceLogins {
  readonly customers: DeviceCustomers;
  readonly #parts: DeviceLoginParts;

  constructor(parts: DeviceLoginParts) {
    this.#parts = parts;
    this.customers = new HubDeviceCustomers(parts, parts.assignments);
  }

  settings(): DeviceLoginSettings {
    const { isMarked, passwordHash } = this.#parts.config;
    return { marksDevices: isMarked, passwordHash };
  }

  generatePassword(): string {
    return generateDevicePassword(this.settings().passwordHash);
  }

  list(): DeviceLoginView[] {
    return [...this.#parts.stored.entries]
      .filter(([, entry]) => (entry.addedAtMs ?? entry.removedAtMs ?? entry.next) !== undefined)
      .map(([name, entry]) => loginView(name, entry, this.customers.of(name)))
      .sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  endingPasswords(timeMs: number): { name: string; untilMs: number }[] {
    return this.#parts.passwordChanges
      .endingBy(timeMs)
      .map(([name, untilMs]) => ({ name, untilMs }))
      .sort((left, right) => left.untilMs - right.untilMs);
  }

  hasSwitched(name: string): boolean {
    return this.#parts.passwordChanges.hasSwitched(name);
  }

  check(actor: Principal, items: readonly DevicePassword[]): DeviceOutcomes {
    return writeBatch(this.#parts, { actor, items, decide: (device) => this.#check(actor, device) });
  }

  async add(actor: Principal, items: readonly DevicePassword[], successor?: 'same' | 'new'): DeviceOutcomes {
    await this.#parts.generations.settled();
    return writeBatch(this.#parts, {
      actor,
      items,
      ...(successor === 'new' && { itemsPerTransaction: NAMES_PER_TRANSACTION }),
      decide: (device) => this.#add(actor, device, successor),
    });
  }

  formerRemovalMs(name: string): number | undefined {
    return this.#parts.former.get(name)?.removedAtMs;
  }

  deletedAtMs(name: string): number | undefined {
    return this.#parts.former.deletedAtMs(name);
  }

  historyStartMs(name: string): number | undefined {
    return this.#parts.former.get(name)?.historyStartMs;
  }

  async changePasswords(
    actor: Principal,
    items: readonly DevicePassword[],
    options: PasswordChangeOptions,
  ): DeviceOutcomes {
    return writeBatch(this.#parts, {
      actor,
      items,
      decide: (device) => this.#changePassword(actor, device, options),
    });
  }

  setDeadline(actor: Principal, names: readonly string[], oldUntilMs: number): DeviceOutcomes {
    return this.#changeNames(actor, names, (name) => {
      const found = this.#find(name);
      if (typeof found === 'string') return found;
      const { entry } = found;
      if (entry.next === undefined || entry.next.oldUntilMs === oldUntilMs) return 'unchanged';
      return {
        entry: this.#withNext(entry, entry.next, oldUntilMs),
        action: 'user-changed',
        details: { passwordChanged: false, oldPasswordUntilMs: oldUntilMs },
      };
    });
  }

  async readmit(
    actor: Principal,
    items: readonly DeviceReadmission[],
    options: ReadmissionOptions,
  ): DeviceOutcomes {
    await this.#parts.generations.settled();
    return writeBatch(this.#parts, {
      actor,
      items,
      itemsPerTransaction: NAMES_PER_TRANSACTION,
      decide: (device) => this.#readmit(actor, device, options),
    });
  }

  mark(actor: Principal, names: readonly string[]): DeviceOutcomes {
    return this.#changeNames(actor, names, (name) => {
      if (!this.#isValidName(name)) return 'invalid';
      const found = this.#find(name);
      if (typeof found === 'string') return found;
      if (found.entry.addedAtMs !== undefined) return 'unchanged';
      return { entry: { ...found.entry, addedAtMs: this.#nowMs() }, action: 'device-marked' };
    });
  }

  remove(actor: Principal, names: readonly string[], force: boolean): DeviceOutcomes {
    const { generations, assignments, hasExternalLogins } = this.#parts;
    return this.#changeNames(actor, names, (name) => {
      const found = this.#find(name);
      if (found === 'removed') return 'unchanged';
      if (typeof found === 'string' && !(found === 'not-found' && force)) return found;
      const hasDenyRules =
        hasExternalLogins() || (typeof found !== 'string' && found.entry.passwordHash === undefined);
      const removedAtMs = this.#nowMs();
      const formerlyAddedAtMs = typeof found === 'string' ? undefined : found.entry.addedAtMs;
      return {
        entry: { source: 'runtime', tokens: [], removedAtMs, formerlyAddedAtMs, hasDenyRules },
        alongside: () => [
          ...generations.deletion(name),
          ...assignments.removal(name, removedAtMs),
          ...(hasDenyRules ? denyRuleWrites(name, 'put') : []),
        ],
        action: 'user-removed',
        details: { isBlocked: true, hasDenyRules },
      };
    });
  }

  async unblock(actor: Principal, items: readonly DeviceUnblocking[]): DeviceOutcomes {
    const { stored, former } = this.#parts;
    await former.trim((name) => stored.entries.has(name));
    return writeBatch(this.#parts, {
      actor,
      items,
      itemsPerTransaction: NAMES_PER_TRANSACTION,
      decide: ({ name, removedAtMs: originalAtMs }) => {
        const { removedAtMs, hasDenyRules } = stored.entries.get(name) ?? {};
        if (removedAtMs === undefined) return 'unchanged';
        return {
          entry: undefined,
          alongside: () => [
            former.unblocking(name, removedAtMs, originalAtMs),
            ...(hasDenyRules ? denyRuleWrites(name, 'delete') : []),
          ],
          action: 'device-unblocked',
        };
      },
    });
  }

  #nowMs(): number {
    return Math.floor(this.#parts.clock.now());
  }

  async #changeNames(
    actor: Principal,
    names: readonly string[],
    decide: (name: string) => Decision,
  ): DeviceOutcomes {
    return writeBatch(this.#parts, {
      actor,
      items: names.map((name) => ({ name })),
      itemsPerTransaction: NAMES_PER_TRANSACTION,
      decide: ({ name }) => decide(name),
    });
  }

  /** Also finds a run-time user without a mark or a role, because a fleet need not use marks. */
  #find(name: string): { readonly user: User; readonly entry: StoredUser } | DeviceOutcome {
    const { directory, stored, generations } = this.#parts;
    if (userNameProblem(name) !== undefined) return 'invalid';
    if (directory.devices.removed.has(name)) return 'removed';
    const user = directory.users.get(name);
    const entry = stored.entries.get(name);
    if (user === undefined) return generations.isDeclaredByMember(name) ? 'not-a-device' : 'not-found';
    if (user.source === 'file' || entry === undefined) return 'not-a-device';
    return user.role === undefined || entry.addedAtMs !== undefined ? { user, entry } : 'not-a-device';
  }

  async #check(actor: Principal, { name, password }: DevicePassword): Promise<DeviceOutcome> {
    const found = this.#find(name);
    // A device that was given a role keeps its row.
    const user = this.#parts.directory.users.get(name);
    if (
      user &&
      password !== undefined &&
      (await this.#matches(actor, password, (user.next ?? user).credentials))
    )
      return 'unchanged';
    if (typeof found === 'string') return found;
    if (found.user.credentials.length === 0) return password === undefined ? 'unchanged' : 'no-password';
    return found.user.next === undefined ? 'other-password' : 'changing';
  }

  #isValidName(name: string): boolean {
    return deviceNameProblem(name) === undefined && !this.#parts.isReservedName(name);
  }

  async #add(
    actor: Principal,
    { name, password }: DevicePassword,
    successor: 'same' | 'new' | undefined,
  ): Promise<Decision> {
    const { generations, former } = this.#parts;
    if (!this.#isValidName(name) || (password !== undefined && !isValidPassword(password))) return 'invalid';
    const outcome = await this.#check(actor, { name, password });
    if (outcome !== 'not-found') return outcome;
    if (successor === undefined && former.get(name) !== undefined) return 'has-leftovers';
    const hash = password === undefined ? {} : await this.#hash(actor, password, []);
    const addedAtMs = this.settings().marksDevices ? this.#nowMs() : undefined;
    return {
      entry: { source: 'runtime', ...hash, tokens: [], addedAtMs, createdAfter: generations.forgotten },
      // A new user must not inherit the sessions of a `[[user]]` whose deletion waits for another node.
      alongside: () => [
        ...(generations.isDeclared(name) ? generations.deletion(name) : []),
        ...(successor === 'new' ? former.freshStart(name) : []),
      ],
      action: 'user-created',
      details: { passwordChanged: password !== undefined, isDevice: addedAtMs !== undefined },
    };
  }

  async #readmit(
    actor: Principal,
    { name, password, oldPassword }: DeviceReadmission,
    { removedSinceMs, oldPasswordUntilMs }: ReadmissionOptions,
  ): Promise<Decision> {
    const { stored, generations, passwordChanges, assignments } = this.#parts;
    const passwords = [oldPassword, password].filter((each) => each !== undefined);
    const hasOnlyOld = password === undefined && oldPassword !== undefined;
    if (deviceNameProblem(name) !== undefined || !passwords.every(isValidPassword) || hasOnlyOld)
      return 'invalid';
    const found = this.#find(name);
    const { removedAtMs, hasDenyRules } = stored.entries.get(name) ?? {};
    const customer = assignments.takenBy(name, removedAtMs);
    let entry: StoredUser;
    if (typeof found === 'string') {
      const isGone = found === 'removed' || found === 'not-found';
      if (!isGone || removedSinceMs === undefined || (removedAtMs ?? removedSinceMs) < removedSinceMs)
        return found;
      // Only a marked device can have had a customer.
      const addedAtMs = this.settings().marksDevices || customer !== undefined ? this.#nowMs() : undefined;
      entry = { source: 'runtime', tokens: [], addedAtMs };
    } else {
      const outcome = await this.#check(actor, { name, password });
      if (outcome !== 'unchanged' || oldPassword === undefined || oldPassword === password) return outcome;
      const [oldest = []] = passwordChanges.validPasswords(name);
      if (await this.#matches(actor, oldPassword, oldest)) return 'unchanged';
      entry = found.entry;
    }
    // Both passwords get new hashes, because a node remembers that the existing hash of `password` has been used.
    const [held, newer] = new Set(passwords);
    const hash = held === undefined ? {} : await this.#hash(actor, held, []);
    entry = withPassword(entry, hash);
    if (newer !== undefined) {
      const salts = (parseHashes(hash.passwordHash ?? '') ?? []).filter((each) => each.kind !== 'mosquitto');
      entry = this.#withNext(entry, await this.#hash(actor, newer, salts), oldPasswordUntilMs);
    }
    return {
      entry,
      alongside: () => [
        ...(found === 'not-found' && generations.isDeclared(name) ? generations.deletion(name) : []),
        ...(hasDenyRules ? denyRuleWrites(name, 'delete') : []),
        ...(customer === undefined ? [] : [assignments.put(name, { customer })]),
      ],
      action: 'device-readmitted',
      details: {
        wasRemoved: found === 'removed',
        customer,
        hasOldPassword: newer !== undefined,
        oldPasswordUntilMs,
      },
    };
  }

  async #changePassword(
    actor: Principal,
    { name, password = '' }: DevicePassword,
    { oldPasswordUntilMs, replace }: PasswordChangeOptions,
  ): Promise<Decision> {
    if (!isValidPassword(password)) return 'invalid';
    const found = this.#find(name);
    if (typeof found === 'string') return found;
    const { user, entry } = found;
    const outcome = await this.#check(actor, { name, password });
    // A request that is repeated to cut off the last devices must not lock out those that have switched.
    const endsAtOnce = oldPasswordUntilMs !== undefined && oldPasswordUntilMs <= this.#nowMs();
    if (outcome === 'other-password' && endsAtOnce && !replace) return outcome;
    // The device may already have stored an unused password, so replacing that could lock it out.
    const isNew = outcome === 'other-password' || (outcome === 'changing' && replace === true);
    if (isNew && rolePasswordProblem(user.role, password) !== undefined) return 'invalid';
    const salts = user.credentials.filter(isScram).map(({ parameters }) => parameters);
    const next = isNew ? await this.#hash(actor, password, salts) : entry.next;
    const oldUntilMs = oldPasswordUntilMs ?? entry.next?.oldUntilMs;
    if (next === undefined || (!isNew && oldUntilMs === entry.next?.oldUntilMs)) return outcome;
    return {
      entry: this.#withNext(entry, next, oldUntilMs),
      outcome: isNew ? 'changed' : outcome,
      action: 'user-changed',
      details: { passwordChanged: isNew, oldPasswordUntilMs: oldUntilMs },
    };
  }

  #withNext(entry: StoredUser, next: StoredPassword, oldUntilMs: number | undefined): StoredUser {
    const isOver = oldUntilMs !== undefined && oldUntilMs <= plausibleTimes(this.#parts.clock).earliestMs;
    return isOver ? withPassword(entry, next, false) : { ...entry, next: { ...next, oldUntilMs } };
  }

  async #matches(actor: Principal, password: string, [credential]: readonly Credential[]): Promise<boolean> {
    if (credential === undefined) return false;
    const verify = async () => verifyPassword(Buffer.from(password), await credential.hash());
    return credential.isGenerated ? verify() : this.#parts.queue.hash(actor.remoteAddress, verify);
  }

  /** SCRAM sends the salt before the client proves a password, so a second password shares the first one's `salts`. */
  async #hash(
    actor: Principal,
    password: string,
    salts: readonly ScramParameters[],
  ): Promise<StoredPassword> {
    if (this.settings().passwordHash === 'sha-512' && isGeneratedPassword(password))
      return { passwordHash: hashGeneratedPassword(password), isGenerated: true };
    const { queue, iterations } = this.#parts;
    return {
      passwordHash: await queue.hash(actor.remoteAddress, () => hashPassword(password, iterations, salts)),
      isDerivedPair: true,
    };
  }
}

function loginView(name: string, entry: StoredUser, customer: string | undefined): DeviceLoginView {
  const { addedAtMs = null, removedAtMs = null, next } = entry;
  const state = next === undefined ? 'active' : 'changing';
  return {
    name,
    state: removedAtMs === null ? state : 'removed',
    passwordHash: hashName(next ?? entry),
    addedAtMs,
    oldPasswordUntilMs: next?.oldUntilMs ?? null,
    removedAtMs,
    ...(customer !== undefined && { customer }),
  };
}

function hashName({ passwordHash, isGenerated }: StoredPassword): DeviceLoginView['passwordHash'] {
  if (passwordHash === undefined) return null;
  if (isGenerated) return 'sha-512';
  return passwordHash.startsWith('$') ? 'mosquitto' : 'scram';
}
