// A shared subscription with connected members (section 4.8.2). Dispatchers treat it as one session with one cursor per
// partition. It distributes messages round-robin and redelivers a departed member's unacknowledged QoS 1 messages.
import { assert } from '../../../../storage/base/assert.ts';
import type { Hub, Principal, ReadableParts } from '../../../port/index.ts';
import type { SessionOptions } from '../../sessions/live/session.ts';
import { Session } from '../../sessions/live/session.ts';
import type { CursorChanges } from '../../sessions/state-records/cursor-changes.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import { type LogSource, type Origin, originAt } from '../../sessions/subscriptions/log-source.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import { verdictOf } from '../backlog/rule.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';
import { readDelivered, tryReadDelivered } from '../durable/resumption.ts';
import type { LeaseOwner } from './share-membership.ts';

/** New deliveries pause while more messages than this await redelivery. */
const REDELIVERIES_MAX = 10_000;
/** Limit on messages set aside because only offline members may read them. A further one blocks the group. */
const PARKED_MAX = 1000;

interface SharedGroupOptions {
  readonly session: SessionOptions;
  readonly hub: Hub;
  readonly dispatchers: Dispatchers;
  readonly reader: DeliveryReader;
  /** Messages that previous members did not acknowledge. */
  readonly unacknowledged: readonly LogPosition[];
  /** Whether the rules let the principal use the share name. */
  mayJoin(principal: Principal): boolean;
  /** Whether a member with a persistent session that is not among `connected` may read the topic. */
  hasOfflineReader(
    connected: readonly GroupMember[],
    mqttTopic: string,
    kafkaTopic: string | undefined,
    stamp: number | undefined,
  ): boolean;
  /** Called when the group's cursors or unacknowledged messages change. */
  onDirty(group: SharedGroup): void;
}

/** A connected client. In a cluster it can be on any node. */
export interface GroupMember extends Pick<Session, 'clientId' | 'principal' | 'hasCapacity' | 'mayRead'> {
  /** Returns false if the member cannot accept the message now. */
  offer(message: MessageView, origin: Origin | undefined): boolean;
  /** The messages that return to the group if the member leaves. */
  leases(): LogPosition[];
}

export class SharedGroup extends Session implements LeaseOwner {
  readonly #options: SharedGroupOptions;
  cursorChanges: CursorChanges | undefined;
  #members: GroupMember[] = [];
  /** Round-robin index of the next member. */
  #nextMemberIndex = 0;
  /** Unacknowledged messages of departed members. */
  readonly #redeliveries: LogPosition[];
  /** Messages that only offline members may read. They are set aside so that they do not block the other members. */
  readonly #parkedMessages: LogPosition[] = [];
  /** Redeliveries that wait for an unavailable partition, so that they do not block the other partitions. */
  readonly #postponed = new Map<LogSource, LogPosition[]>();
  #isRedelivering = false;
  /** The topics and stamp of the message being delivered, set by {@link mayRead}. */
  #mqttTopic = '';
  #kafkaTopic: string | undefined;
  #stamp: number | undefined;
  #hasConnectedReader = true;

  constructor(options: SharedGroupOptions) {
    super(options.session);
    this.#options = options;
    this.#redeliveries = [...options.unacknowledged];
  }

  get members(): readonly GroupMember[] {
    return this.#members;
  }

  get memberCount(): number {
    return this.#members.length;
  }

  join(member: GroupMember): void {
    this.#members = [...this.#members.filter((other) => other !== member), member];
    this.readersChanged();
  }

