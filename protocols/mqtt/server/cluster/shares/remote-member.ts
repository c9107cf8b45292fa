// The coordinator's record of a connected member: its leases and its pending poll.
import { assert } from '../../../../../storage/base/assert.ts';
import type { Hub, PeerIdentity, Principal, Timer } from '../../../../port/index.ts';
import type { GroupMember, SharedGroup } from '../../../delivery/share/share-group.ts';
import { type Origin, positionOfOrigin } from '../../../sessions/subscriptions/log-source.ts';
import type { QoS } from '../../../wire/packets/publish.ts';
import type { MessageView } from '../../../wire/records/message-view.ts';
import {
  type JoinRequest,
  type Lease,
  MEMBER_TIMEOUT_MS,
  POLL_WAIT_MS,
  type PollRequest,
  type Settlement,
} from './messages.ts';

interface RemoteMemberOptions extends JoinRequest {
  readonly hub: Hub;
  readonly groupKey: string;
  readonly group: SharedGroup;
  readonly node: PeerIdentity;
  onTimeout(): void;
}

export class RemoteMember implements GroupMember {
  readonly clientId: string;
  readonly principal: Principal;
  readonly options: RemoteMemberOptions;
  /** At most `credit` entries. */
  readonly #leases = new Map<number, Lease & { readonly qos: QoS }>();
  #lastLeaseId = 0;
  #lastSentId = 0;
  #lastReceivedId = 0;
  #qos: QoS = 2;
  #pendingPoll: ((leases: readonly Lease[]) => void) | undefined;
  #timer: Timer;

  constructor(options: RemoteMemberOptions) {
    this.clientId = options.clientId;
    this.principal = options.principal;
    this.options = options;
    this.#timer = options.hub.clock.setTimer(MEMBER_TIMEOUT_MS, options.onTimeout);
  }

  get hasCapacity(): boolean {
    return this.#leases.size < this.options.credit;
  }

  mayRead(mqttTopic: string, kafkaTopic: string | undefined, stamp?: number): boolean {
    const { access } = this.options.hub;
    return !access.enforced || access.allowsMqtt(this.principal, 'read', mqttTopic, kafkaTopic, stamp);
  }

  /** `$SYS` messages have no log position, so they cannot be lent. */
  offer({ qos }: MessageView, origin: Origin | undefined): boolean {
    if (origin === undefined || !this.hasCapacity) return false;
    const id = ++this.#lastLeaseId;
    this.#leases.set(id, { ...positionOfOrigin(origin), id, qos });
    // Deferred, so that one reply carries the leases of a whole range.
    if (id === this.#lastSentId + 1) queueMicrotask(() => this.#answerPoll());
    return true;
  }

  leases(): Lease[] {
    return [...this.#leases.values()];
  }

  poll({ lastLeaseId, qos }: PollRequest): Promise<readonly Lease[]> {
    assert(lastLeaseId <= this.#lastSentId, 'a lease counts as sent before its member receives it');
    this.#answerPoll();
    this.#qos = qos;
    this.#lastReceivedId = Math.max(this.#lastReceivedId, lastLeaseId);
    return new Promise((resolve) => {
      this.#pendingPoll = resolve;
      if (this.#lastLeaseId > this.#lastReceivedId) this.#answerPoll();
      else this.#setTimer(POLL_WAIT_MS, () => this.#answerPoll());
    });
  }

  settle({ completed, returned }: Settlement): void {
    const returnedLeases = returned.flatMap((id) => this.#leases.get(id) ?? []);
    for (const id of [...completed, ...returned]) this.#leases.delete(id);
    this.options.group.requeue(returnedLeases);
  }

  /** QoS 0 is at most once, and a lost member may have delivered any lease that was sent to it. */
  dropSentQos0(): void {
    for (const { id, qos } of this.#leases.values())
      if (id <= this.#lastSentId && Math.min(qos, this.#qos) === 0) this.#leases.delete(id);
  }

  close(): void {
    this.#timer.cancel();
    this.#pendingPoll?.([]);
    this.#pendingPoll = undefined;
  }

  #answerPoll(): void {
    if (this.#pendingPoll === undefined) return;
    this.#pendingPoll(this.leases().filter(({ id }) => id > this.#lastReceivedId));
    this.#pendingPoll = undefined;
    this.#lastSentId = this.#lastLeaseId;
    this.#setTimer(MEMBER_TIMEOUT_MS, this.options.onTimeout);
  }

  #setTimer(delayMs: number, callback: () => void): void {
    this.#timer.cancel();
    this.#timer = this.options.hub.clock.setTimer(delayMs, callback);
  }
}
