// Passes small writes to an idle TCP socket straight to the kernel. Node's stream creates a native request object for
// each write, even though nearly all of them complete at once.
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { ClientSocket } from './socket-source.ts';

/** Above this size, the stream's overhead does not matter, and partial writes become likely. */
export const DIRECT_WRITE_BYTES_MAX = 16 * 1024;

/** Gets own properties instead of a subclass, because `setPrototypeOf` gives each socket its own hidden class. */
interface DirectSocket extends Socket {
  descriptor: number;
  directBytes: number;
}

/**
 * Does nothing unless the socket is plain TCP and has a descriptor, which excludes Windows. Direct writes neither restart
 * the socket's `setTimeout` timer nor count in its `bytesWritten`; use {@link totalBytesWritten}.
 */
export function enableDirectWrites(socket: ClientSocket): void {
  if (Object.getPrototypeOf(socket) !== Socket.prototype) return;
  const descriptor = (socket as { _handle?: { fd?: unknown } | null })._handle?.fd;
  if (typeof descriptor !== 'number' || descriptor < 0) return;
  const direct = socket as DirectSocket;
  direct.descriptor = descriptor;
  direct.directBytes = 0;
  direct.write = write;
}

export function totalBytesWritten(socket: ClientSocket & { readonly directBytes?: number }): number {
  return socket.bytesWritten + (socket.directBytes ?? 0);
}

function write(this: DirectSocket, chunk: Uint8Array | string, encoding?: unknown, done?: unknown): boolean {
  let rest = chunk;
  const isPlain = typeof chunk !== 'string' && encoding === undefined && done === undefined;
  if (isPlain && chunk.length <= DIRECT_WRITE_BYTES_MAX && isIdle(this)) {
    const count = tryWrite(this.descriptor, chunk);
    this.directBytes += count;
    if (count === chunk.length) return true;
    rest = chunk.subarray(count);
  }
  return Socket.prototype.write.call(this, rest, encoding as BufferEncoding, done as () => void);
}

/** `writable` turns false before the descriptor is closed, after which its number may belong to another file. */
function isIdle(socket: Socket): boolean {
  return socket.writable && socket.writableLength === 0 && socket.writableCorked === 0;
}

/** Returns the number of bytes written. The descriptor is non-blocking. */
function tryWrite(descriptor: number, bytes: Uint8Array): number {
  try {
    return writeSync(descriptor, bytes, 0, bytes.length);
  } catch {
    // The stream repeats the write, and then waits for a full socket or reports a broken one.
    return 0;
  }
}
