// Performs server-side TLS handshakes with one fixed set of certificates. Each acceptor has its own session ticket keys,
// so a session cannot be resumed after the CA or `clientAuth` has changed.
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Clock, TlsOptions } from '../port/index.ts';
import { certificateName } from './certificate-name.ts';
import type { TlsFiles } from './tls-files.ts';

export interface HandshakeHandler {
  onSecure(socket: TLSSocket, certificateName: string | undefined): void;
  /** Not called for a client that only disconnects, such as a TCP health check. */
  onFailed(reason: string): void;
}

export class TlsAcceptor {
  readonly options: TlsOptions;
  readonly files: TlsFiles;
  readonly #clock: Clock;
  /** Never listens. Node verifies client certificates only for sockets that a tls.Server has created. */
  readonly #server: Server;
  readonly #handshakes = new WeakMap<Socket, HandshakeHandler>();

  constructor(options: TlsOptions, files: TlsFiles, clock: Clock) {
    this.options = options;
    this.files = files;
    this.#clock = clock;
    this.#server = createServer({
      ...files.pem,
      minVersion: 'TLSv1.2',
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
      requestCert: options.clientAuth !== 'none',
      rejectUnauthorized: options.clientAuth === 'require',
    });
    this.#server.on('secureConnection', (socket) => this.#onSecure(socket));
    this.#server.on('tlsClientError', (error, socket) => this.#onError(error, socket));
  }

  accept(socket: Socket, handler: HandshakeHandler): void {
    this.#handshakes.set(socket, handler);
    this.#server.emit('connection', socket);
  }

  #onSecure(socket: TLSSocket): void {
    // Unlike a TCP socket, a TLS socket stays open after an error such as a corrupt record.
    socket.on('error', () => socket.destroy());
    const handler = this.#takeHandler(socket);
    const certificate = socket.authorized ? socket.getPeerCertificate() : undefined;
    // A resumed session is `authorized` even if it has no certificate, or one that has expired since.
    const isVerified = certificate !== undefined && Date.parse(certificate.valid_to) > this.#clock.now();
    if (isVerified) handler?.onSecure(socket, certificateName(certificate, this.options.clientName));
    else if (this.options.clientAuth !== 'require') handler?.onSecure(socket, undefined);
    else handler?.onFailed('client certificate rejected: CERT_HAS_EXPIRED');
  }

  #onError(error: Error & { code?: string; reason?: string }, socket: TLSSocket): void {
    const handler = this.#takeHandler(socket);
    const { authorizationError } = socket;
    socket.destroy();
    if (authorizationError) handler?.onFailed(`client certificate rejected: ${authorizationError}`);
    else if (error.code === 'ERR_SSL_WRONG_VERSION_NUMBER' || error.code === 'ERR_SSL_HTTP_REQUEST')
      handler?.onFailed('the client does not use TLS');
    else if (error.code !== 'ECONNRESET') handler?.onFailed(error.reason ?? error.message);
  }

  #takeHandler(socket: TLSSocket): HandshakeHandler | undefined {
    // Node has no public accessor for the TCP socket that a TLS socket wraps.
    const { _parent: tcp } = socket as TLSSocket & { readonly _parent: Socket };
    const handler = this.#handshakes.get(tcp);
    this.#handshakes.delete(tcp);
    return handler;
  }
}
