// Adapts a WebSocket to an MQTT byte stream (MQTT section 6). Frames need not align with packets [MQTT-6.0.0-2].
// Buffered writes are sent as one frame.
import { Duplex } from 'node:stream';
import type { RawData, WebSocket } from 'ws';

/** Status codes of RFC 6455, section 7.4.1. */
const CLOSE = { NORMAL: 1000, UNSUPPORTED_DATA: 1003 } as const;

interface WebSocketStreamOptions {
  /** A ping closes the connection if more output than this is buffered, which bounds unread pongs. */
  readonly unreadBytesMax: number;
}

export class WebSocketStream extends Duplex {
  /** Bytes of an incomplete message, which `ws` buffers whole. The listener counts them. */
  partialBytes = 0;
  onPartialMessage: (() => void) | undefined;
  readonly #webSocket: WebSocket;

  constructor(webSocket: WebSocket, { unreadBytesMax }: WebSocketStreamOptions) {
    super();
    this.#webSocket = webSocket;
    webSocket.on('message', (data, isBinary) => this.#receive(data, isBinary));
    webSocket.on('ping', () => {
      if (webSocket.bufferedAmount > unreadBytesMax) this.destroy();
    });
    webSocket.on('error', (error) => this.destroy(error));
    // Deliver buffered input before destroying the stream.
    webSocket.on('close', () => this.push(null));
    this.on('end', () => this.destroy());
  }

  /** True as soon as a Close frame or EOF is read. The stream ends only after the closing handshake. */
  get isClosing(): boolean {
    return this.#webSocket.readyState !== this.#webSocket.OPEN;
  }

  #receive(data: RawData, isBinary: boolean): void {
    // [MQTT-6.0.0-1]
    if (!isBinary) {
      this.#webSocket.close(CLOSE.UNSUPPORTED_DATA, 'MQTT requires binary frames');
      return;
    }
    this.partialBytes = 0;
    // With the default binaryType, a message is a single Buffer.
    if (!this.push(data as Buffer)) this.#webSocket.pause();
  }

  override _read(): void {
    if (this.#webSocket.isPaused) this.#webSocket.resume();
  }

  override _write(chunk: Buffer, _encoding: string, callback: (error?: Error | null) => void): void {
    this.#webSocket.send(chunk, callback);
  }

  override _writev(
    chunks: readonly { readonly chunk: Buffer }[],
    callback: (error?: Error | null) => void,
  ): void {
    this.#webSocket.send(Buffer.concat(chunks.map(({ chunk }) => chunk)), callback);
  }

  override _final(callback: (error?: Error | null) => void): void {
    this.#webSocket.close(CLOSE.NORMAL);
    callback();
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    this.#webSocket.terminate();
    callback(error);
  }
}
