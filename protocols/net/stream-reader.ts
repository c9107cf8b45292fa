// Passes a stream's events to its protocol. All streams share the listeners, so that a connection needs no closures.
import type { Duplex } from 'node:stream';
import { destroyOnError } from './destroy-on-error.ts';
import { readChunks } from './direct-reads.ts';

export interface StreamReader {
  /** See {@link readChunks}. */
  onChunk(chunk: Buffer): void;
  /** An incomplete WebSocket message has grown by `bytes`. */
  onPartialMessage(bytes: number): void;
  onInputEnded(): void;
  onStreamDrained(): void;
  onStreamError(error: Error): void;
  onStreamClosed(): void;
}

const READER = Symbol('reader');

interface ReadStream extends Duplex {
  [READER]?: StreamReader | undefined;
}

export function attachReader(stream: ReadStream, reader: StreamReader, isWebSocket: boolean): void {
  stream[READER] = reader;
  readChunks(stream, onChunk);
  // A second listener for an event takes an array.
  stream.off('error', destroyOnError);
  stream.on('end', onEnd).on('drain', onDrain).on('error', onError).on('close', onClose);
  if (isWebSocket) stream.on('partial', onPartial);
}

/**
 * Removes a closed stream's reference to its protocol. Every writable stream of Node stays in memory until a full
 * collection, because V8 allocates its `onwrite` function in the old generation. So would all that it refers to.
 */
export function detachReader(stream: ReadStream): void {
  stream[READER] = undefined;
}

function onChunk(this: ReadStream, chunk: Buffer): void {
  this[READER]?.onChunk(chunk);
}

function onPartial(this: ReadStream, bytes: number): void {
  this[READER]?.onPartialMessage(bytes);
}

function onEnd(this: ReadStream): void {
  this[READER]?.onInputEnded();
}

function onDrain(this: ReadStream): void {
  this[READER]?.onStreamDrained();
}

function onError(this: ReadStream, error: Error): void {
  destroyOnError.call(this);
  this[READER]?.onStreamError(error);
}

function onClose(this: ReadStream): void {
  this[READER]?.onStreamClosed();
}
