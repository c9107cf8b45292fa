// Cancels a device's messages. That closes its connection and publishes its will, so a device without any is left alone.
import { mappingOf } from '../../mapping/hub-mapping.ts';
import { isShared } from '../../mapping/topic-filter.ts';
import type { Cancellation } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { receivesCommands } from '../fleet/commands/deferred-queues.ts';
import { FILTERS_MAX } from './device-deliveries.ts';

export async function cancelForDevice(context: Context, clientId: string): Promise<Cancellation> {
  const { sessions } = context;
  if (!(await isConnectedAndIdle(context, clientId))) return sessions.cancel(clientId);
  return (await sessions.peek(clientId)) ? { cancelled: 0, alreadySent: 0 } : { refused: 'no-session' };
}

/** False if in doubt. */
async function isConnectedAndIdle(
  { hub, directory, dispatchers: { queues } }: Context,
  clientId: string,
): Promise<boolean> {
  const replies = await directory.deliveries(clientId);
  const [session, ...others] = replies.flatMap((reply) => reply?.connected ?? []);
  if (session === undefined || others.length > 0 || replies.includes(undefined)) return false;
  if (session.inFlight?.length !== 0 || session.held?.length || session.subscriptions.length > FILTERS_MAX)
    return false;
  // Another user's connection says nothing about the device's deferred queue.
  const isForeign = hub.users.devices.added.has(clientId) && session.owner?.name !== clientId;
  if (isForeign && !receivesCommands(hub, clientId, session.owner, session.subscriptions)) return false;
  const subscriptions = session.subscriptions.filter(({ filter }) => !isShared(filter));
  const scope = mappingOf(hub).scopes.of(subscriptions.map(({ filter }) => filter));
  const stale = (await hub.cluster.multiNode?.dataPlane.refreshScope(scope)) ?? [];
  if (stale.length > 0 || scope.partitions.some(({ hasKnownEnd }) => !hasKnownEnd)) return false;
  return queues.visit(queues.ofStored(clientId, { ...session, subscriptions }), () => false);
}
