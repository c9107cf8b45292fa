// Holds the disk space that a start or a clean stop needs, so that both work after another program has filled the disk.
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
/** A stop leaves a quarter of the file, and at least this much, because the other program may take all that is freed. */
const START_BYTES_MIN = 1024 * 1024;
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
  #resizing: Promise<unknown> | undefined;
  #lentBytes = 0;
  #isClosed = false;

  constructor(options: ReserveFileOptions) {
    this.#options = options;
    this.#path = join(options.directory, RESERVE_FILE);
    this.#retry = new RetryTimer(options.clock, { minMs: 1000, maxMs: 60_000 });
  }

  /** Frees half of the file, or all of it, if the disk is nearly full. */
  async releaseIfShort(part: 'half' | 'all'): Promise<void> {
    if (await this.#isDiskShort()) await this.release(part);
  }

  /** Returns whether any space was freed. */
  async release(part: 'half' | 'all'): Promise<boolean> {
    try {
      return (await this.#shrink((size) => (part === 'all' ? 0 : Math.floor(size / 2)))) > 0;
    } catch {
      // A copy-on-write file system can need space to truncate.
      return part === 'half' && this.release('all');
    }
  }

  /** Frees most of the file if the disk is nearly full, and returns the number of bytes. */
  async lendToStop(): Promise<number> {
    this.#resizing = this.close()
      .then(async () => {
        if (await this.#isDiskShort())
          this.#lentBytes = await this.#shrink((size) => Math.max(Math.floor(size / 4), START_BYTES_MIN));
      })
      .catch(() => {});
    await this.#resizing;
    return this.#lentBytes;
  }

  /** Takes back the space that the stop has not used, for the next start. */
  async reclaim(): Promise<void> {
    if (this.#lentBytes === 0) return;
    const { fileSystem, directory } = this.#options;
    await Promise.all([fileSystem.stat(this.#path), fileSystem.freeBytes(directory)])
      .then(([{ size }, freeBytes]) =>
        this.#grow(size, size + Math.min(this.#lentBytes, freeBytes - 2 * BLOCK_BYTES)),
      )
      .catch(() => {});
  }

  /** Completes the file in the background, as space allows. Call it once the hub has started. */
  keep(): void {
    const { clock } = this.#options;
    const dueAtMs = clock.monotonic() + AMPLE_DELAY_MS;
    const attempt = (): void => {
      this.#resizing = this.#fill(clock.monotonic() >= dueAtMs)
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
    await this.#resizing;
  }

  async #isDiskShort(): Promise<boolean> {
    const { fileSystem, directory } = this.#options;
    return (await fileSystem.freeBytes(directory).catch(() => Infinity)) < FILE_BYTES_MAX;
  }

  /** Returns the number of bytes freed. */
  async #shrink(keptBytesOf: (size: number) => number): Promise<number> {
    const { fileSystem, directory, log } = this.#options;
    const { size } = await fileSystem.stat(this.#path);
    const keptBytes = keptBytesOf(size);
    if (keptBytes >= size) return 0;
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
    return size - keptBytes;
  }

  /** Returns whether the file has its full size. */
  async #fill(isDue: boolean): Promise<boolean> {
    const { fileSystem, directory, reserveBytes } = this.#options;
    const fullBytes = Math.min(FILE_BYTES_MAX, reserveBytes);
    const size = (await fileSystem.stat(this.#path).catch(ignoreMissing))?.size ?? 0;
    if (size + BLOCK_BYTES > fullBytes) return true;
    const freeBytes = await fileSystem.freeBytes(directory);
    if (freeBytes >= AMPLE_FREE_BYTES && !isDue) return false;
    const roomBytes = size + freeBytes;
    // Sessions and retention need most of what a start has released. A quarter is taken back for the next start.
    const scarceBytes = Math.min(fullBytes / 4, roomBytes - 2 * BLOCK_BYTES);
    const endBytes = Math.min(fullBytes, Math.max(scarceBytes, roomBytes - 2 * FILE_BYTES_MAX));
    if (size + BLOCK_BYTES > endBytes) return false;
    await this.#grow(size, endBytes);
    return endBytes === fullBytes;
  }

  async #grow(startBytes: number, endBytes: number): Promise<void> {
    const { fileSystem, directory } = this.#options;
    const file =
      (await openIfExists(fileSystem, this.#path, 'write')) ?? (await fileSystem.open(this.#path, 'create'));
    try {
      const pacer = new FlushPacer();
      // Zeros would take no space on a file system that compresses.
      for (let size = startBytes; size + BLOCK_BYTES <= endBytes; size += BLOCK_BYTES)
        await pacer.write(file, randomBytes(BLOCK_BYTES), size);
      await file.datasync();
    } finally {
      await file.close();
    }
    await fileSystem.syncDirectory(directory);
  }
}
