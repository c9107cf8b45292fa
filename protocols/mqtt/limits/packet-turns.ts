// Makes packets that change subscriptions wait for their user's turn.
import type { ConnectedClient, HandlerResult } from '../client.ts';

const STEPS_PER_BYTE = 20;

const admittedClients = new WeakSet<ConnectedClient>();

/** Returns a promise if the packet must be deferred. It is then admitted when it is handled again. */
export function awaitTurn(client: ConnectedClient, packetBytes: number): HandlerResult {
  if (admittedClients.delete(client)) return undefined;
  return client.context.dispatchers.turns
    .take(client.session.owner, packetBytes * STEPS_PER_BYTE)
    ?.then(() => admittedClients.add(client));
}
