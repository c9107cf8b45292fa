// The file operations of a directory target. They run in directory.worker.ts, because they can block forever.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import { dirname, join, sep } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { FlushPacer } from '../../../storage/base/flush-pacer.ts';
import { type ByteRange, checkSize, type StoredObject, TargetError } from './target.ts';

/** No key starts with a dot, so listings never show it. */
const TEMPORARY_DIRECTORY = '.incomplete';
const ABANDONED_AFTER_MS = 60 * 60_000;
/** Well below the timeout of a call. */
const LOCK_ABANDONED_AFTER_MS = 20_000;
const LOCK_POLL_MS = 50;
const UNSUPPORTED = ['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EINVAL', 'EISDIR', 'EACCES'];

export interface DirectorySettings {
  readonly root: string;
  readonly localDirectories: readonly string[];
  readonly localReserveBytes: number;
  readonly isArchive?: boolean | undefined;
  /** Whether an object has been written to a disk that holds none of `localDirectories`. */
  readonly wasOnOtherDisk?: boolean;
}

/** For new files and folders. */
interface Access {
  /** The mode of folders. Files get it without the execute bits. */
  readonly mode: number;
  readonly gid?: number;
}

const PRIVATE: Access = { mode: 0o700 };

let hasRemovedAbandoned = false;

export const directoryFiles = {
  /** Returns the local directory whose disk the object was written to, if any. */
  async put(settings: DirectorySettings, key: string, bytes: Uint8Array): Promise<string | undefined> {
    const { root } = settings;
    const sharedWith = await checkDisk(settings, bytes.length);
    const temporary = join(root, TEMPORARY_DIRECTORY, randomUUID());
    const access = settings.isArchive ? await accessOf(root) : PRIVATE;
    await makeDirectory(dirname(temporary), access);
    try {
      const file = await fs.open(temporary, 'wx', access.mode & 0o666);
      try {
        await setGroup(temporary, access);
        await new FlushPacer().append(file, bytes);
        await file.sync();
      } finally {
        await file.close();
      }
      if (!hasRemovedAbandoned) await removeAbandoned(temporary);
      const parents = key.split('/').slice(0, -1);
      const place = () =>
        makeDirectories(root, parents, access).then(() => publish(temporary, settings, key));
      // A concurrent delete may remove a parent while it is empty.
      await place().catch((error: unknown) => (codeOf(error) === 'ENOENT' ? place() : Promise.reject(error)));
      // Every parent, because the process that created one may have died before flushing it.
      for (let depth = parents.length; depth >= 0; depth--)
        await syncDirectory(join(root, ...parents.slice(0, depth)));
    } finally {
      await fs.unlink(temporary).catch(() => {}); // renamed, or left to removeAbandoned
    }
    return sharedWith;
  },

  async get(settings: DirectorySettings, key: string, range: ByteRange | undefined): Promise<Buffer> {
    const { root } = settings;
    await using file = await fs.open(join(root, key)).catch(ignoring('ENOENT', 'ENOTDIR'));
    if (file === undefined) {
      await checkRoot(settings);
      throw new TargetError('missing', `object ${key} does not exist in ${root}`);
    }
    const offset = range?.offset ?? 0;
    const length = Math.max(0, Math.min(range?.length ?? Infinity, (await file.stat()).size - offset));
    checkSize(key, length);
    const bytes = Buffer.allocUnsafeSlow(length);
    let filled = 0;
    for (let last = 1; filled < length && last > 0; filled += last)
      last = (await file.read(bytes, filled, length - filled, offset + filled)).bytesRead;
    return bytes.subarray(0, filled);
  },

  /** Lists the one directory that `prefix` points into. The key of a subdirectory ends with `/`. */
  async entries(settings: DirectorySettings, prefix: string, after = ''): Promise<StoredObject[]> {
    const { root } = settings;
    const parent = prefix.slice(0, prefix.lastIndexOf('/') + 1);
    const names = await fs.readdir(join(root, parent)).catch(ignoring('ENOENT', 'ENOTDIR'));
    if (!names?.length) await checkRoot(settings);
    const entries: StoredObject[] = [];
    for (const key of (names ?? []).map((name) => parent + name)) {
      if (!key.startsWith(prefix) || key === 'lost+found') continue;
      if (`${key}/~` < after) continue;
      const status = await fs.lstat(join(root, key)).catch(ignoring('ENOENT'));
      if (status?.isFile() || status?.isDirectory())
        entries.push({
          key: status.isFile() ? key : `${key}/`,
          size: status.size,
          modifiedMs: status.mtimeMs,
        });
    }
    return entries.sort((a, b) => (a.key < b.key ? -1 : 1));
  },

  async delete(settings: DirectorySettings, key: string): Promise<void> {
    const { root } = settings;
    await checkRoot(settings);
    await fs.unlink(join(root, key)).catch(ignoring('ENOENT', 'ENOTDIR'));
    // Pruning deletes a manifest before the objects that it names, and a power loss must not reorder that.
    await syncDirectory(dirname(join(root, key))).catch(ignoring('ENOENT', 'ENOTDIR'));
    try {
      for (let parent = dirname(key); parent !== '.'; parent = dirname(parent))
        await fs.rmdir(join(root, parent));
    } catch {} // not empty
  },
};

