// Performs server-side TLS handshakes. Its settings and results are plain data, so that it can run on an I/O thread.
import type { EventEmitter } from 'node:events';
import { Socket } from 'node:net';
import {
  createServer,
  type DetailedPeerCertificate,
  type Server,
  type TLSSocket,
  type TlsOptions,
} from 'node:tls';
import { MessageChannel } from 'node:worker_threads';
import { pollSockets } from '../../storage/base/event-loop.ts';
import { noteMissing } from '../../storage/base/node-internals.ts';
import { noteAbandoned } from './accept-backlog.ts';
import { type HelloKind, helloKind } from './client-hello.ts';
import { destroyOnError } from './destroy-on-error.ts';
import type { TlsSession } from './resumption/session-cache.ts';
import { useTicketKeys } from './resumption/ticket-keys.ts';
import { sliceLargeWrites } from './tls-writes.ts';
import { noteWrapped, tcpOf } from './wrapped-socket.ts';

/** A count, because a time slice would admit one client per turn on a slow machine, and no two would share a flush. */
export const HANDSHAKES_PER_TURN = 8;

/** The listener has its own deadline. Node would keep its timer until the socket closes, and takes 0 for its default. */
const NO_TIMEOUT = -1;

/** The code of a handshake that a TLS 1.2 client ended without an alert, after it was sent the hub's certificate. */
export const CLOSED_AFTER_CERTIFICATE = 'CLOSED_AFTER_CERTIFICATE';
/** The hub's reply to a resumption is at most this long, and one with a certificate is longer. */
const RESUMED_REPLY_BYTES_MAX = 256;
/** Node adds 16 KiB to a connection's input buffer for good once its first 1 KiB has been filled. */
const HELLO_PIECE_BYTES = 1000;

/** Looks up the data of a cached {@link TlsSession}. On the main thread, it calls back at once. */
export type SessionFinder = (id: string, onResult: (data: string | undefined) => void) => void;

export interface HandshakeSettings extends TlsOptions {
  /** The memory of a `TicketKeys`. */
  readonly sharedTicketKeys?: SharedArrayBuffer;
  /** The most plaintext in a record after the handshake. */
  readonly recordBytesMax?: number | undefined;
}

export interface PresentedCertificate {
  readonly certificate: DetailedPeerCertificate;
  /** OpenSSL's verification error; undefined if it accepted the certificate. */
  readonly errorCode: string | undefined;
}

export interface HandshakeError {
  readonly code: string | undefined;
  readonly reason: string;
  /** Set if the handshake failed because of the client's certificate. */
  readonly certificateErrorCode: string | undefined;
}

const OVERLOADED: HandshakeError = {
  code: undefined,
  reason:
    'the client gave up because the hub is overloaded; the accept queue is short until the hub catches up',
  certificateErrorCode: undefined,
};

export interface HandshakeHandler<S> {
  /** The client has sent its first bytes. */
  onStarted?(): void;
  /**
   * @param presented undefined if the client sent no certificate
   * @param session set if the client can resume only from a cache
   */
  onSecure(socket: S, presented: PresentedCertificate | undefined, session: TlsSession | undefined): void;
  /** Not called for a client that disconnects before it has received anything, such as a TCP health check, unless the hub is overloaded. */
  onFailed(error: HandshakeError): void;
}

interface PendingHandshake {
  readonly handler: HandshakeHandler<Socket>;
  hello: HelloKind | undefined;
}

/**
 * Node completes a TLS write in the event loop's next check phase, and drops an alert that is due before then. If the
 * ServerHello were written from `setImmediate`, a quick client's reply could be read first, and a client that is refused
 * would not learn why. Port messages arrive in the poll phase, so the write completes before the next read.
 */
function inPollPhase(callback: () => void): void {
  const { port1, port2 } = new MessageChannel();
  port1.once('message', () => {
    port1.close();
    callback();
  });
  port2.postMessage(undefined);
}

const HANDSHAKE_RECORD = 22;

