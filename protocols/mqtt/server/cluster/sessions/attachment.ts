// One connection's hold on its client ID, from CONNECT until the coordinator has committed its end. Requests are sent
// one at a time and repeated until a coordinator answers, so the connection survives a failover.

import { assert } from '../../../../../storage/base/assert.ts';
import type { AppendRejected, Partition, StateRecord } from '../../../../port/index.ts';
import type { ConnectedSessions } from '../../../delivery/durable/connected-sessions.ts';
import type { DurableSession } from '../../../delivery/durable/durable-session.ts';
import { restoreSession } from '../../../delivery/durable/restore-session.ts';
import { MqttError, unavailableError } from '../../../errors.ts';
import type { Departure } from '../../../fleet/devices/departure.ts';
import { REASON } from '../../../reason-codes.ts';
import type { Session } from '../../../sessions/live/session.ts';
import type { ConnectFields } from '../../../sessions/persistence/session-rules.ts';
import {
  encodeChanges,
  ownCursors,
  type SessionChanges,
  type StoredRecords,
} from '../../../sessions/persistence/session-store.ts';
import type { PublishFlow } from '../../../sessions/publish/publish-flow.ts';
import type { CursorBase, CursorBases } from '../../../sessions/state-records/cursor-base.ts';
import { hasPosition, SESSION_NUMBER_LIMIT } from '../../../sessions/state-records/session-records.ts';
import type { Attachment, Grant, SessionClient, SessionsOptions } from '../../sessions.ts';
import { fromAttachedRecords } from './attached-records.ts';
import { type CoordinatorClient, REQUEST_TIMEOUT_MS } from './coordinator-client.ts';
import type { ConnectionRef, Ending, RevocationCause } from './messages.ts';
import { NumberedPublishes, type PublishGate } from './numbered-publishes.ts';
import { resolveTopics } from './publish-scanner.ts';
import type { Requester } from './request-window.ts';

/** If a write fails for this long, the client is disconnected so that it can try another node. */
const WRITE_STALL_MS = 15_000;
const FENCED: AppendRejected = { refused: 'fenced-epoch', message: 'The connection has lost its session' };

export interface AttachmentHost {
  readonly coordinator: CoordinatorClient;
  readonly connectedSessions: ConnectedSessions;
  readonly options: SessionsOptions;
  readonly bases: CursorBases;
  /** The snapshots whose topics this node knows, unless they have been deleted. */
  readonly resolvedBases: WeakSet<CursorBase>;
  onRelease(attachment: ClusterAttachment, released: Promise<void>): void;
}

export class ClusterAttachment implements Attachment, PublishGate, Requester {
  readonly ref: ConnectionRef;
  readonly partition: number;
  readonly client: SessionClient;
  /** Both are set when the connection ends. */
  ending: Ending | undefined;
  released: Promise<void> | undefined;
  readonly #host: AttachmentHost;
  /** The broker epoch in the holder record; undefined until attached. */
  #brokerEpoch: number | undefined;
  #mayBeStored = false;
  #isRevoked = false;
  /** The writes for which a publish is waiting. */
  #gatingWriteCount = 0;
  #sequence = 0;
  /** Set when the connection ends. */
  #publishes: PublishFlow | undefined;
  #lastWrite: Promise<unknown> = Promise.resolve();
  #persistent: { readonly durable: DurableSession; readonly received: NumberedPublishes } | undefined;

  constructor(host: AttachmentHost, client: SessionClient, clientId: string) {
    this.#host = host;
    this.client = client;
    this.ref = { clientId, connectionId: host.coordinator.hub.random.uuid() };
    this.partition = host.coordinator.partitionOf(clientId);
  }

  get isConnecting(): boolean {
    return this.ending === undefined && this.#brokerEpoch === undefined && this.client.isAwaitingConnect;
  }

  /** Whether publishes of the ended connection are still being forwarded. */
  get isPublishing(): boolean {
    return this.#publishes?.isEmpty === false;
  }

