// The PeerTransport over TCP, with TLS unless the peer listener is anonymous.
import { once } from 'node:events';
import net from 'node:net';
import tls from 'node:tls';
import { connectAttempts } from '../../../protocols/net/connect-attempts.ts';
import type { CertificateView, Endpoint } from '../../../protocols/port/index.ts';
import type { ClusterConfig } from '../../config/cluster.ts';
import { certificateCredentials, type PeerCredentials, secretCredentials } from './credentials.ts';
import { FrameCodec } from './frames.ts';
import { rejected, unavailable } from './hello.ts';
import type { ConnectFailure } from './peer-network.ts';
import { SocketWriter } from './socket-writer.ts';
import type { PeerSocket, PeerTransport, SocketAcceptor } from './transport.ts';

const TLS_HANDSHAKE_TIMEOUT_MS = 5000;
const TCP_KEEPALIVE_MS = 10_000;
/** Shared by all outgoing connections, which is safe because each chunk is consumed synchronously. */
const READ_BUFFER = Buffer.allocUnsafeSlow(256 * 1024);

type TransportConfig = Pick<ClusterConfig, 'name' | 'peer'>;
type SocketError = NodeJS.ErrnoException & { readonly reason?: string };

export interface TcpTransport extends PeerTransport {
  /** The certificate in use, if there is one. */
  readonly certificate: CertificateView | undefined;
  /**
   * Applies new secrets or rereads the certificate files. Removing a secret or an authority closes all connections.
   * @throws TlsFileError, and then changes nothing
   */
  reconfigure(config: TransportConfig): void;
}

/** @throws TlsFileError */
export function tcpTransport(config: TransportConfig): TcpTransport {
  return new Transport(config);
}

function credentialsOf({ name, peer }: TransportConfig): PeerCredentials | undefined {
  if (peer.tls !== undefined) return certificateCredentials(name, peer.tls);
  return peer.secrets.length > 0 ? secretCredentials(name, peer.secrets) : undefined;
}

class Transport implements TcpTransport {
  readonly #server = net.createServer();
  readonly #sockets = new Set<net.Socket>();
  #config: TransportConfig;
  #credentials: PeerCredentials | undefined;
  /** Performs the handshakes for the current credentials, and never listens. */
  #tlsServer: tls.Server | undefined;

  constructor(config: TransportConfig) {
    this.#config = config;
    this.#credentials = credentialsOf(config);
  }

  get certificate(): CertificateView | undefined {
    const { expiresAtMs, warningMs = 0, authority } = this.#credentials ?? {};
    if (expiresAtMs === undefined) return undefined;
    return {
      name: this.#config.peer.name,
      certificateExpiresAtMs: expiresAtMs,
      certificateWarningMs: warningMs,
      authority,
    };
  }

