// Removes a directory under a running hub. rmSync can leave it behind if the hub renames one of its files meanwhile.
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryDirectory } from './hub-process.ts';

/** @param path must be on the file system of the temporary directories */
export function removeAtOnce(path: string): void {
  const trash = temporaryDirectory();
  renameSync(path, join(trash.path, 'removed'));
  trash.remove();
}
