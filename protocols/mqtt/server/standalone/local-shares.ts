// Shared subscriptions on a single node, where a group sends directly to its members' sessions.
// A crash can repeat even QoS 2 messages, because a group and its sessions are stored in different partitions.
import type { AppendRejected, Principal } from '../../../port/index.ts';
import type { GroupMember, SharedGroup } from '../../delivery/share/share-group.ts';
import { SharedGroups, type SharedGroupsOptions } from '../../delivery/share/share-groups.ts';
import { type Participation, SharedMembership } from '../../delivery/share/share-membership.ts';
import type { ShareNames } from '../../delivery/share/share-names.ts';
import { BLOCKED, type Shares, sendToMember, toDelivery } from '../../delivery/share/shares.ts';
import { outlastsConnection } from '../../sessions/live/command-listener.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import { type Origin, positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import type { MessageView } from '../../wire/records/message-view.ts';

export class LocalShares implements Shares {
  readonly qosMax = 2;
  readonly names: ShareNames;
  readonly #groups: SharedGroups;
  readonly #hasEnded: (clientId: string) => boolean;
  readonly #stopListening: () => void;

  constructor(options: SharedGroupsOptions, hasEnded: (clientId: string) => boolean) {
    this.#groups = new SharedGroups(options);
    this.names = this.#groups.names;
    this.#hasEnded = hasEnded;
    // A crash can come between the end of a session and the update of its groups.
    this.#groups.removeEnded(hasEnded);
    this.#groups.separateAll();
    this.#stopListening = options.hub.access.customers.onStart(() => this.#separateAll());
  }

  isFull(filter: string, { principal, owner }: Session): boolean {
    return this.#groups.isFull(this.#groups.keyOf(filter, principal), owner);
  }

  prepare(filter: string, session: Session): undefined | Promise<undefined | AppendRejected> {
    const { clientId, principal, owner } = session;
    // The customer's user may just have adopted or inherited the session.
    this.#groups.separate(filter, clientId, principal);
    return this.#groups.prepare(
      this.#groups.keyOf(filter, principal),
      clientId,
      outlastsConnection(session),
      owner,
    );
  }

  join(session: Session, subscription: SessionSubscription): void {
    const { groups } = SharedMembership.of<LocalMember>(session);
    const member = groups.get(subscription.filter) ?? new LocalMember(this.#groups, subscription);
    groups.set(subscription.filter, member);
    member.subscription = subscription;
    member.delivery = toDelivery(subscription);
    member.group.join(member);
  }

  leave(session: Session, filter: string): void {
    const membership = SharedMembership.of<LocalMember>(session);
    this.#groups.remove(
      this.#groups.keyOf(filter, session.principal),
      session.clientId,
      membership.groups.get(filter),
    );
    membership.remove(filter);
  }

  removeClient(clientId: string): void {
    for (const key of this.#groups.keysOf(clientId)) this.#groups.remove(key, clientId);
  }

  onUserDeleted(): void {
    this.#groups.removeEnded(this.#hasEnded);
  }

  close(): Promise<void> {
    this.#stopListening();
    return this.#groups.close();
  }

  /** Moves the customers' members to their own groups. */
  #separateAll(): void {
    const groups = this.#groups;
    for (const [key, member] of groups.connectedMembers()) {
      const { clientId, principal, subscription } = member as LocalMember;
      const { subscriber, filter } = subscription;
      if (key === groups.keyOf(filter, principal)) continue;
      groups.adopt(groups.separateConnected(filter, clientId, principal), subscriber.owner);
      groups.disconnect(key, member);
      SharedMembership.of(subscriber).remove(filter);
      this.join(subscriber, subscription);
    }
    groups.separateAll();
  }
}

class LocalMember implements GroupMember, Participation {
  readonly clientId: string;
  readonly principal: Principal;
  readonly group: SharedGroup;
  subscription: SessionSubscription;
  delivery: Delivery<Session>;
  readonly #groups: SharedGroups;
  readonly #filter: string;
  readonly #membership: SharedMembership<LocalMember>;

  constructor(groups: SharedGroups, subscription: SessionSubscription) {
    const { subscriber, filter } = subscription;
    this.clientId = subscriber.clientId;
    this.principal = subscriber.principal;
    this.group = groups.activate(groups.keyOf(filter, this.principal));
    this.subscription = subscription;
    this.delivery = toDelivery(subscription);
    this.#groups = groups;
    this.#filter = filter;
    this.#membership = SharedMembership.of(subscriber);
  }

  get hasCapacity(): boolean {
    return this.delivery.subscriber.hasCapacity;
  }

  mayRead(mqttTopic: string, kafkaTopic: string | undefined, stamp?: number): boolean {
    return this.delivery.subscriber.mayRead(mqttTopic, kafkaTopic, stamp);
  }

  offer(message: MessageView, origin: Origin | undefined): boolean {
    const packetId = sendToMember(message, this.delivery, origin);
    if (packetId > 0 && origin !== undefined && Math.min(message.qos, this.delivery.qos) === 1)
      this.#membership.leases.set(packetId, { group: this, position: positionOfOrigin(origin) });
    return packetId !== BLOCKED;
  }

  leases(): LogPosition[] {
    return [...this.#membership.leases.values()]
      .filter(({ group }) => group === this)
      .map(({ position }) => position);
  }

  onMemberCapacity(): void {
    this.group.onMemberCapacity();
  }

  onAcknowledged(): void {
    this.group.onAcknowledged();
  }

  onDisconnect(): void {
    this.#groups.disconnect(this.#groups.keyOf(this.#filter, this.principal), this);
    this.#membership.remove(this.#filter);
  }
}
