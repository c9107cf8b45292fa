// Opens the devices' sockets. Those beyond this process's limit on open files belong to child processes, which relay their
// bytes. The devices, their ledger and the backend stay in this process.
import { type ChildProcess, fork } from 'node:child_process';
import { connect } from 'node:net';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls';
import { processDescriptors } from '../../../storage/base/descriptors.ts';

const SOCKETS_PER_PROCESS = Math.floor(0.75 * processDescriptors().limit);

export interface DeviceTls {
  readonly ca: string;
  readonly ecdhCurve: string;
}

export interface Destination {
  readonly host: string;
  readonly port: number;
  readonly localAddress: string;
  readonly tls: DeviceTls | undefined;
}

/** A message between this process and socket-relay.ts, after the socket's ID. */
export type RelayMessage =
  | readonly [id: number, type: 'connect', destination: Destination]
  | readonly [id: number, type: 'data', bytes: Buffer]
  | readonly [id: number, type: 'secureConnect' | 'end' | 'close'];

/** Node would also offer a post-quantum key exchange, which the hub accepts and Debian 12's Mosquitto does not. */
export const deviceTls = (ca: string | Buffer, isPostQuantum = false): DeviceTls => ({
  ca: String(ca),
  ecdhCurve: isPostQuantum ? 'X25519MLKEM768' : 'X25519',
});

const contexts = new Map<string, SecureContext>();
const relays: Relay[] = [];

/** A socket with TLS emits `secureConnect`. */
export function openSocket(deviceNumber: number, destination: Destination): Duplex {
  const index = Math.floor(deviceNumber / SOCKETS_PER_PROCESS);
  if (index === 0) return openLocalSocket(destination);
  relays[index] ??= new Relay();
  return relays[index].open(destination);
}

export function openLocalSocket({ tls, ...address }: Destination): Duplex {
  if (tls === undefined) return connect(address).setNoDelay();
  const secureContext = contexts.getOrInsertComputed(tls.ecdhCurve + tls.ca, () => createSecureContext(tls));
  return connectTls({ ...address, secureContext }).setNoDelay();
}

class Relay {
  readonly #child: ChildProcess = fork(join(import.meta.dirname, 'socket-relay.ts'), {
    serialization: 'advanced',
  });
  readonly #sockets = new Map<number, Duplex>();
  #lastId = 0;

  constructor() {
    this.#child.on('message', ([id, type, bytes]: RelayMessage) => {
      const socket = this.#sockets.get(id);
      if (type === 'data') socket?.push(bytes);
      else if (type === 'close') socket?.destroy();
      else socket?.emit(type);
    });
  }

  open(destination: Destination): Duplex {
    const id = ++this.#lastId;
    const send = (message: RelayMessage, done?: () => void): void => {
      this.#child.send(message);
      done?.();
    };
    const socket = new Duplex({
      read: () => {},
      write: (bytes: Buffer, _encoding, done) => send([id, 'data', bytes], done),
      final: (done) => send([id, 'end'], done),
      destroy: (error, done) => {
        this.#sockets.delete(id);
        send([id, 'close'], () => done(error));
      },
    });
    this.#sockets.set(id, socket);
    send([id, 'connect', destination]);
    return socket;
  }
}
