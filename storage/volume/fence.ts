// An epoch's fence is valid while its file exists and is empty. Nothing makes a revoked fence valid again.
import { join } from 'node:path';
import type { FileOpener } from '../files/file-system.ts';
import { openIfExists } from '../files/metadata-file.ts';
import { fenceFileName } from './names.ts';

export async function createFence(fileSystem: FileOpener, directory: string, epoch: number): Promise<void> {
  await (await fileSystem.open(join(directory, fenceFileName(epoch)), 'create')).close();
}

/** Opens the file each time, because a network file system revalidates its cache only on open. */
export async function isFenceValid(
  fileSystem: FileOpener,
  directory: string,
  epoch: number,
): Promise<boolean> {
  const file = await openIfExists(fileSystem, join(directory, fenceFileName(epoch)));
  if (file === undefined) return false;
  try {
    return (await file.read(Buffer.allocUnsafe(1), 0, 1, 0)) === 0;
  } finally {
    await file.close();
  }
}

export async function revokeFence(fileSystem: FileOpener, directory: string, epoch: number): Promise<void> {
  const file = await openIfExists(fileSystem, join(directory, fenceFileName(epoch)), 'write');
  if (file === undefined) return;
  try {
    await file.write(Buffer.from('\n'), 0, 1, 0);
    await file.datasync();
  } finally {
    await file.close();
  }
}
