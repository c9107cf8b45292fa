// A customer owns devices. Once the hub uses customers, a user belongs to the one whose name precedes the first slash of
// the user name.

import type { Hub, Logger, Principal, Security } from '../port/index.ts';

/** A whole level of an `mqtt` allow rule, which matches any device of the caller's customer. */
export const DEVICE_LEVEL = '{device}';

const CUSTOMER_BYTES_MAX = 64;
const WARNED_USERS_MAX = 100;

/** Returns the rule that the name breaks, as a phrase. */
export function customerNameProblem(name: string): string | undefined {
  if (Buffer.byteLength(name) > CUSTOMER_BYTES_MAX) return `must be at most ${CUSTOMER_BYTES_MAX} bytes`;
  return /^[\p{L}\p{N}][\p{L}\p{N}_.:@-]*$/u.test(name)
    ? undefined
    : 'must start with a letter or digit, and contain only those and _ . : @ -';
}

/** A login service chooses its users' names, so they belong to no customer. */
export function customerOfUser({ name, loginRules }: Principal): string | undefined {
  const end = name.indexOf('/');
  return end > 0 && loginRules === undefined ? name.slice(0, end) : undefined;
}

/** Like comparing with {@link customerOfUser}, without allocating. */
export function belongsTo({ name, loginRules }: Principal, customer: string | undefined): boolean {
  if (customer === undefined || loginRules !== undefined) return false;
  return name[customer.length] === '/' && name.startsWith(customer);
}

/** The customer that qualifies the principal's client IDs and share names. An added device is known by its name alone. */
export function qualifyingCustomer(hub: Hub, principal: Principal): string | undefined {
  const customer = customerOfUser(principal);
  if (customer === undefined || hub.users.devices.added.has(principal.name)) return undefined;
  return hub.access.customers.isUsed ? customer : undefined;
}

/** The users and the subjects of rules that have a customer once the hub uses customers. */
export function usersOfCustomers({ users, rules }: Pick<Security, 'users' | 'rules'>): string[] {
  const names = new Set([...users.list().map(({ name }) => name), ...rules.list().map(({ user }) => user)]);
  return [...names].filter((name) => name.indexOf('/') > 0 && !users.devices.added.has(name)).sort();
}

/** Names the users that get a customer when the hub starts to use customers. */
export function warnOfCustomers(log: Logger, users: readonly string[], cause?: string): void {
  const affected = [...new Set(users)].sort();
  if (affected.length > 0)
    log.warn('customers-in-use', {
      cause,
      count: affected.length,
      users: affected.slice(0, WARNED_USERS_MAX),
    });
}

/**
 * Returns a customer's client ID or share name as the hub knows it, such as `~acme~node-red`. The prefix is
 * valid in a topic level, a URL and a shell word. A user name can have a tilde before its slash, so that is escaped.
 */
export function qualify(customer: string, name: string): string {
  return `~${customer.replaceAll('%', '%25').replaceAll('~', '%7E')}~${name}`;
}

const QUALIFIER = /^~[^~/]+~/;

/** A name of this form is reserved for its customer. */
export function isQualified(name: string): boolean {
  return QUALIFIER.test(name);
}

/** Returns the name that the client chose. */
export function unqualify(name: string): string {
  return name.replace(QUALIFIER, '');
}