export function nameOf({ root, isArchive }: DirectorySettings): string {
  return `${isArchive ? 'directory' : 'backup directory'} ${root}`;
}

export function toTargetError(error: unknown, settings: DirectorySettings): TargetError {
  if (error instanceof TargetError) return error;
  const code = codeOf(error);
  const message = `${nameOf(settings)}: ${(error as Error).message}`;
  if (['ENOSPC', 'EDQUOT', 'EFBIG'].includes(code)) return new TargetError('full', message);
  return new TargetError(['EACCES', 'EPERM', 'EROFS'].includes(code) ? 'denied' : 'unavailable', message);
}

/** The mount point in `fstab` that contains `path` but is not among `mounts`. Both have the format of fstab(5). */
export function missingMount(path: string, fstab: string, mounts: string): string | undefined {
  const mountPoints = (table: string): string[] =>
    Array.from(table.matchAll(/^[ \t]*[^#\s]\S*[ \t]+(\/\S+?)\/?[ \t]/gm), ([, point]) =>
      point!.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8))),
    );
  const mounted = mountPoints(mounts);
  return mountPoints(fstab).find((point) => `${path}/`.startsWith(`${point}/`) && !mounted.includes(point));
}

/**
 * Returns the local directory that is on the root's disk, if any. The root is never created: below a missing mount, that
 * would put the backups on the hub's own disk.
 */
async function checkRoot(settings: DirectorySettings): Promise<string | undefined> {
  const { root, localDirectories, wasOnOtherDisk } = settings;
  const status = await fs.stat(root).catch(ignoring('ENOENT', 'ENOTDIR'));
  if (!status?.isDirectory())
    throw new TargetError(
      'unavailable',
      `${nameOf(settings)} does not exist; mount its file system, or create the directory`,
    );
  if (sep === '/') {
    const [fstab, mounts] = await Promise.all(
      ['/etc/fstab', '/proc/self/mounts'].map((file) => fs.readFile(file, 'utf8').catch(() => undefined)),
    );
    const point = fstab && mounts && missingMount(await fs.realpath(root), fstab, mounts);
    if (point)
      throw new TargetError(
        'unavailable',
        `${nameOf(settings)} is on ${point}, which is in /etc/fstab but is not mounted`,
      );
  }
  for (const directory of localDirectories) {
    if ((await fs.stat(directory).catch(() => undefined))?.dev !== status.dev) continue;
    if (!wasOnOtherDisk) return directory;
    throw new TargetError(
      'unavailable',
      `${nameOf(settings)} is now on the same disk as ${directory}; mount its file system again, or restart the hub to accept this`,
    );
  }
  return undefined;
}

async function checkDisk(settings: DirectorySettings, byteSize: number): Promise<string | undefined> {
  const { root, localReserveBytes } = settings;
  const directory = await checkRoot(settings);
  if (directory === undefined) return undefined;
  const { bavail, bsize } = await fs.statfs(root);
  if (bavail * bsize - byteSize >= localReserveBytes) return directory;
  throw new TargetError(
    'full',
    `${nameOf(settings)} is on the same disk as ${directory}, where ${localReserveBytes} bytes must stay free; check that its file system is mounted`,
  );
}

/** The root's group, and what it lets that group and others read. */
async function accessOf(root: string): Promise<Access> {
  const { mode, gid } = await fs.stat(root);
  return { mode: PRIVATE.mode | (mode & 0o055), gid };
}

