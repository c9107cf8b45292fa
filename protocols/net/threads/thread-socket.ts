// The main thread's side of a connection whose socket belongs to an I/O thread.
import { Duplex } from 'node:stream';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import type { ClientSocket, ProxyResult } from '../socket-source.ts';
import type { TcpKeepalive } from '../tcp-keepalive.ts';
import type { HandshakeHandler, TlsHandshaker } from '../tls-handshaker.ts';
import type { UpgradeHandler, WebSocketSettings } from '../websocket/upgrade.ts';
import { type BatchWriter, detached } from './batch.ts';
import {
  CHUNK_COST_BYTES,
  type Command,
  type Endpoints,
  errorFrom,
  READ_WINDOW_BYTES_MIN,
  type SocketEvent,
  UNCONFIRMED_BYTES_MAX,
} from './messages.ts';

/** The listening socket that accepted a connection. */
export interface SocketOrigin {
  readonly commands: BatchWriter<Command>;
  readonly allowHalfOpen: boolean;
  /** Makes the thread use the handshaker's settings from now on. */
  useTls(handshaker: TlsHandshaker): void;
}

export class ThreadSocket extends Duplex implements ClientSocket {
  readonly remoteAddress: string | undefined;
  readonly localAddress: string | undefined;
  readonly localPort: number | undefined;
  /** Only for inspection. The thread may have closed it. */
  readonly threadDescriptor: number | undefined;
  bytesRead = 0;
  /** Excludes TLS framing. WebSocket framing is added whenever the thread confirms output. */
  partialBytes = 0;
  isClosing = false;
  readonly #id: number;
  readonly #origin: SocketOrigin;
  readonly #commands: BatchWriter<Command>;
  /** Input that has arrived since the last `consumed` command. */
  #receivedBytes = 0;
  #unconfirmedBytes = 0;
  #isForwarding = false;
  #hasEnded = false;
  #hasFinished = false;
  /** The thread's socket is closed. Input may still be buffered here. */
  #isClosed = false;
  #onProxyHeader: ((result: ProxyResult) => void) | undefined;
  #handshake: HandshakeHandler<ThreadSocket> | undefined;
  #upgrade: UpgradeHandler<ThreadSocket> | undefined;
  /** Completes the write in progress. */
  #onConfirmed: (() => void) | undefined;
  #onFinished: (() => void) | undefined;
  #polls: (() => void)[] | undefined;

  constructor(id: number, endpoints: Endpoints, origin: SocketOrigin) {
    super({ allowHalfOpen: origin.allowHalfOpen });
    this.#id = id;
    this.#origin = origin;
    this.#commands = origin.commands;
    this.remoteAddress = endpoints.remoteAddress;
    this.localAddress = endpoints.localAddress;
    this.localPort = endpoints.localPort;
    this.threadDescriptor = endpoints.descriptor;
  }

