// The layout of a compressed segment (docs/internals/storage-format.md). It is a valid zstd file whose content is the segment:
//
//   skippable frame ( header | block table ) | one zstd frame per block | skippable frame ( block table | header )
//
// Blocks hold equal parts of the segment, so a position gives its block by division. The header and the table are
// stored twice, because losing them would lose every block.
import { crc32c } from '../base/crc32c.ts';
import { StorageError } from '../errors.ts';
import { DECOMPRESSION_RUN_BYTES_MAX, SEGMENT_BYTES_MAX } from '../limits.ts';

const SKIPPABLE_MAGIC = 0x184d2a5b;
const HEADER_MARK = 0x504c5a; // "PLZ"
const HEADER_VERSION = 1;
const BLOCK_BYTES_MIN = 64;
/** The most that one zstd block can hold (RFC 8878 §3.1.1.2.4). */
const BLOCK_BYTES_MAX = 128 * 1024;
const BLOCKS_MAX = 65_536;
/** The zstd frame and block headers around data that does not shrink. */
const FRAME_OVERHEAD_BYTES_MAX = 32;
const ENTRY_BYTES = 8;

export const SKIPPABLE_PREFIX_BYTES = 8;
export const HEADER_BYTES = 40;

export interface CompressedHeader {
  /** Uncompressed size of every block except the last. */
  readonly blockBytes: number;
  /** Uncompressed size of the segment. */
  readonly byteSize: number;
  readonly fileBytes: number;
  /** One past the last offset of the last batch. */
  readonly endOffset: number;
  /** Modification time of the uncompressed file. */
  readonly mtimeMs: number;
  readonly tableChecksum: number;
}

export type Sizes = Pick<CompressedHeader, 'blockBytes' | 'byteSize'>;

export const blockCount = ({ byteSize, blockBytes }: Sizes): number => Math.ceil(byteSize / blockBytes);
export const tableBytes = (sizes: Sizes): number => blockCount(sizes) * ENTRY_BYTES;
/** The size of each of the two skippable frames. */
export const directoryBytes = (sizes: Sizes): number =>
  SKIPPABLE_PREFIX_BYTES + HEADER_BYTES + tableBytes(sizes);

export function tablePositions(header: CompressedHeader): readonly number[] {
  return [SKIPPABLE_PREFIX_BYTES + HEADER_BYTES, header.fileBytes - HEADER_BYTES - tableBytes(header)];
}

/** Returns undefined unless `bytes` is an intact header. @throws StorageError format */
export function decodeHeader(bytes: Buffer, path: string): CompressedHeader | undefined {
  if (bytes.length !== HEADER_BYTES || bytes.readUIntBE(0, 3) !== HEADER_MARK) return undefined;
  if (bytes.readUInt32BE(36) !== crc32c(bytes, undefined, 0, 36)) return undefined;
  if (bytes[3] !== HEADER_VERSION)
    throw new StorageError('format', `${path} was written in a newer format; upgrade to a newer release`);
  const header = {
    blockBytes: bytes.readUInt32BE(4),
    byteSize: bytes.readUInt32BE(8),
    fileBytes: bytes.readUInt32BE(12),
    endOffset: Number(bytes.readBigUInt64BE(16)),
    mtimeMs: Number(bytes.readBigInt64BE(24)),
    tableChecksum: bytes.readUInt32BE(32),
  };
  const isValid =
    isValidLayout(header) &&
    header.fileBytes > 2 * directoryBytes(header) &&
    Number.isSafeInteger(header.endOffset);
  return isValid ? header : undefined;
}

export function isValidLayout(sizes: Sizes): boolean {
  const { blockBytes, byteSize } = sizes;
  return (
    blockBytes >= BLOCK_BYTES_MIN &&
    blockBytes <= BLOCK_BYTES_MAX &&
    byteSize > 0 &&
    byteSize <= SEGMENT_BYTES_MAX &&
    blockCount(sizes) <= BLOCKS_MAX
  );
}

