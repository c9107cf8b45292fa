import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/**
 * Ends a stream after its pending output. A TCP socket whose peer has finished is closed at once; the kernel still sends
 * its buffer. `end` would close it in a later turn, where the scheduler cannot pace a fleet that leaves together.
 */
export function endStream(stream: Duplex): void {
  const isPlainTcp = Object.getPrototypeOf(stream) === Socket.prototype;
  if (isPlainTcp && stream.readableEnded && stream.writableLength === 0) stream.destroy();
  else stream.end();
}