  /** Re-examines the parked messages after a change to the members or their rights. */
  readersChanged(): void {
    for (const position of this.#parkedMessages.splice(0)) this.#redeliveries.push(position);
    this.onMemberCapacity();
  }

  /** Removes a member and queues its unacknowledged messages for redelivery. */
  leave(member: GroupMember): void {
    this.#members = this.#members.filter((other) => other !== member);
    this.requeue(member.leases());
  }

  requeue(positions: readonly LogPosition[]): void {
    for (const position of positions) this.#redeliveries.push(position);
    this.#options.onDirty(this);
    void this.#redeliverAll(); // never rejects
  }

  /**
   * Next offset per partition. Earlier messages are delivered, {@link unacknowledged}, or owned by a member at QoS 2.
   */
  cursors(): LogPosition[] {
    return this.#options.dispatchers.cursorPositions(this);
  }

  /** Positions of messages that are parked, awaiting redelivery or in flight at QoS 1. */
  unacknowledged(): LogPosition[] {
    return [
      ...this.#parkedMessages,
      ...[...this.#postponed.values()].flat(),
      ...this.#redeliveries,
      ...this.#members.flatMap((member) => member.leases()),
    ];
  }

  onMemberCapacity(): void {
    if (this.#redeliveries.length === 0) this.lag?.resume();
    else void this.#redeliverAll(); // never rejects
  }

  onAcknowledged(): void {
    this.#options.onDirty(this);
  }

  override get hasCapacity(): boolean {
    return this.receipts?.isBlocked !== true && this.#members.some((member) => member.hasCapacity);
  }

  override onUnblocked(): void {
    super.onUnblocked();
    this.onMemberCapacity();
  }

  override noteSkipped(source: LogSource): void {
    this.cursorChanges?.markMoved(source);
    this.#options.onDirty(this);
  }

  /**
   * Whether any member may read the message; if none may, the group skips it. Offline members count, so that an
   * unauthorized member cannot move the cursor past their messages.
   */
  override mayRead(mqttTopic: string, kafkaTopic: string | undefined, stamp?: number): boolean {
    this.#mqttTopic = mqttTopic;
    this.#kafkaTopic = kafkaTopic;
    this.#stamp = stamp;
    this.#hasConnectedReader =
      !this.#options.hub.access.enforced || this.#members.some((member) => this.#isReader(member));
    return (
      this.#hasConnectedReader || this.#options.hasOfflineReader(this.#members, mqttTopic, kafkaTopic, stamp)
    );
  }

  /** The members' rules differ and change, so they narrow nothing. */
  override readableParts(): ReadableParts | undefined {
    return undefined;
  }

  override confiningCustomer(): string | undefined {
    return undefined;
  }

  /** The group keeps its position while no connected member may use its filter. */
  override holdsDenied(): boolean {
    const { hub, mayJoin } = this.#options;
    return !this.#members.some(
      ({ principal }) => mayJoin(principal) && hub.access.allowsSubscription(principal, this.clientId),
    );
  }

  #isReader(member: GroupMember): boolean {
    return (
      member.mayRead(this.#mqttTopic, this.#kafkaTopic, this.#stamp) &&
      this.#options.mayJoin(member.principal)
    );
  }

  /** Returns false if no member can accept the message now. */
  override deliver(message: MessageView, _delivery: Delivery<Session>, origin?: Origin): boolean {
    const queuedCount = this.#redeliveries.length + this.#parkedMessages.length;
    if (!this.#hasConnectedReader) return queuedCount < PARKED_MAX && this.#park(origin);
    // Bound the queue, in case members keep reconnecting without acknowledging.
    if (queuedCount > REDELIVERIES_MAX && !this.#isRedelivering) return false;
    const members = this.#members;
    for (let step = 0; step < members.length; step++) {
      const index = (this.#nextMemberIndex + step) % members.length;
      const member = members[index]!;
      if (!this.#isReader(member) || !member.offer(message, origin)) continue;
      this.#nextMemberIndex = index + 1;
      if (origin?.logSource !== undefined) this.cursorChanges?.markMoved(origin.logSource);
      this.#options.onDirty(this);
      return true;
    }
    return false;
  }

  override get takesRuns(): boolean {
    return false;
  }

  /** Sets a message aside for an offline member. Returns false if the message is not in a log. */
  #park(origin: Origin | undefined): boolean {
    if (origin?.logSource === undefined) return false;
    const { topicId, partition } = origin.source;
    this.#parkedMessages.push({ topicId, partition, offset: origin.sourceOffset });
    this.noteSkipped(origin.logSource);
    return true;
  }

  async #redeliverAll(): Promise<void> {
    if (this.#isRedelivering) return;
    this.#isRedelivering = true;
    try {
      while (this.#redeliveries.length > 0 && this.hasCapacity && !this.closed) {
        const position = this.#redeliveries[0]!;
        if (!(await this.#redeliverAt(position))) break;
        const removed = this.#redeliveries.shift();
        assert(removed === position, 'a redelivery stays first in the queue until it is sent');
      }
    } catch (error) {
      // Retried when a member frees capacity or joins.
      this.#options.hub.log.error('mqtt-shared-not-read', { group: this.clientId, error });
    } finally {
      this.#isRedelivering = false;
    }
    if (this.#redeliveries.length === 0 && !this.closed && this.hasCapacity) this.lag?.resume();
  }

  /** Returns false if no member can accept the message now. */
  async #redeliverAt(position: LogPosition): Promise<boolean> {
    const { hub, dispatchers, reader } = this.#options;
    const source = dispatchers.sourceOf(position);
    const postponed = source && this.#postponed.get(source);
    postponed?.push(position);
    if (postponed !== undefined) return true;
    const range = source && (await tryReadDelivered(hub, this, source.partition, position.offset));
    if (this.closed) return false;
    if (range === 'unavailable') {
      void this.#postpone(source!, position);
      return true;
    }
    if (source === undefined || range === undefined || range.refused !== undefined) {
      // The record was removed by retention or topic deletion.
      hub.log.warn('mqtt-exchange-lost', { clientId: this.clientId, ...position });
      this.dropRange('retention', originAt(position), 1);
      return true;
    }
    reader.open(range);
    if (!reader.next(position.offset) || reader.offset !== position.offset) return true;
    const match = reader.match(source);
    const delivery = { ...MAX_QOS_DELIVERY, subscriber: this };
    reader.read(match);
    const verdict = verdictOf(
      this,
      delivery,
      reader.message,
      this.mayRead(match.topic, source.partition.topic, reader.stamp),
    );
    if (verdict === 'send' && !this.#hasConnectedReader) {
      this.#parkedMessages.push(position);
      return true;
    }
    return reader.settle(this, delivery, verdict);
  }

  /** Never rejects: the redelivery repeats a failed read and reports it. */
  async #postpone(source: LogSource, position: LogPosition): Promise<void> {
    assert(!this.#postponed.has(source), 'a partition has one list of postponed redeliveries');
    const positions = [position];
    this.#postponed.set(source, positions);
    const range = await readDelivered(this.#options.hub, this, source.partition, position.offset).catch(
      () => undefined,
    );
    if (range?.refused === undefined) range?.release?.();
    this.#postponed.delete(source);
    if (!this.closed) this.requeue(positions);
  }
}

const MAX_QOS_DELIVERY: Omit<Delivery<Session>, 'subscriber'> = {
  qos: 2,
  retainAsPublished: false,
  identifiers: [],
  noLocalOverride: undefined,
};
