// Lends the cached descriptor of a segment for reading, whether or not the segment is compressed.
//
// Compression renames a new file over the segment and changes no position. A descriptor from before the rename still
// reads the original, so the form is a property of the descriptor, and readers need not restart.

import type { OpenFile } from '../files/file-system.ts';
import type { OpenFiles } from '../files/open-files.ts';
import { BLOCK_CACHE_BYTES_MAX } from '../limits.ts';
import { BlockCache } from '../zstd-files/block-cache.ts';
import { CompressedFile, readCompressedHeader } from '../zstd-files/compressed-file.ts';
import type { Segment } from './segment.ts';

export class SegmentFiles {
  readonly #files: OpenFiles;
  readonly #cache = new BlockCache(BLOCK_CACHE_BYTES_MAX);
  readonly #compressedFiles = new WeakMap<OpenFile, CompressedFile>();

  constructor(files: OpenFiles) {
    this.#files = files;
    files.onClosing = (file) => {
      const compressed = this.#compressedFiles.get(file);
      if (compressed !== undefined) this.#cache.evictFile(compressed.key);
    };
  }

  get cachedBytes(): number {
    return this.#cache.bytes;
  }

  /** Runs `use` with the segment's uncompressed content. `use` must not retain the file. */
  read<Result>(segment: Segment, use: (file: OpenFile) => Promise<Result>): Promise<Result> {
    return this.#files.read(segment.path, (file) =>
      segment.compressed === undefined ? use(file) : this.#decompressed(segment, file).then(use),
    );
  }

  async #decompressed({ path, diskBytes }: Segment, file: OpenFile): Promise<OpenFile> {
    let compressed = this.#compressedFiles.get(file);
    if (compressed !== undefined) return compressed;
    const header = await readCompressedHeader(file, path, () => diskBytes);
    if (header === undefined) return file;
    // A concurrent read may have been first.
    compressed = this.#compressedFiles.get(file) ?? new CompressedFile(file, header, this.#cache);
    this.#compressedFiles.set(file, compressed);
    return compressed;
  }
}
