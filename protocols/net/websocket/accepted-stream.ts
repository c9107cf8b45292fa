// The server's side of a WebSocket connection. It sees the socket's reads, so it can report incomplete messages.
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { WebSocket } from 'ws';
import { setTcpKeepalive, type TcpKeepalive } from '../tcp-keepalive.ts';
import { WebSocketStream } from './stream.ts';

/** Emits `partial` when {@link partialBytes} grows, and `closing` behind the input that preceded a Close frame or EOF. */
export class AcceptedWebSocket extends WebSocketStream {
  partialBytes = 0;
  readonly #socket: Socket;
  /** The messages that the current read has completed. They become one chunk, because each chunk costs the reader time. */
  #messages: Buffer[] = [];
  #isHeld = false;
  #hasReportedClosing = false;

  /** @param unreadBytesMax a ping closes the connection if more output than this is buffered, which bounds unread pongs */
  constructor(webSocket: WebSocket, socket: Socket, unreadBytesMax: number) {
    super(webSocket);
    this.#socket = socket;
    webSocket.on('ping', () => {
      if (webSocket.bufferedAmount > unreadBytesMax) this.destroy();
    });
    // When the socket closes, `ws` parses the input that it had left unread.
    webSocket.prependListener('close', () => this.#pushMessages());
    // `ws` has added its listeners already, and parses synchronously.
    socket.on('data', (chunk: Buffer) => this.#afterRead(chunk.length));
    socket.on('end', () => this.#reportClosing());
  }

  get bytesRead(): number {
    return this.#socket.bytesRead;
  }

  get isEncrypted(): boolean {
    return this.#socket instanceof TLSSocket;
  }

  get isClosing(): boolean {
    return this.webSocket.readyState !== this.webSocket.OPEN;
  }

  setTcpKeepalive(keepalive: TcpKeepalive): void {
    setTcpKeepalive(this.#socket, keepalive);
  }

  destroySoon(): void {
    this.end(() => this.destroy());
  }

  /** Stops or restarts reading the socket. Unlike `pause`, it takes effect in the middle of a message. */
  holdInput(isHeld: boolean): void {
    this.#isHeld = isHeld;
    if (isHeld) this.webSocket.pause();
    else this._read();
  }

  override _read(): void {
    if (!this.#isHeld) super._read();
  }

  protected override onMessage(message: Buffer): void {
    this.#messages.push(message);
  }

  #afterRead(bytes: number): void {
    if (this.#messages.length > 0) this.#pushMessages();
    else if (!this.destroyed) {
      this.partialBytes += bytes;
      this.emit('partial', bytes);
    }
    if (this.isClosing) this.#reportClosing();
  }

  #pushMessages(): void {
    const messages = this.#messages;
    if (messages.length === 0) return;
    this.#messages = [];
    this.partialBytes = 0;
    super.onMessage(messages.length === 1 ? messages[0]! : Buffer.concat(messages));
  }

  #reportClosing(): void {
    if (this.#hasReportedClosing) return;
    this.#hasReportedClosing = true;
    this.emit('closing');
  }
}
