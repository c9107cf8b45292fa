// Renumbers messages in delivery order. aedes drops a message whose `brokerCounter` is not above the previous one from
// the same broker, and it assigns counters before disk writes, which can reorder messages. The original identity is
// kept until the listeners finish, because session queues use it.
import { randomUUID } from 'node:crypto';
import type { AedesPacket } from './packets.ts';

/** The fields by which aedes identifies a message. */
export interface Origin {
  readonly brokerId: string | undefined;
  readonly brokerCounter: number | undefined;
}

export class Deliveries {
  readonly #brokerId = `polylog-${randomUUID()}`;
  #lastCounter = 0;
  readonly #origins = new Map<number, Origin>();

  /** Returns the renumbered message. A message without a `brokerCounter` is unchanged. */
  begin<Message extends { readonly [field: string]: unknown }>(message: Message): Message {
    const { brokerId, brokerCounter } = message;
    if (typeof brokerCounter !== 'number') return message;
    const number = ++this.#lastCounter;
    this.#origins.set(number, {
      brokerId: typeof brokerId === 'string' ? brokerId : undefined,
      brokerCounter,
    });
    return { ...message, brokerId: this.#brokerId, brokerCounter: number };
  }

  /** Called when all listeners have finished. */
  end({ brokerId, brokerCounter }: { readonly [field: string]: unknown }): void {
    if (brokerId === this.#brokerId && typeof brokerCounter === 'number') this.#origins.delete(brokerCounter);
  }

  /** Whether the packet comes from the emitter, as opposed to a session's queue. */
  isLive(packet: AedesPacket): boolean {
    return packet.brokerId === this.#brokerId;
  }

  /** Returns the packet's identity before renumbering. */
  originOf(packet: AedesPacket): Origin {
    const { brokerId, brokerCounter = -1 } = packet;
    return (
      (brokerId === this.#brokerId ? this.#origins.get(brokerCounter) : undefined) ?? {
        brokerId,
        brokerCounter,
      }
    );
  }
}
