// Limits the inbound QoS 2 exchanges that a client leaves open. Every write of a session's QoS 2 state lists all of them.
//
// Their number alone cannot be limited: a Mosquitto bridge sends its whole backlog before its first PUBREL, and loses
// messages if it is refused. But a client must release in the order of the PUBRECs [MQTT-4.6.0-4], so a conforming one
// skips none. Only this connection's PUBRECs count, because those of an earlier connection may never have arrived.
import type { Logger } from '../../port/index.ts';
import type { Session } from '../session/session.ts';

export const SKIPPED_EXCHANGES_MAX = 1024;

export class OpenExchanges {
  readonly #session: Session;
  readonly #log: Logger;
  /** Packet IDs in the order of their PUBRECs. */
  readonly #answered = new Set<number>();
  /** Kept between calls, because a new iterator would first pass all deleted entries. It never reaches the end. */
  readonly #oldestAnswered = this.#answered.values();
  /** The client has released a later exchange, so it has received the PUBRECs of these. */
  readonly #skipped = new Set<number>();
  #hasWarned = false;

  constructor(session: Session, log: Logger) {
    this.#session = session;
    this.#log = log;
  }

  get isEmpty(): boolean {
    return this.#answered.size === 0 && this.#skipped.size === 0;
  }

  notePubrec(packetId: number): void {
    this.#skipped.delete(packetId);
    this.#answered.add(packetId);
  }

  notePubrel(packetId: number): void {
    while (this.#answered.has(packetId)) {
      const oldest = this.#oldestAnswered.next().value!;
      this.#answered.delete(oldest);
      if (oldest !== packetId) this.#skipped.add(oldest);
    }
    this.#skipped.delete(packetId);
    if (this.#skipped.size > SKIPPED_EXCHANGES_MAX) this.#forgetOldest();
  }

  #forgetOldest(): void {
    const { received, durable, clientId } = this.#session;
    if (!this.#hasWarned) this.#log.warn('mqtt-exchanges-forgotten', { clientId });
    this.#hasWarned = true;
    for (const packetId of this.#skipped) {
      if (this.#skipped.size === SKIPPED_EXCHANGES_MAX) return;
      this.#skipped.delete(packetId);
      received.delete(packetId);
      durable?.recordPubrel(packetId);
    }
  }
}
