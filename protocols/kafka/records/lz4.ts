// LZ4 frames (LZ4 Frame Format 1.6.1, little-endian):
//
//   magic u32 | FLG u8 | BD u8 | [content size u64] | header checksum u8
//   | blocks of ( size u32, top bit = stored as is | data | [checksum u32] ) | 0 u32 | [content checksum u32]
//
// The frame is scanned before decoding, to bound the output and to check its end mark. Clients from
// before KIP-57 hashed the magic into the header checksum, which is corrected in a copy.
//
// The decoder zeroes a buffer of the declared block size, and Go's clients declare 4 MiB for every batch. A copy
// therefore declares a size that fits the usual ratios. Measuring a block takes longer than decoding it, so that is done
// only if the estimate is too small, or the upper bound exceeds the limit.

import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { runLongJob } from '../../../storage/base/thread-pool.ts';
import { Codec } from './codec.ts';
import {
  checkOutputBytes,
  type DecompressionGate,
  FAST_SYNC_OUTPUT_BYTES_MAX,
} from './decompression-limits.ts';
import { invalidRecord } from './errors.ts';
import { xxh32 } from './xxh32.ts';

const LZ4 = new Codec('lz4', () => import('lz4-napi'));

const FRAME_MAGIC = 0x184d2204;
const FLG_AT = 4;
const BD_AT = 5;
const DESCRIPTOR_BYTES = 2;
const CONTENT_SIZE_BYTES = 8;
const CHECKSUM_BYTES = 4;

const VERSION_MASK = 0xc0;
const VERSION_1 = 0x40;
const BLOCK_CHECKSUM_BIT = 0x10;
const CONTENT_SIZE_BIT = 0x08;
const CONTENT_CHECKSUM_BIT = 0x04;
/** The reserved bit and the dictionary id bit of the FLG byte. Kafka uses neither. */
const UNSUPPORTED_BITS = 0x03;
const UNCOMPRESSED_BIT = 0x8000_0000;
const BLOCK_CODE_MASK = 0x70;
const BLOCK_CODE_MIN = 4;
/** JSON readings have a ratio of about 4. */
const USUAL_RATIO_MAX = 6;

interface Frame {
  readonly headerChecksumAt: number;
  readonly blocksStart: number;
  readonly blockBytesMax: number;
  readonly flags: number;
}

export function decompressLz4(
  section: Buffer,
  outputBytesMax: number,
  gate: DecompressionGate,
): Buffer | Promise<Buffer> {
  const frame = readFrameHeader(section);
  const decode = (blockBytesMax: number, outputBytes: number): Buffer | Promise<Buffer> =>
    gate.run(outputBytes, () => decodeFrame(section, frame, blockBytesMax, outputBytes));
  const decodeMeasured = (): Buffer | Promise<Buffer> => {
    const measured = scanBlocks(section, frame, (start, end) => blockOutputBytes(section, start, end));
    checkOutputBytes(measured.outputBytes, outputBytesMax);
    return decode(fittingBlockBytes(frame, measured.largestBlockBytes), measured.outputBytes);
  };
  const usual = scanBlocks(section, frame, (start, end) => USUAL_RATIO_MAX * (end - start));
  const estimatedBytes = fittingBlockBytes(frame, usual.largestBlockBytes);
  // LZ4 expands by a factor of at most 255.
  const { outputBytes } = scanBlocks(section, frame, (start, end) =>
    Math.min(estimatedBytes, 255 * (end - start)),
  );
  if (outputBytes > outputBytesMax) return decodeMeasured();
  if (estimatedBytes === frame.blockBytesMax) return decode(estimatedBytes, outputBytes);
  try {
    const output = decode(estimatedBytes, outputBytes);
    return output instanceof Promise ? output.catch(decodeMeasured) : output;
  } catch {
    return decodeMeasured();
  }
}

/** The smallest block size that holds `bytes`, up to the frame's own. */
function fittingBlockBytes(frame: Frame, bytes: number): number {
  return blockBytesOf(blockCodeOf(Math.min(bytes, frame.blockBytesMax)));
}

/** Fails if a block decodes to more than `blockBytesMax`. */
function decodeFrame(
  section: Buffer,
  frame: Frame,
  blockBytesMax: number,
  outputBytes: number,
): Buffer | Promise<Buffer> {
  return LZ4.run((native) => {
    const input = fixHeader(section, frame, blockBytesMax);
    const finish = (output: Buffer): Buffer => {
      if (input !== section) freeIfLarge(input);
      return output;
    };
    return outputBytes > FAST_SYNC_OUTPUT_BYTES_MAX
      ? runLongJob(() => native.decompressFrame(input)).then(finish)
      : finish(native.decompressFrameSync(input));
  });
}