  reconfigure(config: TransportConfig): void {
    const credentials = credentialsOf(config);
    // Turning authentication on or off also changes the listener, which needs a restart.
    if (credentials === undefined || this.#credentials === undefined) return;
    if (this.#credentials.trusted.some((entry) => !credentials.trusted.includes(entry))) this.#closeSockets();
    this.#config = config;
    this.#credentials = credentials;
    this.#tlsServer = undefined;
  }

  async listen(acceptor: SocketAcceptor): Promise<Endpoint> {
    const { host, port, advertised, connectionsMax } = this.#config.peer;
    const server = this.#server;
    server.maxConnections = connectionsMax;
    server.on('drop', (client) => acceptor.onRejected(client?.remoteAddress ?? '', 'too many connections'));
    server.on('connection', (socket) => {
      this.#track(socket);
      if (this.#credentials === undefined) return acceptor.onSocket(toPeerSocket(socket, undefined));
      this.#tlsServer ??= createTlsServer(this.#credentials, acceptor);
      this.#tlsServer.emit('connection', socket);
    });
    await once(server.listen({ host, port }), 'listening');
    server.on('error', (error) => acceptor.onRejected('', error.message));
    return advertised ?? { host, port: (server.address() as net.AddressInfo).port };
  }

  async connect(address: Endpoint, timeoutMs: number): Promise<PeerSocket | ConnectFailure> {
    const [first, fallback] = this.#credentials?.clientOptions ?? [];
    const result = await this.#dial(address, timeoutMs, first);
    const isRejected = 'failed' in result && result.failed === 'rejected';
    return isRejected && fallback ? this.#dial(address, timeoutMs, fallback) : result;
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#closeSockets();
    await closed;
  }

  #dial(
    { host, port }: Endpoint,
    timeoutMs: number,
    options: tls.ConnectionOptions | undefined,
  ): Promise<PeerSocket | ConnectFailure> {
    const credentials = this.#credentials;
    // A follower receives all its records on this connection, so it must not allocate a buffer for each read.
    const callback = (length: number): boolean => {
      socket.emit('data', READ_BUFFER.subarray(0, length));
      return true;
    };
    const target = { host, port, onread: { buffer: READ_BUFFER, callback }, ...connectAttempts(timeoutMs) };
    const socket: net.Socket = options ? tls.connect({ ...options, ...target }) : net.connect(target);
    this.#track(socket);
    return new Promise((resolve) => {
      const fail = (failure: ConnectFailure) => {
        clearTimeout(timer);
        socket.destroy();
        resolve(failure);
      };
      const timer = setTimeout(() => fail({ failed: 'timeout', message: 'connecting timed out' }), timeoutMs);
      socket.once('error', (error) => fail(toFailure(error, socket, credentials)));
      socket.once('close', () => fail(unavailable('the connection closed')));
      socket.once(options ? 'secureConnect' : 'connect', () => {
        clearTimeout(timer);
        const problem = credentials?.problemWith(socket as tls.TLSSocket);
        if (problem === undefined) resolve(toPeerSocket(socket, credentials));
        else fail(rejected(problem));
      });
    });
  }

  #track(socket: net.Socket): void {
    this.#sockets.add(socket);
    socket.setNoDelay(true).setKeepAlive(true, TCP_KEEPALIVE_MS);
    socket.on('error', () => socket.destroy()).once('close', () => this.#sockets.delete(socket));
  }

  #closeSockets(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}

function createTlsServer(credentials: PeerCredentials, acceptor: SocketAcceptor): tls.Server {
  const server = tls.createServer({
    ...credentials.serverOptions,
    handshakeTimeout: TLS_HANDSHAKE_TIMEOUT_MS,
  });
  server.on('tlsClientError', (error, socket) => {
    const { failed, message } = toFailure(error, socket, credentials);
    if (failed === 'rejected') acceptor.onRejected(socket.remoteAddress ?? '', message);
    socket.destroy();
  });
  server.on('secureConnection', (socket) => {
    socket.on('error', () => socket.destroy());
    const problem = credentials.problemWith(socket);
    if (problem === undefined) return acceptor.onSocket(toPeerSocket(socket, credentials));
    acceptor.onRejected(socket.remoteAddress ?? '', problem);
    // Input is discarded unparsed. Closing at once could reset the connection before the reason is read.
    socket.resume().end(Buffer.concat(new FrameCodec().encode(rejected(problem))));
    setTimeout(() => socket.destroy(), TLS_HANDSHAKE_TIMEOUT_MS).unref();
  });
  return server;
}

function toFailure(
  error: SocketError,
  socket: net.Socket,
  credentials: PeerCredentials | undefined,
): ConnectFailure {
  const { code = '', message, reason = message } = error;
  if (code === 'ECONNREFUSED') return { failed: 'refused', message: 'connection refused' };
  if (code.startsWith('ERR_SSL_') || (socket instanceof tls.TLSSocket && socket.authorizationError))
    return rejected(`the TLS handshake failed (${reason}); ${credentials?.advice}`);
  return unavailable(message || code);
}

function toPeerSocket(socket: net.Socket, credentials: PeerCredentials | undefined): PeerSocket {
  const writer = new SocketWriter(socket);
  return {
    remoteAddress: socket.remoteAddress ?? '',
    mayBeNode: (nodeId) =>
      credentials === undefined || credentials.mayBeNode(socket as tls.TLSSocket, nodeId),
    write: (chunks, onWritten) => writer.write(chunks, onWritten),
    listen(onData, onClose) {
      socket.on('data', onData).once('end', onClose).once('close', onClose);
    },
    close() {
      writer.flush();
      socket.destroy();
    },
  };
}
