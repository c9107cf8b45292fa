// Compresses and decompresses the blocks of a segment.
import {
  decodeZstd,
  decodeZstdSync,
  encodeZstd,
  encodeZstdSync,
  isInvalidZstd,
  ZstdEncoder,
} from '../base/zstd.ts';

const LEVEL = 1;
/** Up to these uncompressed sizes, a round trip to the thread pool would cost about as much as the work. */
const SYNC_ENCODE_BYTES_MAX = 4 * 1024;
const SYNC_DECODE_BYTES_MAX = 128 * 1024;

export function openEncoder(): ZstdEncoder {
  return new ZstdEncoder(LEVEL);
}

export async function compress(content: Buffer, encoder?: ZstdEncoder): Promise<Buffer> {
  if (content.length <= SYNC_ENCODE_BYTES_MAX) return encodeZstdSync(content, LEVEL);
  return encoder?.encode(content) ?? encodeZstd(content, LEVEL);
}

/** Decodes consecutive frames. Returns undefined unless they are valid and hold `contentBytes` bytes. */
export async function decompress(frames: Buffer, contentBytes: number): Promise<Buffer | undefined> {
  if (contentBytes <= SYNC_DECODE_BYTES_MAX) return decompressSync(frames, contentBytes);
  const content = await decodeZstd(frames, contentBytes).catch(ignoreInvalidFrames);
  return content?.length === contentBytes ? content : undefined;
}

/** As {@link decompress}, on the calling thread. */
export function decompressSync(frames: Buffer, contentBytes: number): Buffer | undefined {
  try {
    const content = decodeZstdSync(frames, contentBytes);
    return content.length === contentBytes ? content : undefined;
  } catch (error) {
    return ignoreInvalidFrames(error);
  }
}

/** A lack of memory must not be mistaken for a damaged block. */
function ignoreInvalidFrames(error: unknown): undefined {
  if (!isInvalidZstd(error)) throw error;
  return undefined;
}
