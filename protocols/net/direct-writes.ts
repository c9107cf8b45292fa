// Passes small writes to an idle TCP socket straight to the kernel. Node's stream creates a native request object for
// each write, even though nearly all of them complete at once.

import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { descriptorOf } from './socket-memory.ts';
import type { ClientSocket } from './socket-source.ts';

/** Above this size, the stream's overhead does not matter, and partial writes become likely. */
export const DIRECT_WRITE_BYTES_MAX = 16 * 1024;

export interface DirectWriter {
  /** Passes bytes to the kernel unless earlier output is pending. Returns how many it took; the rest needs `write`. */
  tryWrite(bytes: Uint8Array, start: number, length: number): number;
}

/** Gets own properties instead of a subclass, because `setPrototypeOf` gives each socket its own hidden class. */
interface DirectSocket extends Socket, DirectWriter {
  descriptor: number;
  directBytes: number;
}

/**
 * Does nothing unless the socket is plain TCP and has a descriptor, which excludes Windows. Direct writes neither restart
 * the socket's `setTimeout` timer nor count in its `bytesWritten`; use {@link totalBytesWritten}.
 */
export function enableDirectWrites(socket: ClientSocket): void {
  if (Object.getPrototypeOf(socket) !== Socket.prototype) return;
  const descriptor = descriptorOf(socket as Socket);
  if (typeof descriptor !== 'number' || descriptor < 0) return;
  const direct = socket as DirectSocket;
  direct.descriptor = descriptor;
  direct.directBytes = 0;
  direct.tryWrite = tryWrite;
  direct.write = write;
}

export function totalBytesWritten(socket: ClientSocket & { readonly directBytes?: number }): number {
  return socket.bytesWritten + (socket.directBytes ?? 0);
}

function write(this: DirectSocket, chunk: Uint8Array | string, encoding?: unknown, done?: unknown): boolean {
  let rest = chunk;
  const isPlain = typeof chunk !== 'string' && encoding === undefined && done === undefined;
  if (isPlain && chunk.length <= DIRECT_WRITE_BYTES_MAX) {
    const count = this.tryWrite(chunk, 0, chunk.length);
    if (count > 0 && count === chunk.length) return true;
    if (count > 0) rest = chunk.subarray(count);
  }
  return Socket.prototype.write.call(this, rest, encoding as BufferEncoding, done as () => void);
}

/** `writable` turns false before the descriptor is closed, after which its number may belong to another file. */
function isIdle(socket: Socket): boolean {
  return socket.writable && socket.writableLength === 0 && socket.writableCorked === 0;
}

/** The descriptor is non-blocking. */
function tryWrite(this: DirectSocket, bytes: Uint8Array, start: number, length: number): number {
  if (!isIdle(this)) return 0;
  try {
    const count = writeSync(this.descriptor, bytes, start, length);
    this.directBytes += count;
    return count;
  } catch {
    // The stream repeats the write, and then waits for a full socket or reports a broken one.
    return 0;
  }
}
