// gzip (RFC 1952). zlib enforces the output limit, so no pre-scan is needed.

import { promisify } from 'node:util';
import { gunzip, gunzipSync } from 'node:zlib';
import { checkOutputBytes, runCodec, SYNC_OUTPUT_BYTES_MAX } from './decompression-limits.ts';
import { tooLarge } from './errors.ts';

const gunzipAsync = promisify(gunzip);
const GZIP_BYTES_MIN = 18;

export function decompressGzip(section: Buffer, outputBytesMax: number): Buffer | Promise<Buffer> {
  // The trailer's ISIZE field is only a hint: it covers just the last gzip member, wraps at 2^32 and can be forged.
  const declaredBytes = section.length < GZIP_BYTES_MIN ? 0 : section.readUInt32LE(section.length - 4);
  checkOutputBytes(declaredBytes, outputBytesMax);
  return runCodec('gzip', () => {
    if (declaredBytes <= SYNC_OUTPUT_BYTES_MAX) {
      try {
        return gunzipSync(section, { maxOutputLength: Math.min(SYNC_OUTPUT_BYTES_MAX, outputBytesMax) });
      } catch (error) {
        if (!isOverflow(error)) throw error;
      }
    }
    return gunzipAsync(section, { maxOutputLength: outputBytesMax }).catch((error: unknown) => {
      throw isOverflow(error)
        ? tooLarge(
            `The batch decompresses to more than ${outputBytesMax} bytes (kafka.decompressed_size_max)`,
          )
        : error;
    });
  });
}

function isOverflow(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE';
}
