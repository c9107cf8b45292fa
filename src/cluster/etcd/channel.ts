// The gRPC channel to one etcd member, replaced when it stays unresponsive.
//
// grpc-js has no connect timeout. After a long partition it would wait for the kernel's next SYN, up to a minute, and
// forever on a connection that was accepted but is never answered.
import { isIP, type Socket } from 'node:net';
import { checkServerIdentity, type SecureContext } from 'node:tls';
import { type ChannelCredentials, Client, connectivityState, credentials, status } from '@grpc/grpc-js';
import type { Clock } from '../../../storage/index.ts';
import { type Address, formatAddress } from '../../config/address.ts';

/** A channel is replaced after this many calls without a response, over at least this time. */
const UNANSWERED_CALLS_MAX = 3;
const UNANSWERED_MS_MAX = 3000;

const CHANNEL_OPTIONS = {
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_retries': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.use_local_subchannel_pool': 1,
  'grpc.dns_min_time_between_resolutions_ms': 1000,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1000,
  // By default, etcd closes connections that ping more often than every 5 s.
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5000,
  'grpc.max_receive_message_length': 64 * 1024 ** 2,
};

export class Channel {
  readonly client: Client;
  readonly #clock: Clock;
  readonly #sockets = new Set<Socket>();
  #unanswered: { readonly count: number; readonly sinceMs: number } | undefined;
  #isAbandoned = false;

  constructor(address: Address, tls: SecureContext | undefined, clock: Clock) {
    this.#clock = clock;
    const security = tls
      ? credentials.createFromSecureContext(tls, {
          checkServerIdentity: (_, certificate) => checkServerIdentity(address.host, certificate),
        })
      : credentials.createInsecure();
    observeSockets(security, (socket) => this.#track(socket));
    this.client = new Client(`dns:${formatAddress(address)}`, security, {
      ...CHANNEL_OPTIONS,
      // grpc-js always sends a TLS server name, which must not be an IP address (RFC 6066 §3).
      ...(tls && isIP(address.host) !== 0 && { 'grpc.ssl_target_name_override': 'etcd' }),
    });
  }

  get isUnresponsive(): boolean {
    if (this.#unanswered === undefined) return false;
    const { count, sinceMs } = this.#unanswered;
    return count >= UNANSWERED_CALLS_MAX && this.#clock.monotonic() - sinceMs >= UNANSWERED_MS_MAX;
  }

  onCallEnded(code: status): void {
    // After one failed attempt, calls fail at once for as long as the next attempt hangs.
    const isUnanswered =
      code === status.DEADLINE_EXCEEDED ||
      (code === status.UNAVAILABLE &&
        this.client.getChannel().getConnectivityState(false) !== connectivityState.READY);
    const { count = 0, sinceMs = this.#clock.monotonic() } = this.#unanswered ?? {};
    this.#unanswered = isUnanswered ? { count: count + 1, sinceMs } : undefined;
  }

  /** Also fails the calls in flight. Closing the client alone would leak a socket whose handshake hangs. */
  abandon(): void {
    this.#isAbandoned = true;
    this.client.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
    if (this.#isAbandoned) socket.destroy();
  }
}

/** Reports each connected socket before its handshake. grpc-js exposes sockets only to the credentials' connector. */
function observeSockets(security: ChannelCredentials, onSocket: (socket: Socket) => void): void {
  const createConnector = security._createSecureConnector.bind(security);
  security._createSecureConnector = (...options) => {
    const connector = createConnector(...options);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => {
      const handshake = connect(socket);
      onSocket(socket);
      return handshake;
    };
    return connector;
  };
}
