// The QoS 2 exchanges of one connection. A message has the same packet identifier in the local session and on the remote
// connection, so the session stores and recovers their state as it does for any client.
import type { AppendRejected, Published } from '../../port/index.ts';
import type { ConnectedClient } from '../client.ts';
import { REASON } from '../reason-codes.ts';
import { confirmRetained } from '../server/handlers/publish.ts';
import type { Exchange } from '../server/system/direct-publish.ts';
import { AWAIT } from '../sessions/live/in-flight.ts';
import type { SessionPersistence } from '../sessions/live/session-persistence.ts';
import type { Message } from './message.ts';

const WRITTEN: Published = {};

export class Exchanges {
  readonly #client: ConnectedClient;
  readonly #durable: SessionPersistence;
  /** The inbound packet identifiers that were stored by an earlier connection, and have not been used on this one. */
  readonly #inherited: Set<number>;

  /** @param client the connection of the local session */
  constructor(client: ConnectedClient) {
    this.#client = client;
    this.#durable = client.session.durable!;
    this.#inherited = new Set(client.session.received.keys());
  }

  /** Whether an outbound exchange has this packet identifier. */
  isSending(packetId: number): boolean {
    return (this.#client.session.inFlight.get(packetId) ?? AWAIT.PUBACK) !== AWAIT.PUBACK;
  }

  /** Records that an outbound message must not be sent again. PUBREL must wait for {@link stored}. */
  markSent(packetId: number): void {
    const { session } = this.#client;
    if (!session.closed) session.recordPubrec(packetId, REASON.SUCCESS);
  }

  /**
   * Whether an inbound message is already stored. A broker that has lost or abandoned an exchange reuses its identifier
   * without a PUBREL, but only a repetition has the DUP flag [MQTT-3.3.1-1].
   */
  isRepetition({ packetId, isDuplicate }: Message): boolean {
    if (this.#inherited.delete(packetId) && !isDuplicate) this.release(packetId);
    return this.#client.session.received.has(packetId);
  }

  /** The work for which the acknowledgement of a repetition must wait, if any. */
  confirm({ packetId, retain }: Message): Promise<Published | AppendRejected> | undefined {
    return retain ? confirmRetained(this.#client, packetId) : undefined;
  }

  /** Makes an inbound message's record identify its exchange. */
  begin(packetId: number): Exchange {
    const { session } = this.#client;
    const { received } = this.#durable;
    return {
      packetId,
      get sessionNumber() {
        return received.nextNumber;
      },
      prepare: (partition) => {
        this.#checkOpen();
        return partition && received.prepare(partition);
      },
      onAppended: (partition, offset, logWritten) => {
        session.received.set(packetId, 'storing');
        this.#durable.recordQos2Append(packetId, partition, offset);
        this.#track(packetId, logWritten);
      },
    };
  }

  /** Forgets an inbound exchange. PUBCOMP must wait for {@link stored}. */
  release(packetId: number): void {
    this.#checkOpen();
    this.#client.session.recordPubrel(packetId);
  }

  /** Forgets the inbound exchanges of a session that the remote broker has lost. */
  async releaseInherited(): Promise<void> {
    if (this.#inherited.size === 0) return;
    for (const packetId of this.#inherited) this.release(packetId);
    this.#inherited.clear();
    await this.stored();
  }

  /** Resolves when all changes so far are on disk. Rejects if the session ends first. */
  async stored(): Promise<void> {
    await this.#durable.whenStored();
    this.#checkOpen();
  }

  #track(packetId: number, logWritten: Promise<Published | AppendRejected>): void {
    const { publishes } = this.#client;
    const noted = logWritten.then((result) => {
      // A scan of the log decides an uncertain write when the session is resumed.
      const isRefused = result.refused !== undefined;
      if (!isRefused || !result.isUncertain) publishes.noteReceived(packetId, isRefused);
      return WRITTEN;
    });
    // The session's final state waits for the connection's writes.
    publishes.addUnanswered(noted, 0);
  }

  #checkOpen(): void {
    if (this.#client.session.closed) throw new Error('The local session failed: The connection was closed');
  }
}
