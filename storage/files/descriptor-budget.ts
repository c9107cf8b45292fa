// Limits short-lived file descriptors, which thousands of logs opening or closing at once would otherwise exhaust.

import { Semaphore } from '../base/semaphore.ts';
import type { FileSystem, OpenFile, OpenMode } from './file-system.ts';

/** Wraps a file system so that `open` waits while `max` files are open. */
export function withDescriptorLimit(fileSystem: FileSystem, max: number): FileSystem {
  const semaphore = new Semaphore(max);
  return {
    open: async (path: string, mode: OpenMode, synchronous?: boolean) => {
      await semaphore.acquire();
      try {
        return new CountedFile(await fileSystem.open(path, mode, synchronous), semaphore);
      } catch (error) {
        semaphore.release();
        throw error;
      }
    },
    syncDirectory: (path) => semaphore.run(() => fileSystem.syncDirectory(path)),
    readdir: (path) => fileSystem.readdir(path),
    stat: (path) => fileSystem.stat(path),
    mkdir: (path, mode) => fileSystem.mkdir(path, mode),
    rename: (from, to) => fileSystem.rename(from, to),
    unlink: (path) => fileSystem.unlink(path),
    removeTree: (path) => fileSystem.removeTree(path),
    setModifiedAt: async (path, atMs) => fileSystem.setModifiedAt?.(path, atMs),
    checkWritable: (path) => fileSystem.checkWritable(path),
    freeBytes: (path) => fileSystem.freeBytes(path),
    totalBytes: (path) => fileSystem.totalBytes(path),
    overwritesInPlace: (path) => fileSystem.overwritesInPlace(path),
  };
}

class CountedFile implements OpenFile {
  readonly isSynchronous: boolean;
  readonly #file: OpenFile;
  readonly #semaphore: Semaphore;

  constructor(file: OpenFile, semaphore: Semaphore) {
    this.isSynchronous = file.isSynchronous === true;
    this.#file = file;
    this.#semaphore = semaphore;
  }

  read(into: Buffer, at: number, length: number, position: number): Promise<number> {
    return this.#file.read(into, at, length, position);
  }

  write(bytes: Buffer, at: number, length: number, position: number): Promise<void> {
    return this.#file.write(bytes, at, length, position);
  }

  datasync(): Promise<void> {
    return this.#file.datasync();
  }

  truncate(size: number): Promise<void> {
    return this.#file.truncate(size);
  }

  async close(): Promise<void> {
    try {
      await this.#file.close();
    } finally {
      this.#semaphore.release();
    }
  }
}
