// Adapts a WebSocket to a byte stream (MQTT section 6). Frames need not align with packets [MQTT-6.0.0-2].
// Buffered writes are sent as one frame.
import { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { freeWhenWritten } from '../../../storage/base/free-buffer.ts';

/** Status codes of RFC 6455, section 7.4.1. */
const CLOSE = { NORMAL: 1000, UNSUPPORTED_DATA: 1003 } as const;

export class WebSocketStream extends Duplex {
  protected readonly webSocket: WebSocket;

  constructor(webSocket: WebSocket) {
    super({ allowHalfOpen: false });
    this.webSocket = webSocket;
    webSocket.on('message', (data, isBinary) => {
      // With the default binaryType, a message is a single Buffer.
      if (isBinary) this.onMessage(data as Buffer);
      // [MQTT-6.0.0-1]
      else webSocket.close(CLOSE.UNSUPPORTED_DATA, 'MQTT requires binary frames');
    });
    webSocket.on('error', (error) => this.destroy(error));
    // Deliver buffered input before destroying the stream.
    webSocket.on('close', () => this.push(null));
  }

  protected onMessage(message: Buffer): void {
    if (!this.push(message)) this.webSocket.pause();
  }

  override _read(): void {
    if (this.webSocket.isPaused) this.webSocket.resume();
  }

  override _write(chunk: Buffer, _encoding: string, callback: (error?: Error | null) => void): void {
    // An empty write only waits for the earlier ones.
    if (chunk.length === 0) callback();
    else this.webSocket.send(chunk, callback);
  }

  override _writev(
    chunks: readonly { readonly chunk: Buffer }[],
    callback: (error?: Error | null) => void,
  ): void {
    const message = Buffer.concat(chunks.map(({ chunk }) => chunk));
    this.webSocket.send(message, freeWhenWritten(message, callback));
  }

  override _final(callback: (error?: Error | null) => void): void {
    this.webSocket.close(CLOSE.NORMAL);
    callback();
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    this.webSocket.terminate();
    callback(error);
  }
}
