// One scan of a segment's flushed batches. It tells bytes that are wrong from bytes that could not be read, because only
// the former prove damage: the device may come back.

import { StorageError } from '../errors.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import { statSegment } from '../zstd-files/either-form.ts';
import { type FilePart, flushedPartOf, readFileExtents } from './extents.ts';
import type { Segment, SegmentRange } from './segment.ts';

export class SegmentCheck {
  readonly part: FilePart;
  /** The ranges found so far that are corrupt, missing or unreadable. */
  readonly ranges: SegmentRange[] = [];
  hasIntactBatches = false;
  hasReadErrors = false;
  readonly #fileSystem: FileSystem;
  readonly #segment: Segment;
  readonly #path: string;

  constructor(fileSystem: FileSystem, segment: Segment) {
    this.#fileSystem = {
      ...fileSystem,
      open: async (...request) => this.#watched(await fileSystem.open(...request)),
    };
    this.#segment = segment;
    this.#path = segment.path;
    this.part = flushedPartOf(segment);
  }

  /** Yields the number of intact bytes in each extent. @throws as {@link readFileExtents} */
  async *run(): AsyncGenerator<number, void> {
    const extents = readFileExtents({ fileSystem: this.#fileSystem }, this.#path, this.part);
    for await (const { batches, ...range } of extents) {
      if (batches === undefined) this.ranges.push(range);
      else this.hasIntactBatches = true;
      yield batches?.length ?? 0;
    }
  }

  /**
   * Recovery takes a file whose header it cannot read for an uncompressed one. If it is compressed, the segment's size is
   * too small, and intact batches seem to be missing. @throws StorageError io in that case
   */
  async requireKnownSize(): Promise<void> {
    if (this.part.endPosition === 0) return;
    if (this.part.endPosition === 0) return;
    const { compressed, size } = await statSegment(this.#fileSystem, this.#path);
    if (compressed === undefined || size === this.part.endPosition || this.#segment.isRemoved) return;
    throw new StorageError(
      'io',
      `${this.#path} was unreadable when its log was opened; restart the hub to read it`,
    );
  }

  #watched(file: OpenFile): OpenFile {
    return {
      read: (...request) =>
        file.read(...request).catch((error: unknown) => {
          this.hasReadErrors = true;
          throw error;
        }),
      write: (...request) => file.write(...request),
      datasync: () => file.datasync(),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  }
}
