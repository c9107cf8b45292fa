// Coordinates the shared groups of one partition of `__mqtt_sessions`, for one period of leadership.

import { mapConcurrently } from '../../../../../storage/base/concurrently.ts';
import { withDeadline } from '../../../../../storage/base/timeout.ts';
import { ownerOf } from '../../../../access/owners.ts';
import { isDeleted } from '../../../../access/principals.ts';
import { mappingOf } from '../../../../mapping/hub-mapping.ts';
import type { PeerIdentity, Principal, Timer } from '../../../../port/index.ts';
import { SharedGroups, type SharedGroupsOptions } from '../../../delivery/share/share-groups.ts';
import { filterOfGroup } from '../../../sessions/state-records/group-key.ts';
import type { ClusterSessions } from '../sessions/cluster-sessions.ts';
import type { ShareMethods, ShareRequest } from './messages.ts';
import { RemoteMember } from './remote-member.ts';

/** Offline members are also verified periodically, because the notice that a session has ended can be lost. */
const VERIFY_INTERVAL_MS = 60_000;
const VERIFY_CONCURRENCY = 16;
const VERIFY_WAIT_MS = 500;

interface ShareCoordinatorOptions extends Omit<SharedGroupsOptions, 'ownerOf'> {
  readonly sessions: ClusterSessions;
}

export class ShareCoordinator {
  readonly groups: SharedGroups;
  readonly #options: ShareCoordinatorOptions;
  readonly #members = new Map<string, RemoteMember>();
  /** Persistent members by client ID. A join replaces the entry, which invalidates a verification in progress. */
  readonly #owners = new Map<string, { principal?: Principal | undefined }>();
  #verifying: Promise<unknown> = Promise.resolve();
  #verifyTimer: Timer | undefined;
  readonly #stopListening: () => void;
  #isClosed = false;