/** If this user may not give a file to the group, its own group gets no more than other users. */
async function setGroup(path: string, { mode, gid }: Access): Promise<void> {
  if (gid === undefined) return;
  const status = await fs.stat(path);
  if (status.gid === gid || (await fs.chown(path, -1, gid).then(() => true, ignoring(...UNSUPPORTED))))
    return;
  await fs.chmod(path, status.mode & (0o707 | ((mode & 0o007) << 3))).catch(ignoring(...UNSUPPORTED));
}

async function makeDirectory(path: string, access: Access): Promise<void> {
  if (await fs.mkdir(path, access.mode).then(() => true, ignoring('EEXIST'))) await setGroup(path, access);
}

async function makeDirectories(root: string, names: readonly string[], access: Access): Promise<void> {
  for (let depth = 1; depth <= names.length; depth++) {
    const path = join(root, ...names.slice(0, depth));
    if (access.gid === undefined) await makeDirectory(path, access);
    else if (!(await fs.stat(path).catch(ignoring('ENOENT')))) {
      // Renamed into place, so that a crash cannot leave it with the wrong group.
      const temporary = join(root, TEMPORARY_DIRECTORY, randomUUID());
      await makeDirectory(temporary, access);
      await fs.rename(temporary, path).catch(ignoring('EEXIST', 'ENOTEMPTY'));
    }
  }
}

async function publish(temporary: string, settings: DirectorySettings, key: string): Promise<void> {
  const { root } = settings;
  const path = join(root, key);
  const exists = new TargetError('exists', `object ${key} already exists in ${root}`);
  try {
    return await fs.link(temporary, path);
  } catch (error) {
    if (codeOf(error) === 'EEXIST') throw exists;
    if (!UNSUPPORTED.includes(codeOf(error)) || (settings.isArchive && codeOf(error) === 'EACCES'))
      throw error;
  }
  if (settings.isArchive)
    throw new TargetError(
      'invalid',
      `${nameOf(settings)} cannot take a hard link, so records could be written twice; use a file system that has them, or S3`,
    );
  // Without hard links, only rename is atomic. It overwrites, so a lock file excludes other writers of this key.
  const lock = join(dirname(temporary), `${key.replaceAll('/', ',').slice(-240)}.lock`);
  await takeLock(lock, temporary);
  try {
    if (await fs.lstat(path).catch(ignoring('ENOENT'))) throw exists;
    await fs.rename(temporary, path);
  } finally {
    await fs.unlink(lock).catch(ignoring('ENOENT'));
  }
}

/** Waits for the lock's holder, or takes over from one that has failed. A lock does not mean that its object exists. */
async function takeLock(lock: string, newFile: string): Promise<void> {
  const create = () =>
    fs.writeFile(lock, '', { flag: 'wx', mode: 0o600 }).then(() => true, ignoring('EEXIST'));
  for (let waitedMs = 0; !(await create()); waitedMs += LOCK_POLL_MS) {
    const status = await fs.stat(lock).catch(ignoring('ENOENT'));
    const ageMs = status ? Math.max(0, (await fs.stat(newFile)).mtimeMs - status.mtimeMs) : 0;
    if (ageMs + waitedMs > LOCK_ABANDONED_AFTER_MS) return;
    await delay(LOCK_POLL_MS);
  }
}

/** Removes what killed writers left. Ages are relative to a new file, because the file server has its own clock. */
async function removeAbandoned(newFile: string): Promise<void> {
  hasRemovedAbandoned = true;
  const nowMs = (await fs.stat(newFile)).mtimeMs;
  for (const name of await fs.readdir(dirname(newFile))) {
    const path = join(dirname(newFile), name);
    const status = await fs.stat(path).catch(ignoring('ENOENT'));
    if (status && status.mtimeMs < nowMs - ABANDONED_AFTER_MS)
      await fs.rm(path, { force: true, recursive: true });
  }
}

/** Some network file systems cannot flush a directory; their servers commit each directory operation. */
async function syncDirectory(path: string): Promise<void> {
  await using directory = await fs.open(path).catch(ignoring(...UNSUPPORTED));
  await directory?.sync().catch(ignoring(...UNSUPPORTED));
}

function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? '';
}

function ignoring(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
  };
}
