// Collects a stream in memory.
import { Readable } from 'node:stream';
import { getStreamAsBuffer, MaxBufferError } from 'get-stream';

/** Returns undefined, and stops reading, if the stream has more than `bytesMax` bytes. An absent stream is empty. */
export async function readStream(
  stream: AsyncIterable<Uint8Array> | undefined,
  bytesMax: number,
): Promise<Buffer | undefined> {
  try {
    return await getStreamAsBuffer(stream ?? Readable.from([]), { maxBuffer: bytesMax });
  } catch (error) {
    if (error instanceof MaxBufferError) return undefined;
    // The content may be secret, and errors are logged.
    delete (error as { bufferedData?: unknown }).bufferedData;
    throw error;
  }
}
