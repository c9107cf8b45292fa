// Warns the caller whose change makes the hub use customers.
import { usersOfCustomers } from '../../../protocols/access/customers.ts';
import type { Hub } from '../../../protocols/port/index.ts';

const NAMES_MAX = 10;

/** Call it before a change, and its result afterwards. That returns a warning if the change has given users a customer. */
export function watchFirstUse(hub: Hub): () => string | undefined {
  const { customers } = hub.access;
  const wasUsed = customers.isUsed;
  return () => {
    const names = !wasUsed && customers.isUsed ? usersOfCustomers(hub) : [];
    if (names.length === 0) return undefined;
    const rest = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : '';
    return `The hub now uses customers, so these users belong to the customer before their slash: ${names.slice(0, NAMES_MAX).join(', ')}${rest}. Each customer has its own shared subscriptions, and {client_id} in a rule now stands for ~CUSTOMER~ID. If a user is no customer's, give it a name without a slash.`;
  };
}