function readFrameHeader(section: Buffer): Frame {
  if (section.length < FLG_AT + DESCRIPTOR_BYTES + 1 || section.readUInt32LE(0) !== FRAME_MAGIC) {
    throw invalidRecord('Invalid lz4 frame header');
  }
  const flags = section[FLG_AT]!;
  if ((flags & VERSION_MASK) !== VERSION_1 || (flags & UNSUPPORTED_BITS) !== 0) {
    throw invalidRecord(`Unsupported lz4 frame flags ${flags}`);
  }
  const blockBytesCode = (section[BD_AT]! & BLOCK_CODE_MASK) >> 4;
  if (blockBytesCode < BLOCK_CODE_MIN) throw invalidRecord(`Invalid lz4 block size code ${blockBytesCode}`);
  const headerChecksumAt =
    FLG_AT + DESCRIPTOR_BYTES + ((flags & CONTENT_SIZE_BIT) === 0 ? 0 : CONTENT_SIZE_BYTES);
  return {
    headerChecksumAt,
    blocksStart: headerChecksumAt + 1,
    blockBytesMax: blockBytesOf(blockBytesCode),
    flags,
  };
}

/** Codes 4 to 7: 64 KiB, 256 KiB, 1 MiB, 4 MiB. */
function blockBytesOf(code: number): number {
  return 2 ** (8 + 2 * code);
}

function blockCodeOf(bytes: number): number {
  let code = BLOCK_CODE_MIN;
  while (blockBytesOf(code) < bytes) code++;
  return code;
}

/**
 * Returns the size of the output, and of the largest block before or after decoding.
 * @param outputBytesOf the size to assume for the output of a compressed block
 */
function scanBlocks(
  section: Buffer,
  frame: Frame,
  outputBytesOf: (start: number, end: number) => number,
): { readonly outputBytes: number; readonly largestBlockBytes: number } {
  const checksumBytes = (frame.flags & BLOCK_CHECKSUM_BIT) === 0 ? 0 : CHECKSUM_BYTES;
  let outputBytes = 0;
  let largestBlockBytes = 0;
  let position = frame.blocksStart;
  for (;;) {
    if (section.length - position < 4) throw invalidRecord('Missing lz4 end mark');
    const blockHeader = section.readUInt32LE(position);
    position += 4;
    if (blockHeader === 0) break;
    const isUncompressed = blockHeader >= UNCOMPRESSED_BIT;
    const byteLength = isUncompressed ? blockHeader - UNCOMPRESSED_BIT : blockHeader;
    if (byteLength + checksumBytes > section.length - position)
      throw invalidRecord(`Truncated lz4 block of ${byteLength} bytes`);
    const blockBytes = isUncompressed ? byteLength : outputBytesOf(position, position + byteLength);
    outputBytes += blockBytes;
    largestBlockBytes = Math.max(largestBlockBytes, blockBytes, byteLength);
    position += byteLength + checksumBytes;
  }
  if ((frame.flags & CONTENT_CHECKSUM_BIT) !== 0) position += CHECKSUM_BYTES;
  if (position !== section.length) throw invalidRecord('The lz4 frame length does not match the batch');
  return { outputBytes, largestBlockBytes };
}

/**
 * Computes the exact output size of a block, which consists of sequences of
 * `token (4 bits literal length, 4 bits match length) | [length bytes] | literals | offset u16 | [length bytes]`.
 */
function blockOutputBytes(section: Buffer, start: number, end: number): number {
  let outputBytes = 0;
  let position = start;
  while (position < end) {
    const token = section[position++]!;
    let literalBytes = token >> 4;
    if (literalBytes === 15) {
      for (let byte = 255; byte === 255 && position < end; literalBytes += byte) byte = section[position++]!;
    }
    position += literalBytes;
    outputBytes += literalBytes;
    if (position >= end) break; // the last sequence has no match
    position += 2;
    let matchBytes = token & 0x0f;
    if (matchBytes === 15) {
      for (let byte = 255; byte === 255 && position < end; matchBytes += byte) byte = section[position++]!;
    }
    outputBytes += matchBytes + 4;
  }
  return outputBytes;
}

function fixHeader(section: Buffer, frame: Frame, blockBytesMax: number): Buffer {
  const checksumAt = frame.headerChecksumAt;
  const checksumOf = (bytes: Buffer, start: number): number => (xxh32(bytes, start, checksumAt) >>> 8) & 0xff;
  const isStandard = section[checksumAt] === checksumOf(section, FLG_AT);
  if (!isStandard && section[checksumAt] !== checksumOf(section, 0))
    throw invalidRecord('Invalid lz4 header checksum');
  if (isStandard && blockBytesMax === frame.blockBytesMax) return section;
  const patched = Buffer.from(section);
  patched[BD_AT] = (section[BD_AT]! & ~BLOCK_CODE_MASK) | (blockCodeOf(blockBytesMax) << 4);
  patched[checksumAt] = checksumOf(patched, FLG_AT);
  return patched;
}
