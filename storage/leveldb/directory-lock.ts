// The exclusive lock on a data directory. Node has no file locking API, so it combines two locks, both of which the
// kernel releases when the process dies:
//
// - An inode lock, which no file access can release: an abstract socket named after the directory's inode on Linux,
//   flock(2) on macOS and the BSDs. An abstract socket is visible only in its own network namespace.
// - An fcntl(2) lock on `lock/LOCK`, which also reaches other containers and hosts. A process loses it by closing any
//   descriptor of that file, for example when it copies the directory, so it is taken second.

import { once } from 'node:events';
import { constants, existsSync } from 'node:fs';
import { open, readdir, rm, stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { NativeModuleError } from '../base/native-module.ts';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import { refuseForeignDirectory } from '../files/directory-owner.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { inodeOf } from '../files/pinned-directory.ts';
import type { ReserveFile } from '../files/reserve-file.ts';
import { lockedError } from './errors.ts';
import { LevelHandle } from './handle.ts';

export const LOCK_DIRECTORY = 'lock';
/** From <sys/fcntl.h> on macOS and the BSDs; Node does not export it. */
const O_EXLOCK = 0x20;
/** Size of `sun_path`. Node versions differ in whether they pad a shorter abstract name. */
const SOCKET_NAME_BYTES = 108;

/** Device and inode of each directory locked through this module. */
const lockedInodes = new Set<string>();

export interface DirectoryLock {
  close(): Promise<void>;
}

/**
 * Locks an existing data directory until the lock is closed.
 * @param holder a `tool` does not create `lock/`, because it may run as a different user than the hub
 * @param reserve supplies the space that the lock needs on a full disk
 * @throws StorageError locked, data-directory, disk-full, io
 */
export async function lockDirectory(
  directory: string,
  holder: 'hub' | 'tool',
  reserve?: ReserveFile,
): Promise<DirectoryLock> {
  const resources: ({ close(): unknown } | undefined)[] = [];
  const close = async (): Promise<void> => {
    while (resources.length > 0) await resources.pop()?.close();
  };
  try {
    const inode = inodeOf(await stat(directory, { bigint: true }));
    if (holder === 'tool') await refuseForeignDirectory(directory);
    if (lockedInodes.has(inode)) {
      throw new StorageError('locked', `this process has the data directory open already (${directory})`);
    }
    lockedInodes.add(inode);
    resources.push({ close: () => lockedInodes.delete(inode) });
    // An open descriptor prevents reuse of the inode number if the directory is deleted.
    resources.push(await nodeFileSystem.open(directory, 'read'));
    resources.push(await lockInode(directory, inode));
    const lockPath = join(directory, LOCK_DIRECTORY);
    if (holder === 'hub' || existsSync(lockPath)) {
      await reserve?.releaseIfShort('half');
      const lock = await lockFile(lockPath).catch(async (error: unknown) => {
        // Free space does not reveal an exhausted quota.
        if (errorCodeOf(error) === 'disk-full' && (await reserve?.release('all'))) return lockFile(lockPath);
        throw error;
      });
      resources.push(lock);
      await removeDatabaseFiles(lockPath);
    }
    return { close };
  } catch (error) {
    await close();
    throw error instanceof NativeModuleError ? error : toStorageError(error, `locking ${directory}`);
  }
}

/** Returns undefined where the platform, a sandbox or the file system does not support the lock. */
async function lockInode(directory: string, inode: string): Promise<DirectoryLock | undefined> {
  try {
    if (process.platform === 'linux') return await bindAbstractSocket(`polylog-lock:${inode}:`);
    if (/^darwin$|bsd$/.test(process.platform)) {
      return await open(directory, constants.O_RDONLY | constants.O_NONBLOCK | O_EXLOCK);
    }
  } catch (error) {
    const code = errorCodeOf(error);
    if (code === 'EADDRINUSE' || code === 'EAGAIN') throw lockedError(directory, error);
    process.emitWarning(
      `Cannot take the inode lock on ${directory} (${code}). Only lock/LOCK protects it: do not open or copy that file from this process.`,
    );
  }
  return undefined;
}

async function bindAbstractSocket(name: string): Promise<DirectoryLock> {
  const server = createServer((socket) => socket.destroy()).unref();
  // A failed accept does not affect the lock.
  server.on('error', () => undefined);
  // Without `exclusive`, cluster workers would share one socket.
  server.listen({ path: `\0${name}`.padEnd(SOCKET_NAME_BYTES, '-'), exclusive: true });
  await once(server, 'listening');
  return { close: () => new Promise((resolve) => server.close(() => resolve())) };
}

/** Takes the fcntl lock by opening an empty LevelDB database, which is never written and so never reopened. */
async function lockFile(lockPath: string): Promise<DirectoryLock> {
  try {
    return await LevelHandle.open(lockPath, {});
  } catch (error) {
    if (errorCodeOf(error) !== 'corrupt') throw error;
    await removeDatabaseFiles(lockPath);
    return LevelHandle.open(lockPath, {});
  }
}

/** Leaves only the empty LOCK file, so that taking the lock does not change the directory's contents. */
async function removeDatabaseFiles(lockPath: string): Promise<void> {
  for (const name of await readdir(lockPath)) {
    // Some network file systems refuse to remove an open file. Leftovers are harmless.
    if (name !== 'LOCK') await rm(join(lockPath, name), { recursive: true }).catch(() => undefined);
  }
}
