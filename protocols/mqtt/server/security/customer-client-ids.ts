// Gives each customer its own client IDs. The qualified ID is the client's only ID after CONNECT, so it selects the
// session, the `{client_id}` rules, the receipts, the client events and the device record.
import { customerOfUser, isQualified, qualify } from '../../../access/customers.ts';
import { extendPrincipal } from '../../../access/principals.ts';
import type { Principal } from '../../../port/index.ts';
import type { Context } from '../../client.ts';
import { notAuthorized } from '../../errors.ts';
import { inheritsSession } from '../../sessions/persistence/session-owner.ts';

/**
 * Returns the ID for a customer's connection. A session from before the use of customers keeps its unqualified ID until it ends.
 * @throws MqttError if the ID is a device's name, or if its coordinator is unavailable
 */
export async function findCustomerClientId(
  { hub, sessions }: Context,
  principal: Principal,
  customer: string,
  clientId: string,
): Promise<string> {
  const qualified = qualify(customer, clientId);
  if (isQualified(clientId) || sessions.limits.stored.has(qualified)) return qualified;
  const claimant = extendPrincipal(principal, { clientId });
  const use = await sessions.useOf(clientId);
  if (use !== undefined) {
    const { owner } = use;
    if (owner === undefined || customerOfUser(owner) === customer || inheritsSession(hub, claimant, owner))
      return clientId;
  }
  if (!hub.users.devices.added.has(clientId)) return qualified;
  hub.access.denied(claimant, 'write', 'client-id', clientId);
  throw notAuthorized('Not authorized to use this client ID');
}
