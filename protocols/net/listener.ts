// The TCP listener behind Kafka, MQTT, WebSocket and the admin API. An accepted socket passes these stages in order:
// connection limit, PROXY header, per-address limit, connect rate limit, TLS handshake, WebSocket upgrade, hand-over
// to the protocol.

import type { ServerOpts } from 'node:net';
import { processDescriptors } from '../../storage/base/descriptors.ts';
import type { MemoryPressure } from '../../storage/base/memory-budget.ts';
import { NODE_INTERNALS, reportMissing } from '../../storage/base/node-internals.ts';
import { ShortageReserve } from '../../storage/base/shortage-reserve.ts';
import { systemTimeMs } from '../../storage/base/wall-time.ts';
import type { Clock, ListenerOptions, ListenerSecurity, ListenerView, Logger } from '../port/index.ts';
import { Accepted, acceptedOf } from './accepted.ts';
import type { AddressCounts } from './address-counts.ts';
import { type AddressList, addressList, plainAddress } from './address-list.ts';
import { ConnectRateLimiter } from './admission.ts';
import { CertifiedConnections } from './certified-connections.ts';
import type { Invalidity } from './client-trust.ts';
import {
  type ConnectionSlot,
  ConnectionSlots,
  SHORT_MEMORY,
  SHORT_MEMORY_CONNECTIONS,
} from './connection-slots.ts';
import { destroyOnError } from './destroy-on-error.ts';
import { type FailureCause, HandshakeFailures } from './handshake-failures.ts';
import { ListeningPorts } from './listening-ports.ts';
import { invalidatesConnections } from './security-change.ts';
import { FLEET_SOCKETS } from './shared-port.ts';
import { type BufferedSocket, inodeOf, type KernelQueues, SOCKET_MEMORY } from './socket-memory.ts';
import { type ClientSocket, LOCAL_SOCKETS, type SocketSource } from './socket-source.ts';
import type { ClientIdentity } from './tls-acceptor.ts';
import { TlsReloader } from './tls-reloader.ts';
import { AcceptedWebSocket } from './websocket/accepted-stream.ts';
import type { WebSocketSettings } from './websocket/upgrade.ts';

const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Delay before connections invalidated by a reload are closed, so that the reload request gets its response. */
const INVALIDATED_CLOSE_MS = 500;
const RECENT_REFUSAL_MS = 5 * 60_000;
const TIMEOUT: FailureCause = { text: 'timeout', isAmbiguous: true };
const NAMELESS_CERTIFICATE =
  'the client certificate gives no user name: it has several common names, or lacks the field of tls.client_name';

export type ExceededLimit = 'address-limit' | 'connect-rate';
export type DropReason =
  | 'connection-limit'
  | 'address-limit'
  | 'untrusted-proxy'
  | 'proxy-header'
  | 'tls-handshake'
  | 'websocket-upgrade';

export interface Peer {
  /** The client's address, taken from the PROXY header if there is one. */
  readonly remoteAddress: string;
  /** The name in the client's certificate, set only if the certificate was verified. */
  readonly certificateName?: string | undefined;
  readonly certificateSubject?: string | undefined;
  /** If set, the protocol must reject the client with its own error response. */
  readonly exceededLimit: ExceededLimit | undefined;
  /** The protocol claims it as soon as it knows the user. Absent for a connection without a listener. */
  readonly slot?: ConnectionSlot;
}

