// Narrows a subscriber's wildcard filters by its allow rules. The devices of a fleet often share one wide filter, and the
// rules give each its own branch. The messages of the other branches are then no part of its queue.
import { isShared, isTopicName, matchesAny, matchesFilter } from '../../../mapping/topic-filter.ts';
import type { ReadableParts } from '../../../port/index.ts';

/** Bounds the work for each denied message, and for each Kafka topic of a queue. */
export const NARROWED_SUBSCRIPTIONS_MAX = 64;

export interface RestrictedSubscriber {
  readonly subscriptions: ReadonlyMap<string, unknown>;
  /** See `Access.readableParts`. */
  readableParts(filter: string, kafkaTopic: string): ReadableParts | undefined;
}

/** Undefined if every match of the filter belongs to the queue. A denied match of an exact filter does. */
export function narrowFilter(
  subscriber: RestrictedSubscriber,
  filter: string,
  kafkaTopic: string,
): ReadableParts | undefined {
  return isTopicName(filter) ? undefined : subscriber.readableParts(filter, kafkaTopic);
}

/** Whether a denied message matches none of the narrowed filters, or is another customer's. */
export function isForOthers(
  subscriber: RestrictedSubscriber,
  mqttTopic: string,
  kafkaTopic: string,
): boolean {
  if (subscriber.subscriptions.size > NARROWED_SUBSCRIPTIONS_MAX) return false;
  let isExcluded = false;
  for (const filter of subscriber.subscriptions.keys()) {
    if (isShared(filter) || !matchesFilter(filter, mqttTopic)) continue;
    const parts = narrowFilter(subscriber, filter, kafkaTopic);
    if (parts === undefined) return false;
    if (!parts.isByDevice && matchesAny(parts.filters, mqttTopic)) return false;
    isExcluded = true;
  }
  return isExcluded;
}
