// Passes a stream's large writes to its transport one slice at a time. A write still completes, and leaves
// `writableLength`, as a whole.
import type { Writable } from 'node:stream';
import { SOCKET_MEMORY } from './socket-memory.ts';

/** Node completes the TLS writes of all sockets without polling in between, so a write pauses after this many slices. */
const SLICES_PER_TURN = 8;
/** This much of a write passes while socket memory is short, so that small messages still flow. */
const UNPAUSED_BYTES = 32 * 1024;

export interface Slicer {
  /** Whether the rest of a large write obeys `SocketMemory.isOutputPaused`. */
  readonly waitsForMemory?: boolean;
  /**
   * Returns the length of the next slice, from 1 to `bytes`. It is called for every slice, in order.
   * After a write's first slice, 0 means that the slicer has kept a copy of the rest, which completes the write.
   * @param buffers the rest of the write, of which the first `offset` bytes have been sliced
   * @param bytes the length that remains
   */
  nextSlice(buffers: readonly Buffer[], offset: number, bytes: number): number;
  /** Hands back the bytes that were kept. They precede the next write that is not empty. */
  takeKept?(): Buffer | undefined;
}

type WriteCallback = (error?: Error | null) => void;
interface Chunk {
  readonly chunk: Buffer | string;
  readonly encoding: BufferEncoding;
}

const SLICER = Symbol('slicer');
const WRITTEN_BYTES = Symbol('writtenBytes');

interface SlicedStream extends Writable {
  [SLICER]: Slicer;
  [WRITTEN_BYTES]: number;
}

/** Replaces any earlier slicer of the stream. */
export function sliceWrites(stream: Writable, slicer: Slicer): void {
  const sliced = stream as SlicedStream;
  sliced[SLICER] = slicer;
  sliced[WRITTEN_BYTES] = 0;
  sliced._write = write;
  sliced._writev = writev;
}

export function slicerOf(stream: Writable): Slicer | undefined {
  return (stream as Partial<SlicedStream>)[SLICER];
}

/** The part of `writableLength` that the transport has already taken. */
export function writtenPartOf(stream: object): number {
  return (stream as Partial<SlicedStream>)[WRITTEN_BYTES] ?? 0;
}

function write(
  this: SlicedStream,
  chunk: Chunk['chunk'],
  encoding: BufferEncoding,
  done: WriteCallback,
): void {
  const buffers = [toBuffer({ chunk, encoding })];
  const { length } = buffers[0]!;
  if (length > 0 && writeBehindKept(this, buffers, length, done)) return;
  const sliceBytes = length && this[SLICER].nextSlice(buffers, 0, length);
  if (sliceBytes === length) unsliced(this)._write.call(this, chunk, encoding, done);
  else writeSlices(this, buffers, length, sliceBytes, done);
}

function writev(this: SlicedStream, chunks: Chunk[], done: WriteCallback): void {
  const buffers = chunks.map(toBuffer);
  const length = buffers.reduce((sum, buffer) => sum + buffer.length, 0);
  if (length > 0 && writeBehindKept(this, buffers, length, done)) return;
  const sliceBytes = length && this[SLICER].nextSlice(buffers, 0, length);
  if (sliceBytes === length) unsliced(this)._writev.call(this, chunks, done);
  else writeSlices(this, buffers, length, sliceBytes, done);
}

/** Returns false if the slicer has kept nothing. */
function writeBehindKept(
  stream: SlicedStream,
  buffers: Buffer[],
  length: number,
  done: WriteCallback,
): boolean {
  const kept = stream[SLICER].takeKept?.();
  if (kept === undefined) return false;
  buffers.unshift(kept);
  const bytes = kept.length + length;
  writeSlices(stream, buffers, bytes, stream[SLICER].nextSlice(buffers, 0, bytes), done, kept.length);
  return true;
}

function unsliced(stream: Writable): Required<Pick<Writable, '_write' | '_writev'>> {
  return Object.getPrototypeOf(stream);
}

function toBuffer({ chunk, encoding }: Chunk): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk;
}

function writeSlices(
  stream: SlicedStream,
  buffers: Buffer[],
  length: number,
  firstBytes: number,
  done: WriteCallback,
  keptBytes = 0,
): void {
  let offset = 0;
  let slicedBytes = 0;
  let count = 0;
  let notedBytes = 0;

  const writeSlice = (bytes: number): void => {
    if (bytes === 0) {
      slicedBytes = length;
      onWritten();
      return;
    }
    slicedBytes += bytes;
    const slice: Chunk[] = [];
    for (let freeBytes = bytes; freeBytes > 0;) {
      const chunk = buffers[0]!.subarray(offset, offset + freeBytes);
      // Node ignores the encoding of a Buffer.
      slice.push({ chunk, encoding: 'binary' });
      freeBytes -= chunk.length;
      offset += chunk.length;
      if (offset < buffers[0]!.length) continue;
      buffers.shift();
      offset = 0;
    }
    unsliced(stream)._writev.call(stream, slice, onWritten);
  };

  const writeNext = (): void => {
    const isPaced = stream[SLICER].waitsForMemory === true && slicedBytes >= UNPAUSED_BYTES;
    if (isPaced) {
      // The writer noted the whole write at its start, when the kernel had taken almost none of it.
      SOCKET_MEMORY.noteOutput(slicedBytes - notedBytes);
      notedBytes = slicedBytes;
    }
    if (stream.destroyed) done();
    else if (isPaced && SOCKET_MEMORY.isOutputPaused) SOCKET_MEMORY.afterPause(writeNext);
    else writeSlice(stream[SLICER].nextSlice(buffers, offset, length - slicedBytes));
  };

  const onWritten: WriteCallback = (error) => {
    const isOver = error || slicedBytes === length;
    stream[WRITTEN_BYTES] = isOver ? 0 : Math.max(0, slicedBytes - keptBytes);
    if (isOver) done(error);
    else if (++count % SLICES_PER_TURN === 0) setImmediate(writeNext);
    else writeNext();
  };

  writeSlice(firstBytes);
}
