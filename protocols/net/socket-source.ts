// The socket operations of a listener. They run on the main thread, as here, or on I/O threads (threads/).

import {
  type AddressInfo,
  createServer,
  type ListenOptions,
  type Server,
  type ServerOpts,
  type Socket,
} from 'node:net';
import type { Duplex } from 'node:stream';
import { ACCEPT_BACKLOG } from './accept-backlog.ts';
import { type ProxyHeader, readProxyHeader } from './proxy-protocol.ts';
import { descriptorOf, resetSocket } from './socket-memory.ts';
import type { HandshakeHandler, TlsHandshaker } from './tls-handshaker.ts';
import { webSocketLibrary } from './websocket/library.ts';
import { type UpgradeHandler, upgradeToWebSocket, type WebSocketSettings } from './websocket/upgrade.ts';

/** The bytes of a protocol, after PROXY header, TLS and WebSocket framing have been removed. */
export interface ClientStream extends Duplex {
  /** Raw bytes of an incomplete WebSocket message, which `ws` buffers whole. `partial` is emitted when they grow. */
  readonly partialBytes?: number;
  /** True as soon as a WebSocket's Close frame or EOF is read. The stream ends only after the closing handshake. */
  readonly isClosing?: boolean;
  /** True for a WebSocket of this thread that runs over TLS. */
  readonly isEncrypted?: boolean;
  /** Present if another thread reads the socket. Resolves when the input that had reached the host has been emitted. */
  pollInput?(): Promise<void>;
  /** Present if another thread writes the socket. Makes it call `slicePackets`. */
  slicePacketsInThread?(): void;
  /** Present if another thread writes the socket. Makes it call `noteWindow`. */
  noteWindowInThread?(window: number): void;
}

/** The part of a `net.Socket` that the protocols use. */
export interface ClientSocket extends ClientStream {
  readonly remoteAddress?: string | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  readonly bytesRead: number;
  destroySoon(): void;
}

export interface BindOptions {
  readonly host: string;
  readonly port: number;
  readonly socketOptions: ServerOpts;
  /** Every client will be upgraded to WebSocket. */
  readonly isWebSocket?: boolean;
  /** Clients must be accepted in their order of arrival, which several accept queues would lose. */
  readonly keepsOrder?: boolean;
  /** Shares the port with other listening sockets. */
  readonly reusePort?: boolean;
  /** Fails if the port is in use, even by another process with `reusePort`, which the kernel would allow. */
  readonly claimsPort?: boolean;
}

export interface AcceptHandler<S> {
  onSocket(socket: S): void;
  onError(error: Error): void;
}

export interface BoundPort {
  readonly port: number;
  /** Stops accepting, and resolves when the accepted sockets have closed. */
  close(): Promise<void>;
}

export type ProxyResult = Exclude<ProxyHeader, { kind: 'need-more' }>;

/** A source takes only the sockets that it has accepted. */
export interface SocketSource<S extends ClientSocket = ClientSocket> {
  /** Listeners that start without TLS stay on the main thread. */
  readonly isTlsOnly?: boolean;
  bind(options: BindOptions, handler: AcceptHandler<S>): Promise<BoundPort>;
  /** Consumes the PROXY header and leaves the bytes behind it unread. */
  readProxyHeader(socket: S, onResult: (result: ProxyResult) => void): void;
  startTls(socket: S, handshaker: TlsHandshaker, handler: HandshakeHandler<S>): void;
  startWebSocket(socket: S, settings: WebSocketSettings, handler: UpgradeHandler<ClientSocket>): void;
  descriptorOf(socket: S): number | undefined;
  /** See {@link resetSocket}. */
  reset(socket: S, writer: S): void;
}

export async function listen(
  target: ListenOptions | { readonly handle: object },
  socketOptions: ServerOpts,
  handler: AcceptHandler<Socket>,
): Promise<Server> {
  const server = createServer(socketOptions, (socket) => handler.onSocket(socket));
  await new Promise<void>((resolve, reject) =>
    server.once('error', reject).listen(target, ACCEPT_BACKLOG, resolve),
  );
  return server.on('error', (error) => handler.onError(error));
}

export function boundPortOf(server: Server): BoundPort {
  return {
    port: (server.address() as AddressInfo).port,
    close: () => new Promise((resolve) => server.close(() => resolve())),
  };
}

/** The sockets of the calling thread. */
export const LOCAL_SOCKETS: SocketSource<Socket> = {
  async bind({ socketOptions, claimsPort, isWebSocket, ...address }, handler) {
    // Not at the first handshake, when no file descriptor may be free.
    if (isWebSocket) webSocketLibrary();
    // For port 0, the kernel selects an unused one.
    if (claimsPort && address.port !== 0) {
      const exclusive = { ...address, socketOptions, reusePort: false };
      const probe = await LOCAL_SOCKETS.bind(exclusive, {
        ...handler,
        onSocket: (socket) => socket.destroy(),
      });
      await probe.close();
    }
    return boundPortOf(await listen(address, socketOptions, handler));
  },

  readProxyHeader(socket, onResult) {
    let bytes = Buffer.alloc(0);
    const onData = (chunk: Buffer) => {
      bytes = Buffer.concat([bytes, chunk]);
      const header = readProxyHeader(bytes);
      if (header.kind === 'need-more') return;
      socket.off('data', onData);
      socket.pause();
      if (header.kind === 'complete' && bytes.length > header.length)
        socket.unshift(bytes.subarray(header.length));
      onResult(header);
    };
    socket.on('data', onData);
  },

  startTls: (socket, handshaker, handler) => handshaker.accept(socket, handler),

  startWebSocket: upgradeToWebSocket,

  descriptorOf,

  reset: resetSocket,
};
