// Shared subscriptions in a cluster. A group's coordinator owns its cursors and lends log positions to the members
// (share-coordinator.ts); each member's node reads and sends the messages (member-link.ts). A node has both roles.
import { FairShare } from '../../../../../storage/base/fair-share.ts';
import { withDeadline } from '../../../../../storage/base/timeout.ts';
import type { Owner } from '../../../../access/owners.ts';
import type { PeerIdentity } from '../../../../port/index.ts';
import { SharedMembership } from '../../../delivery/share/share-membership.ts';
import { ShareNames } from '../../../delivery/share/share-names.ts';
import type { JoinRefusal, Shares, SharesOptions } from '../../../delivery/share/shares.ts';
import type { Session, SessionSubscription } from '../../../sessions/live/session.ts';
import type { GroupRecords } from '../../../sessions/state-records/share-record.ts';
import type { ClusterSessions } from '../sessions/cluster-sessions.ts';
import { REQUEST_TIMEOUT_MS } from '../sessions/coordinator-client.ts';
import { MemberLink } from './member-link.ts';
import { SESSIONS_ENDED_METHOD, type ShareMethods, type ShareRequest, shareMethod } from './messages.ts';
import { ShareCoordinator } from './share-coordinator.ts';

/** Memberships per node above which SUBSCRIBE is refused. Each keeps one peer request pending. */
const LINKS_MAX = 5000;
const CLOSE_WAIT_MS = 100;

type Handlers = {
  [Name in keyof ShareMethods]: (
    request: ShareRequest<Name>,
    from: PeerIdentity,
  ) => Promise<ShareMethods[Name][1] | undefined>;
};

export class ClusterShares implements Shares {
  /** A group can lend a message twice. */
  readonly qosMax = 1;
  readonly names: ShareNames;
  readonly #options: SharesOptions & { readonly sessions: ClusterSessions };
  readonly #coordinators = new Map<number, ShareCoordinator>();
  /** Leave requests in progress, by filter. */
  readonly #departures = new Map<string, Promise<void>>();
  readonly #endedClientIds: string[] = [];
  readonly #stopListening: (() => void)[];
  readonly #links = new FairShare(LINKS_MAX);

  constructor(sessions: ClusterSessions, options: SharesOptions) {
    this.#options = { ...options, sessions };
    this.names = new ShareNames(options.hub);
    const { peers, dataPlane } = sessions.multiNode;
    sessions.onCoordinationChange((partition, records) => this.#onPartition(partition, records));
    this.#stopListening = [
      ...(['join', 'poll', 'settle', 'leave'] as const).map((name) => this.#serve(name)),
      peers.handle(SESSIONS_ENDED_METHOD, (clientIds: string[]) => {
        for (const coordinator of this.#coordinators.values()) coordinator.verify(clientIds);
      }),
      dataPlane.onBrokerEpochChange(() => {
        for (const coordinator of this.#coordinators.values()) coordinator.expelEvicted();
      }),
    ];
  }

  /** Only the coordinator knows; see {@link prepare}. */
  isFull(): boolean {
    return false;
  }

  async prepare(filter: string, session: Session): Promise<undefined | JoinRefusal> {
    if (this.#links.refusal(session.owner) && !session.shared?.groups.has(filter)) return 'full';
    return this.#ensureLink(session, filter).joined;
  }

  join(session: Session, { filter }: SessionSubscription): void {
    this.#ensureLink(session, filter).start();
  }

  leave(session: Session, filter: string): void {
    const { groups } = SharedMembership.of<MemberLink>(session);
    groups.get(filter)?.close(true);
    groups.delete(filter);
  }

  removeClient(clientId: string): void {
    if (this.#endedClientIds.push(clientId) > 1) return;
    queueMicrotask(() => {
      const { hub, sessions } = this.#options;
      const clientIds = this.#endedClientIds.splice(0);
      for (const { nodeId } of hub.cluster.nodes())
        void sessions.multiNode.peers.request(nodeId, SESSIONS_ENDED_METHOD, clientIds, REQUEST_TIMEOUT_MS);
    });
  }

  onUserDeleted(): void {
    for (const coordinator of this.#coordinators.values()) coordinator.onUserDeleted();
  }

  /** The coordinators are unloaded when the sessions close. */
  async close(): Promise<void> {
    await withDeadline(this.#options.hub.clock, CLOSE_WAIT_MS, Promise.all(this.#departures.values()));
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  #ensureLink(session: Session, filter: string): MemberLink {
    const { groups } = SharedMembership.of<MemberLink>(session);
    const existing = groups.get(filter);
    if (existing !== undefined) return existing;
    const link = new MemberLink({
      ...this.#options,
      session,
      filter,
      mayJoin: this.names.createMembershipCheck(filter),
      departures: this.#departures.get(filter),
      onLeaving: (left) => this.#trackDeparture(filter, session.owner, left),
    });
    this.#links.take(session.owner);
    groups.set(filter, link);
    if (session.closed) link.onDisconnect();
    return link;
  }

  #trackDeparture(filter: string, owner: Owner, left: Promise<void>): void {
    const departed = Promise.allSettled([this.#departures.get(filter), left]).then(() => {
      this.#links.release(owner);
      if (this.#departures.get(filter) === departed) this.#departures.delete(filter);
    });
    this.#departures.set(filter, departed);
  }

  #onPartition(partition: number, records: GroupRecords | undefined): void {
    this.#coordinators.get(partition)?.close();
    this.#coordinators.delete(partition);
    if (records === undefined) return;
    this.#coordinators.set(partition, new ShareCoordinator({ ...this.#options, records }));
  }

  #serve<Name extends keyof ShareMethods>(name: Name): () => void {
    const { sessions } = this.#options;
    return sessions.multiNode.peers.handle(shareMethod(name), (request: ShareRequest<Name>, from) => {
      const partition = sessions.table.partitionOf(request.filter);
      const handlers: Handlers | undefined = this.#coordinators.get(partition);
      return handlers?.[name](request, from);
    });
  }
}