/** Whether EOF follows a buffered ClientHello. Other input is cheap for OpenSSL to refuse, and its error is logged. */
function isAbandonedHello(socket: Socket): boolean {
  // `readableEnded` stays false while input is buffered, and Node has no public accessor for the EOF behind it.
  const { _readableState: state } = socket as Socket & {
    readonly _readableState?: { readonly ended?: boolean };
  };
  if (state?.ended === undefined) noteMissing('Socket._readableState');
  const first: Buffer | null = state?.ended && socket.readableLength > 1 ? socket.read(1) : null;
  if (first === null) return false;
  socket.unshift(first);
  return first[0] === HANDSHAKE_RECORD;
}

function peek(socket: Socket): Buffer {
  const bytes: Buffer = socket.read();
  socket.unshift(bytes);
  return bytes;
}

/** Replaces `read`, with which Node passes the buffered input to OpenSSL. A post-quantum hello has about 1.5 KiB. */
function readPiece(this: Socket, size?: number): Buffer | null {
  return Socket.prototype.read.call(this, size ?? Math.min(this.readableLength, HELLO_PIECE_BYTES));
}

/** `removeAllListeners` would turn the socket's table of events into a dictionary, which is three times as large. */
function removeListeners(socket: EventEmitter, event: string): void {
  for (const listener of socket.listeners(event)) socket.off(event, listener);
}

export class TlsHandshaker {
  /** A handshaker with the same settings and session finder resumes the sessions of this one. */
  readonly settings: HandshakeSettings;
  readonly findSession: SessionFinder;
  /** Never listens. Node verifies client certificates only for sockets that a tls.Server has created. */
  readonly #server: Server;
  readonly #refreshTicketKeys: (() => void) | undefined;
  readonly #handshakes = new WeakMap<Socket, PendingHandshake>();
  /** Sockets with input, in the order of their arrival. A turn is scheduled while there are any. */
  readonly #waiting = new Set<Socket>();
  /** Node announces a session without its socket, just before that socket's handshake completes. */
  #newSession: TlsSession | undefined;

  constructor(
    settings: HandshakeSettings,
    findSession: SessionFinder = (_id, onResult) => onResult(undefined),
  ) {
    this.#server = createServer({ ...settings, handshakeTimeout: NO_TIMEOUT });
    this.settings = settings;
    this.findSession = findSession;
    this.#refreshTicketKeys =
      settings.sharedTicketKeys && useTicketKeys(this.#server, settings.sharedTicketKeys);
    this.#useCache('on');
    this.#server.on('secureConnection', (socket) => this.#onSecure(socket));
    this.#server.on('tlsClientError', (error, socket) => this.#onError(error, socket));
  }

  /**
   * Answering a ClientHello takes a millisecond or more, so a reconnecting fleet would stall the thread's other sockets
   * for seconds. A socket is therefore passed to OpenSSL only when it has input, and only a few per turn. A client that has
   * given up by then costs no handshake.
   */
  accept(socket: Socket, handler: HandshakeHandler<Socket>): void {
    // A half-open socket whose client has already disconnected emits no further event.
    if (socket.readableEnded) {
      socket.destroy();
      return;
    }
    this.#handshakes.set(socket, { handler, hello: undefined });
    socket.once('readable', async () => {
      if (socket.readableLength > 0) handler.onStarted?.();
      // A client that gave up in the kernel's accept queue has an unread EOF behind its ClientHello.
      await pollSockets();
      if (this.#waiting.add(socket).size === 1) inPollPhase(this.#takeTurn);
    });
  }

  readonly #takeTurn = (): void => {
    let count = 0;
    for (const socket of this.#waiting) {
      this.#waiting.delete(socket);
      if (isAbandonedHello(socket)) {
        if (noteAbandoned(socket) && !socket.destroyed)
          this.#handshakes.get(socket)!.handler.onFailed(OVERLOADED);
        socket.destroy();
      }
      if (socket.readableLength === 0 || socket.destroyed) continue;
      this.#start(socket);
      if (++count === HANDSHAKES_PER_TURN) break;
    }
    if (this.#waiting.size > 0) inPollPhase(this.#takeTurn);
  };

  #start(socket: Socket): void {
    const hello = helloKind(peek(socket));
    this.#handshakes.get(socket)!.hello = hello;
    this.#refreshTicketKeys?.();
    noteWrapped(socket);
    if (socket.readableLength > HELLO_PIECE_BYTES) socket.read = readPiece;
    // A socket that is created while the server has the cache's listeners can get an input buffer of 16 KiB instead of 1 KiB.
    const needsCache = hello === 'session-id';
    if (!needsCache) this.#useCache('off');
    this.#server.emit('connection', socket);
    if (!needsCache) this.#useCache('on');
  }

  #useCache(state: 'on' | 'off'): void {
    this.#server[state]('newSession', this.#onNewSession)[state]('resumeSession', this.#resumeSession);
  }

