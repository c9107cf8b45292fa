// Limits the size of each write to a TLS socket. Node encrypts a whole write into one native buffer, and keeps that
// buffer until the socket closes, so even an idle connection would hold as much memory as its largest write.
import type { TLSSocket } from 'node:tls';

/** A slice takes an iteration of the event loop, so slices are large while few sockets write in bulk. */
const SLICE_BYTES_MAX = 2 * 1024 * 1024;
const SLICE_BYTES_MIN = 32 * 1024;
/** Divided among `bulkSockets` to give the slice size. */
const SHARED_BYTES = 16 * 1024 * 1024;

type WriteCallback = (error?: Error | null) => void;
interface Chunk {
  readonly chunk: Buffer | string;
  readonly encoding: BufferEncoding;
}

/** The open sockets of this thread that have had a write above SLICE_BYTES_MIN. */
const bulkSockets = new Set<TLSSocket>();

/** Makes the socket encrypt large writes slice by slice. A write still completes, and leaves `writableLength`, as a whole. */
export function sliceLargeWrites(socket: TLSSocket): void {
  socket._write = write;
  socket._writev = writev;
}

function write(this: TLSSocket, chunk: Chunk['chunk'], encoding: BufferEncoding, done: WriteCallback): void {
  if (fitsOneSlice(this)) unsliced(this)._write.call(this, chunk, encoding, done);
  else writeSlices(this, [toBuffer({ chunk, encoding })], done);
}

function writev(this: TLSSocket, chunks: Chunk[], done: WriteCallback): void {
  if (fitsOneSlice(this)) unsliced(this)._writev.call(this, chunks, done);
  else writeSlices(this, chunks.map(toBuffer), done);
}

function unsliced(socket: TLSSocket): Required<Pick<TLSSocket, '_write' | '_writev'>> {
  return Object.getPrototypeOf(socket);
}

function toBuffer({ chunk, encoding }: Chunk): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk;
}

/** `writableLength` includes the write that is starting. */
function fitsOneSlice(socket: TLSSocket): boolean {
  if (socket.writableLength <= SLICE_BYTES_MIN || socket.destroyed) return true;
  if (!bulkSockets.has(socket)) {
    bulkSockets.add(socket);
    socket.once('close', () => bulkSockets.delete(socket));
  }
  return socket.writableLength <= sliceBytes();
}

function sliceBytes(): number {
  return Math.max(SLICE_BYTES_MIN, Math.min(SLICE_BYTES_MAX, Math.floor(SHARED_BYTES / bulkSockets.size)));
}

function writeSlices(socket: TLSSocket, buffers: Buffer[], done: WriteCallback): void {
  let index = 0;
  const writeNext: WriteCallback = (error) => {
    if (error || socket.destroyed || index === buffers.length) return done(error);
    const slice: Chunk[] = [];
    for (let freeBytes = sliceBytes(); freeBytes > 0 && index < buffers.length; ) {
      const buffer = buffers[index]!;
      // Node ignores the encoding of a Buffer.
      slice.push({ chunk: buffer.subarray(0, freeBytes), encoding: 'binary' });
      if (buffer.length > freeBytes) buffers[index] = buffer.subarray(freeBytes);
      else index++;
      freeBytes -= buffer.length;
    }
    unsliced(socket)._writev.call(socket, slice, writeNext);
  };
  writeNext();
}
