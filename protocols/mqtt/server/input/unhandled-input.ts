// Counts the publishes in the input that an ended connection discards. It keeps no bytes.
import type { Context } from '../../client.ts';
import type { Cause } from '../../fleet/devices/departure.ts';
import type { Session } from '../../sessions/live/session.ts';
import { isQos0Publish, PACKET_TYPE } from '../../wire/packets/framing.ts';

const LENGTH_BITS_MAX = 21;

export class UnhandledInput {
  /** The input was waiting for the rate limit or a quota. */
  isThrottled = false;
  /** The socket failed while QoS 0 publishes were waiting, so the kernel may have discarded more. */
  mayBeTruncated = false;
  #qos0Count = 0;
  /** Publishes at QoS 1 and 2. They get no acknowledgement, so their client can send them again. */
  #unacknowledgedCount = 0;
  /** The first byte of the current packet. Undefined between packets. */
  #firstByte: number | undefined;
  /** The position of the next bits of Remaining Length. Undefined once it has been read. */
  #shift: number | undefined;
  #remainingBytes = 0;
  #isMalformed = false;

  /** The first call must start at a packet, and each further one must continue the previous. */
  add(bytes: Buffer, start = 0, end = bytes.length): void {
    for (let at = start; at < end && !this.#isMalformed;) {
      if (this.#firstByte === undefined) {
        this.#firstByte = bytes[at++];
        this.#shift = 0;
      } else if (this.#shift !== undefined) {
        const byte = bytes[at++]!;
        this.#remainingBytes |= (byte & 0x7f) << this.#shift;
        this.#isMalformed = byte >= 0x80 && this.#shift === LENGTH_BITS_MAX;
        this.#shift = byte < 0x80 ? undefined : this.#shift + 7;
      } else {
        const skippedBytes = Math.min(this.#remainingBytes, end - at);
        at += skippedBytes;
        this.#remainingBytes -= skippedBytes;
      }
      if (this.#shift === undefined && this.#remainingBytes === 0) this.#endPacket();
    }
  }

  #endPacket(): void {
    const firstByte = this.#firstByte ?? 0;
    this.#firstByte = undefined;
    if (isQos0Publish(firstByte)) this.#qos0Count++;
    else if (firstByte >> 4 === PACKET_TYPE.PUBLISH) this.#unacknowledgedCount++;
  }

  /** Call once, when the socket has closed. `session` is undefined if CONNECT was not accepted. */
  report(
    { counters, hub, inputLosses }: Pick<Context, 'counters' | 'hub' | 'inputLosses'>,
    session: Pick<Session, 'clientId' | 'owner'> | undefined,
    { reason, detail }: Cause,
  ): void {
    // Otherwise, an incomplete packet was cut off by the client or its link.
    if (reason === 'limit-exceeded') this.#endPacket();
    const count = this.#qos0Count;
    const mayBeMore = this.mayBeTruncated && reason !== 'client-disconnect';
    counters.discardedAtQos0 += count;
    counters.discardedUnacknowledged += this.#unacknowledgedCount;
    if (mayBeMore) counters.uploadsTruncated++;
    if (session === undefined || (count === 0 && !mayBeMore)) return;
    const { clientId, owner } = session;
    inputLosses.add({
      clientId,
      owner,
      count,
      mayBeMore,
      cause: this.isThrottled ? 'throttled' : 'unhandled',
    });
    hub.log.warn('mqtt-publishes-lost', { clientId, count, mayBeMore, reason, detail });
  }
}
