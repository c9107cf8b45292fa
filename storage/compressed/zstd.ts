// The zstd codec, loaded on first use. Its `encode` and `decode` run on libuv's thread pool.
import { createRequire } from 'node:module';
import type { Decoder, Encoder } from '@toondepauw/node-zstd';

const LEVEL = 1;
/** Up to these uncompressed sizes, a round trip to the thread pool would cost about as much as the work. */
const SYNC_ENCODE_BYTES_MAX = 4 * 1024;
const SYNC_DECODE_BYTES_MAX = 128 * 1024;

let codec: { readonly encoder: Encoder; readonly decoder: Decoder } | undefined;

/** Synchronous, because a fetch thread cannot await. @throws if the platform has no build of the library */
function loadCodec(): NonNullable<typeof codec> {
  if (codec === undefined) {
    const zstd: typeof import('@toondepauw/node-zstd') = createRequire(import.meta.url)(
      '@toondepauw/node-zstd',
    );
    codec = { encoder: new zstd.Encoder(LEVEL), decoder: new zstd.Decoder() };
  }
  return codec;
}

export async function compress(content: Buffer): Promise<Buffer> {
  const { encoder } = loadCodec();
  return content.length > SYNC_ENCODE_BYTES_MAX ? encoder.encode(content) : encoder.encodeSync(content);
}

/** Decodes consecutive frames. Returns undefined unless they are valid and hold `contentBytes` bytes. */
export async function decompress(frames: Buffer, contentBytes: number): Promise<Buffer | undefined> {
  if (contentBytes <= SYNC_DECODE_BYTES_MAX) return decompressSync(frames, contentBytes);
  const content = await loadCodec()
    .decoder.decode(frames)
    .catch(() => undefined);
  return content?.length === contentBytes ? content : undefined;
}

/** As {@link decompress}, on the calling thread. */
export function decompressSync(frames: Buffer, contentBytes: number): Buffer | undefined {
  const { decoder } = loadCodec();
  try {
    const content = decoder.decodeSync(frames);
    return content.length === contentBytes ? content : undefined;
  } catch {
    return undefined;
  }
}
