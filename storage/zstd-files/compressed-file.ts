// Reads a compressed segment at the positions of its uncompressed form. A damaged block reads as filler, so the batches
// in it fail their checksums, and readers, the scrubber and repairs treat them like any other damage.

import { freeBuffer } from '../base/free-buffer.ts';
import { ignoreBadSector } from '../errors.ts';
import type { OpenFile } from '../files/file-system.ts';
import { BATCH_MARK, BATCH_MARK_AT } from '../format/frame.ts';
import { type BlockCache, ENTRY_OVERHEAD_BYTES } from './block-cache.ts';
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

let fileCount = 0;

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
  /** Identifies the descriptor in caches. Keys are never reused, so replacing a file needs no invalidation. */
  readonly key = String(++fileCount);
  readonly #cache: BlockCache;

  constructor(stored: OpenFile, header: CompressedHeader, cache: BlockCache) {
    this.stored = stored;
    this.header = header;
    this.#cache = cache;
  }

  /** Undefined if both copies are damaged. */
  async table(): Promise<BlockTable | undefined> {
    let table = this.#cache.tables.get(this.key);
    if (table !== undefined) return table;
    for (const position of tablePositions(this.header)) {
      const bytes = await readBytes(this.stored, tableBytes(this.header), position).catch(ignoreBadSector);
      table = bytes && BlockTable.decode(this.header, bytes);
      if (table === undefined) continue;
      this.#cache.tables.set(this.key, table, table.bytes.length + ENTRY_OVERHEAD_BYTES);
      return table;
    }
    return undefined;
  }

  async read(into: Buffer, at: number, length: number, position: number): Promise<number> {
    const { blockBytes, byteSize } = this.header;
    const end = Math.min(position + length, byteSize);
    if (end <= position) return 0;
    const endBlock = Math.ceil(end / blockBytes);
    for (let next = position; next < end;) {
      const block = Math.floor(next / blockBytes);
      const cached = this.#cache.blocks.get(`${this.key}:${block}`);
      const content = cached ?? (await this.#load(block, endBlock));
      const start = block * blockBytes;
      const count = Math.min(end, start + (content?.length ?? blockBytes)) - next;
      const target = at + next - position;
      if (content === undefined) into.fill(DAMAGE_FILLER, target, target + count);
      else content.copy(into, target, next - start, next - start + count);
      this.hasReadDamage ||= content === undefined;
      next += count;
      if (content !== undefined && content !== cached) this.#retire(content, block, next - start);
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
    const runEnd = table.runEnd(first, endBlock);
    const frames = await readBytes(this.stored, table.frameBytes(first, runEnd), table.startOf(first));
    const end = table.intactEnd(first, runEnd, frames);
    if (end === first) return undefined;
    const content = await decompress(
      frames.subarray(0, table.frameBytes(first, end)),
      table.contentBytes(first, end),
    );
    freeBuffer(frames);
    return content === undefined && end - first > 1 ? this.#load(first, first + 1) : content;
  }

  /**
   * Frees loaded blocks, but caches the one in which a sequential read has ended, because its reader continues there.
   * Caching a random read's block would double the next decompression's time, whose output would go to cold memory.
   */
  #retire(content: Buffer, first: number, readBytes: number): void {
    const { blockBytes } = this.header;
    const last = Math.floor(readBytes / blockBytes);
    const { blocks, readEnds } = this.#cache;
    const isSequential = readEnds.get(`${this.key}:${first}`) ?? readEnds.get(`${this.key}:${first - 1}`);
    readEnds.set(`${this.key}:${first + last}`, true, ENTRY_OVERHEAD_BYTES);
    if (isSequential && readBytes < content.length) {
      const block = last === 0 ? content : Buffer.from(content.subarray(last * blockBytes));
      blocks.set(`${this.key}:${first + last}`, block, block.length + ENTRY_OVERHEAD_BYTES);
      if (block === content) return;
    }
    freeBuffer(content);
  }
}

/** The result is shorter at the end of the file. */
async function readBytes(file: OpenFile, length: number, position: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length);
  return bytes.subarray(0, await file.read(bytes, 0, length, position));
}
