// A customer owns devices. A user belongs to the customer whose name precedes the first slash of the user name.

import type { Principal } from '../port/index.ts';

/** A whole level of an `mqtt` allow rule, which matches any device of the caller's customer. */
export const DEVICE_LEVEL = '{device}';

const CUSTOMER_BYTES_MAX = 64;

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
