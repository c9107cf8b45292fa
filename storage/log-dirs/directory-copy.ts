// Copies a partition's directory in passes, without interpreting its files. The source may change during all passes but
// the last. A file that may have changed is compared block by block, and only the differences are written, so an
// interrupted copy resumes without any record of its progress.
import { join } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import type { DiskSpace } from '../files/disk-space.ts';
import type { FileStatus, FileSystem, OpenFile } from '../files/file-system.ts';
import { openIfExists, removeIfExists } from '../files/metadata-file.ts';
import { MOVE_BLOCK_BYTES } from '../limits.ts';

interface Pass {
  readonly source: string;
  readonly target: string;
  readonly targetDisk: DiskSpace;
  /** Called after each block. A rejection ends the pass. */
  pace(bytes: number): Promise<void>;
}

const changedAtMs = ({ changedAtMs, mtimeMs }: FileStatus): number => changedAtMs ?? mtimeMs;
const signatureOf = (status: FileStatus): string => `${status.size} ${status.mtimeMs} ${changedAtMs(status)}`;

export class DirectoryCopy {
  totalBytes = 0;
  readonly #fileSystem: FileSystem;
  /** The signatures of the source files whose copies are complete and flushed. */
  readonly #finished = new Map<string, string>();
  readonly #copiedBytes = new Map<string, number>();

  constructor(fileSystem: FileSystem) {
    this.#fileSystem = fileSystem;
  }

  get copiedBytes(): number {
    let sum = 0;
    for (const bytes of this.#copiedBytes.values()) sum += bytes;
    return Math.min(sum, this.totalBytes);
  }

  /**
   * If the source does not change meanwhile, the target equals it afterwards and is durable.
   * @param isLive whether files may vanish from the source
   * @returns the bytes written
   */
  async run(pass: Pass, isLive: boolean): Promise<number> {
    const fileSystem = this.#fileSystem;
    const ignoreVanished = (error: unknown): undefined => {
      if (!isLive || errorCodeOf(error) !== 'ENOENT') throw error;
    };
    const files = new Map<string, FileStatus>();
    for (const name of (await fileSystem.readdir(pass.source)).toSorted()) {
      const status = await fileSystem.stat(join(pass.source, name)).catch(ignoreVanished);
      if (status?.isDirectory)
        throw new StorageError('io', `${join(pass.source, name)} is not a file of the log; move it away`);
      if (status !== undefined) files.set(name, status);
    }
    const existing = new Set(await fileSystem.readdir(pass.target));
    for (const name of existing) {
      if (!files.has(name)) await fileSystem.unlink(join(pass.target, name));
    }
    for (const name of this.#copiedBytes.keys()) {
      if (files.has(name) && existing.has(name)) continue;
      this.#finished.delete(name);
      this.#copiedBytes.delete(name);
    }
    this.totalBytes = [...files.values()].reduce((sum, { size }) => sum + size, 0);
    const latestMs = [...files.values()].reduce((latest, status) => Math.max(latest, changedAtMs(status)), 0);
    const buffers = [
      Buffer.allocUnsafeSlow(MOVE_BLOCK_BYTES),
      Buffer.allocUnsafeSlow(MOVE_BLOCK_BYTES),
    ] as const;
    let writtenBytes = 0;
    for (const [name, status] of files) {
      if (this.#finished.get(name) === signatureOf(status)) continue;
      this.#finished.delete(name);
      const source = await fileSystem.open(join(pass.source, name), 'read').catch(ignoreVanished);
      if (source === undefined) continue;
      writtenBytes += await this.#copyFile(pass, name, source, status, buffers).finally(() => source.close());
      // Timestamps are coarse. Only once the clock has passed a file's time does a further change alter its signature.
      if (changedAtMs(status) < latestMs) this.#finished.set(name, signatureOf(status));
    }
    await fileSystem.syncDirectory(pass.target);
    return writtenBytes;
  }

  async #copyFile(
    { target: directory, targetDisk, pace }: Pass,
    name: string,
    source: OpenFile,
    { size, mtimeMs }: FileStatus,
    [wanted, found]: readonly [Buffer, Buffer],
  ): Promise<number> {
    const fileSystem = this.#fileSystem;
    const path = join(directory, name);
    const target = (await openIfExists(fileSystem, path, 'write')) ?? (await fileSystem.open(path, 'create'));
    const pacer = new FlushPacer();
    const datasync = () =>
      target.datasync().catch(async (error: unknown) => {
        // After a failed flush, the cached bytes would compare equal and yet never reach the disk.
        await removeIfExists(fileSystem, path);
        throw error;
      });
    let writtenBytes = 0;
    try {
      const targetSize = (await fileSystem.stat(path)).size;
      if (size > targetSize && !(await targetDisk.hasSpaceFor(size - targetSize)))
        throw new StorageError('disk-full', `copying ${name} would use the reserve of the target volume`);
      let position = 0;
      while (position < size) {
        const length = await source.read(wanted, 0, Math.min(wanted.length, size - position), position);
        if (length === 0) break;
        const foundLength = position < targetSize ? await target.read(found, 0, length, position) : 0;
        if (wanted.compare(found, 0, foundLength, 0, length) !== 0) {
          targetDisk.recordAppend(length - foundLength);
          await target.write(wanted, 0, length, position);
          await pacer.onWritten({ datasync }, length);
          writtenBytes += length;
        }
        position += length;
        this.#copiedBytes.set(name, Math.max(position, this.#copiedBytes.get(name) ?? 0));
        await pace(length);
      }
      this.#copiedBytes.set(name, position);
      if (targetSize > position) await target.truncate(position);
      // Retention takes a segment's age from this time after the index is lost.
      await fileSystem.setModifiedAt?.(path, mtimeMs);
      await datasync();
    } finally {
      await target.close();
    }
    return writtenBytes;
  }
}
