// Lets an added device's connection with an empty client ID take the device's queue. fleet/added/README.md says when.
import { extendPrincipal } from '../../../access/principals.ts';
import type { Client, ConnectedClient } from '../../client.ts';
import { MqttError } from '../../errors.ts';
import { keepsCommands } from '../../fleet/commands/command-filters.ts';
import { activityOf, type Departure, VERSION_NAMES } from '../../fleet/devices/departure.ts';
import { REASON } from '../../reason-codes.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { StoredRecords } from '../../sessions/persistence/session-store.ts';
import type { PublishFlow } from '../../sessions/publish/publish-flow.ts';
import { mergePositions } from '../../sessions/state-records/log-positions.ts';
import type { Attachment, Grant, SessionClient } from '../sessions.ts';

const standIns = new WeakMap<Client, StandIn>();

/** The client's stand-in, until it has asked for the queue. It asks once, so that two cannot take turns for ever. */
export function undecidedStandIn(client: Client): StandIn | undefined {
  return standIns.get(client);
}

/** Holds the assigned client ID or the device's name. The will moves with the connection. */
export class StandIn implements Attachment {
  readonly #client: ConnectedClient;
  readonly #assignedId: string;
  /** Undefined while the connection returns to its assigned ID. */
  #held: Attachment | undefined;
  #hasQueue = false;
  /** Set when the connection has ended. */
  #keepsWill: boolean | undefined;

  constructor(client: Client, assignedId: string, attachment: Attachment) {
    this.#client = client as ConnectedClient;
    this.#assignedId = assignedId;
    this.#held = attachment;
    standIns.set(client, this);
  }

  restore(session: Session, records: StoredRecords | undefined): void {
    this.#held!.restore(session, records);
  }

  confirmHolder(): Promise<void> | undefined {
    return this.#held?.confirmHolder?.();
  }

  release(keepsWill: boolean, publishes?: PublishFlow, departure?: Departure): void {
    this.#keepsWill = keepsWill;
    this.#held?.release(keepsWill, publishes, departure);
  }

  /** Call while the client's input is paused. Rejects if the queue is unavailable. */
  async takeQueue(): Promise<void> {
    const { session, publishes, context } = this.#client;
    const { hub, options, clients } = context;
    const { principal } = session;
    const { name } = principal;
    standIns.delete(this.#client);
    if (!keepsCommands(hub, options, name, principal) || !hub.access.allowsClientId(principal, name)) return;
    // A group knows its members by their client IDs.
    if ((session.shared ?? session.queues) !== undefined) return;
    await publishes.settled();
    const grant = await this.#connect(name, true).catch((error: unknown) => {
      if (error instanceof MqttError && error.reasonCode === REASON.CLIENT_IDENTIFIER_NOT_VALID) return;
      throw error;
    });
    if (grant === undefined) return;
    if (session.closed || grant.records === undefined) return grant.attachment.release(false);
    clients.get(name)?.takeOver();
    this.#held!.release(false, undefined, { reason: 'client-disconnect' });
    this.#held = grant.attachment;
    this.#hasQueue = true;
    this.#rename(name);
    clients.set(name, this.#client);
    this.restore(session, this.#withOwnSubscriptions(grant.records));
  }

  /** Closing the connection would make two programs with one login displace each other at every reconnect. */
  giveWay(): boolean {
    const { session, publishes, context, receivedAtMs } = this.#client;
    const { commands } = session;
    if (!this.#hasQueue || session.closed || !publishes.isEmpty || !isIdle(session)) return false;
    const prepared = [...session.subscriptions.keys()].filter((filter) => commands!.isUnclaimed(filter));
    commands!.end();
    const activity = activityOf(session, receivedAtMs);
    this.#held!.release(false, undefined, { reason: 'taken-over', activity });
    this.#held = session.commands = session.durable = undefined;
    this.#hasQueue = false;
    context.dispatchers.remove(session, prepared);
    context.subscriptionLimits.noteChanged(session);
    this.#rename(this.#assignedId);
    this.#holdAssignedId().catch((error: unknown) => this.#client.fail(error));
    return true;
  }

  async #holdAssignedId(): Promise<void> {
    const { session, context } = this.#client;
    await context.sessions.settled(this.#assignedId);
    const grant = await this.#connect(this.#assignedId, false);
    if (this.#keepsWill !== undefined) return grant?.attachment.release(this.#keepsWill);
    if (grant === undefined) return this.#client.takeOver();
    this.#held = grant.attachment;
    context.clients.set(this.#assignedId, this.#client);
    this.restore(session, undefined);
  }

  async #connect(clientId: string, isStandIn: boolean): Promise<Grant | undefined> {
    const client = this.#client;
    const { session, context, listener, remoteAddress, will } = client;
    let grant: Grant | undefined;
    let isRevoked = false;
    const isHeld = () => grant !== undefined && this.#held === grant.attachment;
    const holder: SessionClient = {
      context,
      listener,
      remoteAddress,
      isAbandoned: false,
      get session() {
        return isHeld() ? session : undefined;
      },
      // The will of a connection that has ended meanwhile still needs its attachment.
      get isAwaitingConnect() {
        return grant === undefined && !isRevoked && !(isStandIn && session.closed);
      },
      pollInput: () => client.pollInput(),
      finishInput: () => (isHeld() ? client.finishInput() : undefined),
      finishDeparture: () => client.finishDeparture(),
      takeOver() {
        isRevoked = true;
        if (isHeld()) client.takeOver();
      },
      fail(error) {
        if (grant === undefined || isHeld()) client.fail(error);
      },
    };
    grant = await context.sessions.connect({
      client: holder,
      clientId,
      principal: extendPrincipal(session.principal, { clientId }),
      clean: true,
      expirySeconds: 0,
      will,
      protocol: VERSION_NAMES[session.version],
      keepsCommands: isStandIn,
      isStandIn,
      checkConnack: () => true,
      checkResumption() {},
    });
    if (!isRevoked) return grant;
    grant?.attachment.release(false);
    return undefined;
  }

  #rename(clientId: string): void {
    const { session, context } = this.#client;
    context.clients.delete(session.clientId);
    session.rename(clientId);
  }

  /** The queue's cursors replace the session's, so its earlier subscriptions are restored at their present positions. */
  #withOwnSubscriptions(records: StoredRecords): StoredRecords {
    const { session, context } = this.#client;
    const { dispatchers } = context;
    const filters = [...session.subscriptions.keys()];
    const cursors = filters.length > 0 ? dispatchers.cursorPositions(session) : [];
    const own = dispatchers
      .storedSubscriptions(session, filters)
      .map((each) => ({ ...each, starts: mergePositions(cursors, each.starts) }));
    dispatchers.remove(session, filters);
    session.lag?.close();
    session.lag = dispatchers.createLag(session);
    return { ...records, subscriptions: [...records.subscriptions, ...own] };
  }
}

/** Whether the session has no unfinished delivery or exchange. */
function isIdle(session: Session): boolean {
  const { commands, durable, lag, retained, shared, queues } = session;
  if (commands === undefined || commands.isSending || durable?.isHolding || retained?.isSending) return false;
  if ((shared ?? queues) !== undefined || lag?.isResending || lag?.queueCursors().length) return false;
  return session.inFlight.size + session.receivedCount === 0;
}
