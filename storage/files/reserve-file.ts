// Holds the disk space that a start needs, so that the hub can start after another program has filled the disk.
// Only the file's size matters, and nothing reads it.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Clock, Logger } from '../base/environment.ts';
import { FlushPacer } from '../base/flush-pacer.ts';
import { RetryTimer } from '../base/retry-timer.ts';
import { ignoreMissing } from '../errors.ts';
import { RESERVE_FILE } from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { openIfExists } from './metadata-file.ts';

const FILE_BYTES_MAX = 8 * 1024 * 1024;
const BLOCK_BYTES = 128 * 1024;
/** With this much free space, the file is written only after a minute. A short-lived hub then never pays for it. */
const AMPLE_FREE_BYTES = 2 * 1024 ** 3;
const AMPLE_DELAY_MS = 60_000;

interface ReserveFileOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Logger;
  /** `storage.disk_reserve_size`, which the file never exceeds. */
  readonly reserveBytes: number;
}

/** No method rejects, because the hub works without the file. */
export class ReserveFile {
  readonly #options: ReserveFileOptions;
  readonly #path: string;
  readonly #retry: RetryTimer;
  #filling: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: ReserveFileOptions) {
    this.#options = options;
    this.#path = join(options.directory, RESERVE_FILE);
    this.#retry = new RetryTimer(options.clock, { minMs: 1000, maxMs: 60_000 });
  }

  /** Frees half of the file, or all of it, if the disk is nearly full. */
  async releaseIfShort(part: 'half' | 'all'): Promise<void> {
    const { fileSystem, directory } = this.#options;
    if ((await fileSystem.freeBytes(directory).catch(() => Infinity)) < FILE_BYTES_MAX)
      await this.release(part);
  }

  /** Returns whether any space was freed. */
  async release(part: 'half' | 'all'): Promise<boolean> {
    const { fileSystem, directory, log } = this.#options;
    try {
      const { size } = await fileSystem.stat(this.#path);
      const keptBytes = part === 'all' ? 0 : Math.floor(size / 2);
      if (keptBytes === 0) await fileSystem.unlink(this.#path);
      else {
        const file = await fileSystem.open(this.#path, 'write');
        await file
          .truncate(keptBytes)
          .then(() => file.datasync())
          .finally(() => file.close());
      }
      // Some file systems reuse freed blocks only after a commit.
      await fileSystem.syncDirectory(directory);
      log.warn('disk-reserve-released', { path: this.#path, bytes: size - keptBytes });
      return size > 0;
    } catch {
      // A copy-on-write file system can need space to truncate.
      return part === 'half' && this.release('all');
    }
  }

  /** Completes the file in the background, as space allows. Call it once the hub has started. */
  keep(): void {
    const { clock } = this.#options;
    const dueAtMs = clock.monotonic() + AMPLE_DELAY_MS;
    const attempt = (): void => {
      this.#filling = this.#fill(clock.monotonic() >= dueAtMs)
        .catch(() => false)
        .then((isComplete) => {
          if (!isComplete && !this.#isClosed) this.#retry.schedule(attempt);
        });
    };
    attempt();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry.cancel();
    await this.#filling;
  }

  /** Returns whether the file has its full size. */
  async #fill(isDue: boolean): Promise<boolean> {
    const { fileSystem, directory, reserveBytes } = this.#options;
    const fullBytes = Math.min(FILE_BYTES_MAX, reserveBytes);
    let size = (await fileSystem.stat(this.#path).catch(ignoreMissing))?.size ?? 0;
    if (size + BLOCK_BYTES > fullBytes) return true;
    const freeBytes = await fileSystem.freeBytes(directory);
    if (freeBytes >= AMPLE_FREE_BYTES && !isDue) return false;
    const roomBytes = size + freeBytes;
    // Sessions and retention need most of what a start has released. A quarter is taken back for the next start.
    const scarceBytes = Math.min(fullBytes / 4, roomBytes - 2 * BLOCK_BYTES);
    const endBytes = Math.min(fullBytes, Math.max(scarceBytes, roomBytes - 2 * FILE_BYTES_MAX));
    if (size + BLOCK_BYTES > endBytes) return false;
    const file =
      (await openIfExists(fileSystem, this.#path, 'write')) ?? (await fileSystem.open(this.#path, 'create'));
    try {
      const pacer = new FlushPacer();
      // Zeros would take no space on a file system that compresses.
      for (; size + BLOCK_BYTES <= endBytes; size += BLOCK_BYTES)
        await pacer.write(file, randomBytes(BLOCK_BYTES), size);
      await file.datasync();
    } finally {
      await file.close();
    }
    await fileSystem.syncDirectory(directory);
    return endBytes === fullBytes;
  }
}
