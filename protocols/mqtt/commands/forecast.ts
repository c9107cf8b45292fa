// Tells an operator how the next connection of an offline device would treat a command, where the reader cannot.
import type { Context } from '../client.ts';
import type { SessionContents } from '../persistence/session-store.ts';
import type { QueuedMessage } from '../reader/queues.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import { isSamePosition, stampedPositionOf } from '../state-records/stamped-position.ts';
import { findFollowers } from './find-followers.ts';
import { spareLastCommands } from './last-commands.ts';
import { isWithdrawn, refreshRetained } from './retained-commands.ts';

export type Forecast = QueuedMessage['verdict'] | 'replaced';

/** Returns undefined if no commands wait for the client. A persistent session is expected to be resumed. */
export async function forecastCommands(
  { hub, options, retained, dispatchers: { queues } }: Context,
  clientId: string,
  stored: Pick<SessionContents, 'subscriptions' | 'cursors' | 'owner' | 'held' | 'notes' | 'inFlight'>,
): Promise<((item: QueuedMessage) => Forecast) | undefined> {
  const { subscriptions, owner, held = [], inFlight = [], notes } = stored;
  const { subscriber, cursors } = queues.ofStored(clientId, stored);
  const { commands: scope, lifetime } = subscriber;
  const host = { hub, queues, retained };
  if (lifetime !== undefined) {
    lifetime.restore(notes?.exemptions);
    const { overdueStamp } = await spareLastCommands(host, lifetime, clientId, stored, cursors);
    await hub.commandCutoff.raise(overdueStamp, options.commandLifetimeMs);
  }
  // Until the cutoff has passed a command, a longer lifetime could revive it.
  const isKept = ({ origin, message, verdict }: QueuedMessage) =>
    lifetime !== undefined &&
    (lifetime.spares(origin) ||
      (verdict === 'expired' && message.remainingMs > 0 && origin.stamp > hub.commandCutoff.stamp));
  if (scope === undefined) return lifetime && ((item) => (isKept(item) ? 'send' : item.verdict));
  const owedTopics = notes?.owedTopics ?? [];
  const waiting = {
    clientId,
    owner,
    lifetime,
    scope,
    subscriptions,
    cursors,
    held: [...inFlight, ...held],
    owedTopics,
  };
  const followers = await findFollowers(host, waiting);
  await refreshRetained(host, subscriber.subscriptions.keys());
  const isQueueOnly = subscriptions.every(({ isPrepared }) => isPrepared);
  return (item) => {
    if (isKept(item)) return 'send';
    const { message, origin, mqttTopic, verdict, qos } = item;
    const position = stampedPositionOf(origin);
    const follower = followers?.get(mqttTopic);
    if (verdict === 'offline' && follower?.isDue && isSamePosition(follower, position)) return 'send';
    if (verdict !== 'send' || !message.retain || !scope.includes(message)) return verdict;
    return (isQueueOnly || qos === 0) && isWithdrawn(position, retained.find(mqttTopic)?.entry)
      ? 'replaced'
      : verdict;
  };
}

/** Whether the next connection of an offline device would get this command, although the lifetime has ended. True if in doubt. */
export async function isSpared(
  { hub, retained, sessions, dispatchers: { queues } }: Context,
  clientId: string,
  command: LogPosition,
): Promise<boolean> {
  const contents = await sessions.peek(clientId);
  if (contents === undefined) return false;
  const stored = { owner: sessions.entryOf(clientId)?.owner, ...contents };
  const { subscriber, cursors } = queues.ofStored(clientId, stored);
  const { lifetime } = subscriber;
  if (lifetime === undefined) return false;
  lifetime.restore(stored.notes?.exemptions);
  await spareLastCommands({ hub, queues, retained }, lifetime, clientId, stored, cursors);
  let isExempt = false;
  const isRead = await queues.visitPositions([command], ({ origin }) => {
    isExempt = lifetime.isExempt(origin);
    return true;
  });
  return isExempt || !isRead;
}