/** The protocol's side of a listener. */
export interface ListenerHandler {
  readonly protocol: string;
  readonly clock: Clock;
  readonly log: Logger;
  readonly socketOptions?: ServerOpts;
  /** Defaults to sockets on the main thread, which are instances of `net.Socket`. */
  readonly source?: SocketSource | undefined;
  /** Per-address limit, shared by the protocol's listeners. */
  readonly addresses?: AddressCounts;
  /** Absent if connections are accepted even while memory is short. */
  readonly pressure?: MemoryPressure;
  /** The clients are devices: they reconnect together, and a new connection replaces the previous one. */
  readonly hasTakeovers?: boolean;
  handshakeTimeoutMs?(): number;
  /** Present if clients connect over WebSocket. Called for each handshake. */
  readonly webSocketSettings?: (() => WebSocketSettings) | undefined;
  /** Called for every accepted socket, before any limit applies. */
  onAccepted?(): void;
  /** Takes ownership of a socket that passed all stages. */
  onConnection(socket: ClientSocket, peer: Peer): void;
  /** Called when the listener closes a socket instead of handing it over. The listener logs `tls-handshake` itself. */
  onDropped(reason: DropReason, remoteAddress: string, detail?: string): void;
  /** Lets the protocol tell the client why. The listener destroys the socket shortly afterwards. */
  onCertificateInvalid?(socket: ClientSocket, invalidity: Invalidity): void;
  onError(error: Error): void;
}

export class Listener {
  readonly name: string;
  readonly ports = new ListeningPorts();
  readonly #host: string;
  #port: number;
  readonly #handler: ListenerHandler;
  readonly #rateLimiter: ConnectRateLimiter;
  readonly #slots: ConnectionSlots<Accepted>;
  readonly #reserve: ShortageReserve;
  readonly #source: SocketSource;
  readonly #tls: TlsReloader;
  readonly #rejections = new HandshakeFailures();
  readonly #timeouts = new HandshakeFailures();
  readonly #certified = new CertifiedConnections();
  readonly #sockets = new Set<Accepted>();
  #security: ListenerSecurity;
  #connectionsMax = 0;
  #isLimitEstimated = false;
  #secureCount = 0;
  #trustedProxies: AddressList | undefined;
  #refusals = { count: 0, lastReason: '' };
  #refusedAtMs = Number.NEGATIVE_INFINITY;
  #stopped: Promise<unknown> | undefined;
  #stopReporting: (() => void) | undefined;
  #onLastClosed: (() => void) | undefined;

