// The key of a shared group is its filter. For a customer's group, the share name is qualified: `$share/~acme~g/a/#`.
import { isQualified, qualify, qualifyingCustomer, unqualify } from '../../../access/customers.ts';
import { SHARE_PREFIX } from '../../../mapping/topic-filter.ts';
import type { Hub, Principal } from '../../../port/index.ts';

/** The key of the group that the principal joins with a `$share/…` filter. */
export function groupKeyOf(hub: Hub, filter: string, principal: Principal): string {
  const customer = qualifyingCustomer(hub, principal);
  if (customer === undefined) return filter;
  return SHARE_PREFIX + qualify(customer, filter.slice(SHARE_PREFIX.length));
}

/** The filter that the group's members subscribe to. It also selects the group's state partition. */
export function filterOfGroup(key: string): string {
  return SHARE_PREFIX + unqualify(key.slice(SHARE_PREFIX.length));
}

/** Whether the share name has the form of a customer's. No client may subscribe to such a filter. */
export function hasQualifiedName(filter: string): boolean {
  return isQualified(filter.slice(SHARE_PREFIX.length));
}
