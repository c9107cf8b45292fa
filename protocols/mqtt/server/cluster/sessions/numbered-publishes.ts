// The inbound QoS 2 state of a session in a cluster, where a record's offset is unknown until it commits. Each record
// carries a publish number instead. The stored state names the first number whose outcome it lacks and the partitions
// that may hold such records, so that the coordinator can complete it (publish-scanner.ts).

import { assert } from '../../../../../storage/base/assert.ts';
import { LazyMap } from '../../../../../storage/base/lazy-map.ts';
import type { Partition } from '../../../../port/index.ts';
import { LISTED_EXCHANGES_MAX, type ReceivedState } from '../../../sessions/persistence/received-state.ts';
import type { LogPosition } from '../../../sessions/state-records/log-positions.ts';
import { PacketIdSet } from '../../../sessions/state-records/packet-id-set.ts';
import {
  hasPosition,
  type ReceivedPublish,
  type StoredReceived,
} from '../../../sessions/state-records/session-records.ts';

interface PendingPublish {
  readonly number: number;
  readonly partition: Partition;
  /** At or below the record's offset. */
  readonly offset: number;
}

export interface PublishGate {
  /** Whether the coordinator has stored this node's current broker epoch for the connection. */
  isRegistered(): boolean;
  /** Commits a snapshot and registers the broker epoch. False if the connection has lost its session. */
  commitReceived(): Promise<boolean>;
}

export class NumberedPublishes implements ReceivedState {
  nextNumber: number;
  readonly #gate: PublishGate;
  readonly #stored = new LazyMap<number, ReceivedPublish>();
  /** See {@link LISTED_EXCHANGES_MAX}. */
  #unlisted: PacketIdSet | undefined;
  /** By packet ID, in publish order. Publishes whose outcome is uncertain stay here. */
  readonly #pending = new LazyMap<number, PendingPublish>();
  /** The partitions to which the session may append. `opening` ones are not yet in the stored state. */
  readonly #partitions = new LazyMap<Partition, 'opening' | 'used' | 'idle'>();

  /** @param firstNumber random, so that a scan does not select the records of earlier connections */
  constructor({ publishes }: StoredReceived, firstNumber: number, gate: PublishGate) {
    const usesBitmap = publishes.length > LISTED_EXCHANGES_MAX;
    for (const publish of publishes) {
      // A publish that a scan has found may not be retained yet, so its duplicate needs the position.
      if (usesBitmap && !hasPosition(publish)) this.#addToBitmap(publish.packetId);
      else this.#stored.set(publish.packetId, publish);
    }
    this.nextNumber = firstNumber;
    this.#gate = gate;
  }

  prepare(partition: Partition): undefined | Promise<void> {
    if (this.#isOpen(partition) && this.#gate.isRegistered()) return undefined;
    this.#partitions.set(partition, 'opening');
    return this.#gate.commitReceived().then((isCommitted) => {
      if (isCommitted && this.#partitions.has(partition)) this.#partitions.set(partition, 'used');
    });
  }

  #isOpen(partition: Partition): boolean {
    return (this.#partitions.get(partition) ?? 'opening') !== 'opening';
  }

  recordAppend(packetId: number, partition: Partition): void {
    assert(this.#isOpen(partition), 'the stored session names a partition before a QoS 2 append to it');
    this.#partitions.set(partition, 'used');
    this.#pending.set(packetId, { number: this.nextNumber++, partition, offset: partition.highWatermark });
  }

  stored(packetId: number): void {
    const publish = this.#pending.get(packetId);
    if (publish === undefined) return;
    this.#pending.delete(packetId);
    const openCount = this.#stored.size + (this.#unlisted?.size ?? 0);
    if (openCount >= LISTED_EXCHANGES_MAX) this.#addToBitmap(packetId);
    else this.#stored.set(packetId, { packetId, ...toPosition(publish.partition, publish.offset) });
  }

  #addToBitmap(packetId: number): void {
    this.#unlisted ??= new PacketIdSet();
    this.#unlisted.add(packetId);
  }

  refused(packetId: number): void {
    this.#pending.delete(packetId);
  }

  positionOf(packetId: number): LogPosition | undefined {
    return this.#stored.get(packetId);
  }

  release(packetId: number): void {
    this.#pending.delete(packetId);
    this.#stored.delete(packetId);
    this.#unlisted?.delete(packetId);
    if (this.#unlisted?.size === 0) this.#unlisted = undefined;
  }

  pendingAppends(): LogPosition[] {
    return [...this.#pending.values()].map(({ partition, offset }) => toPosition(partition, offset));
  }

  /** Closes the partitions that were not used since the last call. Returns whether a new snapshot would shorten a scan. */
  closeIdlePartitions(): boolean {
    const wasPublishing = this.#partitions.size > 0;
    for (const [partition, state] of this.#partitions) {
      if (state === 'idle') this.#partitions.delete(partition);
      else if (state === 'used') this.#partitions.set(partition, 'idle');
    }
    for (const { partition } of this.#pending.values())
      if (!this.#partitions.has(partition)) this.#partitions.set(partition, 'idle');
    return wasPublishing;
  }

  /** Call once the closed connection's publishes have settled. Returns the partitions with uncertain ones. */
  close(): Set<Partition> {
    this.#partitions.clear();
    return new Set([...this.#pending.values()].map(({ partition }) => partition));
  }

  snapshot(): StoredReceived {
    const received = {
      completeUpTo: [],
      publishes: [...this.#stored.values()],
      bitmap: this.#unlisted?.toBitmap(),
    };
    const offsets = new Map([...this.#partitions.keys()].map((handle) => [handle, handle.highWatermark]));
    let firstNumber = this.nextNumber;
    for (const { number, partition, offset } of this.#pending.values()) {
      firstNumber = Math.min(firstNumber, number);
      offsets.set(partition, Math.min(offset, offsets.get(partition) ?? offset));
    }
    const starts = [...offsets].map(([partition, offset]) => toPosition(partition, offset));
    return starts.length === 0 ? received : { ...received, scan: { firstNumber, starts } };
  }
}

function toPosition({ topicId, partition }: Partition, offset: number): LogPosition {
  return { topicId, partition, offset };
}
