// Identifies a connecting client: the `preConnect` hook, the listener's login, and then the `authenticate` hook.

import { anonymousPrincipal } from '../../../access/principals.ts';
import type { Principal } from '../../../port/index.ts';
import type { Client } from '../../client.ts';
import { MqttError } from '../../errors.ts';
import type { Verdict } from '../../hooks.ts';
import type { ConnectPacket } from '../../wire/packets/connect.ts';

export interface Identified {
  readonly principal: Principal;
  /** The server's final SCRAM message, for CONNACK. */
  readonly authenticationData: Buffer | undefined;
}

/** Synchronous for an anonymous client without hooks. Throws or rejects with MqttError to refuse the client. */
export function identify(client: Client, packet: ConnectPacket): Identified | Promise<Identified> {
  const { hooks } = client.context;
  const needsLogin = client.authentication.select(packet);
  if (needsLogin || hooks.preConnect !== undefined || hooks.authenticate !== undefined)
    return verify(client, packet);
  return { principal: principalOf(client), authenticationData: undefined };
}

async function verify(client: Client, packet: ConnectPacket): Promise<Identified> {
  const { authentication, listener, remoteAddress } = client;
  const { hooks } = client.context;
  const hookClient = { clientId: packet.clientId, listener, remoteAddress };
  checkVerdict(client, await hooks.preConnect?.(hookClient, packet));
  const authenticationData = await authentication.logIn(packet);
  const user = authentication.principal?.name;
  const identity = await hooks.authenticate?.(
    user === undefined ? hookClient : { ...hookClient, user },
    packet,
  );
  checkVerdict(client, identity?.refusal);
  const principal = principalOf(client);
  // On a listener with `auth`, a hook can reject a client but cannot set its principal.
  const name = authentication.listenerHasAuth ? undefined : identity?.principal;
  return { principal: name ? { ...principal, name } : principal, authenticationData };
}

function principalOf({ authentication, listener, remoteAddress }: Client): Principal {
  return authentication.principal ?? anonymousPrincipal(listener, remoteAddress);
}

function checkVerdict({ context }: Client, verdict: Verdict): void {
  if (verdict === undefined) return;
  context.counters.hookRefusals++;
  throw new MqttError('policy', verdict, "Connection denied by the server's access policy");
}
