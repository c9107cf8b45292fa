// Reads the messages lent under one member ID from the log, and sends them to the member's client.
import { delay } from '../../../../../storage/base/timeout.ts';
import type { Principal, RecordRange } from '../../../../port/index.ts';
import { readDelivered } from '../../../delivery/durable/resumption.ts';
import { type LeaseOwner, SharedMembership } from '../../../delivery/share/share-membership.ts';
import { BLOCKED, type SharesOptions, sendToMember, toDelivery } from '../../../delivery/share/shares.ts';
import type { Session } from '../../../sessions/live/session.ts';
import { type LogPosition, topicPartitionKey } from '../../../sessions/state-records/log-positions.ts';
import type { LogSource } from '../../../sessions/subscriptions/log-source.ts';
import type { Lease } from './messages.ts';

const READ_BYTES_PER_LEASE = 1024;
const RETRY_DELAY_MS = 250;

export interface MemberOptions extends SharesOptions {
  readonly session: Session;
  readonly filter: string;
  mayJoin(principal: Principal): boolean;
}

interface Queue {
  readonly leases: Lease[];
  isSending: boolean;
}

export class LeaseSender implements LeaseOwner {
  closed = false;
  /** IDs of leases to report to the coordinator. */
  readonly completed = new Set<number>();
  readonly returned = new Set<number>();
  readonly #options: MemberOptions;
  readonly #onSettled: () => void;
  /** Unsent leases, bounded by the credit. Each partition has its own queue, so an offline one blocks no other. */
  readonly #queues = new Map<string, Queue>();

  constructor(options: MemberOptions, onSettled: () => void) {
    this.#options = options;
    this.#onSettled = onSettled;
  }

  add(leases: readonly Lease[]): void {
    for (const lease of leases) {
      const key = topicPartitionKey(lease);
      const queue = this.#queues.get(key) ?? { leases: [], isSending: false };
      queue.leases.push(lease);
      this.#queues.set(key, queue);
    }
    this.onMemberCapacity();
  }

  onMemberCapacity(): void {
    for (const [key, queue] of this.#queues) if (!queue.isSending) void this.#drain(key, queue);
  }

  onAcknowledged(position: LogPosition): void {
    const { id } = position as Lease;
    this.completed.add(id);
    this.#onSettled();
  }

  #canSend(): boolean {
    const { session, filter } = this.#options;
    return !this.closed && session.hasCapacity && session.subscriptions.has(filter);
  }

  /** Never rejects. */
  async #drain(key: string, queue: Queue): Promise<void> {
    const { hub, filter } = this.#options;
    queue.isSending = true;
    while (queue.leases.length > 0 && this.#canSend()) {
      await this.#sendNext(queue.leases).catch((error: unknown) => {
        hub.log.error('mqtt-shared-not-read', { group: filter, error });
        return delay(hub.clock, RETRY_DELAY_MS);
      });
    }
    queue.isSending = false;
    if (queue.leases.length === 0) this.#queues.delete(key);
  }

  async #sendNext(leases: Lease[]): Promise<void> {
    const { hub, dispatchers, reader, filter } = this.#options;
    const first = leases[0]!;
    // The coordinator can know a topic before this node does.
    if (dispatchers.sourceOf(first) === undefined && !(await hub.cluster.sync()))
      return delay(hub.clock, RETRY_DELAY_MS);
    const source = dispatchers.sourceOf(first);
    const maxBytes = leases.length * READ_BYTES_PER_LEASE;
    const range = source && (await readDelivered(hub, this, source.partition, first.offset, maxBytes));
    if (this.closed) return;
    if (
      source === undefined ||
      range === undefined ||
      range.refused !== undefined ||
      range.nextOffset <= first.offset
    ) {
      const { topicId, partition, offset } = first;
      hub.log.warn('mqtt-exchange-lost', { clientId: filter, topicId, partition, offset });
      return this.onAcknowledged(leases.shift()!);
    }
    reader.open(range);
    this.#sendRange(leases, source, range);
    reader.close(range);
  }

  #sendRange(leases: Lease[], source: LogSource, range: RecordRange): void {
    const { reader } = this.#options;
    let readOffset = -1;
    for (let lease = leases[0]; lease !== undefined && this.#canSend(); lease = leases[0]) {
      // A reassigned message can precede the previous lease.
      if (lease.offset <= readOffset || lease.offset >= range.nextOffset) return;
      readOffset = reader.next(lease.offset) ? reader.offset : range.nextOffset;
      const isCompacted = readOffset !== lease.offset;
      if (isCompacted) this.onAcknowledged(lease);
      else this.#sendRecord(lease, source);
      leases.shift();
    }
  }

  #sendRecord(lease: Lease, source: LogSource): void {
    const { reader, session, filter, mayJoin } = this.#options;
    const match = reader.match(source);
    if (!session.mayRead(match.topic, source.partition.topic, reader.stamp) || !mayJoin(session.principal)) {
      this.#return(lease);
      return;
    }
    const message = reader.readForResend(match, session.version === 5);
    const subscription = session.subscriptions.get(filter)!;
    // A session that was stored by a single node can have QoS 2.
    const delivery = toDelivery(subscription.qos === 2 ? { ...subscription, qos: 1 } : subscription);
    let packetId: number;
    if (message.remainingMs <= 0) packetId = session.drop('expired', message, reader) ? 0 : BLOCKED;
    else packetId = sendToMember(message, delivery, reader);
    if (packetId === BLOCKED) this.#return(lease);
    else if (packetId === 0) this.onAcknowledged(lease);
    else SharedMembership.of(session).leases.set(packetId, { group: this, position: lease });
  }

  /** Delayed, because a coordinator that has not seen the same rule change lends the message again. */
  #return({ id }: Lease): void {
    this.#options.hub.clock.setTimer(RETRY_DELAY_MS, () => {
      this.returned.add(id);
      this.#onSettled();
    });
  }
}