  constructor(options: ShareCoordinatorOptions) {
    this.#options = options;
    this.groups = new SharedGroups({ ...options, ownerOf: (id) => this.#owners.get(id)?.principal });
    for (const clientId of this.groups.persistentMemberIds()) this.#owners.set(clientId, {});
    this.#stopListening = options.hub.access.customers.onStart(() => this.#separateAll());
    void this.#verifyPeriodically();
  }

  /** Returns undefined if the request must be repeated. */
  async join(
    { filter, body }: ShareRequest<'join'>,
    node: PeerIdentity,
  ): Promise<ShareMethods['join'][1] | undefined> {
    const { hub, sessions } = this.#options;
    // A group whose last session has just ended must not pass its backlog to a new member.
    await withDeadline(hub.clock, VERIFY_WAIT_MS, this.#verifying);
    if (!this.groups.has(this.groups.keyOf(filter, body.principal)))
      await sessions.multiNode.dataPlane.refreshScope(mappingOf(hub).scopes.of([filter]));
    if (this.#isClosed) return undefined;
    const owner = ownerOf(hub.access, body.principal);
    this.groups.separate(filter, body.clientId, body.principal);
    const groupKey = this.groups.keyOf(filter, body.principal);
    if (this.groups.isFull(groupKey, owner)) return 'full';
    if (body.isPersistent) this.#owners.set(body.clientId, { principal: body.principal });
    const written = this.groups.prepare(groupKey, body.clientId, body.isPersistent, owner);
    const memberId = hub.random.uuid();
    const group = this.groups.activate(groupKey);
    const member = new RemoteMember({
      ...body,
      hub,
      groupKey,
      group,
      node,
      onTimeout: () => this.#expel(memberId),
    });
    this.#members.set(memberId, member);
    group.join(member);
    if ((await written) === undefined) return { memberId };
    this.#expel(memberId);
    return undefined;
  }

  async poll({ body }: ShareRequest<'poll'>): Promise<ShareMethods['poll'][1]> {
    return this.#members.get(body.memberId)?.poll(body) ?? 'unknown-member';
  }

  async settle({ body }: ShareRequest<'settle'>): Promise<true> {
    this.#members.get(body.memberId)?.settle(body);
    return true;
  }

  async leave({ body }: ShareRequest<'leave'>): Promise<true> {
    const member = this.#take(body.memberId);
    if (member !== undefined) {
      const { groupKey } = member.options;
      member.settle(body);
      // The client may already have subscribed again on another node.
      if (body.isUnsubscribed && !this.#isConnected(body.clientId, groupKey))
        this.groups.remove(groupKey, body.clientId, member);
      else this.groups.disconnect(groupKey, member);
    }
    this.verify([body.clientId]);
    return true;
  }

  expelEvicted(): void {
    for (const [memberId, { options }] of this.#members) {
      const { nodeId, brokerEpoch } = options.node;
      if (this.#options.sessions.multiNode.dataPlane.brokerEpochOf(nodeId) !== brokerEpoch)
        this.#expel(memberId);
    }
  }

  /** Removes these clients from the groups that their stored sessions no longer subscribe to. */
  verify(clientIds: readonly string[]): void {
    const verified = this.#verifyAll(clientIds.filter((id) => this.#owners.has(id)));
    this.#verifying = this.#verifying.then(() => verified);
  }

  onUserDeleted(): void {
    const { users } = this.#options.hub;
    const deleted = [...this.#owners].filter(([, { principal }]) => isDeleted(users, principal));
    this.verify(deleted.map(([clientId]) => clientId));
  }

  close(): void {
    this.#isClosed = true;
    this.#verifyTimer?.cancel();
    this.#stopListening();
    for (const memberId of this.#members.keys()) this.#take(memberId);
    this.#owners.clear();
    this.groups.unload();
  }

  /** The customers' connected members then join again, in their own groups. */
  #separateAll(): void {
    const { groups } = this;
    for (const [memberId, { options, principal }] of this.#members) {
      const filter = filterOfGroup(options.groupKey);
      if (options.groupKey !== filter || groups.keyOf(filter, principal) === filter) continue;
      groups.awaitRejoin(groups.separateConnected(filter, options.clientId, principal));
      this.#expel(memberId);
    }
    groups.separateAll();
  }

  #take(memberId: string): RemoteMember | undefined {
    const member = this.#members.get(memberId);
    this.#members.delete(memberId);
    member?.close();
    return member;
  }

  /** Reassigns the leases of an unreachable member, whose client may still be connected. */
  #expel(memberId: string): void {
    const member = this.#take(memberId);
    if (member === undefined) return;
    member.dropSentQos0();
    this.groups.awaitRejoin(member.options.groupKey);
    this.groups.disconnect(member.options.groupKey, member);
  }

  #isConnected(clientId: string, groupKey: string): boolean {
    for (const { options } of this.#members.values())
      if (options.clientId === clientId && options.groupKey === groupKey && options.isPersistent) return true;
    return false;
  }

  async #verifyPeriodically(): Promise<void> {
    await this.#verifyAll([...this.#owners.keys()]);
    if (this.#isClosed) return;
    const { clock } = this.#options.hub;
    this.#verifyTimer = clock.setTimer(VERIFY_INTERVAL_MS, () => void this.#verifyPeriodically());
  }

  /** A member is kept if its session cannot be read. Never rejects. */
  #verifyAll(clientIds: readonly string[]): Promise<unknown> {
    return mapConcurrently(clientIds, VERIFY_CONCURRENCY, (id) =>
      this.#verifyMember(id).catch(() => undefined),
    );
  }

  async #verifyMember(clientId: string): Promise<void> {
    const { hub, sessions } = this.#options;
    const owner = this.#owners.get(clientId);
    // The subscription of a connected member may not be stored yet.
    const keys = this.groups.keysOf(clientId).filter((key) => !this.#isConnected(clientId, key));
    const stored = keys.length === 0 ? undefined : await sessions.peek(clientId, { isLinearizable: true });
    if (owner === undefined || this.#owners.get(clientId) !== owner) return;
    if (stored !== undefined) owner.principal = stored.owner;
    const subscriptions =
      stored === undefined || isDeleted(hub.users, stored.owner) ? [] : stored.subscriptions;
    for (const key of keys) {
      this.groups.adopt(key, stored?.owner?.name);
      const ownFilter = filterOfGroup(key);
      if (subscriptions.some(({ filter }) => filter === ownFilter || filter === key)) {
        if (stored?.owner !== undefined) this.groups.separate(key, clientId, stored.owner);
        this.groups.readersChanged(key);
      } else this.groups.remove(key, clientId);
    }
    if (this.groups.keysOf(clientId).length === 0) this.#owners.delete(clientId);
  }
}
