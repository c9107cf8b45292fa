// The zstd codec. Each result has an allocation of its own size, unless it is small, so `freeBuffer` can free it.
import { promisify } from 'node:util';
import {
  constants,
  createZstdCompress,
  type ZstdCompress,
  type ZstdOptions,
  zstdCompress,
  zstdCompressSync,
  zstdDecompress,
  zstdDecompressSync,
} from 'node:zlib';
import { runLongJob } from './thread-pool.ts';

type Options = ZstdOptions & { readonly chunkSize: number };

const compressAsync = promisify(zstdCompress);
const decompressAsync = promisify(zstdDecompress);
/** The codes with which the decoder refuses its input. Any other error, such as a lack of memory, is not the input's fault. */
const INVALID_INPUT = /^(ZSTD_error_(?!memory)|Z_BUF_ERROR|ERR_TRAILING_JUNK|ERR_BUFFER_TOO_LARGE)/;

/** Compresses on libuv's thread pool. */
export async function encodeZstd(content: Buffer, level: number): Promise<Buffer> {
  const options = encoding(content, level);
  return trim(await runLongJob(() => compressAsync(content, options)), options);
}

export function encodeZstdSync(content: Buffer, level: number): Buffer {
  const options = encoding(content, level);
  return trim(zstdCompressSync(content, options), options);
}

/** Compresses one frame at a time on libuv's thread pool. Creating a context for each would double the CPU time for 64 KiB. */
export class ZstdEncoder implements Disposable {
  readonly #stream: ZstdCompress;

  constructor(level: number) {
    this.#stream = createZstdCompress({ flush: constants.ZSTD_e_end, params: paramsOf(level) });
  }

  /** The result is a copy. */
  encode(content: Buffer): Promise<Buffer> {
    return runLongJob(async () => {
      const parts: Buffer[] = [];
      const { promise, resolve, reject } = Promise.withResolvers<unknown>();
      const collect = (part: Buffer): number => parts.push(part);
      this.#stream.on('data', collect).once('error', reject).write(content, resolve);
      const error = await promise;
      this.#stream.off('data', collect).off('error', reject);
      if (error) throw error;
      return Buffer.concat(parts);
    });
  }

  [Symbol.dispose](): void {
    this.#stream.destroy();
  }
}

/** Decodes consecutive frames on libuv's thread pool. See {@link isInvalidZstd} for its errors. */
export async function decodeZstd(frames: Buffer, contentBytesMax: number): Promise<Buffer> {
  const options = decoding(contentBytesMax);
  return trim(await runLongJob(() => decompressAsync(frames, options)), options);
}

export function decodeZstdSync(frames: Buffer, contentBytesMax: number): Buffer {
  const options = decoding(contentBytesMax);
  return trim(zstdDecompressSync(frames, options), options);
}

/** True if decoding failed because the frames are damaged, are followed by other bytes, or exceed their bound. */
export function isInvalidZstd(error: unknown): boolean {
  return INVALID_INPUT.test((error as NodeJS.ErrnoException).code ?? '');
}

function encoding({ length }: Buffer, level: number): Options {
  return {
    // At least ZSTD_COMPRESSBOUND.
    chunkSize: length + (length >>> 8) + constants.Z_MIN_CHUNK,
    params: paramsOf(level),
  };
}

function paramsOf(level: number): ZstdOptions['params'] {
  // A block of a compressed segment must have the frame header descriptor 0.
  return { [constants.ZSTD_c_compressionLevel]: level, [constants.ZSTD_c_contentSizeFlag]: 0 };
}

function decoding(contentBytesMax: number): Options {
  return {
    // Node allocates another chunk as soon as one is full.
    chunkSize: contentBytesMax + constants.Z_MIN_CHUNK,
    maxOutputLength: Math.max(1, contentBytesMax),
    rejectGarbageAfterEnd: true,
  };
}

/** Frees the chunk of which `output` is a view, unless that is part of Node's pool. */
function trim(output: Buffer, { chunkSize }: Options): Buffer {
  const chunk = output.buffer as ArrayBuffer;
  return chunk.byteLength === chunkSize ? Buffer.from(chunk.transfer(output.length)) : output;
}
