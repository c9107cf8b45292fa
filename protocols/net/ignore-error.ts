import type { Duplex } from 'node:stream';
import { stopReadingChunks } from './direct-reads.ts';

const EVENTS = ['end', 'drain', 'partial', 'error', 'close'];

/**
 * Removes a closed stream's references to its protocol. Every writable stream of Node stays in memory until a full
 * collection, because V8 allocates its `onwrite` function in the old generation. So would all that its listeners refer to.
 */
export function releaseStream(stream: Duplex): void {
  stopReadingChunks(stream);
  for (const event of EVENTS) stream.removeAllListeners(event);
  stream.on('error', ignoreError);
}

/** A socket destroys itself on error, but an `error` event without a handler would end the process. */
export function ignoreError(): void {}