  /** A coordinator discards the final state of a revoked connection if it is late. Admission bounds the takeovers. */
  get priority(): Requester['priority'] {
    if (this.#isRevoked) return 'immediate';
    return this.#gatingWriteCount > 0 || this.#persistent?.durable.isAwaited ? 'urgent' : 'background';
  }

  #promote(): void {
    this.#host.coordinator.promote(this.partition, this);
  }

  /** Takes the client ID. Whatever the outcome, {@link release} must follow. @throws MqttError */
  async attach(fields: ConnectFields, timeoutMs: number): Promise<Grant> {
    const { coordinator, bases, resolvedBases } = this.#host;
    const request = coordinator.ask(
      'attach',
      { ...fields, ...this.ref },
      Math.min(timeoutMs, REQUEST_TIMEOUT_MS),
      () => {
        this.#mayBeStored = true;
      },
    );
    this.#lastWrite = request;
    const reply = await request;
    if (reply === undefined)
      throw unavailableError('The session is unavailable; its coordinator did not grant it in time');
    if ('reasonCode' in reply) throw new MqttError('refused', reply.reasonCode, reply.message);
    this.#brokerEpoch = reply.brokerEpoch;
    const { isResumed } = reply;
    const records = reply.records && fromAttachedRecords(reply.records, bases);
    if (records === undefined) return { attachment: this, isResumed, records };
    const { delivery, snapshot } = records;
    const shared = snapshot === undefined || resolvedBases.has(snapshot) ? [] : snapshot.positions();
    const starts = records.subscriptions.flatMap((subscription) => subscription.starts);
    const positions = [
      ...shared,
      ...ownCursors(delivery),
      ...delivery.inFlight,
      ...(delivery.held ?? []),
      ...starts,
      ...records.received.publishes.filter(hasPosition),
    ];
    // A position in a topic that this node has not yet seen would be dropped, and the topic delivered again.
    if (!(await resolveTopics(coordinator.hub, positions)))
      throw unavailableError('The cluster metadata is unavailable');
    if (snapshot !== undefined) resolvedBases.add(snapshot);
    return { attachment: this, isResumed, records };
  }

