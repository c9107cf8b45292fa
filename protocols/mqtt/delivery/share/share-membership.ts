// A connected client's shared groups, and the in-flight messages that return to those groups if it leaves.
import type { Session, SharedListener } from '../../sessions/live/session.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';

/** Redelivers a member's unacknowledged messages (leases) if it leaves. */
export interface LeaseOwner {
  onAcknowledged(position: LogPosition): void;
}

/** One client's part in one group. */
export interface Participation {
  onMemberCapacity(): void;
  onDisconnect(): void;
}

interface Lease {
  readonly group: LeaseOwner;
  readonly position: LogPosition;
}

export class SharedMembership<Group extends Participation> implements SharedListener {
  readonly groups = new Map<string, Group>();
  /** Unacknowledged messages by packet ID. */
  readonly leases = new Map<number, Lease>();

  /** Only this method assigns `session.shared`, and a front end uses one type of participation. */
  static of<Group extends Participation>(session: Session): SharedMembership<Group> {
    session.shared ??= new SharedMembership();
    return session.shared as SharedMembership<Group>;
  }

  /** Ends a lease on any acknowledgement, including a negative one [MQTT-4.8.2-6]. */
  onDeliveryCompleted(packetId: number): void {
    const lease = this.leases.get(packetId);
    if (lease === undefined) return;
    this.leases.delete(packetId);
    lease.group.onAcknowledged(lease.position);
  }

  onCapacity(): void {
    for (const group of this.groups.values()) group.onMemberCapacity();
  }

  onDisconnect(): void {
    for (const group of this.groups.values()) group.onDisconnect();
  }

  /** Forgets a group and its leases. */
  remove(filter: string): void {
    const group: unknown = this.groups.get(filter);
    this.groups.delete(filter);
    for (const [packetId, lease] of this.leases) if (lease.group === group) this.leases.delete(packetId);
  }
}
