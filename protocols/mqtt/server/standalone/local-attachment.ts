// One connection's hold on its client ID on a single node, and the storage of its persistent session.

import type { AppendRejected } from '../../../port/index.ts';
import { isRetriableAppend } from '../../../writes/error-classes.ts';
import type { ConnectedSessions } from '../../delivery/durable/connected-sessions.ts';
import type { DurableSession, SessionStorage } from '../../delivery/durable/durable-session.ts';
import { restoreSession } from '../../delivery/durable/restore-session.ts';
import { MqttError } from '../../errors.ts';
import { type Departure, userOf } from '../../fleet/devices/departure.ts';
import { REASON, REASON_BY_ERROR } from '../../reason-codes.ts';
import type { Session } from '../../sessions/live/session.ts';
import { isWillDelayed } from '../../sessions/persistence/session-rules.ts';
import {
  EMPTY_RECORDS,
  type SessionChanges,
  type SessionStore,
  type StoredRecords,
} from '../../sessions/persistence/session-store.ts';
import type { PublishFlow } from '../../sessions/publish/publish-flow.ts';
import type { StoredWill } from '../../sessions/state-records/session-records.ts';
import type { Attachment, ConnectRequest, SessionClient, SessionsOptions } from '../sessions.ts';
import type { Qos2Recovery } from './qos2-recovery.ts';
import { ReceivedPublishes } from './received-publishes.ts';
import type { ReleaseWill, Wills } from './wills.ts';

/** The parts that all attachments share. */
export interface LocalAttachmentHost {
  readonly options: SessionsOptions;
  readonly store: SessionStore;
  readonly wills: Wills;
  readonly connectedSessions: ConnectedSessions;
  readonly qos2Recovery: Qos2Recovery;
  /** Stores the session's final state. */
  detach(session: Session, durable: DurableSession, publishes?: PublishFlow, willWrite?: Promise<void>): void;
  scheduleTimer(clientId: string): void;
}

export class LocalAttachment implements Attachment, SessionStorage {
  readonly #host: LocalAttachmentHost;
  readonly #client: SessionClient;
  readonly #clientId: string;
  readonly #protocol: string | undefined;
  readonly #will: StoredWill | undefined;
  readonly #releaseWill: ReleaseWill | undefined;
  #onClaimed: (() => void) | undefined;
  #durable: DurableSession | undefined;
  #received: ReceivedPublishes | undefined;

  /**
   * @param releaseWill set if the will is stored apart from a persistent session
   * @param onClaimed called when the attachment is restored or released
   */
  constructor(
    host: LocalAttachmentHost,
    { client, clientId, protocol, will }: ConnectRequest,
    releaseWill?: ReleaseWill,
    onClaimed?: () => void,
  ) {
    this.#host = host;
    this.#client = client;
    this.#clientId = clientId;
    this.#protocol = protocol;
    this.#will = will;
    this.#releaseWill = releaseWill;
    this.#onClaimed = onClaimed;
  }

  get connectedSessions(): ConnectedSessions {
    return this.#host.connectedSessions;
  }

  /** Created on first use, because most clients never publish at QoS 2. */
  get received(): ReceivedPublishes {
    const { sessionNumber } = this.#durable!;
    this.#received ??= new ReceivedPublishes(EMPTY_RECORDS.received, sessionNumber, this.#host.qos2Recovery);
    return this.#received;
  }

  restore(session: Session, records: StoredRecords | undefined): void {
    const { options, store, qos2Recovery } = this.#host;
    this.#onClaimed?.();
    this.#onClaimed = undefined;
    if (!session.principal.inProcess) {
      options.devices.connected(this.#clientId, {
        user: userOf(session.principal),
        address: this.#client.remoteAddress,
        listener: this.#client.listener,
        protocol: this.#protocol,
        nodeId: undefined,
        connectedAtMs: session.connectInfo?.atMs,
      });
    }
    if (records === undefined) return;
    store.index.noteAttached(this.#clientId);
    const { received } = records;
    if (received.publishes.length + received.completeUpTo.length > 0)
      this.#received = new ReceivedPublishes(received, records.session.sessionNumber, qos2Recovery);
    this.#durable = restoreSession(session, records, this, options);
  }

  release(keepsWill: boolean, publishes?: PublishFlow, departure?: Departure): void {
    const host = this.#host;
    const durable = this.#durable;
    this.#onClaimed?.();
    if (departure !== undefined) host.options.devices.disconnected(this.#clientId, departure);
    const kept = keepsWill ? this.#will : undefined;
    const isDelayed = kept !== undefined && isWillDelayed(kept, durable?.expirySeconds ?? 0);
    const willWrite = kept && !isDelayed ? host.wills.publish(this.#clientId, kept) : undefined;
    this.#releaseWill?.(willWrite);
    if (durable === undefined) {
      // An expired session that could not be deleted has no timer while its client ID is in use.
      host.scheduleTimer(this.#clientId);
      return;
    }
    if (!isDelayed) durable.will = undefined;
    host.detach(this.#client.session!, durable, publishes, willWrite);
  }

  write(changes: SessionChanges): Promise<undefined | AppendRejected> {
    return this.#host.store.write(this.#clientId, changes);
  }

  onWriteError({ refused, message }: AppendRejected): void {
    const reasonCode = isRetriableAppend(refused) ? REASON.SERVER_BUSY : REASON_BY_ERROR[refused];
    this.#client.fail(new MqttError('unstorable', reasonCode, message));
  }
}
