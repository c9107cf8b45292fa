// Decompresses a batch's records. Each codec bounds its output before allocating, as a defence against decompression
// bombs. Small batches are decompressed synchronously and large ones on the thread pool.

import { NO_GATE } from './decompression-limits.ts';
import { RecordsError } from './errors.ts';
import { decompressGzip } from './gzip.ts';
import { decompressLz4 } from './lz4.ts';
import { decompressSnappy } from './snappy.ts';
import { decompressZstd } from './zstd.ts';

/** The compression bits of a batch's attributes. */
export const COMPRESSION = { none: 0, gzip: 1, snappy: 2, lz4: 3, zstd: 4 } as const;

/**
 * Returns the decompressed section, or the input if it is not compressed.
 * @param outputBytesMax for lz4 and zstd, this is compared with an upper bound derived from the block headers
 * @throws RecordsError 'too-large', 'invalid-record' or 'unsupported-compression', possibly as a rejection
 */
export function decompress(
  compression: number,
  section: Buffer,
  outputBytesMax: number,
  gate = NO_GATE,
): Buffer | Promise<Buffer> {
  switch (compression) {
    case COMPRESSION.none:
      return section;
    case COMPRESSION.gzip:
      return decompressGzip(section, outputBytesMax, gate);
    case COMPRESSION.snappy:
      return decompressSnappy(section, outputBytesMax, gate);
    case COMPRESSION.lz4:
      return decompressLz4(section, outputBytesMax, gate);
    case COMPRESSION.zstd:
      return decompressZstd(section, outputBytesMax, gate);
    default:
      throw new RecordsError('unsupported-compression', `Unknown compression type ${compression}`);
  }
}
