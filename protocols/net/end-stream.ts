import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { tcpOf } from './wrapped-socket.ts';

/**
 * Ends a stream after its pending output. A socket whose peer has finished is closed at once; the kernel still sends
 * its buffer. `end` would close it in a later turn, where the scheduler cannot pace a fleet that leaves together.
 */
export function endStream(stream: Duplex): void {
  const isFinished = stream.readableEnded && stream.writableLength === 0;
  if (isFinished && Object.getPrototypeOf(stream) === Socket.prototype) stream.destroy();
  else stream.end();
  // By the next tick, `end` has passed the close_notify alert to the kernel.
  if (isFinished && stream instanceof TLSSocket) process.nextTick(freeTls, stream);
}

/**
 * OpenSSL keeps a read buffer of 16 KiB after the peer's close_notify. Node frees it at once if the TCP socket is destroyed
 * first. Otherwise it does so at the end of the turn, in which it may read the alerts of a whole fleet.
 */
function freeTls(socket: TLSSocket): void {
  tcpOf(socket)?.destroy();
  socket.destroy();
}
