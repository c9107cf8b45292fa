// Flushes a large file while it is written. A record's flush can wait for all earlier writes to its file system.
import type { FileHandle } from 'node:fs/promises';

/** Twice as much as in compaction, because somebody waits for a backup, a restore or a move. */
export const LARGE_FILE_FLUSH_BYTES = 2 * 1024 * 1024;

interface OpenFile {
  write(bytes: Buffer, at: number, length: number, position: number): Promise<void>;
  datasync(): Promise<void>;
}

/** The caller still makes the final flush, if it needs one. */
export class FlushPacer {
  #unflushedBytes = 0;

  /** Counts a completed write, and flushes the file if enough has accumulated. */
  async onWritten(file: Pick<OpenFile, 'datasync'>, byteLength: number): Promise<void> {
    this.#unflushedBytes += byteLength;
    if (this.#unflushedBytes < LARGE_FILE_FLUSH_BYTES) return;
    this.#unflushedBytes = 0;
    await file.datasync();
  }

  async write(file: OpenFile, bytes: Buffer, position: number): Promise<void> {
    for (let at = 0; at < bytes.length; at += LARGE_FILE_FLUSH_BYTES) {
      const length = Math.min(LARGE_FILE_FLUSH_BYTES, bytes.length - at);
      await file.write(bytes, at, length, position + at);
      await this.onWritten(file, length);
    }
  }

  /** Writes at the handle's current position. */
  async append(file: FileHandle, bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; at += LARGE_FILE_FLUSH_BYTES) {
      const piece = bytes.subarray(at, at + LARGE_FILE_FLUSH_BYTES);
      await file.writeFile(piece);
      await this.onWritten(file, piece.length);
    }
  }
}
