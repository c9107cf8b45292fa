// Copies a partition's files to its directory on another shared volume. A file there only grows, and its name is never
// reused, so every copier writes the same bytes to the same places, and a replaced leader that is still copying does no
// harm. An empty file `<name>.<length>` in `<partition>.copied/` says that so many bytes are durable.
import { dirname, join } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import type { FileOpener, FileSystem, OpenFile } from '../files/file-system.ts';
import { makeDirectory, openIfExists } from '../files/metadata-file.ts';
import { MOVE_BLOCK_BYTES } from '../limits.ts';
import type { StoredFile } from './stored-file.ts';

/** An interrupted copy repeats at most this much. */
const MARK_INTERVAL_BYTES = 64 * 1024 * 1024;

export const progressDirectoryOf = (directory: string): string => `${directory}.copied`;

export interface CopyObserver {
  /** Called before the first write and after each block. A rejection ends the copy. */
  onProgress(copiedBytes: number, totalBytes: number): Promise<void>;
}

interface Copy extends CopyObserver {
  readonly fileSystem: FileSystem;
  readonly opener: FileOpener;
  readonly source: string;
  readonly target: string;
  readonly files: readonly Required<StoredFile>[];
  /** Whether the log is open, so that files may vanish. The lengths are then upper bounds. */
  readonly isLive: boolean;
}

/** The copies are durable when this resolves. */
export async function copyFiles(copy: Copy): Promise<void> {
  const { fileSystem, source, target, isLive } = copy;
  for (const path of [dirname(target), target, progressDirectoryOf(target)]) {
    await makeDirectory(fileSystem, path);
    await fileSystem.syncDirectory(dirname(path));
  }
  const marks = await readMarks(fileSystem, target);
  const files: Required<StoredFile>[] = [];
  for (const { file, bytes } of copy.files) {
    const status = isLive ? await fileSystem.stat(join(source, file)).catch(ignoreVanished) : { size: bytes };
    if (status !== undefined) files.push({ file, bytes: Math.min(bytes, status.size) });
  }
  const totalBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  let copiedBytes = files.reduce((sum, { file, bytes }) => sum + Math.min(bytes, marks.get(file) ?? 0), 0);
  const advance = (bytes: number): Promise<void> => {
    copiedBytes += bytes;
    return copy.onProgress(copiedBytes, totalBytes);
  };
  await advance(0);
  for (const stored of files) {
    const position = marks.get(stored.file);
    if (position === undefined || position < stored.bytes)
      await copyFile(copy, stored, position ?? 0, advance);
  }
  await fileSystem.syncDirectory(target);
}

async function readMarks(fileSystem: FileSystem, target: string): Promise<Map<string, number>> {
  const marks = new Map<string, number>();
  for (const name of await fileSystem.readdir(progressDirectoryOf(target))) {
    const [, file, length] = /^(.+)\.(\d+)$/.exec(name) ?? [];
    if (file !== undefined) marks.set(file, Math.max(Number(length), marks.get(file) ?? 0));
  }
  return marks;
}

async function copyFile(
  { fileSystem, opener, source, target, isLive }: Copy,
  { file: name, bytes }: Required<StoredFile>,
  start: number,
  advance: (bytes: number) => Promise<void>,
): Promise<void> {
  const [from, to] = [join(source, name), join(target, name)];
  const input = await (isLive ? openIfExists(opener, from) : opener.open(from, 'read'));
  if (input === undefined) return;
  let output: OpenFile | undefined;
  try {
    const status = await fileSystem.stat(from).catch(ignoreVanished);
    output = await openOrCreate(opener, to);
    const block = Buffer.allocUnsafeSlow(Math.min(MOVE_BLOCK_BYTES, bytes));
    const pacer = new FlushPacer();
    let position = start;
    do {
      for (const end = Math.min(bytes, position + MARK_INTERVAL_BYTES); position < end;) {
        const length = await input.read(block, 0, Math.min(block.length, end - position), position);
        if (length === 0) throw new StorageError('io', `${from} is shorter than ${bytes} bytes`);
        await pacer.write(output, block.subarray(0, length), position);
        position += length;
        await advance(length);
      }
      await output.datasync();
      if (!isLive) continue;
      await fileSystem.syncDirectory(target);
      await (await openOrCreate(opener, join(progressDirectoryOf(target), `${name}.${position}`))).close();
    } while (position < bytes);
    // Retention takes a segment's age from this time until the segment is indexed.
    if (status !== undefined) await fileSystem.setModifiedAt?.(to, status.mtimeMs);
  } finally {
    await Promise.all([input.close(), output?.close()]);
  }
}

function openOrCreate(opener: FileOpener, path: string): Promise<OpenFile> {
  return opener.open(path, 'create').catch((error: unknown) => {
    if (errorCodeOf(error) !== 'EEXIST') throw error;
    return opener.open(path, 'write');
  });
}

function ignoreVanished(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
}
