// Limits the inbound QoS 2 exchanges that a client leaves open. Every write of a session's QoS 2 state lists all of them.
//
// Their number alone cannot be limited: a Mosquitto bridge sends its whole backlog before its first PUBREL, and loses
// messages if it is refused. But a client releases in the order of the PUBRECs [MQTT-4.6.0-4], and resends before it
// publishes anything new. One that releases a new publish thus has the PUBRECs of all earlier ones, and will not resend them.
import type { ConnectedClient } from '../client.ts';

/** A session remembers this many of the exchanges that a later one has overtaken. */
export const OVERTAKEN_EXCHANGES_MAX = 1024;

/** The newest publish of each client that has had more open exchanges than the limit. */
const newestPacketIds = new WeakMap<ConnectedClient, number>();

/** Call for a QoS 2 publish that has an unused packet ID and no DUP flag. */
export function noteNewExchange(client: ConnectedClient, packetId: number): void {
  if (client.session.received.size > OVERTAKEN_EXCHANGES_MAX) newestPacketIds.set(client, packetId);
}

/** Call before a PUBREL is applied. */
export function forgetOvertaken(client: ConnectedClient, releasedId: number): void {
  const { received, durable, clientId } = client.session;
  if (received.size <= OVERTAKEN_EXCHANGES_MAX || newestPacketIds.get(client) !== releasedId) return;
  newestPacketIds.delete(client);
  // Otherwise the hub itself may still owe the PUBRECs.
  if (received.get(releasedId) !== 'stored' || client.publishes.blocking !== undefined) return;
  const open = [...received.keys()].filter((packetId) => received.get(packetId) === 'stored');
  const forgotten = open.slice(0, open.indexOf(releasedId)).slice(0, -OVERTAKEN_EXCHANGES_MAX);
  if (forgotten.length === 0) return;
  for (const packetId of forgotten) {
    received.delete(packetId);
    durable?.recordPubrel(packetId);
  }
  client.context.hub.log.warn('mqtt-exchanges-forgotten', { clientId, count: forgotten.length });
}
