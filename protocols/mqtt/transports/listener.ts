// Turns the sockets of a TCP listener into MQTT byte streams, directly or through a WebSocket upgrade.

import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import type { AddressCounts } from '../../net/address-counts.ts';
import type { ConnectionSlot } from '../../net/connection-slots.ts';
import { type DropReason, Listener, type Peer } from '../../net/listener.ts';
import type { ClientSocket, SocketSource } from '../../net/socket-source.ts';
import type { Clock, ListenerOptions, Logger, Timer } from '../../port/index.ts';
import { countConnection, type MqttCounters } from '../counters.ts';
import type { MqttOptions } from '../options.ts';
import type { Authentication, TransportSecurity } from '../security/authentication.ts';
import type { ConnectRejection } from './rejection.ts';
import { type WebSocketUpgrade, webSocketUpgrade } from './websocket-server.ts';
import { WebSocketStream } from './websocket-stream.ts';

/** TCP keepalive detects dead clients that have disabled the MQTT keep alive. */
const TCP_KEEP_ALIVE_MS = 60_000;
/** Allowance for WebSocket frame headers around a CONNECT packet. */
const FRAMING_BYTES_MAX = 64;

/** A stream whose next bytes should be a CONNECT packet. */
export interface IncomingStream {
  readonly stream: Duplex;
  /** The socket under the stream; absent for a connection without a listener. */
  readonly socket?: ClientSocket;
  readonly isWebSocket: boolean;
  readonly listener: string;
  readonly remoteAddress: string;
  /** If set, the CONNECT is rejected for this reason. */
  readonly rejection: ConnectRejection | undefined;
  readonly security: TransportSecurity;
  readonly slot?: ConnectionSlot | undefined;
}

interface ConnectState {
  readonly isAwaitingConnect: boolean;
  readonly authentication: Pick<Authentication, 'end'>;
}

interface ListenerContext {
  readonly log: Logger;
  readonly clock: Clock;
  readonly counters: MqttCounters;
  readonly options: MqttOptions;
  readonly source: SocketSource | undefined;
  readonly addresses: AddressCounts;
  /** Returns undefined to reject the stream without reading it. */
  serve(incoming: IncomingStream): ConnectState | undefined;
}

export class MqttListener {
  readonly tcp: Listener;
  readonly #context: ListenerContext;
  #options: ListenerOptions;
  #upgrade: WebSocketUpgrade | undefined;
  /** Sockets whose WebSocket handshake is in progress. */
  readonly #pendingUpgrades = new Map<Duplex, { readonly peer: Peer; readonly deadline: Timer }>();
  /** The connections of clients with a certificate, by their TLS socket. */
  readonly #certified = new WeakMap<ClientSocket, ConnectState>();

  constructor(options: ListenerOptions, context: ListenerContext) {
    this.#options = options;
    this.#context = context;
    this.tcp = new Listener(options, {
      protocol: options.protocol ?? 'mqtt',
      clock: context.clock,
      log: context.log,
      socketOptions: { keepAlive: true, keepAliveInitialDelay: TCP_KEEP_ALIVE_MS },
      source: context.source,
      addresses: context.addresses,
      handshakeTimeoutMs: () => context.options.connectTimeoutMs,
      onAccepted: () => context.counters.socketsOpened++,
      onConnection: (socket, peer) => this.#onConnection(socket, peer),
      onDropped: (reason, address, detail) => this.#onDropped(reason, address, detail),
      onCertificateInvalid: (socket, invalidity) =>
        this.#certified.get(socket)?.authentication.end(invalidity === 'expired' ? 'expired' : 'revoked'),
      onError: (error) => context.log.error('mqtt-listener-failed', { listener: options.name, error }),
    });
    this.optionsChanged();
  }

  /** Applies limits, origins and security to new connections. The address and transport cannot change. */
  change(options: ListenerOptions): void {
    const { origins = [], auth = [], anonymous = false } = options;
    this.#options = { ...this.#options, origins, auth, anonymous };
    this.tcp.change(options);
    this.optionsChanged();
  }

