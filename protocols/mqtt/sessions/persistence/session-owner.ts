// Enforces session ownership.

import { unqualify } from '../../../access/customers.ts';
import { ANONYMOUS, extendPrincipal } from '../../../access/principals.ts';
import type { Hub, Principal, UserAdmin } from '../../../port/index.ts';
import { MqttError, notAuthorized, unavailableError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import { isAddedDevice } from '../live/added-device.ts';
import { isOwnedBy } from '../persistence/session-rules.ts';
import { hasUsedName } from '../state-records/session-records.ts';
import type { SessionStore } from './session-store.ts';

/**
 * An added device takes the client ID of its name from any user.
 * @param owner undefined if there is no session, or if it was stored while security was disabled
 * @throws MqttError if the session belongs to another user.
 */
export function checkOwner(
  hub: Hub,
  principal: Principal,
  owner: Pick<Principal, 'name' | 'inProcess' | 'loginRules'> | undefined,
): void {
  const { access } = hub;
  if (!access.enforced || owner === undefined || isOwnedBy(owner, principal)) return;
  if (isAddedDevice(hub, principal.clientId ?? '', principal)) return;
  access.denied(principal, 'alter', 'mqtt', `$session/${principal.clientId}`);
  throw notAuthorized('The client ID belongs to another user');
}

/** @throws MqttError unless a connection with an empty client ID may take this session of its device. */
export async function checkStandIn(store: SessionStore | undefined, name: string): Promise<void> {
  // While the queue is deferred, the session is another user's.
  if (store?.deferredStarts.has(name)) return;
  const session = await store?.readSession(name);
  if (session !== undefined && !hasUsedName(session)) return;
  throw new MqttError('client-id', REASON.CLIENT_IDENTIFIER_NOT_VALID, 'The device uses its own client ID');
}

/**
 * Whether the rules have moved a stored session's client ID from its owner to `principal`. That takes a rule that names
 * the ID: a role, a lone `*` or the absence of rules would let a user take sessions that nobody gave it.
 */
export function inheritsSession(
  { access, rules }: Hub,
  principal: Principal,
  owner: Principal | undefined,
): boolean {
  const { name, clientId } = principal;
  if (owner === undefined || clientId === undefined || name === owner.name || name === ANONYMOUS)
    return false;
  const chosenId = unqualify(clientId);
  if (access.allowsClientId(owner, chosenId)) return false;
  const { rule } = rules.explain(principal, 'write', 'client-id', chosenId);
  return rule?.effect === 'allow' && rule.name !== '*';
}

/** False if only one of this node and the node that ran {@link withGeneration} has seen a deletion of the user. */
export function hasCurrentGeneration(users: UserAdmin, { name, generation = 0 }: Principal): boolean {
  return users.generationOf(name) <= generation && generation <= users.generationForNewState(name);
}

/** Adds the user's current generation. @throws MqttError while a deletion of that name is being stored. */
export function withGeneration(users: UserAdmin, principal: Principal): Principal {
  const generation = users.generationForNewState(principal.name);
  if (!Number.isFinite(generation)) throw unavailableError('The user is being deleted');
  return generation === 0 ? principal : extendPrincipal(principal, { generation });
}
