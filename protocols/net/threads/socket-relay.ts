// The I/O thread's side of a connection: carries out the main thread's commands and reports the socket's events.
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { pollSockets } from '../../../storage/base/event-loop.ts';
import { freeWhenWritten } from '../../../storage/base/free-buffer.ts';
import { destroyOnError } from '../destroy-on-error.ts';
import { readChunks } from '../direct-reads.ts';
import { noteWindow, slicePackets } from '../packet-slices.ts';
import { LOCAL_SOCKETS } from '../socket-source.ts';
import { setTcpKeepalive } from '../tcp-keepalive.ts';
import type { TlsHandshaker } from '../tls-handshaker.ts';
import type { AcceptedWebSocket } from '../websocket/accepted-stream.ts';
import { upgradeToWebSocket, type WebSocketSettings } from '../websocket/upgrade.ts';
import { type BatchWriter, detached } from './batch.ts';
import {
  CHUNK_COST_BYTES,
  type ErrorText,
  errorText,
  type IoEvent,
  READ_WINDOW_BYTES_MAX,
  READ_WINDOW_BYTES_MIN,
  SHARED_READ_BYTES,
  type SocketCommand,
} from './messages.ts';

/** The state that a thread's relays share. */
export interface RelayContext {
  readonly events: BatchWriter<IoEvent>;
  /** The sum of the sockets' unconsumed input beyond their minimum window. */
  sharedReadBytes: number;
  onClosed(id: number): void;
}

/** The listening socket that accepted a connection. */
export interface RelayOrigin {
  readonly isWebSocket: boolean;
  handshaker(): TlsHandshaker;
}

const RELAY = Symbol('relay');

/** All streams share the listeners at the end of this file, so that a connection needs no closures. */
type RelayedStream = Duplex & { [RELAY]: SocketRelay };

export class SocketRelay {
  readonly #id: number;
  readonly #context: RelayContext;
  readonly #origin: RelayOrigin;
  readonly #tcp: Socket;
  /** Replaced by the TLS socket after a handshake. */
  #socket: Socket;
  /** Takes the socket's place after an upgrade. */
  #webSocket: AcceptedWebSocket | undefined;
  #unconsumedBytes = 0;
  #isForwarding = false;
  #isClosed = false;
  #error: ErrorText | undefined;

  /** @param socket accepted with `pauseOnConnect` */
  constructor(id: number, socket: Socket, context: RelayContext, origin: RelayOrigin) {
    this.#id = id;
    this.#tcp = socket;
    this.#socket = socket;
    this.#context = context;
    this.#origin = origin;
    this.#reportClose(socket);
  }

