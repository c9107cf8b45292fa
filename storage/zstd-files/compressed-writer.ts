// Writes the compressed form of a segment. The caller supplies the content, and owns the file.
import { assert } from '../base/assert.ts';
import { freeBuffer } from '../base/free-buffer.ts';
import { COMPACTION_FLUSH_BYTES, COMPRESSION_SAVING_MIN } from '../limits.ts';
import {
  BlockTable,
  blockCount,
  type CompressedHeader,
  checksumOf,
  directoryBytes,
  encodeDirectories,
  type Sizes,
} from './compressed-format.ts';
import { compress, openEncoder } from './zstd.ts';

interface Target {
  /** `bytes` is valid until the write resolves. */
  write(bytes: Buffer, position: number): Promise<void>;
  flush(): Promise<void>;
  /** Called before each write of frames. `totalBytes` includes the earlier frames. */
  hasSpaceFor?(bytes: number, totalBytes: number): Promise<boolean>;
}

/** The size above which a compressed copy is discarded. */
export function compressedBytesMax({ byteSize }: Pick<Sizes, 'byteSize'>): number {
  return byteSize * (1 - COMPRESSION_SAVING_MIN);
}

export class CompressedWriter {
  readonly #table: BlockTable;
  readonly #target: Target;

  constructor(sizes: Sizes, target: Target) {
    this.#table = new BlockTable(sizes);
    this.#target = target;
  }

  /** The size of the finished file. It is known once all blocks are written. */
  get fileBytes(): number {
    const { sizes } = this.#table;
    return this.#table.startOf(blockCount(sizes)) + directoryBytes(sizes);
  }

  /** Returns `unsuitable` if the blocks shrink too little or end early. A block may reuse the buffer of the previous one. */
  async writeBlocks(
    blocks: AsyncIterable<Buffer> | Iterable<Buffer>,
  ): Promise<'written' | 'unsuitable' | 'no-space'> {
    const table = this.#table;
    const target = this.#target;
    let frames: Buffer[] = [];
    let writtenEnd = table.startOf(0);
    let block = 0;
    using encoder = openEncoder();
    for await (const content of blocks) {
      assert(content.length === table.contentBytes(block), 'a block has the size that its position implies');
      const frame = await compress(content, encoder);
      frames.push(frame);
      table.add(block++, frame);
      const end = table.startOf(block);
      if (end + directoryBytes(table.sizes) > compressedBytesMax(table.sizes)) return 'unsuitable';
      if (block < blockCount(table.sizes) && end - writtenEnd < COMPACTION_FLUSH_BYTES) continue;
      if ((await target.hasSpaceFor?.(end - writtenEnd, table.frameBytes(0, block))) === false)
        return 'no-space';
      // Flushing in parts keeps an append's flush from waiting for much data.
      if (writtenEnd > table.startOf(0)) await target.flush();
      const bytes = Buffer.concat(frames);
      await target.write(bytes, writtenEnd);
      for (const written of [bytes, ...frames]) freeBuffer(written);
      writtenEnd = end;
      frames = [];
    }
    return block === blockCount(table.sizes) ? 'written' : 'unsuitable';
  }

  /** Completes the file and flushes it. */
  async finish(endOffset: number, mtimeMs: number): Promise<CompressedHeader> {
    const { sizes, bytes } = this.#table;
    const { fileBytes } = this;
    const header = {
      ...sizes,
      fileBytes,
      endOffset,
      mtimeMs: Math.floor(mtimeMs),
      tableChecksum: checksumOf(bytes),
    };
    const [first, last] = encodeDirectories(header, bytes);
    await this.#target.write(first, 0);
    await this.#target.write(last, fileBytes - last.length);
    await this.#target.flush();
    return header;
  }
}
