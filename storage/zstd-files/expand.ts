// Turns a compressed segment of a closed log back into its original bytes, for truncation and `polylog log decompress`.
import { dirname } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import { StorageError } from '../errors.ts';
import { convertedFileName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { SCAN_BYTES } from '../limits.ts';
import { CompressedFile } from './compressed-file.ts';
import type { CompressedHeader } from './compressed-format.ts';
import { openSegment } from './either-form.ts';

/**
 * Durably replaces the file, and returns its former header. Does nothing if it is not compressed.
 * @param damage `keep` stores a damaged block as filler, which remains detectable and repairable
 * @throws StorageError corrupt, format; file system errors
 */
export async function expandSegment(
  fileSystem: FileSystem,
  path: string,
  damage: 'keep' | 'refuse',
): Promise<CompressedHeader | undefined> {
  const temporaryPath = convertedFileName(path);
  const source = await openSegment(fileSystem, path);
  try {
    if (!(source instanceof CompressedFile)) return undefined;
    await removeIfExists(fileSystem, temporaryPath);
    await copyContent(fileSystem, source, temporaryPath);
    if (source.hasReadDamage && damage === 'refuse')
      throw new StorageError('corrupt', `${path} has a damaged block; repair it or delete its records first`);
    await fileSystem.rename(temporaryPath, path);
    await fileSystem.syncDirectory(dirname(path));
    return source.header;
  } catch (error) {
    // Recovery removes the file if this fails.
    await removeIfExists(fileSystem, temporaryPath).catch(() => {});
    throw error;
  } finally {
    await source.close();
  }
}

async function copyContent(fileSystem: FileSystem, source: CompressedFile, path: string): Promise<void> {
  const { byteSize } = source.header;
  const bytes = Buffer.allocUnsafeSlow(Math.min(byteSize, SCAN_BYTES));
  const pacer = new FlushPacer();
  const target = await fileSystem.open(path, 'create');
  try {
    for (let position = 0; position < byteSize; position += bytes.length)
      await pacer.write(
        target,
        bytes.subarray(0, await source.read(bytes, 0, bytes.length, position)),
        position,
      );
    await target.datasync();
  } finally {
    await target.close();
  }
}
