// Reads a compressed segment at the positions of its uncompressed form. A damaged block reads as filler, so the batches
// in it fail their checksums, and readers, the scrubber and repairs treat them like any other damage.
import { errorCodeOf } from '../errors.ts';
import type { OpenFile } from '../files/file-system.ts';
import { BATCH_MARK, BATCH_MARK_AT } from '../format/frame.ts';
import { DECOMPRESSION_RUN_BYTES_MAX } from '../limits.ts';
import type { BlockCache } from './block-cache.ts';
import {
  BlockTable,
  type CompressedHeader,
  decodeHeader,
  HEADER_BYTES,
  SKIPPABLE_PREFIX_BYTES,
  tableBytes,
  tablePositions,
} from './compressed-format.ts';
import { decompress } from './zstd.ts';

/** Not zero, which could pass for preallocated space. */
const DAMAGE_FILLER = 0xff;

/**
 * Returns undefined if the file is not compressed.
 * @param fileBytes called only if the start of the file is neither a batch nor a header
 * @throws StorageError format; file system errors
 */
export async function readCompressedHeader(
  file: OpenFile,
  path: string,
  fileBytes: () => Promise<number> | number,
): Promise<CompressedHeader | undefined> {
  const start = await readBytes(file, SKIPPABLE_PREFIX_BYTES + HEADER_BYTES, 0).catch(ignoreBadSector);
  // An offset is below 2^53, so its first byte is 0.
  if (start?.[0] === 0 && start[BATCH_MARK_AT] === BATCH_MARK) return undefined;
  const first = start && decodeHeader(start.subarray(SKIPPABLE_PREFIX_BYTES), path);
  if (first !== undefined) return first;
  const size = await fileBytes();
  if (size < 2 * HEADER_BYTES) return undefined;
  const last = decodeHeader(await readBytes(file, HEADER_BYTES, size - HEADER_BYTES), path);
  return last?.fileBytes === size ? last : undefined;
}

export class CompressedFile implements OpenFile {
  readonly header: CompressedHeader;
  /** The file as it is stored. */
  readonly stored: OpenFile;
  /** Whether a read has returned filler. */
  hasReadDamage = false;
  readonly #cache: BlockCache;
  readonly #key: string;

  constructor(stored: OpenFile, header: CompressedHeader, cache: BlockCache) {
    this.stored = stored;
    this.header = header;
    this.#cache = cache;
    this.#key = cache.newFileKey();
  }

  /** Undefined if both copies are damaged. */
  async table(): Promise<BlockTable | undefined> {
    let table = this.#cache.tables.get(this.#key);
    if (table !== undefined) return table;
    for (const position of tablePositions(this.header)) {
      const bytes = await readBytes(this.stored, tableBytes(this.header), position).catch(ignoreBadSector);
      table = bytes && BlockTable.decode(this.header, bytes);
      if (table === undefined) continue;
      this.#cache.tables.add(this.#key, table);
      return table;
    }
    return undefined;
  }

  async read(into: Buffer, at: number, length: number, position: number): Promise<number> {
    const { blockBytes, byteSize } = this.header;
    const end = Math.min(position + length, byteSize);
    if (end <= position) return 0;
    const endBlock = Math.ceil(end / blockBytes);
    for (let next = position; next < end; ) {
      const block = Math.floor(next / blockBytes);
      const content = this.#cache.blocks.get(`${this.#key}:${block}`) ?? (await this.#load(block, endBlock));
      const start = block * blockBytes;
      const count = Math.min(end, start + (content?.length ?? blockBytes)) - next;
      const target = at + next - position;
      if (content === undefined) into.fill(DAMAGE_FILLER, target, target + count);
      else content.copy(into, target, next - start, next - start + count);
      this.hasReadDamage ||= content === undefined;
      next += count;
    }
    return end - position;
  }

  write(): Promise<void> {
    return Promise.reject(new Error('a compressed segment cannot be written'));
  }

  truncate(): Promise<void> {
    return Promise.reject(new Error('a compressed segment cannot be truncated'));
  }

  datasync(): Promise<void> {
    return this.stored.datasync();
  }

  close(): Promise<void> {
    return this.stored.close();
  }

  /** Returns the content of some intact blocks from `first` on, or undefined if that block is damaged. */
  async #load(first: number, endBlock: number): Promise<Buffer | undefined> {
    const table = await this.table();
    if (table === undefined) return undefined;
    const { blockBytes } = this.header;
    const runEnd = Math.min(endBlock, first + Math.ceil(DECOMPRESSION_RUN_BYTES_MAX / blockBytes));
    const start = table.startOf(first);
    const frames = await readBytes(this.stored, table.startOf(runEnd) - start, start);
    const frameAt = (block: number): number => table.startOf(block) - start;
    let end = first;
    while (end < runEnd && table.matches(end, frames.subarray(frameAt(end), frameAt(end + 1)))) end++;
    if (end === first) return undefined;
    const content = await decompress(frames.subarray(0, frameAt(end)), table.contentBytes(first, end));
    if (content === undefined) return end - first > 1 ? this.#load(first, first + 1) : undefined;
    // A sequential reader continues in the last block. The copy keeps the cache from holding the whole run.
    if (end === endBlock) {
      const last = content.subarray((end - 1 - first) * blockBytes);
      this.#cache.blocks.add(`${this.#key}:${end - 1}`, end - first === 1 ? last : Buffer.from(last));
    }
    return content;
  }
}

/** The result is shorter at the end of the file. */
async function readBytes(file: OpenFile, length: number, position: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length);
  return bytes.subarray(0, await file.read(bytes, 0, length, position));
}

function ignoreBadSector(error: unknown): undefined {
  if (errorCodeOf(error) !== 'EIO') throw error;
  return undefined;
}
