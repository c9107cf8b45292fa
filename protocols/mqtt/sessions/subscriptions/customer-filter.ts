// Leaves the wildcard subscriptions of other customers out of a topic's match. Otherwise, each message would be offered
// to every customer's sessions, and be denied by nearly all. Deliveries are still checked one by one.
import { isTopicName } from '../../../mapping/topic-filter.ts';
import type { Access } from '../../../port/index.ts';
import type { Subscription, SubscriptionTree } from './subscription-tree.ts';

interface CustomerSubscription {
  readonly filter: string;
  readonly subscriber: {
    /** See `Access.confiningCustomer`. */
    confiningCustomer(filter: string): string | undefined;
  };
}

/** Returns a function that stops following the changes of access. */
export function filterByCustomer<Item extends CustomerSubscription & Subscription<unknown>>(
  tree: SubscriptionTree<Item>,
  access: Access,
): () => void {
  /** Null if the subscription is not confined. */
  let customers: WeakMap<Item, string | null> | undefined;
  const customerOf = (subscription: Item): string | null => {
    customers ??= new WeakMap();
    let customer = customers.get(subscription);
    if (customer === undefined) {
      const { filter, subscriber } = subscription;
      customer = isTopicName(filter) ? null : (subscriber.confiningCustomer(filter) ?? null);
      customers.set(subscription, customer);
    }
    return customer;
  };
  tree.select = (subscriptions, topic) => {
    if (subscriptions.length === 0 || !access.hasDeviceRules) return subscriptions;
    const owners = access.customersIn(topic);
    return subscriptions.filter((subscription) => {
      const customer = customerOf(subscription);
      return customer === null || owners.includes(customer);
    });
  };
  return access.onChange(() => {
    if (customers !== undefined) tree.outdateMatches();
    customers = undefined;
  });
}
