// Performs server-side TLS handshakes with one fixed set of certificates. Each acceptor has its own session ticket keys,
// so a session cannot be resumed after the CA, a revocation list or an option has changed.
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Clock, TlsOptions } from '../port/index.ts';
import { certificateName, certificateSubject } from './certificate-name.ts';
import { ClientTrust, type VerifiedClient } from './client-trust.ts';
import { certificateFailure, handshakeFailure } from './tls-errors.ts';
import type { TlsFiles } from './tls-files.ts';

const SUBJECT_LENGTH_MAX = 256;

/** The result of a client's certificate. All fields are absent if it presented none. */
export interface ClientIdentity {
  readonly client?: VerifiedClient;
  readonly name?: string | undefined;
  readonly subject?: string | undefined;
  /** Why the certificate was not accepted. The client can still use another login mechanism. */
  readonly rejection?: { readonly reason: string; readonly subject: string | undefined };
}

export interface HandshakeHandler {
  onSecure(socket: TLSSocket, identity: ClientIdentity): void;
  /** Not called for a client that only disconnects, such as a TCP health check. */
  onFailed(reason: string): void;
}

export class TlsAcceptor {
  readonly options: TlsOptions;
  readonly files: TlsFiles;
  /** Undefined if clients are not asked for a certificate. */
  readonly trust: ClientTrust | undefined;
  readonly #clock: Clock;
  /** Never listens. Node verifies client certificates only for sockets that a tls.Server has created. */
  readonly #server: Server;
  readonly #handshakes = new WeakMap<Socket, HandshakeHandler>();

  constructor(options: TlsOptions, files: TlsFiles, clock: Clock) {
    this.options = options;
    this.files = files;
    this.trust = options.clientAuth === 'none' ? undefined : new ClientTrust(files.authorities, files.crls);
    this.#clock = clock;
    this.#server = createServer({
      ...files.pem,
      minVersion: options.minVersion ?? 'TLSv1.2',
      ...(options.ciphers !== undefined && { ciphers: options.ciphers }),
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
    const identity = this.#identify(socket);
    if (identity.client !== undefined || this.options.clientAuth !== 'require')
      handler?.onSecure(socket, identity);
    else handler?.onFailed(identity.rejection?.reason ?? 'the client sent no certificate');
  }

  #identify(socket: TLSSocket): ClientIdentity {
    const certificate = this.trust && socket.getPeerCertificate(true);
    // A resumed session is `authorized` even if it has no certificate, or one that has expired since.
    if (certificate?.raw === undefined) return {};
    let code = socket.authorized ? 'CERT_HAS_EXPIRED' : String(socket.authorizationError);
    try {
      const client = socket.authorized ? this.trust?.track(certificate, this.#clock.now()) : undefined;
      if (client !== undefined)
        return {
          client,
          name: certificateName(certificate, this.options.clientName),
          subject: certificateSubject(certificate),
        };
    } catch {
      // OpenSSL accepts some encodings that are not DER.
      code = 'MALFORMED_CERTIFICATE';
    }
    const subject = certificate.subject?.CN?.toString().slice(0, SUBJECT_LENGTH_MAX);
    return { rejection: { reason: certificateFailure(code), subject } };
  }

  #onError(error: Error & { code?: string }, socket: TLSSocket): void {
    const handler = this.#takeHandler(socket);
    const { authorizationError } = socket;
    socket.destroy();
    if (authorizationError) handler?.onFailed(certificateFailure(String(authorizationError)));
    else if (error.code !== 'ECONNRESET')
      handler?.onFailed(handshakeFailure(error, this.options, this.files));
  }

  #takeHandler(socket: TLSSocket): HandshakeHandler | undefined {
    // Node has no public accessor for the TCP socket that a TLS socket wraps.
    const { _parent: tcp } = socket as TLSSocket & { readonly _parent: Socket };
    const handler = this.#handshakes.get(tcp);
    this.#handshakes.delete(tcp);
    return handler;
  }
}