  constructor(options: ListenerOptions, handler: ListenerHandler) {
    this.name = options.name;
    this.#host = options.host;
    this.#port = options.port;
    this.#handler = handler;
    this.#source = sourceOf(options, handler);
    this.#slots = new ConnectionSlots(handler.clock, handler.pressure, {
      onRefused: (reason) => this.#noteRefusal(reason),
      onClaimed: (accepted, user) => this.#assignSession(accepted, user),
      onTimeout: (accepted) => this.#noteTimeout(accepted),
    });
    this.#reserve = new ShortageReserve(handler.pressure);
    this.#rateLimiter = new ConnectRateLimiter(handler.clock);
    this.#tls = new TlsReloader(options.name, handler.clock, handler.log, () =>
      this.#closeInvalidCertificates(),
    );
    this.#security = options;
    this.#setLimits(options);
  }

  get view(): ListenerView {
    const { protocol, clock } = this.#handler;
    const files = this.#tls.acceptor?.files;
    const [connectTimeouts] = this.#timeouts.view(clock.monotonic()).recent;
    return {
      name: this.name,
      protocol,
      host: this.#host,
      port: this.#port,
      connections: this.#sockets.size,
      ...(clock.monotonic() - this.#refusedAtMs < RECENT_REFUSAL_MS && { refusals: this.#refusals }),
      ...(this.ports.reopenError && { reopenError: this.ports.reopenError.message }),
      ...(connectTimeouts && { connectTimeouts }),
      ...(this.#tls.error && { certificateError: this.#tls.error.message }),
      ...(files && { certificateExpiresAtMs: files.expiresAtMs, certificateChain: files.pem.cert }),
      ...(files && {
        certificateWarningMs: files.warningMs,
        authority: this.#tls.authority,
        caFile: this.#tls.caFile,
      }),
      // A browser rejects a private CA at each visit to the dashboard, and tells its user itself.
      ...(files &&
        protocol !== 'http' && { certificateRejections: this.#rejections.view(clock.monotonic()) }),
      ...(files && Number.isFinite(files.crlExpiresAtMs) && { crlExpiresAtMs: files.crlExpiresAtMs }),
    };
  }

  /** Starts accepting connections. Call it again to bind another address with the same port and limits. */
  async bind(host = this.#host): Promise<void> {
    const isFirst = this.ports.isEmpty;
    const socketOptions = { noDelay: true, ...this.#handler.socketOptions };
    try {
      // Before binding, because an I/O thread can accept a client while others are still starting.
      const tlsError = isFirst ? this.#tls.configure(this.#security.tls) : undefined;
      if (tlsError !== undefined) throw tlsError;
      const isWebSocket = this.#handler.webSocketSettings !== undefined;
      // An abandoned attempt never completes a TLS or WebSocket handshake, so it cannot displace a later one.
      const keepsOrder =
        this.#handler.hasTakeovers === true && !isWebSocket && this.#security.tls === undefined;
      this.#port = await this.ports.add(() =>
        this.#source.bind(
          { host, port: this.#port, socketOptions, isWebSocket, keepsOrder },
          { onSocket: (socket) => this.#accept(socket), onError: (error) => this.#handler.onError(error) },
        ),
      );
      SOCKET_MEMORY.listeners.add(this.#findBuffered);
      this.#stopReporting ??= reportMissing((field) =>
        this.#handler.log.warn('node-internal-missing', {
          field,
          effect: NODE_INTERNALS[field],
          node: process.version,
        }),
      );
    } catch (error) {
      if (isFirst) await this.stop();
      throw error;
    }
  }

  /** Rereads the certificates and applies the options to new connections. Stricter security closes the existing ones. */
  change(options: ListenerOptions): void {
    if (invalidatesConnections(this.#security, options)) this.#closeExistingConnections();
    this.#security = options;
    this.#tls.configure(options.tls);
    this.#setLimits(options);
  }

  #closeExistingConnections(): void {
    const { clock, log } = this.#handler;
    const sockets = [...this.#sockets].map(({ stream }) => stream);
    log.info('listener-security-changed', { listener: this.name, connections: sockets.length });
    this.#destroyPending();
    clock.setTimer(INVALIDATED_CLOSE_MS, () => {
      for (const socket of sockets) socket.destroy();
    });
  }

  #destroyPending(): void {
    for (const { tcp, isHandedOver } of this.#sockets) if (!isHandedOver) tcp.destroy();
  }

  #closeInvalidCertificates(): void {
    const { clock, log } = this.#handler;
    const invalid = this.#certified.takeInvalid(this.#tls.acceptor?.trust, systemTimeMs(clock));
    for (const [{ socket: tcp, remoteAddress, name }, reason] of invalid) {
      log.warn('tls-client-certificate-invalid', {
        listener: this.name,
        remoteAddress,
        subject: name,
        reason,
      });
      const { stream: socket, isHandedOver } = acceptedOf(tcp)!;
      // A client in its WebSocket handshake must not go on to log in.
      if (!isHandedOver) socket.destroy();
      else this.#handler.onCertificateInvalid?.(socket, reason);
      clock.setTimer(INVALIDATED_CLOSE_MS, () => socket.destroy());
    }
  }

  #setLimits(options: ListenerOptions): void {
    const { connectionsMax, isLimitEstimated = false, connectRateMax = 0, proxyTrusted, auth = [] } = options;
    this.#slots.configure(connectionsMax, auth.length > 0);
    this.#tls.sizeSessionCache(connectionsMax);
    this.#connectionsMax = connectionsMax;
    this.#isLimitEstimated = isLimitEstimated;
    this.#trustedProxies = proxyTrusted?.length ? addressList(proxyTrusted) : undefined;
    this.#rateLimiter.setRate(connectRateMax);
  }

  /** Stops accepting and closes the sockets not yet handed over. Resolves when all sockets are closed. Idempotent. */
  async stop(): Promise<void> {
    this.#stopped ??= Promise.all([
      this.ports.close(),
      this.#sockets.size > 0 &&
        new Promise<void>((resolve) => {
          this.#onLastClosed = resolve;
        }),
    ]);
    this.#rateLimiter.close();
    this.#tls.stop();
    this.#destroyPending();
    await this.#stopped;
    SOCKET_MEMORY.listeners.delete(this.#findBuffered);
    this.#stopReporting?.();
  }

  /** Like {@link stop}, but calls `onTimeout` and destroys the remaining sockets after `timeoutMs`. */
  async drain(timeoutMs: number, onTimeout?: () => void): Promise<void> {
    const timer = this.#handler.clock.setTimer(timeoutMs, () => {
      onTimeout?.();
      for (const { stream } of this.#sockets) stream.destroy();
    });
    await this.stop();
    timer.cancel();
  }

  readonly #findBuffered = (queuesByInode: ReadonlyMap<number, KernelQueues>): BufferedSocket[] =>
    [...this.#sockets].flatMap(({ tcp, tls, stream, address }) => {
      if (tcp.destroyed) return [];
      const inode = inodeOf(this.#source.descriptorOf(tcp));
      const queues = queuesByInode.get(inode);
      if (queues === undefined) return [];
      const reset = () => this.#source.reset(tcp, tls ?? tcp);
      return { ...queues, inode, stream, listener: this.name, remoteAddress: address, reset };
    });

  /** Destroys the socket unless its deadline is cleared within the handshake timeout. */
  #setDeadline(accepted: Accepted, onTimeout: (reason: string) => void): void {
    const timeoutMs = this.#handler.handshakeTimeoutMs?.() ?? HANDSHAKE_TIMEOUT_MS;
    accepted.deadline = this.#handler.clock.setTimer(timeoutMs, () => {
      this.#noteTimeout(accepted);
      onTimeout(`handshake not completed within ${timeoutMs} ms`);
      accepted.tcp.destroy();
    });
  }

  /** Only a timeout that the owner can raise is reported. A socket that awaits its PROXY header has no client address yet. */
  #noteTimeout({ address }: Accepted): void {
    if (address !== undefined && this.#handler.handshakeTimeoutMs !== undefined)
      this.#timeouts.add(TIMEOUT, address, this.#handler.clock.monotonic());
  }

  #assignSession(accepted: Accepted, user: string): void {
    if (accepted.sessionId !== undefined) this.#tls.acceptor?.sessions.assign(accepted.sessionId, user);
    accepted.sessionId = undefined;
  }

  readonly #onClosed = (accepted: Accepted): void => {
    processDescriptors().removeSocket();
    accepted.clearDeadline();
    if (accepted.tls !== undefined) this.#countTls(-1);
    // A WebSocket stream outlives its socket until the protocol has read its input, and counts in the limits meanwhile.
    const { stream } = accepted;
    if (stream instanceof AcceptedWebSocket && !stream.destroyed)
      stream.once('close', () => this.#release(accepted));
    else this.#release(accepted);
  };

  #release(accepted: Accepted): void {
    if (accepted.address !== undefined) this.#handler.addresses?.remove(accepted.address);
    accepted.address = undefined;
    this.#sockets.delete(accepted);
    accepted.slot.release();
    if (this.#sockets.size === 0) this.#onLastClosed?.();
  }

  #accept(socket: ClientSocket): void {
    this.#handler.onAccepted?.();
    socket.on('error', destroyOnError);
    const address = plainAddress(socket.remoteAddress ?? 'unknown');
    const limit = this.#currentLimit();
    this.#slots.setLimit(limit);
    const refusal = this.#refusal(limit);
    if (refusal !== undefined) {
      this.#noteRefusal(refusal);
      const overdue = this.#slots.takeOverdue()?.tcp;
      this.#drop(
        overdue ?? socket,
        'connection-limit',
        plainAddress(overdue?.remoteAddress ?? address),
        refusal === SHORT_MEMORY || this.#sockets.size < this.#connectionsMax ? refusal : undefined,
      );
      if (overdue === undefined) return;
    }
    processDescriptors().addSocket();
    const accepted = new Accepted(socket, this.#slots, this.#onClosed);
    this.#sockets.add(accepted);
    if (this.#trustedProxies === undefined) this.#admit(accepted, address);
    else if (this.#trustedProxies.has(address)) this.#readProxyHeader(accepted, address);
    else this.#drop(socket, 'untrusted-proxy', address);
  }

  #currentLimit(): number {
    const tls = this.#isLimitEstimated ? this.#handler.pressure?.tls : undefined;
    return Math.min(this.#connectionsMax, tls?.listenerLimit(this.#secureCount) ?? Infinity);
  }

  /** Why there is no room for another socket. Its user is not known yet, so the login checks the reserve again. */
  #refusal(limit: number): string | undefined {
    const { size } = this.#sockets;
    const held = this.#security.auth?.length ? 0 : undefined;
    if (this.#reserve.refuses(size, held) && size >= SHORT_MEMORY_CONNECTIONS) return SHORT_MEMORY;
    if (size >= this.#connectionsMax) return `limits.connections (${this.#connectionsMax}) is reached`;
    if (size >= limit) return `only ${limit} of these TLS connections fit into the hub's memory`;
    const descriptors = processDescriptors();
    if (descriptors.hasRoomForSocket(this.#handler.protocol === 'http')) return undefined;
    return `the clients of all listeners have their full share of the open-file limit (${descriptors.limit})`;
  }

  #readProxyHeader(accepted: Accepted, proxyAddress: string): void {
    const { tcp: socket } = accepted;
    const drop = (detail: string) => this.#drop(socket, 'proxy-header', proxyAddress, detail);
    this.#setDeadline(accepted, drop);
    this.#source.readProxyHeader(socket, (header) => {
      accepted.clearDeadline();
      if (header.kind === 'malformed') drop(header.reason);
      else this.#admit(accepted, header.address ?? proxyAddress);
    });
  }

  #admit(accepted: Accepted, remoteAddress: string): void {
    const { tcp: socket, slot } = accepted;
    const { addresses } = this.#handler;
    const decision = addresses?.add(remoteAddress);
    if (decision === 'drop' || decision === 'reject')
      this.#noteRefusal('an address has reached connections_per_address_max');
    if (decision === 'drop') {
      this.#drop(socket, 'address-limit', remoteAddress);
      return;
    }
    accepted.address = remoteAddress;
    const proceed = (exceededLimit?: ExceededLimit) => {
      const peer = { remoteAddress, exceededLimit, slot };
      if (this.#security.tls === undefined) this.#upgradeIfWebSocket(accepted, peer);
      else this.#startTls(accepted, peer);
    };
    if (decision === 'reject') proceed('address-limit');
    else if (!this.#rateLimiter.enter(socket, proceed)) {
      this.#noteRefusal('limits.connect_rate is exceeded');
      proceed('connect-rate');
    }
  }

  #startTls(accepted: Accepted, peer: Peer): void {
    const { tcp } = accepted;
    const { remoteAddress, exceededLimit } = peer;
    const onFailed = (reason: string, cause?: FailureCause) => {
      if (cause !== undefined) this.#rejections.add(cause, remoteAddress, this.#handler.clock.monotonic());
      this.#handler.log.warn('tls-handshake-failed', { listener: this.name, remoteAddress, reason });
      this.#drop(tcp, 'tls-handshake', remoteAddress, reason);
    };
    const { acceptor } = this.#tls;
    // An error response would cost a handshake, which is the load that the connect rate limits.
    if (acceptor === undefined || exceededLimit === 'connect-rate') {
      onFailed(acceptor === undefined ? 'no valid certificate is loaded' : 'connection rate exceeded');
      return;
    }
    this.#setDeadline(accepted, onFailed);
    // A client that disconnects during the handshake must not hold its slot until the deadline.
    const { allowHalfOpen } = tcp;
    tcp.allowHalfOpen = false;
    acceptor.accept(this.#source, tcp, {
      onFailed,
      onStarted: () => peer.slot?.noteProgress(),
      onSecure: (socket, identity, sessionId) => {
        accepted.clearDeadline();
        if (tcp.destroyed) return;
        const { client, name } = identity;
        // The files may have changed during the handshake.
        const current =
          client && this.#tls.acceptor?.trust?.recheck(client, systemTimeMs(this.#handler.clock));
        if (typeof current === 'string') return onFailed(`client certificate rejected: it is ${current}`);
        if (client !== undefined) this.#certified.add({ socket: tcp, remoteAddress, name, client });
        this.#logUnusableCertificate(identity, remoteAddress);
        socket.allowHalfOpen = allowHalfOpen;
        accepted.stream = accepted.tls = socket;
        accepted.sessionId = sessionId;
        this.#countTls(1);
        this.#upgradeIfWebSocket(accepted, {
          ...peer,
          certificateName: name,
          certificateSubject: identity.subject,
        });
      },
    });
  }

  /** The protocol sees only a client without a certificate, so it cannot report the cause. */
  #logUnusableCertificate({ client, name, rejection }: ClientIdentity, remoteAddress: string): void {
    const isNameless = client !== undefined && name === undefined && this.#security.auth?.includes('mtls');
    const problem = isNameless ? { reason: NAMELESS_CERTIFICATE } : rejection;
    if (problem === undefined) return;
    this.#handler.log.warn('tls-client-certificate-rejected', {
      listener: this.name,
      remoteAddress,
      ...problem,
    });
  }

  #upgradeIfWebSocket(accepted: Accepted, peer: Peer): void {
    const settings = this.#handler.webSocketSettings?.();
    if (settings === undefined) {
      this.#handOver(accepted, peer);
      return;
    }
    const onRejected = (reason: string) =>
      this.#handler.onDropped('websocket-upgrade', peer.remoteAddress, reason);
    this.#setDeadline(accepted, onRejected);
    this.#source.startWebSocket(accepted.stream, settings, {
      onRejected,
      onUpgraded: (stream) => {
        accepted.clearDeadline();
        stream.on('error', destroyOnError);
        if (accepted.tcp.destroyed) return;
        peer.slot?.noteProgress();
        accepted.stream = stream;
        this.#handOver(accepted, peer);
      },
    });
  }

  /** The only path to the protocol. None of the protocol's bytes have been consumed yet. */
  #handOver(accepted: Accepted, peer: Peer): void {
    const { stream: socket } = accepted;
    accepted.isHandedOver = true;
    this.#handler.onConnection(socket, peer);
    if (socket.isPaused()) socket.resume();
  }

  #countTls(change: 1 | -1): void {
    const { pressure } = this.#handler;
    this.#secureCount += change;
    if (pressure !== undefined) pressure.tls.connections += change;
  }

  #noteRefusal(lastReason: string): void {
    this.#refusals = { count: this.#refusals.count + 1, lastReason };
    this.#refusedAtMs = this.#handler.clock.monotonic();
  }

  #drop(socket: ClientSocket, reason: DropReason, address: string, detail?: string): void {
    const accepted = acceptedOf(socket);
    if (accepted !== undefined) this.#sockets.delete(accepted);
    this.#handler.onDropped(reason, address, detail);
    socket.destroy();
  }
}

function sourceOf({ tls }: ListenerOptions, { source, hasTakeovers }: ListenerHandler): SocketSource {
  if (source !== undefined && (tls !== undefined || !source.isTlsOnly)) return source;
  return hasTakeovers ? FLEET_SOCKETS : LOCAL_SOCKETS;
}
