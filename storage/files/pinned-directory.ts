// Remembers which directory a path named when it was opened. A mount or a rename can make the path lead elsewhere.
import { fstat } from 'node:fs';
import fs from 'node:fs/promises';
import { promisify } from 'node:util';
import { CoalescedWork } from '../base/coalesced-work.ts';
import { errorCodeOf } from '../errors.ts';
import { nodeFileSystem, type OpenFile } from './file-system.ts';

export class PinnedDirectory {
  readonly path: string;
  /** Prevents reuse of the inode number if the directory is deleted. */
  readonly #handle: OpenFile;
  readonly #inode: string | undefined;
  readonly #lookup = new CoalescedWork(() => inodeAt(this.path));
  #closing: Promise<void> | undefined;

  private constructor(path: string, handle: OpenFile, inode: string | undefined) {
    this.path = path;
    this.#handle = handle;
    this.#inode = inode;
  }

  static async open(path: string): Promise<PinnedDirectory> {
    const inode = await inodeAt(path);
    return new PinnedDirectory(path, await nodeFileSystem.open(path, 'read'), inode);
  }

  /**
   * Undefined while the path names the same directory. Concurrent calls share a lookup that starts after each of them.
   * @throws file system errors
   */
  async change(): Promise<'removed' | 'replaced' | undefined> {
    const inode = await this.#lookup.run();
    if (inode === undefined) return 'removed';
    if (inode === this.#inode) return undefined;
    // Overlay and FUSE file systems may renumber a directory. The open handle then has the new number too.
    const opened = this.#closing ? undefined : await inodeOfOpen(this.#handle).catch(() => undefined);
    return inode === opened ? undefined : 'replaced';
  }

  close(): Promise<void> {
    this.#closing ??= this.#handle.close();
    return this.#closing;
  }
}

export function inodeOf({ dev, ino }: { readonly dev: bigint; readonly ino: bigint }): string {
  return `${dev}:${ino}`;
}

/** Undefined if the file has no descriptor. */
export async function inodeOfOpen({ descriptor }: OpenFile): Promise<string | undefined> {
  return descriptor === undefined ? undefined : inodeOf(await promisify(fstat)(descriptor, { bigint: true }));
}

/** Undefined if nothing has that path. */
export async function inodeAt(path: string): Promise<string | undefined> {
  try {
    return inodeOf(await fs.stat(path, { bigint: true }));
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT' || errorCodeOf(error) === 'ENOTDIR') return undefined;
    throw error;
  }
}
