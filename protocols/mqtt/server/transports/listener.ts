// Hands the connections of a TCP or WebSocket listener to the MQTT front end.

import type { MemoryPressure } from '../../../../storage/base/memory-budget.ts';
import type { AddressCounts } from '../../../net/address-counts.ts';
import type { ConnectionSlot } from '../../../net/connection-slots.ts';
import { type DropReason, Listener, type Peer } from '../../../net/listener.ts';
import { slicePackets } from '../../../net/packet-slices.ts';
import type { ClientSocket, ClientStream, SocketSource } from '../../../net/socket-source.ts';
import { requestTcpKeepalive, TCP_KEEPALIVE_DELAY_MS } from '../../../net/tcp-keepalive.ts';
import type { WebSocketSettings } from '../../../net/websocket/upgrade.ts';
import type { Clock, ListenerOptions, Logger } from '../../../port/index.ts';
import { countConnection, type MqttCounters } from '../../counters.ts';
import type { MqttOptions } from '../../options.ts';
import type { Authentication, TransportSecurity } from '../security/authentication.ts';
import type { ConnectRejection } from './rejection.ts';

/** In order of preference. MQTT 3.1 clients request the second. */
const SUBPROTOCOLS = ['mqtt', 'mqttv3.1'];

/** A stream whose next bytes should be a CONNECT packet. */
export interface IncomingStream {
  readonly stream: ClientStream;
  readonly isWebSocket: boolean;
  readonly listener: string;
  readonly remoteAddress: string;
  /** If set, the CONNECT is rejected for this reason. */
  readonly rejection: ConnectRejection | undefined;
  readonly security: TransportSecurity;
  readonly slot?: ConnectionSlot | undefined;
}

interface ConnectState {
  readonly authentication: Pick<Authentication, 'end'>;
}

interface ListenerContext {
  readonly log: Logger;
  readonly clock: Clock;
  readonly counters: MqttCounters;
  readonly options: MqttOptions;
  readonly source: SocketSource | undefined;
  readonly addresses: AddressCounts;
  onAccepted(): void;
  readonly pressure: MemoryPressure;
  /** Returns undefined to reject the stream without reading it. */
  serve(incoming: IncomingStream): ConnectState | undefined;
}

export class MqttListener {
  readonly tcp: Listener;
  readonly #context: ListenerContext;
  /** Shared by the connections of clients without a certificate. */
  #security: { readonly settings: ListenerOptions };
  readonly #isWebSocket: boolean;
  /** The connections of clients with a certificate. */
  readonly #certified = new WeakMap<ClientSocket, ConnectState>();

  constructor(options: ListenerOptions, context: ListenerContext) {
    this.#security = { settings: options };
    this.#context = context;
    this.#isWebSocket = options.protocol === 'mqtt-ws';
    this.tcp = new Listener(options, {
      protocol: options.protocol ?? 'mqtt',
      clock: context.clock,
      log: context.log,
      socketOptions: { keepAlive: true, keepAliveInitialDelay: TCP_KEEPALIVE_DELAY_MS },
      source: context.source,
      hasTakeovers: true,
      addresses: context.addresses,
      pressure: context.pressure,
      handshakeTimeoutMs: () => context.options.connectTimeoutMs,
      webSocketSettings: this.#isWebSocket ? () => this.#webSocketSettings() : undefined,
      onAccepted: () => {
        context.counters.socketsOpened++;
        context.onAccepted();
      },
      onConnection: (socket, peer) => this.#serve(socket, peer),
      onDropped: (reason, address, detail) => this.#onDropped(reason, address, detail),
      onCertificateInvalid: (socket, invalidity) =>
        this.#certified.get(socket)?.authentication.end(invalidity === 'expired' ? 'expired' : 'revoked'),
      onError: (error) => context.log.error('mqtt-listener-failed', { listener: options.name, error }),
    });
  }

  /** Applies limits, origins, TCP keepalive and security to new connections. The address and transport cannot change. */
  change(options: ListenerOptions): void {
    const { origins = [], auth = [], anonymous = false, tcpKeepaliveMs } = options;
    this.#security = { settings: { ...this.#security.settings, origins, auth, anonymous, tcpKeepaliveMs } };
    this.tcp.change(options);
  }

  #webSocketSettings(): WebSocketSettings {
    const { host, origins = [] } = this.#security.settings;
    const { packetBytesMax, connectBytesMax, unreadBytesMax } = this.#context.options;
    const messageBytesMax = Math.max(packetBytesMax, connectBytesMax);
    return { host, origins, subprotocols: SUBPROTOCOLS, messageBytesMax, unreadBytesMax };
  }

  #onDropped(reason: DropReason, remoteAddress: string, detail: string | undefined): void {
    const { counters, log } = this.#context;
    const listener = this.tcp.name;
    countConnection(counters, 'refused', this.#isWebSocket);
    if (reason === 'address-limit') {
      counters.addressLimitRefused++;
      log.warn('mqtt-too-many-of-address', { listener, remoteAddress });
    } else if (reason === 'connection-limit')
      log.warn('mqtt-too-many-connections', { listener, reason: detail });
    else if (reason === 'untrusted-proxy') log.warn('mqtt-proxy-not-trusted', { listener, remoteAddress });
    else if (reason === 'proxy-header')
      log.warn('mqtt-proxy-header', { listener, proxyAddress: remoteAddress, reason: detail });
    else if (reason === 'websocket-upgrade')
      log.warn('mqtt-websocket-refused', { listener, remoteAddress, reason: detail });
  }

  #serve(
    socket: ClientSocket,
    { remoteAddress, exceededLimit, certificateName, certificateSubject, slot }: Peer,
  ): void {
    slicePackets(socket);
    const { tcpKeepaliveMs } = this.#security.settings;
    if (tcpKeepaliveMs !== undefined) requestTcpKeepalive(socket, tcpKeepaliveMs);
    const connection = this.#context.serve({
      stream: socket,
      isWebSocket: this.#isWebSocket,
      listener: this.tcp.name,
      remoteAddress,
      rejection: exceededLimit,
      slot,
      security:
        certificateName === undefined
          ? this.#security
          : { ...this.#security, certificateName, certificateSubject },
    });
    if (connection === undefined) {
      socket.destroy();
      return;
    }
    if (certificateName !== undefined) this.#certified.set(socket, connection);
  }
}
