// A command that is retained or has its own expiry can outlast `mqtt.command_lifetime`. The last command on its topic must
// then outlast it too, or the device would end on the older one.
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { SessionContents } from '../persistence/session-store.ts';
import type { CommandLifetime } from '../reader/command-lifetime.ts';
import type { QueueCursor } from '../reader/queue-cursor.ts';
import { type QueuedMessage, selectSendable } from '../reader/queues.ts';
import { type StampedPosition, stampedPositionOf } from '../state-records/stamped-position.ts';
import { allCommandTopics } from './command-filters.ts';
import { FOLLOWED_TOPICS_MAX, type FollowerHost } from './find-followers.ts';
import { CLEAN_SENDS_MAX } from './held-commands.ts';
import { isWithdrawn, refreshRetained } from './retained-commands.ts';

type StoredCommands = Pick<SessionContents, 'subscriptions' | 'owner' | 'held' | 'inFlight'>;

/** Exempts those last commands from the lifetime. Never rejects. */
export function spareLastCommands(
  host: FollowerHost,
  lifetime: CommandLifetime,
  clientId: string,
  stored: StoredCommands,
  cursors: readonly QueueCursor[],
): Promise<void> {
  return findLastCommands(host, lifetime, clientId, stored, cursors).then(
    (found) => lifetime.spare(found),
    (error: unknown) => host.hub.log.warn('mqtt-queue-not-read', { clientId, error }),
  );
}

/** Returns the commands by MQTT topic, or none if a part of the queue is unreadable. */
async function findLastCommands(
  host: FollowerHost,
  lifetime: CommandLifetime,
  clientId: string,
  { subscriptions, owner, held = [], inFlight = [] }: StoredCommands,
  allCursors: readonly QueueCursor[],
): Promise<Map<string, StampedPosition>> {
  const { hub, queues, retained } = host;
  const commands = allCommandTopics(hub);
  const filters = subscriptions.flatMap(({ filter }) => commands.partsOf(filter));
  const scope = mappingOf(hub).scopes.of(filters);
  const isQueueOnly = subscriptions.every(({ isPrepared }) => isPrepared);
  const outlastingTopics = new Set<string>();
  const found = new Map<string, StampedPosition>();
  let refreshed: Promise<void> | undefined;

  /** @param isResent whether MQTT requires its delivery, whatever its age */
  const note = async (item: QueuedMessage, isResent = false): Promise<boolean> => {
    const { mqttTopic, message, origin, verdict } = item;
    if (message.qos === 0 || !commands.includes(message)) return true;
    if (!isResent && lifetime.hasEnded(origin)) {
      if (outlastingTopics.has(mqttTopic)) found.set(mqttTopic, stampedPositionOf(origin));
      return true;
    }
    if (!isResent && (verdict !== 'send' || message.remainingMs <= 0)) return true;
    if (message.retain && (isQueueOnly || item.qos === 0)) {
      refreshed ??= refreshRetained(host, filters);
      await refreshed;
      if (isWithdrawn(stampedPositionOf(origin), retained.find(mqttTopic)?.entry)) return true;
    }
    found.delete(mqttTopic);
    if (outlastingTopics.size < FOLLOWED_TOPICS_MAX) outlastingTopics.add(mqttTopic);
    return true;
  };

  // Once the messages are younger than the lifetime, the rest can only replace a command that was found.
  let isSettled = false;
  const noteQueued = (item: QueuedMessage) => {
    isSettled = found.size === 0 && !lifetime.isExceededBy(item.origin);
    return !isSettled && note(item);
  };
  const unanswered = inFlight.filter(({ awaited }) => awaited !== 'pubcomp');
  const repeatable = held.filter(({ isUnrepeatable, sends }) => !isUnrepeatable && sends < CLEAN_SENDS_MAX);
  const { subscriber, limits } = queues.ofStored(clientId, { subscriptions, cursors: [] }, owner);
  const cursors = allCursors.filter(({ source }) => scope.has(source.partition));
  const queue = { subscriber: { ...subscriber, lifetime }, cursors, limits };
  const isComplete =
    (await queues.visitPositions(unanswered, (item, { awaited }) => note(item, awaited === 'pubrec'))) &&
    (await queues.visitPositions(repeatable, (item) => note(item))) &&
    ((await queues.visit(queue, noteQueued, selectSendable)) || isSettled);
  return isComplete ? found : new Map();
}
