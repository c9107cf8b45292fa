// Encodes and decodes journal files (README.md). A file is a sequence of blocks, one per flush. Each entry
// of a block holds bytes that belong at one position of one segment file.
import { crc32c } from '../base/crc32c.ts';
import { RangeChecksums } from '../base/range-checksums.ts';
import { StorageError } from '../errors.ts';

const BLOCK_MAGIC = Buffer.from('PLJ1');
const BLOCK_CHECKSUM_AT = 4;
const BLOCK_LENGTH_AT = 8;
export const BLOCK_HEADER_BYTES = 12;
/** Target length u16, position u32, data length u32. */
export const ENTRY_HEADER_BYTES = 10;
/** Partition u32, leader epoch u32, base offset u64. */
const TARGET_NUMBERS_BYTES = 16;
/** `<topic directory>/<topic id>`. The directory cannot lead out of `topics/`. */
const TARGET_NAMES_PATTERN = /^(?!\.\.?\/)([A-Za-z0-9._+-]+)\/(.+)$/;

export interface PartitionId {
  readonly topicId: string;
  readonly partition: number;
}

/** Identifies a segment file. */
export interface JournalTarget extends PartitionId {
  /** The name of the topic's directory under `topics/`. */
  readonly topicDirectory: string;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
}

export interface Extent {
  readonly position: number;
  readonly bytes: Buffer;
}

/** The journaled bytes of one segment. Extents that overlap agree. */
export interface SegmentPatch {
  readonly target: JournalTarget;
  readonly extents: Extent[];
}

export function encodeTarget(target: JournalTarget): Buffer {
  const names = `${target.topicDirectory}/${target.topicId}`;
  const bytes = Buffer.alloc(TARGET_NUMBERS_BYTES + Buffer.byteLength(names));
  bytes.writeUInt32BE(target.partition, 0);
  bytes.writeUInt32BE(target.leaderEpoch, 4);
  bytes.writeBigUInt64BE(BigInt(target.baseOffset), 8);
  bytes.write(names, TARGET_NUMBERS_BYTES);
  return bytes;
}

function decodeTarget(bytes: Buffer): JournalTarget | undefined {
  const names = TARGET_NAMES_PATTERN.exec(bytes.toString('utf8', TARGET_NUMBERS_BYTES));
  if (names === null) return undefined;
  return {
    topicDirectory: names[1]!,
    topicId: names[2]!,
    partition: bytes.readUInt32BE(0),
    leaderEpoch: bytes.readUInt32BE(4),
    baseOffset: Number(bytes.readBigUInt64BE(8)),
  };
}

/** Checksums cover the file's random name, so that neither a payload nor a stale disk sector can pass as a block. */
export function checksumSeed(fileName: string): number {
  const bytes = Buffer.from(fileName);
  return crc32c(bytes, undefined, 0, bytes.length);
}

/** Builds blocks in a reusable buffer. The caller checks that each entry fits. */
export class BlockWriter {
  readonly #bytes: Buffer;
  byteLength = BLOCK_HEADER_BYTES;

  constructor(capacityBytes: number) {
    this.#bytes = Buffer.allocUnsafeSlow(capacityBytes);
  }

  get freeBytes(): number {
    return this.#bytes.length - this.byteLength;
  }

  /** Must be followed by `dataBytes` bytes of `addData`. */
  startEntry(encodedTarget: Buffer, position: number, dataBytes: number): void {
    const at = this.byteLength;
    this.#bytes.writeUInt16BE(encodedTarget.length, at);
    this.#bytes.writeUInt32BE(position, at + 2);
    this.#bytes.writeUInt32BE(dataBytes, at + 6);
    this.#bytes.set(encodedTarget, at + ENTRY_HEADER_BYTES);
    this.byteLength += ENTRY_HEADER_BYTES + encodedTarget.length;
  }

