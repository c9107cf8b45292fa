// Estimates the bytes that the store's writes cost the storage device. The kernel's per-process counter cannot be used:
// it is specific to Linux, and charges a whole folio of up to 64 KiB for each page written in preallocated space.
import type { FileSystem, OpenFile } from './file-system.ts';

/** The unit in which the page cache writes, however few bytes have changed. */
export const PAGE_BYTES = 4096;
/** The file system's own write with each flush, such as the block that holds the inode. */
const METADATA_BYTES = PAGE_BYTES;

interface Meter {
  flushedBytes: number;
}

/** Wraps a file system, whose methods must not depend on `this`, so that its writes add to `meter.flushedBytes`. */
export function withFlushMeter(fileSystem: FileSystem, meter: Meter): FileSystem {
  return {
    ...fileSystem,
    open: async (...request) => new MeteredFile(await fileSystem.open(...request), meter),
    syncDirectory: (path) => {
      meter.flushedBytes += PAGE_BYTES + METADATA_BYTES;
      return fileSystem.syncDirectory(path);
    },
  };
}

/** Counts before each call, so that it adds no promise to the write path. */
class MeteredFile implements OpenFile {
  readonly isSynchronous: boolean;
  readonly descriptor?: number;
  readonly #file: OpenFile;
  readonly #meter: Meter;
  /** The last page written since the last flush, or -1. The next append shares it. */
  #dirtyPage = -1;

  constructor(file: OpenFile, meter: Meter) {
    this.isSynchronous = file.isSynchronous === true;
    if (file.descriptor !== undefined) this.descriptor = file.descriptor;
    this.#file = file;
    this.#meter = meter;
  }

  read(into: Buffer, at: number, length: number, position: number): Promise<number> {
    return this.#file.read(into, at, length, position);
  }

  write(bytes: Buffer, at: number, length: number, position: number): Promise<void> {
    if (length > 0) {
      const firstPage = Math.floor(position / PAGE_BYTES);
      const lastPage = Math.floor((position + length - 1) / PAGE_BYTES);
      this.#meter.flushedBytes +=
        (lastPage - firstPage + (firstPage === this.#dirtyPage ? 0 : 1)) * PAGE_BYTES;
      if (this.isSynchronous) this.#meter.flushedBytes += METADATA_BYTES;
      else this.#dirtyPage = lastPage;
    }
    return this.#file.write(bytes, at, length, position);
  }

  datasync(): Promise<void> {
    if (this.#dirtyPage >= 0) this.#meter.flushedBytes += METADATA_BYTES;
    this.#dirtyPage = -1;
    return this.#file.datasync();
  }

  truncate(size: number): Promise<void> {
    return this.#file.truncate(size);
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}