  get #stream(): Socket | AcceptedWebSocket {
    return this.#webSocket ?? this.#socket;
  }

  write(bytes: Buffer): void {
    const stream = this.#stream;
    const chunk = stream.writableLength === 0 ? bytes : detached(bytes);
    stream.write(chunk, freeWhenWritten(chunk));
  }

  handle(command: SocketCommand): void {
    const id = this.#id;
    const socket: Duplex = this.#stream;
    const { events } = this.#context;
    if (socket.destroyed) return;
    switch (command.type) {
      case 'watch':
        socket.read(0);
        break;
      case 'read-proxy-header':
        LOCAL_SOCKETS.readProxyHeader(this.#socket, (result) =>
          events.send({ type: 'proxy-header', id, result }),
        );
        socket.resume();
        break;
      case 'start-tls':
        this.#startTls();
        break;
      case 'start-websocket':
        this.#startWebSocket(command.settings);
        break;
      case 'forward':
        this.#forward();
        break;
      case 'slice-packets':
        slicePackets(socket);
        break;
      case 'note-window':
        noteWindow(socket, command.window);
        break;
      case 'consumed':
        this.#addUnconsumed(-command.bytes);
        if (this.#hasWindow()) this.#holdInput(false);
        break;
      case 'confirm':
        socket.write('', (error) => error || this.#sendProgress('confirmed'));
        break;
      case 'poll':
        void pollSockets().then(() => events.send({ type: 'polled', id }));
        break;
      case 'end':
        socket.once('finish', () => this.#sendProgress('finished')).end();
        break;
      case 'set-keepalive':
        setTcpKeepalive(this.#tcp, command.keepalive);
        break;
      case 'reset':
        LOCAL_SOCKETS.reset(this.#tcp, this.#socket);
        break;
      case 'destroy':
        socket.destroy();
    }
  }

  #startTls(): void {
    const id = this.#id;
    const { events } = this.#context;
    // A client that disconnects during the handshake must not hold its slot until the deadline.
    this.#socket.allowHalfOpen = false;
    this.#origin.handshaker().accept(this.#socket, {
      onFailed: (error) => events.send({ type: 'tls-failed', id, error }),
      onStarted: () => events.send({ type: 'tls-started', id }),
      onSecure: (socket, presented, session) => {
        // The TLS socket reports both, and a second listener for an event takes an array.
        this.#tcp.off('error', onError).off('close', onClose);
        socket.off('error', destroyOnError);
        this.#socket = socket;
        this.#reportClose(socket);
        events.send({ type: 'secure', id, presented, session });
        // Without waiting for the command, because a reset would discard the input that is already decrypted.
        if (!this.#origin.isWebSocket) this.#forward();
      },
    });
  }

  #startWebSocket(settings: WebSocketSettings): void {
    const id = this.#id;
    const { events } = this.#context;
    upgradeToWebSocket(this.#socket, settings, {
      onRejected: (reason) => events.send({ type: 'upgrade-rejected', id, reason }),
      onUpgraded: (stream) => {
        this.#webSocket = stream;
        this.#reportClose(stream);
        stream.on('partial', (bytes: number) => {
          this.#useWindow(bytes);
          events.send({ type: 'partial', id, bytes });
        });
        stream.on('closing', () => events.send({ type: 'closing', id }));
        this.#sendProgress('upgraded');
        this.#forward();
      },
    });
  }

  #forward(): void {
    if (this.#isForwarding) return;
    this.#isForwarding = true;
    const stream = this.#stream;
    // The main thread decides when to end.
    stream.allowHalfOpen = true;
    readChunks(stream, onChunk);
    stream.on('end', onEnd).resume();
  }

  onChunk(chunk: Buffer): void {
    if (this.#isClosed) return;
    this.#useWindow(chunk.length);
    this.#context.events.moveBytes(this.#id, chunk);
  }

  onInputEnded(): void {
    this.#sendAfterInput({ type: 'ended', id: this.#id });
  }

  #useWindow(bytes: number): void {
    this.#addUnconsumed(bytes + CHUNK_COST_BYTES);
    if (!this.#hasWindow()) this.#holdInput(true);
  }

  #holdInput(isHeld: boolean): void {
    if (this.#webSocket !== undefined) this.#webSocket.holdInput(isHeld);
    else if (isHeld) this.#socket.pause();
    else this.#socket.resume();
  }

  #sendProgress(type: 'upgraded' | 'confirmed' | 'finished'): void {
    this.#context.events.send({ type, id: this.#id });
  }

  #hasWindow(): boolean {
    const isShort = this.#context.sharedReadBytes >= SHARED_READ_BYTES;
    return this.#unconsumedBytes < (isShort ? READ_WINDOW_BYTES_MIN : READ_WINDOW_BYTES_MAX);
  }

  #addUnconsumed(bytes: number): void {
    const before = Math.max(this.#unconsumedBytes, READ_WINDOW_BYTES_MIN);
    this.#unconsumedBytes += bytes;
    this.#context.sharedReadBytes += Math.max(this.#unconsumedBytes, READ_WINDOW_BYTES_MIN) - before;
  }

  #reportClose(stream: Duplex): void {
    (stream as RelayedStream)[RELAY] = this;
    stream.on('error', onError).on('close', onClose);
  }

  onStreamError(error: Error): void {
    this.#error ??= errorText(error);
  }

  onStreamClosed(stream: Duplex): void {
    // The outermost stream reports the close, because it may emit its last events after the TCP socket has closed.
    if (stream !== this.#stream) return;
    this.#isClosed = true;
    this.#addUnconsumed(-this.#unconsumedBytes);
    this.#context.onClosed(this.#id);
    // A TLS socket closes after its TCP socket, and only then reports why its handshake failed.
    process.nextTick(() => this.#sendAfterInput({ type: 'closed', id: this.#id, error: this.#error }));
  }

  /** Starts a new batch, so that the main thread runs the ticks and promises of earlier input first, as after a read. */
  #sendAfterInput(event: IoEvent): void {
    this.#context.events.flush();
    this.#context.events.send(event);
  }
}

function onChunk(this: Duplex, chunk: Buffer): void {
  (this as RelayedStream)[RELAY].onChunk(chunk);
}

function onEnd(this: RelayedStream): void {
  this[RELAY].onInputEnded();
}

function onError(this: RelayedStream, error: Error): void {
  this[RELAY].onStreamError(error);
  destroyOnError.call(this);
}

function onClose(this: RelayedStream): void {
  this[RELAY].onStreamClosed(this);
}
