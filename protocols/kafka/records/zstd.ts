// Zstandard (RFC 8878, little-endian). Frames and block headers are scanned before decoding, because a block of
// four bytes can expand to 128 KiB:
//
//   magic u32 | descriptor u8 | [window u8] | [dictionary id] | [content size]
//   | blocks of ( header u24: last 1 bit, type 2 bits, size 21 bits | data ) | [checksum u32]
//
// The content size is not trusted: each compressed block counts as the largest that its frame allows.

import { decodeZstd, decodeZstdSync } from '../../../storage/base/zstd.ts';
import {
  checkOutputBytes,
  type DecompressionGate,
  runCodec,
  SYNC_OUTPUT_BYTES_MAX,
} from './decompression-limits.ts';
import { invalidRecord } from './errors.ts';

const FRAME_MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a50;
const BLOCK_BYTES_MAX = 128 * 1024;
/** The decoder's limit on the window that it allocates. */
const WINDOW_BYTES_MAX = 2 ** 27;
const CONTENT_CHECKSUM_BIT = 0x04;
const RESERVED_BIT = 0x08;
const SINGLE_SEGMENT_BIT = 0x20;
const BLOCK_RAW = 0;
const BLOCK_RLE = 1;
const BLOCK_COMPRESSED = 2;

export function decompressZstd(
  section: Buffer,
  outputBytesMax: number,
  gate: DecompressionGate,
): Buffer | Promise<Buffer> {
  let outputBytes = 0;
  let position = 0;
  while (position < section.length) {
    if (section.length - position < 8) throw invalidRecord('Truncated zstd frame');
    const magic = section.readUInt32LE(position);
    if ((magic & 0xffff_fff0) >>> 0 === SKIPPABLE_MAGIC) {
      position += 8 + section.readUInt32LE(position + 4);
      if (position > section.length) throw invalidRecord('Truncated zstd skippable frame');
      continue;
    }
    if (magic !== FRAME_MAGIC) throw invalidRecord('Invalid zstd magic number');
    const frame = scanFrame(section, position);
    outputBytes += frame.outputBytes;
    position = frame.end;
  }
  checkOutputBytes(outputBytes, outputBytesMax);
  const decode = outputBytes > SYNC_OUTPUT_BYTES_MAX ? decodeZstd : decodeZstdSync;
  return gate.run(outputBytes, () => runCodec('zstd', () => decode(section, outputBytes)));
}

function scanFrame(section: Buffer, start: number): { readonly outputBytes: number; readonly end: number } {
  const descriptor = section[start + 4]!;
  const dictionaryIdBytes = [0, 1, 2, 4][descriptor & 0x03]!;
  const isSingleSegment = (descriptor & SINGLE_SEGMENT_BIT) !== 0;
  const contentSizeBytes = [isSingleSegment ? 1 : 0, 2, 4, 8][descriptor >> 6]!;
  if ((descriptor & RESERVED_BIT) !== 0) throw invalidRecord('Reserved bit set in zstd frame');
  const contentSizeAt = start + 5 + (isSingleSegment ? 0 : 1) + dictionaryIdBytes;
  let position = contentSizeAt + contentSizeBytes;
  if (position > section.length) throw invalidRecord('Truncated zstd frame header');

  const windowBytes = isSingleSegment
    ? contentSize(section, contentSizeAt, contentSizeBytes)
    : windowSize(section[start + 5]!);
  if (windowBytes > WINDOW_BYTES_MAX)
    throw invalidRecord(`The zstd window is too large: ${windowBytes} bytes`);
  const blockBytesMax = Math.min(windowBytes, BLOCK_BYTES_MAX);

  let outputBytes = 0;
  for (let isLastBlock = false; !isLastBlock;) {
    if (section.length - position < 3) throw invalidRecord('Missing last block in zstd frame');
    const header = section.readUIntLE(position, 3);
    const size = header >>> 3;
    const type = (header >>> 1) & 0x03;
    isLastBlock = (header & 1) === 1;
    position += 3;
    if (type === BLOCK_RAW) {
      outputBytes += size;
      position += size;
    } else if (type === BLOCK_RLE) {
      outputBytes += size;
      position += 1;
    } else if (type === BLOCK_COMPRESSED) {
      outputBytes += blockBytesMax;
      position += size;
    } else throw invalidRecord('Unknown zstd block type');
    if (position > section.length) throw invalidRecord('Truncated zstd block');
  }
  if ((descriptor & CONTENT_CHECKSUM_BIT) !== 0) position += 4;
  if (position > section.length) throw invalidRecord('Missing zstd frame checksum');
  return { outputBytes, end: position };
}

function contentSize(section: Buffer, position: number, byteLength: number): number {
  if (byteLength === 8) return section.readUInt32LE(position) + section.readUInt32LE(position + 4) * 2 ** 32;
  // The two-byte form is offset by 256 (RFC 8878 §3.1.1.1.4).
  return section.readUIntLE(position, byteLength) + (byteLength === 2 ? 256 : 0);
}

/** Decodes a window descriptor to bytes. It has a five-bit exponent and a three-bit mantissa (RFC 8878 §3.1.1.1.2). */
function windowSize(descriptor: number): number {
  const base = 2 ** (10 + (descriptor >> 3));
  return base + (base / 8) * (descriptor & 0x07);
}