  /** Rebuilds the WebSocket server, whose message size limit is fixed at construction. */
  optionsChanged(): void {
    const { protocol, host, origins = [] } = this.#options;
    if (protocol !== 'mqtt-ws') return;
    const { packetBytesMax, connectBytesMax } = this.#context.options;
    this.#upgrade = webSocketUpgrade({
      host,
      origins,
      messageBytesMax: Math.max(packetBytesMax, connectBytesMax),
      onWebSocket: (webSocket, socket) => this.#serveWebSocket(webSocket, socket as ClientSocket),
      onRejected: (reason, socket) => this.#onUpgradeRejected(reason, socket),
    });
  }

  /** Aborts unfinished handshakes and resolves when the last connection has closed. */
  stopAccepting(): Promise<void> {
    for (const socket of this.#pendingUpgrades.keys()) socket.destroy();
    return this.tcp.stop();
  }

  #onConnection(socket: ClientSocket, peer: Peer): void {
    if (this.#upgrade === undefined) {
      this.#serve(socket, socket, peer);
      return;
    }
    // Node enforces `headersTimeout` only on a listening HTTP server, and the upgrade server never listens.
    const deadline = this.tcp.handshakeDeadline(socket, (reason) => this.#onUpgradeRejected(reason, socket));
    this.#pendingUpgrades.set(socket, { peer, deadline });
    socket.once('close', () => this.#pendingUpgrades.delete(socket));
    // `ws` keeps every chunk of an incomplete message, and only their lengths count towards the memory budget.
    socket.copyInput?.();
    this.#upgrade(socket);
  }

  #onDropped(reason: DropReason, remoteAddress: string, detail: string | undefined): void {
    const { counters, log } = this.#context;
    const listener = this.tcp.name;
    countConnection(counters, 'refused', this.#upgrade !== undefined);
    if (reason === 'address-limit') {
      counters.addressLimitRefused++;
      log.warn('mqtt-too-many-of-address', { listener, remoteAddress });
    } else if (reason === 'connection-limit') log.warn('mqtt-too-many-connections', { listener });
    else if (reason === 'untrusted-proxy') log.warn('mqtt-proxy-not-trusted', { listener, remoteAddress });
    else if (reason === 'proxy-header')
      log.warn('mqtt-proxy-header', { listener, proxyAddress: remoteAddress, reason: detail });
  }

  #onUpgradeRejected(reason: string, socket: Duplex): void {
    countConnection(this.#context.counters, 'refused', true);
    const remoteAddress = this.#pendingUpgrades.get(socket)?.peer.remoteAddress;
    this.#context.log.warn('mqtt-websocket-refused', { listener: this.tcp.name, remoteAddress, reason });
  }

  #serve(
    socket: ClientSocket,
    stream: Duplex,
    { remoteAddress, exceededLimit, certificateName, certificateSubject, slot }: Peer,
  ): ConnectState | undefined {
    const listener = this.tcp.name;
    const connection = this.#context.serve({
      stream,
      socket,
      isWebSocket: stream !== socket,
      listener,
      remoteAddress,
      rejection: exceededLimit,
      slot,
      security: { settings: this.#options, certificateName, certificateSubject },
    });
    if (connection === undefined) stream.destroy();
    else if (certificateName !== undefined) this.#certified.set(socket, connection);
    return connection;
  }

  #serveWebSocket(webSocket: WebSocket, socket: ClientSocket): void {
    const handshake = this.#pendingUpgrades.get(socket);
    if (handshake === undefined) return;
    this.#pendingUpgrades.delete(socket);
    handshake.deadline.cancel();
    const { unreadBytesMax, connectBytesMax } = this.#context.options;
    const stream = new WebSocketStream(webSocket, { unreadBytesMax });
    const connection = this.#serve(socket, stream, handshake.peer);
    if (connection === undefined) return;
    if (socket.isPaused()) socket.resume();
    // `ws` buffers a whole message before the packet length is visible, so enforce the CONNECT limit on raw bytes.
    let messageStart = socket.bytesRead;
    const checkSize = () => {
      stream.partialBytes = socket.bytesRead - messageStart;
      if (connection.isAwaitingConnect && stream.partialBytes > connectBytesMax + FRAMING_BYTES_MAX)
        stream.destroy();
      else if (stream.partialBytes > 0) stream.onPartialMessage?.();
    };
    webSocket.on('message', () => {
      messageStart = socket.bytesRead;
    });
    socket.on('data', checkSize);
  }
}