  restore(session: Session, records: StoredRecords | undefined): void {
    assert(this.#brokerEpoch !== undefined, 'a session starts only after its holder is committed');
    const { connectedSessions, options } = this.#host;
    // The session may have been on another node since this progress was saved.
    options.forgetRetained(session.clientId);
    if (records === undefined) return;
    const received = new NumberedPublishes(
      records.received,
      options.hub.random.below(SESSION_NUMBER_LIMIT),
      this,
    );
    const storage = {
      connectedSessions,
      received,
      write: (changes: SessionChanges) => this.#write(encodeChanges(this.ref.clientId, changes)),
      onHolding: () => this.#promote(),
      onWriteError: () => this.client.fail(lostContactError()),
    };
    this.#persistent = { received, durable: restoreSession(session, records, storage, options) };
  }

  isRegistered(): boolean {
    return this.#brokerEpoch === this.#host.coordinator.multiNode.dataPlane.brokerEpoch;
  }

  /** The client may have moved while this node was evicted. Without a broker epoch, the forwarder refuses writes. */
  confirmHolder(): Promise<void> | undefined {
    const { brokerEpoch } = this.#host.coordinator.multiNode.dataPlane;
    if (brokerEpoch === this.#brokerEpoch || brokerEpoch === undefined) return undefined;
    return this.#urgently(() => this.verify());
  }

  async commitReceived(): Promise<boolean> {
    return (await this.#urgently(async () => this.#persistent?.durable.writeReceived())) !== undefined;
  }

  async #urgently<Result>(write: () => Promise<Result>): Promise<Result> {
    this.#gatingWriteCount++;
    this.#promote();
    const result = await write();
    this.#gatingWriteCount--;
    return result;
  }

  /** Limits the part of the log that a QoS 2 recovery would scan. */
  checkpoint(): void {
    if (this.ending === undefined && this.#persistent?.received.closeIdlePartitions())
      void this.#persistent.durable.writeReceived();
  }

  /** Registers this node's broker epoch, or closes the connection if it is no longer the holder. Never rejects. */
  async verify(): Promise<void> {
    await this.#lastWrite;
    if (this.ending === undefined && this.#brokerEpoch !== undefined) await this.#write([]);
  }

  revoke(cause: RevocationCause): void {
    this.#isRevoked = true;
    this.#promote();
    const wasConnecting = this.client.isAwaitingConnect;
    const message = 'The connection was closed by an administrator';
    if (cause === 'takeover') this.client.takeOver();
    else this.client.fail(new MqttError('administrative', REASON.ADMINISTRATIVE_ACTION, message));
    if (wasConnecting) this.release(false);
  }

  /** Sends the final state to the coordinator, which publishes the will. */
  release(keepsWill: boolean, publishes?: PublishFlow, departure?: Departure): void {
    if (this.ending !== undefined) return;
    this.#publishes = publishes;
    this.ending = { keepsWill, expirySeconds: this.#persistent?.durable.expirySeconds, departure };
    // The coordinator writes the session record, with its own clock.
    const { session: _record, ...changes } = this.#persistent?.durable.close(0) ?? {};
    this.released = this.#sendRelease(this.ending, changes, publishes);
    this.#host.onRelease(this, this.released);
  }

  async #sendRelease(
    ending: Ending,
    changes: SessionChanges,
    publishes: PublishFlow | undefined,
  ): Promise<void> {
    if (!this.#mayBeStored) return;
    const { coordinator } = this.#host;
    const received = this.#persistent?.received;
    await Promise.all([publishes?.settled(), received && this.#lastWrite]);
    await Promise.all([...(received?.close() ?? [])].map((partition) => this.#fencePublishes(partition)));
    const storable = await this.#persistent?.durable.afterReceipts(changes);
    const records = received
      ? encodeChanges(this.ref.clientId, { ...storable, received: received.snapshot() })
      : [];
    const request = { ...this.ref, ...ending, records };
    // The release of a failed CONNECT waits for whatever blocked that CONNECT, so it must not occupy the window.
    await coordinator.repeat(() =>
      this.#brokerEpoch === undefined
        ? coordinator.ask('release', request)
        : coordinator.askInTurn('release', request, this),
    );
  }

  /** Afterwards an uncertain publish is either in the log, where the coordinator's scan finds it, or never will be. */
  #fencePublishes(partition: Partition): Promise<unknown> {
    const { coordinator } = this.#host;
    return coordinator.repeat(
      async () => partition.deleted || coordinator.multiNode.dataPlane.commitTail(partition),
    );
  }

  #write(records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    const { coordinator } = this.#host;
    const request = { ...this.ref, sequence: ++this.#sequence, records };
    const { clock } = coordinator.hub;
    const queuedAtMs = clock.monotonic();
    let stalledAtMs = Number.POSITIVE_INFINITY;
    const attempt = async () => {
      if (clock.monotonic() >= stalledAtMs && this.ending === undefined) this.client.fail(lostContactError());
      const reply = await coordinator.askInTurn('write', request, this);
      if (reply !== undefined) return reply;
      // Any earlier time was spent behind other writes, which is no sign of lost contact.
      const failingSinceMs = Math.max(queuedAtMs, clock.monotonic() - REQUEST_TIMEOUT_MS);
      stalledAtMs = Math.min(stalledAtMs, failingSinceMs + WRITE_STALL_MS);
      return undefined;
    };
    const write = this.#lastWrite.then(async () => {
      const reply = await coordinator.repeat(attempt);
      if (typeof reply !== 'object') {
        if (reply === 'taken-over') this.client.takeOver();
        else this.client.fail(lostContactError());
        return FENCED;
      }
      this.#brokerEpoch = reply.brokerEpoch;
      return undefined;
    });
    this.#lastWrite = write;
    return write;
  }
}

/** Server unavailable (0x88) is valid only in CONNACK. */
export function lostContactError(): MqttError {
  return new MqttError(
    'unavailable',
    REASON.SERVER_BUSY,
    'This node lost contact with the session coordinator',
  );
}
