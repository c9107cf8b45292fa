// Tells an operator how the next connection of an offline device would treat a command, where the reader cannot.
import type { Context } from '../client.ts';
import type { SessionContents } from '../persistence/session-store.ts';
import type { QueuedMessage } from '../reader/queues.ts';
import { isSamePosition, stampedPositionOf } from '../state-records/stamped-position.ts';
import { findFollowers } from './find-followers.ts';
import { isWithdrawn, refreshRetained } from './retained-commands.ts';

export type Forecast = QueuedMessage['verdict'] | 'replaced';

/** Returns undefined if no commands wait for the client. A persistent session is expected to be resumed. */
export async function forecastCommands(
  { hub, retained, dispatchers: { queues } }: Context,
  clientId: string,
  stored: Pick<SessionContents, 'subscriptions' | 'cursors' | 'owner' | 'held' | 'notes' | 'inFlight'>,
): Promise<((item: QueuedMessage) => Forecast) | undefined> {
  const { subscriptions, owner, held = [], inFlight = [], notes } = stored;
  const { subscriber, cursors } = queues.ofStored(clientId, stored);
  const scope = subscriber.commands;
  if (scope === undefined) return undefined;
  const host = { hub, queues, retained };
  const owedTopics = notes?.owedTopics ?? [];
  const waiting = {
    clientId,
    owner,
    scope,
    subscriptions,
    cursors,
    held: [...inFlight, ...held],
    owedTopics,
  };
  const followers = await findFollowers(host, waiting);
  await refreshRetained(host, subscriber.subscriptions.keys());
  const isQueueOnly = subscriptions.every(({ isPrepared }) => isPrepared);
  return ({ message, origin, mqttTopic, verdict, qos }) => {
    const position = stampedPositionOf(origin);
    const follower = followers?.get(mqttTopic);
    if (verdict === 'offline' && follower?.isDue && isSamePosition(follower, position)) return 'send';
    if (verdict !== 'send' || !message.retain || !scope.includes(message)) return verdict;
    return (isQueueOnly || qos === 0) && isWithdrawn(position, retained.find(mqttTopic)?.entry)
      ? 'replaced'
      : verdict;
  };
}
