// Principals that are not the result of a login.
import type { Principal, UserAdmin } from '../port/index.ts';

/** The user name of unauthenticated clients; `User:ANONYMOUS` in Kafka's notation. */
export const ANONYMOUS = 'ANONYMOUS';
/** In place of a user name, selects every user that was added as a device. */
export const ALL_DEVICES = '@devices';

export function anonymousPrincipal(listener: string, remoteAddress: string): Principal {
  return { name: ANONYMOUS, listener, remoteAddress };
}

/** The principal of calls from the embedding process, which no rule restricts. */
export function inProcessPrincipal(listener: string): Principal {
  return { name: ANONYMOUS, listener, remoteAddress: '', inProcess: true };
}

/**
 * Returns a copy with further fields. A spread would give each copy its own hidden class in V8, and with many clients,
 * every later read of a field would miss the inline caches.
 */
export function extendPrincipal(principal: Principal, fields: Partial<Principal>): Principal {
  return Object.assign({}, principal, fields);
}

/**
 * Whether the owner of a session or will has been deleted, even if a new user has its name. A user of the login service
 * counts as deleted once a local user has its name.
 */
export function isDeleted(users: UserAdmin, owner: Principal | undefined): boolean {
  if (owner === undefined) return false;
  if (owner.loginRules !== undefined && users.get(owner.name) !== undefined) return true;
  return (owner.generation ?? 0) < users.generationOf(owner.name);
}

/**
 * A state topic that stores principals for {@link isDeleted}. Each one must be listed in src/broker.ts, because a deletion
 * is forgotten once none of them has the user's name.
 */
export interface StoredPrincipals {
  readonly topic: string;
  /** Throws if the record is invalid. */
  namesIn(key: Buffer, value: Buffer): readonly (string | undefined)[];
}
