// Shared subscriptions as the packet handlers see them, on a single node (server/standalone/) or in a cluster (server/cluster/shares/).
import { isShared } from '../../../mapping/topic-filter.ts';
import type { AppendRejected } from '../../../port/index.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { Origin } from '../../sessions/subscriptions/log-source.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { SharedGroupsOptions } from './share-groups.ts';
import type { ShareNames } from './share-names.ts';

export type SharesOptions = Omit<SharedGroupsOptions, 'records' | 'ownerOf'>;
export type JoinRefusal = AppendRejected | 'full';

export interface Shares {
  /** The highest QoS that a shared subscription is granted (section 3.8.4). */
  readonly qosMax: 1 | 2;
  readonly names: ShareNames;
  /** Whether creating this group is known to exceed the user's share of the group limit. */
  isFull(filter: string, session: Session): boolean;
  /** Creates the group if needed. Returns a promise if SUBACK must wait. Follow it with `join` or `leave`. */
  prepare(filter: string, session: Session): undefined | Promise<undefined | JoinRefusal>;
  /** Starts delivery, or replaces the subscription options. */
  join(session: Session, subscription: SessionSubscription): void;
  /** Removes a member that has unsubscribed or whose subscription was rejected. */
  leave(session: Session, filter: string): void;
  /** Removes an ended session from all groups. */
  removeClient(clientId: string): void;
  /** Removes the sessions of deleted users at once, so that no new member inherits a group's backlog from them. */
  onUserDeleted(): void;
  close(): Promise<void>;
}

/** Adds a resumed session to its groups again. */
export function rejoinGroups(shares: Shares, session: Session): void {
  for (const subscription of session.subscriptions.values()) {
    if (!isShared(subscription.filter)) continue;
    void shares.prepare(subscription.filter, session); // never rejects
    shares.join(session, subscription);
  }
}

export function toDelivery({
  subscriber,
  qos,
  retainAsPublished,
  identifier,
}: SessionSubscription): Delivery<Session> {
  const identifiers = identifier > 0 ? [identifier] : [];
  return { subscriber, qos, retainAsPublished, identifiers, noLocalOverride: undefined };
}

export const BLOCKED = -1;

/** Returns the packet ID, 0 if no acknowledgement will follow, or {@link BLOCKED}. */
export function sendToMember(
  message: MessageView,
  delivery: Delivery<Session>,
  origin: Origin | undefined,
): number {
  const session = delivery.subscriber;
  const qos = Math.min(message.qos, delivery.qos);
  // Even at QoS 0, the message waits in the log or goes to another member.
  if (session.closed || (qos === 0 && !session.hasCapacity)) return BLOCKED;
  const previousCount = session.inFlight.size;
  // The group keeps a QoS 1 delivery. One at QoS 2 stays with this client for the life of its session [MQTT-4.8.2-5].
  if (!session.deliver(message, delivery, origin, qos === 1)) return BLOCKED;
  return session.inFlight.size === previousCount ? 0 : session.inFlight.lastPacketId;
}