  /** Call after the listener has seen the socket. If nothing reads it yet, the thread watches for a disconnect. */
  watchIfWaiting(): void {
    const isRead =
      this.readableFlowing || (this.#onProxyHeader ?? this.#handshake ?? this.#upgrade) !== undefined;
    if (!isRead && !this.destroyed) this.#commands.send({ type: 'watch', id: this.#id });
  }

  readProxyHeader(onResult: (result: ProxyResult) => void): void {
    this.#onProxyHeader = onResult;
    this.#commands.send({ type: 'read-proxy-header', id: this.#id });
  }

  startTls(handshaker: TlsHandshaker, handler: HandshakeHandler<ThreadSocket>): void {
    this.#handshake = handler;
    this.#origin.useTls(handshaker);
    this.#commands.send({ type: 'start-tls', id: this.#id });
  }

  startWebSocket(settings: WebSocketSettings, handler: UpgradeHandler<ThreadSocket>): void {
    this.#upgrade = handler;
    this.#commands.send({ type: 'start-websocket', id: this.#id, settings });
  }

  async pollInput(): Promise<void> {
    // The stream asks for input in a later tick, and emits `end` in a later tick too.
    await nextTurn();
    if (!this.#isClosed && !this.destroyed) {
      this.#commands.send({ type: 'poll', id: this.#id });
      await new Promise<void>((resolve) => {
        this.#polls = [...(this.#polls ?? []), resolve];
      });
    }
    await nextTurn();
  }

  slicePacketsInThread(): void {
    this.#commands.send({ type: 'slice-packets', id: this.#id });
  }

  noteWindowInThread(window: number): void {
    this.#commands.send({ type: 'note-window', id: this.#id, window });
  }

  reset(): void {
    this.#commands.send({ type: 'reset', id: this.#id });
    this.destroy();
  }

  setTcpKeepalive(keepalive: TcpKeepalive): void {
    this.#commands.send({ type: 'set-keepalive', id: this.#id, keepalive });
  }

  destroySoon(): void {
    this.end(() => this.destroy());
  }

  onBytes(bytes: Buffer): void {
    if (this.destroyed) return;
    this.bytesRead += bytes.length;
    this.#receivedBytes += bytes.length + CHUNK_COST_BYTES;
    this.partialBytes = 0;
    this.push(this.readableFlowing ? bytes : detached(bytes));
  }

  onEvent(event: SocketEvent): void {
    if (this.destroyed) return;
    switch (event.type) {
      case 'proxy-header':
        this.#onProxyHeader?.(event.result);
        this.#onProxyHeader = undefined;
        break;
      case 'tls-started':
        this.#handshake?.onStarted?.();
        break;
      case 'secure':
        this.#handshake?.onSecure(this, event.presented, event.session);
        this.#handshake = undefined;
        break;
      case 'tls-failed':
        this.#handshake?.onFailed(event.error);
        break;
      case 'upgraded':
        this.#upgrade?.onUpgraded(this);
        this.#upgrade = undefined;
        break;
      case 'upgrade-rejected':
        this.#upgrade?.onRejected(event.reason);
        break;
      case 'partial':
        this.#onPartialMessage(event.bytes);
        break;
      case 'closing':
        this.isClosing = true;
        break;
      case 'confirmed':
        this.#completeWrite();
        break;
      case 'polled':
        this.#polls?.shift()?.();
        if (this.#polls?.length === 0) this.#polls = undefined;
        break;
      case 'ended':
        this.#hasEnded = true;
        this.push(null);
        // Like a TCP socket, emit `end` even while paused if no input is buffered.
        this.read(0);
        break;
      case 'finished':
        this.#hasFinished = true;
        this.#onFinished?.();
        break;
      case 'closed':
        this.onClosed(event.error && errorFrom(event.error));
    }
  }

  /** The thread reads on only after the protocol has had the chance to apply its limits. */
  #onPartialMessage(bytes: number): void {
    this.partialBytes += bytes;
    this.emit('partial', bytes);
    if (!this.destroyed)
      this.#commands.send({ type: 'consumed', id: this.#id, bytes: bytes + CHUNK_COST_BYTES });
  }

  onClosed(error: Error | undefined): void {
    this.#isClosed = true;
    this.#resolvePolls();
    // After an orderly close, the stream destroys itself when its input has been read.
    if (!this.#hasEnded || !this.#hasFinished) this.destroy(error);
  }

  override _read(): void {
    if (!this.#isForwarding) {
      this.#isForwarding = true;
      this.#commands.send({ type: 'forward', id: this.#id });
    }
    if (this.#receivedBytes < READ_WINDOW_BYTES_MIN / 2) return;
    this.#commands.send({ type: 'consumed', id: this.#id, bytes: this.#receivedBytes });
    this.#receivedBytes = 0;
  }

  override _write(chunk: Buffer, _encoding: string, callback: () => void): void {
    this.#send([chunk], chunk.length, callback);
  }

  override _writev(writes: readonly { readonly chunk: Buffer }[], callback: () => void): void {
    const chunks = writes.map(({ chunk }) => chunk);
    const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    this.#send(chunks, length, callback);
  }

  override _final(callback: () => void): void {
    this.#onFinished = callback;
    this.#commands.send({ type: 'end', id: this.#id });
  }

  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    if (!this.#isClosed) this.#commands.send({ type: 'destroy', id: this.#id });
    this.#resolvePolls();
    process.nextTick(() => this.#completeWrite());
    callback(error);
  }

  /** Small writes complete at once. Others stay in `writableLength`, and so in the memory budgets, until confirmed. */
  #send(chunks: readonly Buffer[], length: number, callback: () => void): void {
    if (CHECKS_BUFFERS) chunks.forEach(assertNotFreed);
    if (length > 0) {
      this.#commands.copyBytes(this.#id, chunks, length);
      this.#unconfirmedBytes += length + CHUNK_COST_BYTES;
    }
    if (this.#unconfirmedBytes <= UNCONFIRMED_BYTES_MAX) {
      callback();
      return;
    }
    this.#onConfirmed = callback;
    this.#commands.send({ type: 'confirm', id: this.#id });
  }

  #completeWrite(): void {
    const callback = this.#onConfirmed;
    this.#onConfirmed = undefined;
    this.#unconfirmedBytes = 0;
    callback?.();
  }

  #resolvePolls(): void {
    for (const resolve of this.#polls?.splice(0) ?? []) resolve();
  }
}
