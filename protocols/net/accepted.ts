// A listener's state for one TCP socket.
import type { Timer } from '../port/index.ts';
import type { ConnectionSlot, ConnectionSlots } from './connection-slots.ts';
import type { ClientSocket } from './socket-source.ts';

const ACCEPTED = Symbol('accepted');

type AcceptedSocket = ClientSocket & { [ACCEPTED]?: Accepted };

export class Accepted {
  readonly tcp: ClientSocket;
  readonly slot: ConnectionSlot;
  /** The outermost TLS or WebSocket stream that wraps `tcp`, or else `tcp`. */
  stream: ClientSocket;
  tls: ClientSocket | undefined;
  /** The ID of the TLS session that the socket has added to the cache, until its user is known. */
  sessionId: string | undefined;
  /** The address under which the socket counts in the per-address limit. */
  address: string | undefined;
  /** The deadline of the current handshake. */
  deadline: Timer | undefined;
  isHandedOver = false;
  readonly onClosed: (accepted: Accepted) => void;

  constructor(tcp: AcceptedSocket, slots: ConnectionSlots<Accepted>, onClosed: Accepted['onClosed']) {
    this.tcp = this.stream = tcp;
    this.slot = slots.open(this);
    this.onClosed = onClosed;
    tcp[ACCEPTED] = this;
    tcp.on('close', onSocketClosed);
  }

  clearDeadline(): void {
    this.deadline?.cancel();
    this.deadline = undefined;
  }
}

/** Undefined for a socket that was refused at once. */
export function acceptedOf(tcp: AcceptedSocket): Accepted | undefined {
  return tcp[ACCEPTED];
}

/** All sockets share this listener, so that a connection needs no closure. */
function onSocketClosed(this: AcceptedSocket): void {
  const accepted = this[ACCEPTED]!;
  accepted.onClosed(accepted);
}
