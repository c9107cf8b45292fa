// Sends a resumed session's queued messages before the connection's first SUBACK. A device that sleeps often subscribes,
// handles whatever precedes the SUBACK, and powers off. A read from disk would lose that race.
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { ConnectedClient, HandlerResult } from '../../client.ts';

/** Bounds the delay that a stalled partition causes. Firmware commonly waits 4 to 10 s for a response. */
export const QUEUE_WAIT_MS_MAX = 2000;

const subscribedClients = new WeakSet<ConnectedClient>();

/** Call before a SUBSCRIBE takes effect. Returns a promise if the packet must be deferred, at most once per connection. */
export function awaitQueuedMessages(client: ConnectedClient): HandlerResult {
  const { session, context } = client;
  if (session.durable === undefined || subscribedClients.has(client)) return undefined;
  subscribedClients.add(client);
  if (session.commands?.awaitsSubscription) return undefined;
  const sent = session.lag?.awaitPoint(context.dispatchers.currentPoint(session));
  return sent && withDeadline(context.hub.clock, QUEUE_WAIT_MS_MAX, sent);
}
