// `$queue/<group>/<filter>` subscriptions, as the packet handlers see them.

import { isReservedTopic } from '../../../mapping/default-mapping.ts';
import { parseQueueFilter, QUEUE_PREFIX } from '../../../mapping/topic-filter.ts';
import type { QueueError } from '../../../port/index.ts';
import { DELAYED_PREFIX } from '../../../records/delay-topic.ts';
import type { MqttOptions } from '../../options.ts';
import { REASON } from '../../reason-codes.ts';
import type { QueueDeparture, QueueListener, Session } from '../../sessions/live/session.ts';
import { type ConnectionJobs, type MemberContext, QueueMember } from './queue-member.ts';

const QUEUES_PER_CLIENT_MAX = 100;

export interface QueueRefusal {
  readonly reasonCode: number;
  readonly message: string;
}

type QueueOptions = Pick<MqttOptions, 'queues' | 'delayedPublish'>;

const REASON_CODES: Partial<Record<QueueError['error'], number>> = {
  'filter-conflict': REASON.TOPIC_FILTER_INVALID,
  'consumer-group': REASON.TOPIC_FILTER_INVALID,
  invalid: REASON.TOPIC_FILTER_INVALID,
  unavailable: REASON.SERVER_BUSY,
  limit: REASON.QUOTA_EXCEEDED,
  'member-limit': REASON.QUOTA_EXCEEDED,
};

class Memberships implements QueueListener, ConnectionJobs {
  readonly members = new Map<string, QueueMember>();
  readonly packetIds = new Set<number>();
  sentSequence = 0;
  answeredSequence = 0;
  answeredAtMs = 0;

  onPuback(packetId: number, reasonCode: number): void {
    for (const member of this.members.values()) member.onPuback(packetId, reasonCode);
    this.packetIds.delete(packetId);
  }

  onCapacity(): void {
    for (const member of this.members.values()) member.onCapacity();
  }

  onDisconnect(departure: QueueDeparture): void {
    for (const member of this.members.values()) void member.leave(departure);
    this.members.clear();
    this.packetIds.clear();
  }
}

export class QueueSubscriptions {
  readonly #context: MemberContext;
  readonly #options: QueueOptions;

  constructor(context: MemberContext, options: QueueOptions) {
    this.#context = context;
    this.#options = options;
  }

  /** Without `mqtt.queues`, the prefix is part of an ordinary filter. */
  isQueue(filter: string): boolean {
    return this.#options.queues && filter.startsWith(QUEUE_PREFIX);
  }

  /** Joins the queue without receiving yet. Follow it with {@link settle}. */
  async prepare(session: Session, filter: string): Promise<QueueRefusal | undefined> {
    const { members } = membershipsOf(session);
    if (members.has(filter) || session.closed) return undefined;
    const selection = parseQueueFilter(filter)!.filter;
    if (!this.#canMatch(selection))
      return {
        reasonCode: REASON.TOPIC_FILTER_INVALID,
        message: `The queue's filter "${selection}" can never match, because no message has such a topic`,
      };
    if (members.size >= QUEUES_PER_CLIENT_MAX)
      return {
        reasonCode: REASON.QUOTA_EXCEEDED,
        message: `A client can join ${QUEUES_PER_CLIENT_MAX} queues`,
      };
    const member = new QueueMember(this.#context, session, membershipsOf(session), filter);
    members.set(filter, member);
    const refusal = await member.join();
    if (refusal === undefined) return undefined;
    const reasonCode = REASON_CODES[refusal.error] ?? REASON.IMPLEMENTATION_SPECIFIC_ERROR;
    return { reasonCode, message: refusal.message };
  }

  #canMatch(filter: string): boolean {
    const isDelayed = this.#options.delayedPublish && filter.startsWith(DELAYED_PREFIX);
    return !isDelayed && !filter.startsWith(QUEUE_PREFIX) && !isReservedTopic(filter);
  }

  /** Starts delivery if the session has the subscription, and otherwise leaves the queue. */
  settle(session: Session, filter: string): void {
    const members = (session.queues as Memberships | undefined)?.members;
    if (session.subscriptions.has(filter)) members?.get(filter)?.start();
    else {
      void members?.get(filter)?.leave('orderly');
      members?.delete(filter);
    }
  }

  /** Adds a resumed session to its queues again. */
  rejoin(session: Session): void {
    for (const { filter, qos } of session.subscriptions.values()) {
      // The filter may have been stored as an ordinary one.
      if (!this.isQueue(filter) || qos === 0 || parseQueueFilter(filter) === undefined) continue;
      const { members } = membershipsOf(session);
      if (members.size >= QUEUES_PER_CLIENT_MAX) return;
      members.set(filter, new QueueMember(this.#context, session, membershipsOf(session), filter));
      this.settle(session, filter);
    }
  }
}

/** Only this function assigns `session.queues`. */
function membershipsOf(session: Session): Memberships {
  session.queues ??= new Memberships();
  return session.queues as Memberships;
}
