// Finds the delayed messages that some MQTT filters will receive. Only the leader of the delay topic knows them.
import * as z from 'zod';
import { matchesAny } from '../../../protocols/mapping/topic-filter.ts';
import type { DelayedMessage, DelayedView, Principal } from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { mqttTopicOf } from '../../features/delayed/kafka-target.ts';
import { count } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

export const PENDING_FOR_METHOD = 'admin/delayed-for-filters';
const SEARCH_MS_MAX = 5000;
const LEADER_TIMEOUT_MS = 10_000;
const PAGE_SIZE = 1000;
const LISTED_MAX = 20;

export const pendingSchema = z.strictObject({
  count,
  isComplete: z.boolean().meta({ description: 'False if the delay queue could not be searched to its end.' }),
  items: z
    .array(z.strictObject({ id: z.string(), mqttTopic: z.string(), dueMs: count }))
    .meta({ description: `The first ${LISTED_MAX} that the caller may read, by due time.` }),
});
export type Pending = z.output<typeof pendingSchema>;

export interface PendingRequest {
  readonly principal: Principal;
  readonly filters: readonly string[];
}

/** Never rejects. Undefined if it is certain that there is none. */
export async function findPending(
  target: AdminTarget,
  request: PendingRequest,
): Promise<Pending | undefined> {
  const { topics, cluster } = target.hub;
  if (topics.get(DELAY_TOPIC) === undefined) return undefined;
  const leader = cluster.leaderOf(DELAY_TOPIC, 0);
  let pending: Pending = { count: 0, isComplete: false, items: [] };
  if (cluster.multiNode === undefined || leader === cluster.nodeId)
    pending = await searchQueue(target, request);
  else if (leader >= 0) {
    const { peers } = cluster.multiNode;
    const result = await peers.request<PendingRequest, Pending>(
      leader,
      PENDING_FOR_METHOD,
      request,
      LEADER_TIMEOUT_MS,
    );
    if (result.failed === undefined) pending = result.reply;
  }
  return pending.isComplete && pending.count === 0 ? undefined : pending;
}

export async function searchQueue(
  target: AdminTarget,
  { principal, filters }: PendingRequest,
): Promise<Pending> {
  const { hub } = target;
  const queue = hub.delays?.queue;
  const pending: Pending = { count: 0, isComplete: false, items: [] };
  if (queue?.summary() === undefined) return pending;
  // It counts the messages itself and matches none, so that no page holds them.
  const matches = (view: DelayedView, message: DelayedMessage): false => {
    const mqttTopic = mqttTopicOf(hub, message);
    if (!matchesAny(filters, mqttTopic)) return false;
    pending.count++;
    if (pending.items.length < LISTED_MAX && allowsDelayed(target, principal, 'read', view))
      pending.items.push({ id: view.id, mqttTopic, dueMs: view.dueMs });
    return false;
  };
  const deadlineMs = hub.clock.monotonic() + SEARCH_MS_MAX;
  for (let after: string | undefined; !pending.isComplete && hub.clock.monotonic() < deadlineMs;) {
    const page = await queue.list({ after, limit: PAGE_SIZE, matches }).catch(() => undefined);
    if (page === undefined) break;
    after = page.next;
    pending.isComplete = after === undefined;
  }
  return pending;
}

export function allowsDelayed(
  { hub, messaging }: AdminTarget,
  principal: Principal,
  operation: 'read' | 'write',
  { protocol, topic, clientId, user }: DelayedView,
): boolean {
  if (!hub.access.enforced) return true;
  if (protocol === 'kafka') return hub.access.allows(principal, operation, 'topic', topic);
  const mapping = messaging?.mappings.ofTopic(topic, clientId ?? '', user);
  return typeof mapping === 'object' && hub.access.allowsMqtt(principal, operation, topic, mapping.topic);
}
