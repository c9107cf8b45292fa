// Limits the harm of NFSv4 delegations. Opening or deleting a file that is delegated to a dead host blocks a thread until
// that host's lease ends, 90 s by default, and the call cannot be cancelled.
import { basename } from 'node:path';
import { Semaphore } from '../base/semaphore.ts';
import type { FileOpener, FileSystem } from '../files/file-system.ts';
import { isFenceName } from './names.ts';

export class DelegationGuard {
  /** On NFS, opens fences without a delegation, which would otherwise block every revocation. */
  readonly files: FileOpener;
  /** Like `files`, for a takeover. All takeovers together occupy at most half of the threads with it. */
  readonly takeovers: FileOpener;
  /** One at a time, and apart from `takeovers`, so that a blocked cleanup delays none. */
  readonly deletions = new Semaphore(1);
  isNfs = false;

  constructor(fileSystem: FileSystem, threads: number) {
    const opens = new Semaphore(Math.max(1, Math.floor(threads / 2)));
    // Linux asks for no delegation if a file is opened with O_DIRECT, which on NFS needs no alignment.
    const open: FileOpener['open'] = (path, mode, synchronous) =>
      fileSystem.open(path, mode, synchronous, this.isNfs && isFenceName(basename(path)));
    this.files = { open };
    this.takeovers = { open: (...options) => opens.run(() => open(...options)) };
  }
}