  readonly #onNewSession = (id: Buffer, data: Buffer, proceed: () => void): void => {
    this.#newSession = { id: id.toString('latin1'), data: data.toString('latin1') };
    proceed();
  };

  #takeNewSession(socket: TLSSocket): TlsSession | undefined {
    const session = this.#newSession;
    this.#newSession = undefined;
    // It can be left over from a client that was refused.
    return session !== undefined && socket.getSession()?.includes(session.id, 0, 'latin1')
      ? session
      : undefined;
  }

  readonly #resumeSession = (id: Buffer, resume: (error: null, data: Buffer | null) => void): void =>
    this.findSession(id.toString('latin1'), (data) =>
      resume(null, data === undefined ? null : Buffer.from(data, 'latin1')),
    );

  #onSecure(socket: TLSSocket): void {
    // Node's listeners for these events serve only the handshake, and would take memory until the socket closes.
    removeListeners(socket, 'secure');
    removeListeners(socket, 'error');
    socket.on('error', destroyOnError);
    const tcp = tcpOf(socket);
    if (tcp === undefined) return void socket.destroy();
    removeListeners(tcp, 'connect');
    // Node passes the TCP socket's errors on to the TLS socket.
    if (tcp.listenerCount('error') > 1) tcp.off('error', destroyOnError);
    const { recordBytesMax } = this.settings;
    if (recordBytesMax !== undefined) socket.setMaxSendFragment(recordBytesMax);
    sliceLargeWrites(socket, recordBytesMax);
    const certificate = this.settings.requestCert ? socket.getPeerCertificate(true) : undefined;
    const errorCode = socket.authorized ? undefined : String(socket.authorizationError);
    // A resumed session is `authorized` even if it has no certificate.
    const presented = certificate?.raw === undefined ? undefined : { certificate, errorCode };
    this.#take(tcp)?.handler.onSecure(socket, presented, this.#takeNewSession(socket));
  }

  #onError(error: NodeJS.ErrnoException & { reason?: string }, socket: TLSSocket): void {
    const tcp = tcpOf(socket);
    if (tcp === undefined) return void socket.destroy();
    const { handler, hello } = this.#take(tcp) ?? {};
    const { code, syscall, reason = error.message } = error;
    const certificateErrorCode = socket.authorizationError ? String(socket.authorizationError) : undefined;
    // Node also gives the code ECONNRESET to a socket that the hub has closed.
    const isClosedByClient = socket.readableEnded || syscall !== undefined;
    // A TLS 1.3 client finishes before the hub does, so a health check that resets its connection would look the same.
    const hasCertificate = hello !== 'tls-1.3' && tcp.bytesWritten > RESUMED_REPLY_BYTES_MAX;
    socket.destroy();
    if (certificateErrorCode !== undefined || code !== 'ECONNRESET')
      handler?.onFailed({ code, reason, certificateErrorCode });
    else if (isClosedByClient && hasCertificate)
      handler?.onFailed({ code: CLOSED_AFTER_CERTIFICATE, reason, certificateErrorCode });
  }

  #take(tcp: Socket): PendingHandshake | undefined {
    const handshake = this.#handshakes.get(tcp);
    this.#handshakes.delete(tcp);
    return handshake;
  }
}
