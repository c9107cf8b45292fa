// Session ownership: while access rules are enforced, only a session's user may resume, take over or discard it.
import type { Access, Principal, UserAdmin } from '../../port/index.ts';
import { ANONYMOUS } from '../../principals.ts';
import { notAuthorized, unavailableError } from '../errors.ts';
import type { StoredSession } from '../state-records/session-records.ts';

/**
 * @param owner undefined if there is no session, or if it was stored while security was disabled
 * @throws MqttError if the session belongs to another user.
 */
export function checkOwner(
  access: Access,
  principal: Principal,
  owner: Pick<Principal, 'name' | 'inProcess'> | undefined,
): void {
  if (!access.enforced || owner === undefined) return;
  if (owner.name === principal.name && owner.inProcess !== true) return;
  access.denied(principal, 'alter', 'mqtt', `$session/${principal.clientId}`);
  throw notAuthorized('The client ID belongs to another user');
}

/**
 * Returns the owner to store at CONNECT. An anonymous client does not adopt an unowned session, so that a device can
 * still resume it once it has been given credentials.
 */
export function ownerToStore(
  access: Access,
  principal: Principal,
  resumed: StoredSession | undefined,
): Principal | undefined {
  if (!access.enforced) return resumed?.owner;
  const isUnowned = resumed !== undefined && resumed.owner === undefined;
  return isUnowned && principal.name === ANONYMOUS ? undefined : principal;
}

/** Adds the user's current generation. @throws MqttError while a deletion of that name is being stored. */
export function withGeneration(users: UserAdmin, principal: Principal): Principal {
  const generation = users.generationOf(principal.name);
  if (!Number.isFinite(generation)) throw unavailableError('The user is being deleted');
  return generation === 0 ? principal : { ...principal, generation };
}
