// Keeps one connected client in one shared group: joins, polls for leases, settles them, and joins again whenever the
// coordinator no longer knows the member.

import { assert } from '../../../../../storage/base/assert.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import { delay } from '../../../../../storage/base/timeout.ts';
import type { Participation } from '../../../delivery/share/share-membership.ts';
import type { JoinRefusal } from '../../../delivery/share/shares.ts';
import { outlastsConnection } from '../../../sessions/live/command-listener.ts';
import type { ClusterSessions } from '../sessions/cluster-sessions.ts';
import { REQUEST_TIMEOUT_MS } from '../sessions/coordinator-client.ts';
import { LeaseSender, type MemberOptions } from './lease-sender.ts';
import { POLL_WAIT_MS, type Settlement, type ShareMethods, shareMethod } from './messages.ts';

const CREDIT_MAX = 1000;
const RETRY_DELAY_MS = 250;
const NO_COORDINATOR: JoinRefusal = {
  refused: 'not-leader',
  message: 'The group coordinator is unavailable',
};

interface MemberLinkOptions extends MemberOptions {
  readonly sessions: ClusterSessions;
  /** Resolves when this node's earlier members have left the group. */
  readonly departures: Promise<unknown> | undefined;
  onLeaving(left: Promise<void>): void;
}

/** The state under one member ID. */
interface Registration {
  readonly memberId: string;
  readonly sender: LeaseSender;
  lastLeaseId: number;
  isSettling: boolean;
}

export class MemberLink implements Participation {
  /** The result of the latest attempt to join. */
  joined: Promise<JoinRefusal | undefined>;
  readonly #options: MemberLinkOptions;
  #registration: Registration | undefined;
  #isStarted = false;
  #isClosed = false;

  constructor(options: MemberLinkOptions) {
    this.#options = options;
    this.joined = this.#join();
  }

  start(): void {
    const { session, filter } = this.#options;
    assert(session.subscriptions.has(filter), 'a member polls only after its session has the subscription');
    if (!this.#isStarted) void this.#run();
    this.#isStarted = true;
  }

  onMemberCapacity(): void {
    this.#registration?.sender.onMemberCapacity();
  }

  onDisconnect(): void {
    this.close(false);
  }

  close(isUnsubscribed: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#registration !== undefined) this.#registration.sender.closed = true;
    this.#options.onLeaving(this.#leave(isUnsubscribed));
  }

  async #join(): Promise<JoinRefusal | undefined> {
    const { session } = this.#options;
    const { clientId, principal, inflightMax } = session;
    await this.#options.departures;
    const credit = Math.min(inflightMax, CREDIT_MAX);
    const reply = await this.#ask('join', {
      clientId,
      principal,
      isPersistent: outlastsConnection(session),
      credit,
    });
    if (reply === undefined || reply === 'full') return reply ?? NO_COORDINATOR;
    const sender: LeaseSender = new LeaseSender(this.#options, () => void this.#settle(registration));
    const registration = { memberId: reply.memberId, sender, lastLeaseId: 0, isSettling: false };
    assert(this.#registration === undefined, 'a link has one member ID at a time');
    this.#registration = registration;
    return undefined;
  }

  async #run(): Promise<void> {
    for (;;) {
      await this.joined;
      if (this.#registration === undefined) await delay(this.#options.hub.clock, RETRY_DELAY_MS);
      else await this.#poll(this.#registration);
      if (this.#isClosed) return;
      this.#registration = undefined;
      this.joined = this.#join();
    }
  }

  /** Resolves when the member ID is no longer valid. */
  async #poll(registration: Registration): Promise<void> {
    const { hub, session, filter } = this.#options;
    while (!this.#isClosed) {
      const { memberId, lastLeaseId } = registration;
      const qos = session.subscriptions.get(filter)?.qos ?? 2;
      const leases = await this.#ask('poll', { memberId, lastLeaseId, qos }, POLL_WAIT_MS);
      if (leases === 'unknown-member') break;
      if (leases === undefined) await delay(hub.clock, RETRY_DELAY_MS);
      else {
        registration.lastLeaseId = leases.at(-1)?.id ?? lastLeaseId;
        registration.sender.add(leases);
      }
    }
    registration.sender.closed = true;
  }

  async #settle(registration: Registration): Promise<void> {
    if (registration.isSettling) return;
    const { sender } = registration;
    registration.isSettling = true;
    // Collects the acknowledgements that arrived together.
    await nextTurn();
    while (!sender.closed && sender.completed.size + sender.returned.size > 0) {
      const settlement = settlementOf(registration);
      if (await this.#ask('settle', settlement)) {
        for (const id of settlement.completed) sender.completed.delete(id);
        for (const id of settlement.returned) sender.returned.delete(id);
      } else await delay(this.#options.hub.clock, RETRY_DELAY_MS);
    }
    registration.isSettling = false;
  }

  /** If the request fails, the coordinator times the member out. */
  async #leave(isUnsubscribed: boolean): Promise<void> {
    const { clientId } = this.#options.session;
    await this.joined;
    if (this.#registration === undefined) return;
    await this.#ask('leave', { ...settlementOf(this.#registration), clientId, isUnsubscribed });
  }

  #ask<Name extends keyof ShareMethods>(
    name: Name,
    body: ShareMethods[Name][0],
    waitMs = 0,
  ): Promise<ShareMethods[Name][1] | undefined> {
    const { hub, sessions, filter } = this.#options;
    const partition = hub.topics.partition(sessions.table.topic, sessions.table.partitionOf(filter))!;
    return sessions.multiNode.dataPlane.askLeader(
      partition,
      shareMethod(name),
      () => ({ filter, body }),
      waitMs + REQUEST_TIMEOUT_MS,
    );
  }
}

function settlementOf({ memberId, sender }: Registration): Settlement {
  return { memberId, completed: [...sender.completed], returned: [...sender.returned] };
}