/** Returns the skippable frames that start and end the file. */
export function encodeDirectories(header: CompressedHeader, table: Buffer): [first: Buffer, last: Buffer] {
  const prefix = Buffer.alloc(SKIPPABLE_PREFIX_BYTES);
  prefix.writeUInt32LE(SKIPPABLE_MAGIC, 0);
  prefix.writeUInt32LE(HEADER_BYTES + table.length, 4);
  const bytes = Buffer.alloc(HEADER_BYTES);
  bytes.writeUIntBE(HEADER_MARK, 0, 3);
  bytes[3] = HEADER_VERSION;
  bytes.writeUInt32BE(header.blockBytes, 4);
  bytes.writeUInt32BE(header.byteSize, 8);
  bytes.writeUInt32BE(header.fileBytes, 12);
  bytes.writeBigUInt64BE(BigInt(header.endOffset), 16);
  bytes.writeBigInt64BE(BigInt(header.mtimeMs), 24);
  bytes.writeUInt32BE(header.tableChecksum, 32);
  bytes.writeUInt32BE(crc32c(bytes, undefined, 0, 36), 36);
  return [Buffer.concat([prefix, bytes, table]), Buffer.concat([prefix, table, bytes])];
}

export const checksumOf = (bytes: Buffer, seed = 0): number =>
  crc32c(bytes, undefined, 0, bytes.length, seed);

/** For each block, the file position at which it ends and the checksum of its zstd frame. */
export class BlockTable {
  readonly sizes: Sizes;
  readonly bytes: Buffer;

  constructor(sizes: Sizes, bytes: Buffer = Buffer.alloc(tableBytes(sizes))) {
    this.sizes = sizes;
    this.bytes = bytes;
  }

  /** Returns undefined unless the table is intact, and every frame is in the file and has a possible size. */
  static decode(header: CompressedHeader, bytes: Buffer): BlockTable | undefined {
    if (bytes.length !== tableBytes(header) || checksumOf(bytes) !== header.tableChecksum) return undefined;
    const table = new BlockTable(header, bytes);
    const count = blockCount(header);
    for (let block = 0; block < count; block++) {
      const frameBytes = table.startOf(block + 1) - table.startOf(block);
      if (frameBytes <= 0 || frameBytes > header.blockBytes + FRAME_OVERHEAD_BYTES_MAX) return undefined;
    }
    return table.startOf(count) === header.fileBytes - directoryBytes(header) ? table : undefined;
  }

  /** The file position of a block's frame. The block count gives the end of the last frame. */
  startOf(block: number): number {
    return block === 0 ? directoryBytes(this.sizes) : this.bytes.readUInt32BE((block - 1) * ENTRY_BYTES);
  }

  /** The uncompressed size of the blocks from `first` up to `end`. */
  contentBytes(first: number, end = first + 1): number {
    const { blockBytes, byteSize } = this.sizes;
    return Math.min(end * blockBytes, byteSize) - first * blockBytes;
  }

  /** The stored size of the blocks from `first` up to `end`. */
  frameBytes(first: number, end: number): number {
    return this.startOf(end) - this.startOf(first);
  }

  /** Limits the blocks from `first` up to `end` to those that one call may decompress. */
  runEnd(first: number, end: number): number {
    return Math.min(end, first + Math.ceil(DECOMPRESSION_RUN_BYTES_MAX / this.sizes.blockBytes));
  }

  /** Returns the first block that does not match in `frames`, which starts with block `first`, or else `end`. */
  intactEnd(first: number, end: number, frames: Buffer): number {
    for (let block = first; block < end; block++) {
      const frame = frames.subarray(this.frameBytes(first, block), this.frameBytes(first, block + 1));
      if (!this.matches(block, frame)) return block;
    }
    return end;
  }

  /** Blocks must be added in order. */
  add(block: number, frame: Buffer): void {
    this.bytes.writeUInt32BE(this.startOf(block) + frame.length, block * ENTRY_BYTES);
    this.bytes.writeUInt32BE(checksumOf(frame), block * ENTRY_BYTES + 4);
  }

  /** Whether `frame` is the block's, and is safe to decode. */
  matches(block: number, frame: Buffer): boolean {
    return (
      isSingleBlockFrame(frame) && checksumOf(frame) === this.bytes.readUInt32BE(block * ENTRY_BYTES + 4)
    );
  }
}

/** A frame with one zstd block cannot expand beyond BLOCK_BYTES_MAX. */
function isSingleBlockFrame(frame: Buffer): boolean {
  // magic u32 | descriptor u8, here 0 | window u8 | block header u24: last 1 bit, type 2 bits, size 21 bits | data
  if (frame.length < 10 || frame.readUInt32LE(0) !== 0xfd2fb528 || frame[4] !== 0) return false;
  const blockHeader = frame.readUIntLE(6, 3);
  const isRunLength = ((blockHeader >>> 1) & 3) === 1;
  return (blockHeader & 1) === 1 && frame.length === 9 + (isRunLength ? 1 : blockHeader >>> 3);
}
