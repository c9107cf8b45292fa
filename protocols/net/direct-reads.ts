// Reads a thread's TCP and TLS sockets into one buffer, and passes copies straight to their protocol. Node's stream allocates
// an ArrayBuffer for each read, which costs a saturated hub up to a tenth more CPU time.
//
// This is the `onread` option of `net.Socket`, which Node does not offer for accepted sockets. It is therefore set through
// the socket's internal fields; if they are missing, the socket stays an ordinary stream.
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { freeBuffer, isWorthFreeing } from '../../storage/base/free-buffer.ts';
import { noteMissing } from '../../storage/base/node-internals.ts';
import { SLAB_VIEW_BYTES_MAX, Slabs } from '../../storage/base/slabs.ts';
import { descriptorOf } from './socket-memory.ts';
import type { ClientStream } from './socket-source.ts';

const READ_BYTES = 64 * 1024;
/** Consecutive small chunks after which a socket changes over, for good. Copying bulk input costs more than it saves. */
export const SMALL_CHUNKS_MIN = 3;
/** A smaller chunk is cheaper to copy whole than frame by frame. */
const LENT_BYTES_MIN = 8 * 1024;
const SLAB_BYTES = 8 * 1024;
/** Below this length, a loop is faster than a native call. */
const LOOP_BYTES_MAX = 128;

interface DirectSocket extends Socket {
  readonly _handle?: { useUserBuffer?(buffer: Buffer): void } | null;
  onChunk(chunk: Buffer): void;
  onLentChunk: ((chunk: Buffer) => void) | undefined;
  /** Consecutive small chunks, until the socket changes over. */
  smallChunks: number;
  [field: symbol]: unknown;
}

const FIELDS = Object.getOwnPropertySymbols(new Socket());
const BUFFER_FIELD = FIELDS.find(({ description }) => description === 'kBuffer');
const CALLBACK_FIELD = FIELDS.find(({ description }) => description === 'kBufferCb');

const readBuffer = Buffer.allocUnsafeSlow(READ_BYTES);
const slabs = new Slabs(SLAB_BYTES);

/**
 * Like `stream.on('data', onChunk)`, but `onChunk` must be the only consumer, until the stream has closed. A chunk is never
 * overwritten. Its ArrayBuffer may hold other connections' input, unless the chunk covers all of it.
 * @param onChunk is called with the stream as `this`
 * @param onLentChunk may receive large chunks instead, without a copy. They are overwritten or freed after it returns.
 */
export function readChunks(
  stream: ClientStream,
  onChunk: (this: Duplex, chunk: Buffer) => void,
  onLentChunk?: (chunk: Buffer) => void,
): void {
  // The chunks of other streams may belong to their writer.
  const ownsChunks = stream instanceof Socket || stream.pollInput !== undefined;
  const onData = onLentChunk !== undefined && ownsChunks ? lendAndFree(onChunk, onLentChunk) : onChunk;
  stream.on('data', onData);
  const prototype = Object.getPrototypeOf(stream);
  if (prototype !== Socket.prototype && prototype !== TLSSocket.prototype) return;
  if (!BUFFER_FIELD || !CALLBACK_FIELD) {
    noteMissing('Socket[kBuffer]');
    return;
  }
  const socket = stream as DirectSocket;
  // A socket without a descriptor, as on Windows, may complete its reads in the background.
  if ((descriptorOf(socket) ?? -1) < 0) return;
  if (socket._handle?.useUserBuffer === undefined) {
    noteMissing('Socket._handle.useUserBuffer');
    return;
  }
  socket.onChunk = onData;
  // A write to a TLS socket can decrypt its input at once, which would overwrite a chunk that is lent.
  socket.onLentChunk = prototype === Socket.prototype ? onLentChunk : undefined;
  socket[CALLBACK_FIELD] = onRead;
  // With `onread`, Socket's own methods start and stop reading regardless of the stream's buffer. A paused socket would
  // not notice a reset, and `read` would defeat backpressure.
  stream.pause = Duplex.prototype.pause;
  stream.resume = Duplex.prototype.resume;
  stream.read = Duplex.prototype.read;
  socket.smallChunks = 0;
  // The count comes first, because the consumer may free the chunk.
  if (socket.onLentChunk === undefined) socket.prependListener('data', countChunk);
  else changeOver(socket);
}

function lendAndFree(
  onChunk: (this: Duplex, chunk: Buffer) => void,
  onLentChunk: (chunk: Buffer) => void,
): typeof onChunk {
  return function (chunk) {
    if (!isWorthFreeing(chunk)) return onChunk.call(this, chunk);
    onLentChunk(chunk);
    freeBuffer(chunk);
  };
}

function changeOver(socket: DirectSocket): void {
  socket[BUFFER_FIELD!] = readBuffer;
  socket._handle!.useUserBuffer!(readBuffer);
}

function countChunk(this: DirectSocket, { length }: Buffer): void {
  this.smallChunks = length > SLAB_VIEW_BYTES_MAX ? 0 : this.smallChunks + 1;
  if (this.smallChunks !== SMALL_CHUNKS_MIN || this.destroyed) return;
  this.off('data', countChunk);
  changeOver(this);
}

/** Returns false to stop reading, until the stream asks for more. */
function onRead(this: DirectSocket, length: number): boolean {
  const isFlowing = this.readableFlowing === true && this.readableLength === 0;
  if (length >= LENT_BYTES_MIN && isFlowing && this.onLentChunk !== undefined) {
    this.onLentChunk(readBuffer.subarray(0, length));
    return true;
  }
  const chunk = slabs.allocate(length);
  if (length < LOOP_BYTES_MAX) for (let at = 0; at < length; at++) chunk[at] = readBuffer[at]!;
  else readBuffer.copy(chunk, 0, 0, length);
  if (!isFlowing) return this.push(chunk);
  this.onChunk(chunk);
  return true;
}