  addData(source: Buffer, start: number, end: number): void {
    this.byteLength += source.copy(this.#bytes, this.byteLength, start, end);
  }

  /** Returns the block, which is valid until the next entry is started. */
  finish(seed: number): Buffer {
    const block = this.#bytes.subarray(0, this.byteLength);
    block.set(BLOCK_MAGIC);
    block.writeUInt32BE(block.length, BLOCK_LENGTH_AT);
    block.writeUInt32BE(crc32c(block, undefined, BLOCK_LENGTH_AT, block.length, seed), BLOCK_CHECKSUM_AT);
    this.byteLength = BLOCK_HEADER_BYTES;
    return block;
  }
}

export function blockOfPatch({ target, extents }: SegmentPatch): BlockWriter {
  const encodedTarget = encodeTarget(target);
  const overheadBytes = BLOCK_HEADER_BYTES + extents.length * (ENTRY_HEADER_BYTES + encodedTarget.length);
  const block = new BlockWriter(extents.reduce((sum, { bytes }) => sum + bytes.length, overheadBytes));
  for (const { position, bytes } of extents) {
    block.startEntry(encodedTarget, position, bytes.length);
    block.addData(bytes, 0, bytes.length);
  }
  return block;
}

/**
 * Adds the entries of every valid block to `patches`, which is keyed by encoded target.
 * @returns the position of the first invalid block that precedes a valid one. Only the last block can be a torn write,
 *   so this is corruption.
 * @throws StorageError format
 */
export function decodeJournalFile(
  fileName: string,
  bytes: Buffer,
  patches: Map<string, SegmentPatch>,
): number | undefined {
  const seed = checksumSeed(fileName);
  let corruptPosition: number | undefined;
  let validEnd = 0;
  let ranges: RangeChecksums | undefined;
  const checksumOf = (at: number, end: number): number => {
    if (at === validEnd) return crc32c(bytes, undefined, at + BLOCK_LENGTH_AT, end, seed);
    // Payloads can imitate the headers of long blocks, so reading each candidate would make the search quadratic.
    ranges ??= new RangeChecksums(bytes);
    return ranges.checksum(at + BLOCK_LENGTH_AT, end, seed);
  };
  for (let at = 0; at >= 0 && at + BLOCK_HEADER_BYTES <= bytes.length;) {
    const end = at + bytes.readUInt32BE(at + BLOCK_LENGTH_AT);
    const hasValidLength = end > at + BLOCK_HEADER_BYTES && end <= bytes.length;
    if (!hasValidLength || checksumOf(at, end) !== bytes.readUInt32BE(at + BLOCK_CHECKSUM_AT)) {
      at = bytes.indexOf(BLOCK_MAGIC, at + 1);
      continue;
    }
    if (at > validEnd) corruptPosition ??= validEnd;
    if (!decodeEntries(bytes.subarray(at, end), patches)) {
      throw new StorageError(
        'format',
        `journal file ${fileName} has an invalid entry in the block at byte ${at}`,
      );
    }
    validEnd = end;
    at = end;
  }
  return corruptPosition;
}

/** Returns false if an entry is malformed. */
function decodeEntries(block: Buffer, patches: Map<string, SegmentPatch>): boolean {
  for (let at = BLOCK_HEADER_BYTES; at < block.length;) {
    const targetStart = at + ENTRY_HEADER_BYTES;
    if (targetStart > block.length) return false;
    const dataStart = targetStart + block.readUInt16BE(at);
    const end = dataStart + block.readUInt32BE(at + 6);
    if (end > block.length) return false;
    const key = block.toString('latin1', targetStart, dataStart);
    let patch = patches.get(key);
    if (patch === undefined) {
      const target = decodeTarget(block.subarray(targetStart, dataStart));
      if (target === undefined) return false;
      patch = { target, extents: [] };
      patches.set(key, patch);
    }
    patch.extents.push({ position: block.readUInt32BE(at + 2), bytes: block.subarray(dataStart, end) });
    at = end;
  }
  return true;
}

/** Copies the extents into as few as possible, in file order. */
export function mergeExtents(extents: readonly Extent[]): Extent[] {
  const runs: { position: number; end: number; parts: Buffer[] }[] = [];
  for (const { position, bytes } of extents.toSorted((a, b) => a.position - b.position)) {
    const run = runs.at(-1);
    const end = position + bytes.length;
    if (run === undefined || position > run.end) runs.push({ position, end, parts: [bytes] });
    else if (end > run.end) {
      run.parts.push(position === run.end ? bytes : bytes.subarray(run.end - position));
      run.end = end;
    }
  }
  return runs.map(({ position, parts }) => ({ position, bytes: Buffer.concat(parts) }));
}
