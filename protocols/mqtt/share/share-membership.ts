// A connected client's shared groups, and the in-flight messages that return to those groups if it leaves.
import type { SharedPart } from '../session/session.ts';
import type { Place } from '../state-records/log-positions.ts';

/** Implemented by share-group.ts. */
export interface LendingGroup {
  memberHasRoom(): void;
  acknowledged(): void;
}

interface Lease {
  readonly group: LendingGroup;
  readonly place: Place;
}

export class SharedMembership implements SharedPart {
  readonly groups = new Map<string, LendingGroup>();
  /** Unacknowledged QoS 1 messages by packet ID. */
  readonly leases = new Map<number, Lease>();
  readonly #onLeft: (membership: SharedMembership) => void;

  /** @param onLeft called on disconnect, to return the leases to their groups. */
  constructor(onLeft: (membership: SharedMembership) => void) {
    this.#onLeft = onLeft;
  }

  /** Ends a lease on any acknowledgement, including a negative one [MQTT-4.8.2-6]. */
  freed(packetId: number): void {
    const lease = this.leases.get(packetId);
    if (lease === undefined) return;
    this.leases.delete(packetId);
    lease.group.acknowledged();
  }

  roomMade(): void {
    for (const group of this.groups.values()) group.memberHasRoom();
  }

  left(): void {
    this.#onLeft(this);
  }

  /** Removes a group's leases and returns their positions. */
  takeBack(group: LendingGroup): Place[] {
    const positions: Place[] = [];
    for (const [packetId, lease] of this.leases) {
      if (lease.group !== group) continue;
      this.leases.delete(packetId);
      positions.push(lease.place);
    }
    return positions;
  }
}
