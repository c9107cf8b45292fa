// Admin API view of subscriptions: from memory for connected clients, and from stored sessions for offline ones.

import { isShared, matchesFilter, SHARE_PREFIX, stripSharePrefix } from '../../mapping/topic-filter.ts';
import type {
  MqttSubscriptionAdmin,
  SubscriptionKey,
  SubscriptionPage,
  SubscriptionView,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { SharedGroup } from '../delivery/share/share-group.ts';
import type { Session } from '../sessions/live/session.ts';
import type { StoredSubscription } from '../sessions/state-records/subscription-record.ts';
import { byCodeUnits, SmallestNames } from './name-page.ts';

/** Clients examined per page. Each offline client costs one log read. */
const CLIENTS_PER_PAGE_MAX = 500;
const CONCURRENT_READS_MAX = 16;
/** Sorts after every filter; a valid filter cannot contain this character. */
const LAST_FILTER = '\uffff';

export function createSubscriptionAdmin(context: Context): MqttSubscriptionAdmin {
  const { clients, mappings, sessions, tree } = context;

  /** Returns the subscriptions of connected clients that match a topic, by client ID. */
  function liveMatches(topic: string): Map<string, SubscriptionView[]> {
    const viewsByClient = new Map<string, SubscriptionView[]>();
    const matching = tree.match(topic).filter(({ subscriber }) => !(subscriber instanceof SharedGroup));
    for (const { session } of clients.values()) {
      if (session?.shared === undefined) continue;
      for (const [filter, subscription] of session.subscriptions)
        if (isShared(filter) && matchesFilter(stripSharePrefix(filter), topic)) matching.push(subscription);
    }
    for (const subscription of matching) {
      const { clientId } = subscription.subscriber;
      viewsByClient.getOrInsert(clientId, []).push(subscriptionView(clientId, true, subscription));
    }
    return viewsByClient;
  }

  async function readSubscriptions(
    clientId: string,
    topic: string | undefined,
    matches: ReadonlyMap<string, readonly SubscriptionView[]> | undefined,
  ): Promise<readonly SubscriptionView[]> {
    const session = clients.get(clientId)?.session;
    if (session !== undefined)
      return matches?.get(clientId) ?? (topic === undefined ? liveSubscriptions(session) : []);
    const storedSession = await sessions.peek(clientId);
    const subscriptions = storedSubscriptions(clientId, storedSession?.subscriptions ?? []);
    return topic === undefined
      ? subscriptions
      : subscriptions.filter(({ filter }) => matchesFilter(plainFilter(filter), topic));
  }

  async function find({
    topic,
    after,
    limit,
  }: Parameters<MqttSubscriptionAdmin['find']>[0]): Promise<SubscriptionPage> {
    // Topics under an inbound-only rule are never delivered.
    if (topic !== undefined && !mappings.mayDeliver(topic)) return { items: [], next: undefined };
    const matches = topic === undefined ? undefined : liveMatches(topic);
    const candidates = new SmallestNames(CLIENTS_PER_PAGE_MAX + 1);
    const addCandidate = (clientId: string): void => {
      if (after === undefined || clientId >= after.clientId) candidates.add(clientId);
    };
    for (const clientId of matches?.keys() ?? clients.keys()) addCandidate(clientId);
    for (const clientId of sessions.clientIds()) if (!clients.has(clientId)) addCandidate(clientId);
    const clientIds = candidates.sorted();
    const pageClientIds = clientIds.slice(0, CLIENTS_PER_PAGE_MAX);
    const items: SubscriptionView[] = [];
    for (let at = 0; at < pageClientIds.length; at += CONCURRENT_READS_MAX) {
      const batch = pageClientIds.slice(at, at + CONCURRENT_READS_MAX);
      for (const views of await Promise.all(batch.map((id) => readSubscriptions(id, topic, matches)))) {
        const remaining = views.filter(({ clientId, filter }) => isAfter({ clientId, filter }, after));
        for (const item of remaining.sort((left, right) => byCodeUnits(left.filter, right.filter)))
          items.push(item);
      }
      if (items.length > limit) return { items: items.slice(0, limit), next: items[limit - 1] };
    }
    const last = pageClientIds.at(-1);
    const isLastPage = clientIds.length === pageClientIds.length || last === undefined;
    return { items, next: isLastPage ? undefined : { clientId: last, filter: LAST_FILTER } };
  }

  return { find };
}

function isAfter(key: SubscriptionKey, after: SubscriptionKey | undefined): boolean {
  return after === undefined || key.clientId !== after.clientId || key.filter > after.filter;
}

export function liveSubscriptions(session: Session): SubscriptionView[] {
  return [...session.subscriptions.values()].map((subscription) =>
    subscriptionView(session.clientId, true, subscription),
  );
}

export function storedSubscriptions(
  clientId: string,
  subscriptions: readonly StoredSubscription[],
): SubscriptionView[] {
  return subscriptions.map((subscription) => subscriptionView(clientId, false, subscription));
}

function subscriptionView(
  clientId: string,
  connected: boolean,
  { filter, qos, noLocal, retainAsPublished, identifier }: Omit<StoredSubscription, 'starts'>,
): SubscriptionView {
  const share = isShared(filter) ? filter.slice(SHARE_PREFIX.length).split('/', 1)[0] : undefined;
  return { clientId, connected, filter, qos, noLocal, retainAsPublished, identifier, share };
}

/** Strips the `$share/<name>/` prefix, if any. */
function plainFilter(filter: string): string {
  return isShared(filter) ? stripSharePrefix(filter) : filter;
}
