// A command that is retained or has its own expiry can outlast `mqtt.command_lifetime`. The last command on its topic must
// then outlast it too, or the device would end on the older one. The exemption is stored with the session, because a
// connection can end between the two.
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { SessionContents } from '../persistence/session-store.ts';
import { type CommandLifetime, hasOwnLifetime } from '../reader/command-lifetime.ts';
import type { QueueCursor } from '../reader/queue-cursor.ts';
import { type QueuedMessage, selectSendable } from '../reader/queues.ts';
import { stampedPositionOf } from '../state-records/stamped-position.ts';
import { allCommandTopics } from './command-filters.ts';
import { FOLLOWED_TOPICS_MAX, type FollowerHost } from './find-followers.ts';
import { CLEAN_SENDS_MAX } from './held-commands.ts';
import { isWithdrawn, refreshRetained } from './retained-commands.ts';

type StoredCommands = Pick<SessionContents, 'subscriptions' | 'owner' | 'held' | 'inFlight'>;

export interface SearchResult {
  readonly hasExempted: boolean;
  /** The arrival stamp of the newest command that is older than the lifetime; 0 if there is none. */
  readonly overdueStamp: number;
}

/**
 * Exempts those last commands from the lifetime. Where the queue is unreadable, all commands behind the older one stay
 * exempt. Never rejects.
 */
export async function spareLastCommands(
  host: FollowerHost,
  lifetime: CommandLifetime,
  clientId: string,
  { subscriptions, owner, held = [], inFlight = [] }: StoredCommands,
  allCursors: readonly QueueCursor[],
): Promise<SearchResult> {
  const { hub, queues, retained } = host;
  const commands = allCommandTopics(hub);
  const filters = subscriptions.flatMap(({ filter }) => commands.partsOf(filter));
  const scope = mappingOf(hub).scopes.of(filters);
  const isQueueOnly = subscriptions.every(({ isPrepared }) => isPrepared);
  const outlastingTopics = new Set<string>();
  let overdueStamp = 0;
  let hasSpared = false;
  let refreshed: Promise<void> | undefined;

  const exemptFrom = ({ mqttTopic, origin }: QueuedMessage): void => {
    if (outlastingTopics.size < FOLLOWED_TOPICS_MAX) outlastingTopics.add(mqttTopic);
    if (outlastingTopics.has(mqttTopic)) lifetime.exemptFrom(origin);
  };

  /** @param isResent whether MQTT requires its delivery, whatever its age */
  const note = async (item: QueuedMessage, isResent = false): Promise<boolean> => {
    const { mqttTopic, message, origin, verdict } = item;
    if (message.qos === 0 || !commands.includes(message)) return true;
    const isOverdue = lifetime.isExceededBy(origin);
    if (isOverdue) overdueStamp = Math.max(overdueStamp, origin.stamp);
    if (!isResent && !hasOwnLifetime(message)) {
      if (!outlastingTopics.has(mqttTopic) && !lifetime.isExempt(origin)) return true;
      if (isOverdue || verdict === 'send') exemptFrom(item);
      hasSpared ||= isOverdue;
      return true;
    }
    if (!isResent && (verdict !== 'send' || message.remainingMs <= 0)) return true;
    const isWithdrawable = message.retain && (isQueueOnly || item.qos === 0);
    if (isWithdrawable) {
      refreshed ??= refreshRetained(host, filters);
      await refreshed;
      if (isWithdrawn(stampedPositionOf(origin), retained.find(mqttTopic)?.entry)) return true;
    }
    // A command that may still expire or be withdrawn does not replace a spared one.
    const isCertain = isResent || (!isWithdrawable && message.remainingMs === Number.POSITIVE_INFINITY);
    if (isCertain || !outlastingTopics.has(mqttTopic)) exemptFrom(item);
    return true;
  };

  // Once the messages are younger than the lifetime, the rest can only replace a command that was spared.
  const noteQueued = (item: QueuedMessage) => (hasSpared || lifetime.isExceededBy(item.origin)) && note(item);
  const unanswered = inFlight.filter(({ awaited }) => awaited !== 'pubcomp');
  const repeatable = held.filter(({ isUnrepeatable, sends }) => !isUnrepeatable && sends < CLEAN_SENDS_MAX);
  const { subscriber, limits } = queues.ofStored(clientId, { subscriptions, cursors: [] }, owner);
  const cursors = allCursors.filter(({ source }) => scope.has(source.partition));
  const queue = { subscriber: { ...subscriber, lifetime }, cursors, limits };
  try {
    await queues.visitPositions(unanswered, (item, { awaited }) => note(item, awaited === 'pubrec'));
    await queues.visitPositions(repeatable, (item) => note(item));
    await queues.visit(queue, noteQueued, selectSendable);
  } catch (error) {
    hub.log.warn('mqtt-queue-not-read', { clientId, error });
  }
  return { hasExempted: outlastingTopics.size > 0, overdueStamp };
}
