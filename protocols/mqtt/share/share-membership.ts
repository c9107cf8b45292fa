// A connected client's shared groups, and the in-flight messages that return to those groups if it leaves.
import type { SharedListener } from '../session/session.ts';
import type { LogPosition } from '../state-records/log-positions.ts';

/** The shared group that redelivers a member's unacknowledged messages (leases) if it leaves; see share-group.ts. */
export interface LeaseOwner {
  onMemberCapacity(): void;
  onAcknowledged(): void;
}

interface Lease {
  readonly group: LeaseOwner;
  readonly position: LogPosition;
}

export class SharedMembership implements SharedListener {
  readonly groups = new Map<string, LeaseOwner>();
  /** Unacknowledged QoS 1 messages by packet ID. */
  readonly leases = new Map<number, Lease>();
  readonly #onLeft: (membership: SharedMembership) => void;

  /** @param onLeft called on disconnect, to return the leases to their groups. */
  constructor(onLeft: (membership: SharedMembership) => void) {
    this.#onLeft = onLeft;
  }

  /** Ends a lease on any acknowledgement, including a negative one [MQTT-4.8.2-6]. */
  onDeliveryCompleted(packetId: number): void {
    const lease = this.leases.get(packetId);
    if (lease === undefined) return;
    this.leases.delete(packetId);
    lease.group.onAcknowledged();
  }

  onCapacity(): void {
    for (const group of this.groups.values()) group.onMemberCapacity();
  }

  onDisconnect(): void {
    this.#onLeft(this);
  }

  /** Removes a group's leases and returns their positions. */
  revokeLeases(group: LeaseOwner): LogPosition[] {
    const positions: LogPosition[] = [];
    for (const [packetId, lease] of this.leases) {
      if (lease.group !== group) continue;
      this.leases.delete(packetId);
      positions.push(lease.position);
    }
    return positions;
  }
}
